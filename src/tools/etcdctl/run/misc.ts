// The commands version and options, which need no cluster.

import { SERVER_VERSION } from "../../../base/version.ts";
import { flagUsages, listedFlags } from "../../../cli/flag.ts";
import type { Run } from "../../../cli/specs.ts";
import { shortVersion } from "../../../core/cluster/versions.ts";

export const version: Run = ({ output }) => {
  output.out(`etcdctl version: ${SERVER_VERSION}\nAPI version: ${shortVersion(SERVER_VERSION)}\n`);
};

export const options: Run = ({ command, output }) => {
  const shown = command.inheritedFlags.map((flag) => ({ ...flag, spec: { ...flag.spec, hidden: false } }));
  output.out(`The following options can be passed to any command:\n\n${flagUsages(listedFlags(shown))}`);
};
