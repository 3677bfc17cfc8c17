// Creates the directory of a new lab: its state, certificates, programs, and a file of flags for each member. It
// starts nothing.
import { cpSync, existsSync, mkdirSync, readdirSync, symlinkSync, writeFileSync } from "node:fs";
import { join, relative, resolve } from "node:path";
import {
  CA_NAME,
  type Ca,
  issue,
  makeCa,
  readCa,
  type Validity,
  writeCertificates,
  writePair,
} from "../../lab-state/certificates.ts";
import {
  KUBEADM_PKI,
  type LabState,
  MEMBER_NAMES,
  type MemberPlan,
  memberPaths,
  NODE_PATHS,
  type NodePaths,
  nodePlan,
  paths,
  ROUTER,
  writeState,
} from "../../lab-state/layout.ts";
import { defaultFlags, type Flags, flagsText } from "../../lab-state/member-flags.ts";
import { writeNode } from "./node-files.ts";
import { freePorts } from "./ports.ts";

export type LabOptions = {
  readonly directory: string;
  readonly lesson: string;
  readonly seed: number;
  readonly etcd: string;
  readonly apiServer: string;
  readonly isIsolated: boolean;
  readonly isRouted: boolean;
  readonly tls: boolean;
  /** Additional flags for every member. */
  readonly flags: Flags;
  /** The lab stops when the process with this id exits. With 0 it runs until `stop`. */
  readonly owner: number;
};

/** Returns the state of the new lab, which is also in its directory. */
export async function createLab(options: LabOptions): Promise<LabState> {
  const { directory, lesson, seed, etcd, apiServer, isIsolated, isRouted, tls, flags } = options;
  if (existsSync(directory) && readdirSync(directory).length > 0)
    throw new Error(
      `${directory} is not empty, and a lab deletes its directory; choose a new one with --dir`,
    );
  const members = isIsolated ? MEMBER_NAMES.map(nodePlan) : await loopbackPlans();
  const programs = { etcd: etcd && resolve(etcd), apiServer: apiServer && resolve(apiServer) };
  const state: LabState = {
    lesson,
    seed,
    ...programs,
    tls,
    isIsolated,
    isRouted,
    members,
    nodes: {},
    processes: [],
  };
  writeState(directory, state);
  if (tls) writeCertificates(paths(directory).pki, makeCa(CA_NAME), ["client"]);
  for (const plan of members) {
    const files = memberPaths(directory, plan.name);
    const { data, pki } = isIsolated ? NODE_PATHS : files;
    writeNode(files, state);
    const usual = defaultFlags(plan, members, { data, pki: tls ? pki : undefined });
    writeFileSync(files.flags, flagsText({ ...usual, ...flags }));
    if (!tls) continue;
    cpSync(paths(directory).pki, files.pki, { recursive: true });
    certify(directory, plan.name);
    if (apiServer !== "") linkAsKubeadm(files, plan.name);
  }
  return state;
}

/** Makes the node's certificates available under kubeadm's names, which runbooks use. */
function linkAsKubeadm({ root, pki }: NodePaths, name: string): void {
  const folder = root + KUBEADM_PKI;
  mkdirSync(folder, { recursive: true });
  const link = (own: string, theirs: string): void =>
    symlinkSync(relative(folder, join(pki, own)), join(folder, theirs));
  link("ca.crt", "ca.crt");
  for (const [theirs, own] of Object.entries({ server: name, peer: name, "healthcheck-client": "client" }))
    for (const extension of ["crt", "key"]) link(`${own}.${extension}`, `${theirs}.${extension}`);
}

/** Gives a member a new certificate; by default a valid one signed by the lab's CA. */
export function certify(
  directory: string,
  name: string,
  { ca = readCa(paths(directory).pki), validity }: { ca?: Ca; validity?: Validity } = {},
): void {
  // Members compare a peer's certificate with its source address, which is the proxy's.
  const addresses = [nodePlan(name).address, ROUTER];
  writePair(memberPaths(directory, name).pki, name, issue(ca, name, validity, addresses));
}

async function loopbackPlans(): Promise<MemberPlan[]> {
  const ports = await freePorts(MEMBER_NAMES.length * 4);
  return MEMBER_NAMES.map((name) => ({
    name,
    address: "127.0.0.1",
    linkAddress: "127.0.0.1",
    clientPort: ports.pop()!,
    peerPort: ports.pop()!,
    clientProxyPort: ports.pop()!,
    peerProxyPort: ports.pop()!,
  }));
}
