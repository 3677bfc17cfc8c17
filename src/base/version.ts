// Version constants.

/** The etcd version whose behaviour, protocol and file formats this server implements. */
export const SERVER_VERSION = "3.7.5";

/** The cluster and storage version of a new cluster whose members all run this server. */
export const SERVER_CLUSTER_VERSION = "3.7.0";

/** The oldest cluster version that a member of this version joins. */
export const MIN_CLUSTER_VERSION = "3.0.0";

/** Cairn's version. A test checks that it equals the one in package.json. */
export const CAIRN_VERSION = "0.3.0";

/** The build replaces it with a hash of the source: see scripts/build/build-id.ts. */
const BUILD_ID = "unknown";

/** What a program or a running member reports, such as 0.1.0+5d41402a. */
export const CAIRN_RELEASE: string = `${CAIRN_VERSION}+${BUILD_ID}`;
