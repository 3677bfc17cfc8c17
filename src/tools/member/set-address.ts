// `cairn member set-address`: moves the local member to the new address of its node. It changes the certificates, the
// settings and the member list, in this order, and never the data. On a kubeadm node the control plane moves with it.

import { existsSync } from "node:fs";
import { isIP, isIPv6 } from "node:net";
import { networkInterfaces } from "node:os";
import { basename } from "node:path";
import { sh } from "../../base/shell.ts";
import { nodeProcesses } from "../../node/host/processes.ts";
import { readCertificates, replaceFile } from "../cert/files.ts";
import { declared, requireOwnFiles, withFiles } from "../cert/local-member.ts";
import { checkHosts, missingHosts, renewed, signerOf } from "../cert/signing.ts";
import { networkOf } from "../host/cluster/ask.ts";
import { nameOf, nodeOf, type Peer } from "../host/cluster/peer.ts";
import { probe, survey } from "../host/cluster/survey.ts";
import { argv, input } from "../host/command.ts";
import { firstNode, listedOf } from "../host/procedure/caller.ts";
import { checkAddressIsFree, checkScheme } from "../host/procedure/checks.ts";
import { apiServerSteps } from "../host/procedure/kubernetes.ts";
import { inspectLocal, storedIn } from "../host/procedure/local-data.ts";
import type { LocalMember } from "../host/procedure/local-member.ts";
import { enforce, type Next, Refusal, runPlan, type Step } from "../host/procedure/plan.ts";
import type { Procedure } from "../host/procedure/procedure.ts";
import { signal } from "../host/procedure/programs.ts";
import { isRunning } from "../host/procedure/service.ts";
import { startByHand, stopSteps } from "../host/procedure/stop-and-start.ts";
import { waysToQuorum } from "../host/procedure/surroundings.ts";
import { urlsOf } from "../host/settings/client-access.ts";
import { MachineFiles } from "../host/settings/machine-files.ts";
import { change, lookAround, refuseJournal, servingCluster } from "./cluster.ts";
import { editFile, settingsFiles } from "./configuration.ts";
import { beforeStartSteps, comparisonSteps, sameClusterSteps, startWithOrWithoutQuorum } from "./start.ts";

const KUBERNETES = "/etc/kubernetes";
/** The files in which kubeadm writes the node's address. */
const KUBEADM_FILES = [
  `${KUBERNETES}/manifests/kube-apiserver.yaml`,
  ...["kubelet", "controller-manager", "scheduler", "admin", "super-admin"].map(
    (name) => `${KUBERNETES}/${name}.conf`,
  ),
  "/var/lib/kubelet/kubeadm-flags.env",
];

/** An IPv6 address has many spellings, so a host is compared only after `hostOf`. */
const HOST_AND_PORT = /\/\/[\w.:[\]-]+:(\d+)/g;

export async function setAddress(given: Procedure): Promise<void> {
  const { invocation, access, print } = given;
  await refuseJournal(given);
  const [address] = checkHosts([invocation.args[0]!.replace(/^\[(.*)\]$/, "$1")], "ADDRESS") as [string];
  const facts = await inspectLocal(given);
  const old = hostOf(given.local.peerUrls[0] ?? "");
  if (facts.memberId === undefined || old === "")
    throw new Refusal(
      `${given.local.dataDirectory} does not say which member this is: correct the address in its settings, and let it join`,
      given.here(argv`member join`),
    );
  refuseUnusable(given, old, address);
  const moved = (urls: readonly string[]): string[] =>
    urls.map((url) => (hostOf(url) === old ? withHost(url, address) : url));
  const local = {
    ...given.local,
    peerUrls: moved(given.local.peerUrls),
    clientUrls: moved(given.local.clientUrls),
  };
  const procedure = { ...given, local };
  // The member is listed at its old address, so it is told from the others by its id.
  const stored = storedIn(facts);
  const others = (await lookAround(given, facts)).others.filter(({ id }) => id !== stored.memberId);
  const entry = stored.members.find(({ id }) => id === stored.memberId);
  enforce(checkScheme(procedure, entry, others));
  const isMoving = old !== address;
  if (isMoving) enforce(checkAddressIsFree(procedure, others));
  const files = settingsFiles(local.settings);
  if (
    isMoving &&
    files.length > 0 &&
    !files.some((path) =>
      (new MachineFiles("").text(path) ?? "")
        .match(HOST_AND_PORT)
        ?.some((found) => hostOf(`http:${found}`) === old),
    )
  )
    throw new Refusal(
      `${old} does not appear in ${files.join(" or ")}: change the member's URLs by hand, then repeat this command`,
    );
  const changes = [
    ...(isMoving ? await stopSteps(given, { isOutage: others.length < 2 }) : []),
    ...certificateSteps(local, address, invocation.flags.strings("ca-key")),
    ...(isMoving ? fileSteps(given.local, old, address) : []),
  ];
  if (others.length > 0 && others.every(({ state }) => state === "unreachable" || state === "stopped")) {
    print("No other member responds. If they are only down, start them, and repeat this command.");
    print(
      "If all addresses have changed, the members cannot find each other. Run this command once on every node, then restore on one of them. The others join it, which they refuse if they have newer data.",
    );
    // Every node names the same one, because a restore on several would create several clusters.
    const nodes = [entry ?? listedOf(local), ...others];
    const first = firstNode(nodes.filter(({ name }, at) => name !== "" || at === 0));
    const rest = nodes
      .filter((node) => node !== first)
      .map(nameOf)
      .sort();
    const restore = argv`restore --from-member --gone=${rest.join(",")}`;
    const next = [
      ...others.map((peer) =>
        procedure.there(nodeOf(peer), argv`member set-address ${input("ITS-NEW-ADDRESS")} --apply`),
      ),
      first === nodes[0] ? procedure.here(restore) : procedure.there(first.name, restore),
    ];
    return await runPlan(
      { steps: [...(isMoving ? [] : await stopSteps(given)), ...changes], next: () => next },
      procedure,
    );
  }
  let isListed = false;
  const update: Step = {
    text: `Tell the cluster that ${local.name} is at ${local.peerUrls.join(",")}.`,
    async run(report) {
      const peers = await survey([listedOf(local), ...others], access);
      const cluster = servingCluster(
        procedure,
        peers.filter(({ status }) => status?.clusterId === stored.clusterId),
      );
      if (cluster === undefined) return report("Not yet possible, because there is no quorum.");
      const options = { timeoutMillis: access.timeoutMillis };
      await change(
        cluster,
        (client) => client.cluster.memberUpdate(facts.memberId!, local.peerUrls, options),
        report,
      );
      isListed = true;
    },
  };
  const start = startWithOrWithoutQuorum(procedure, others);
  // A member reaches the others before they know its address, so it can complete a quorum for the update.
  const hasQuorum = others.some(({ state }) => state === "serving") && others.length > 1;
  const apiServer = (await apiServerSteps(local, access, { restarts: true })).map(
    ({ text, run }): Step => ({
      text,
      run: async (report) => (isListed ? run(report) : report("Skipped, because there is no quorum yet.")),
    }),
  );
  const end = await sameClusterSteps(procedure, { own: undefined, others }, { mayLackQuorum: true });
  const steps = [
    ...(await beforeStartSteps(given, others, facts)),
    ...changes,
    ...(hasQuorum ? [update, ...start] : [...start, update]),
    ...comparisonSteps(procedure, others),
    ...apiServer,
    ...(local.service === undefined ? [] : [...end, listeningStep(procedure)]),
  ];
  await runPlan({ steps, next: () => nextOf(procedure, others, isListed) }, procedure);
}

/** A member works over the connections that it opens itself, so it serves even if nobody can connect to it. */
function listeningStep({ local, access, here }: Pick<Procedure, "local" | "access" | "here">): Step {
  const url = local.peerUrls[0]!;
  const run = async (): Promise<void> => {
    const { isOpen, failure } = await networkOf(access).dial(url, access.timeoutMillis);
    if (isOpen) return;
    throw new Refusal(
      `${local.name} runs, but cannot be reached at ${url} (${failure?.text}). If that address is right, add it to the member's --listen-peer-urls and --listen-client-urls, and restart the member`,
      here(argv`member set-address ${input("THE-RIGHT-ADDRESS")}`),
    );
  };
  return { text: `Check that ${url} accepts connections.`, run };
}

async function nextOf(procedure: Procedure, others: readonly Peer[], isListed: boolean): Promise<Next[]> {
  const { local, access, there, again } = procedure;
  if (!(await isRunning(local)) && local.service === undefined) {
    const flags = sh`start the member with --initial-advertise-peer-urls=${local.peerUrls.join(",")}, and its other URLs likewise`;
    const start =
      settingsFiles(local.settings).length > 0 ? startByHand(local) : [{ on: local.name, command: flags }];
    return [...start, isListed ? procedure.here(argv`member list`) : again()];
  }
  if (isListed && (await probe(listedOf(local), access)).state === "serving") return [];
  const lost = others.filter(({ state }) => state === "unreachable");
  // Unless another member is started first, this command would only repeat itself.
  const canHelp = others.some(({ state }) => state === "stopped");
  if (lost.length === 0) return [...waysToQuorum(procedure, others), ...(canHelp ? [again()] : [])];
  return [
    ...lost.map((peer) => there(nodeOf(peer), argv`member set-address ${input("ITS-NEW-ADDRESS")} --apply`)),
    again(),
  ];
}

/** The member could not listen at an address that the node does not have, or at a name. */
function refuseUnusable(
  { local: { settings }, here }: Pick<Procedure, "local" | "here">,
  old: string,
  address: string,
): void {
  const listens = (["listen-peer-urls", "listen-client-urls"] as const)
    .flatMap((name) => urlsOf(settings.flags, name))
    .some((url) => hostOf(url) === old);
  const own = Object.values(networkInterfaces()).flatMap((list) => list?.map((one) => one.address) ?? []);
  if (!listens || own.includes(address) || (isIP(address) === 4 && address.startsWith("127."))) return;
  throw new Refusal(
    `the member listens at its address, and ${isIP(address) === 0 ? "etcd cannot listen at a host name" : `this node does not have ${address}`}. Its addresses are ${own.join(", ")}`,
    here(argv`member set-address ${input("ONE-OF-THESE")}`),
  );
}

/** Adds the address to the certificates that lack it. They keep their keys and their other names. */
function certificateSteps(
  { name, settings }: LocalMember,
  address: string,
  caKeys: readonly string[],
): Step[] {
  const { flags, hostPath, distribution } = declared(settings);
  const pairs = new Map<string, string>();
  for (const prefix of ["", "peer-"] as const) {
    const [cert, ca] = [flags[`${prefix}cert-file`], flags[`${prefix}trusted-ca-file`]];
    if (cert) pairs.set(hostPath(cert), ca ? hostPath(ca) : "");
  }
  if (distribution === "kubeadm" && existsSync(`${KUBERNETES}/pki/apiserver.crt`))
    pairs.set(`${KUBERNETES}/pki/apiserver.crt`, `${KUBERNETES}/pki/ca.crt`);
  return [...pairs].flatMap(([path, ca]) => {
    const file = readCertificates(path);
    if (missingHosts(file.certificates[0]!, [address]).length === 0) return [];
    if (ca === "")
      throw new Refusal(`${path} is not valid for ${address}: have it issued again with that address`);
    requireOwnFiles(withFiles(name, declared(settings)));
    const trusted = readCertificates(ca);
    const { text } = renewed(file, signerOf(trusted, caKeys), () => [trusted], { hosts: [address] });
    return {
      text: `Renew ${path}, with ${address} among its names.`,
      run: async () => replaceFile(file, text),
    };
  });
}

/** The member's own files come last: until they are changed, a repeated command finds the old address in them. */
function fileSteps({ settings, peerUrls, clientUrls }: LocalMember, old: string, address: string): Step[] {
  const own = [
    ...peerUrls,
    ...clientUrls,
    ...(["listen-peer-urls", "listen-metrics-urls", "listen-client-http-urls"] as const).flatMap((name) =>
      urlsOf(settings.flags, name),
    ),
  ];
  const ports = own.filter((url) => hostOf(url) === old).map((url) => new URL(url).port);
  const ownUrls = (text: string): string =>
    text.replace(HOST_AND_PORT, (all, port: string) =>
      hostOf(`http:${all}`) === old && ports.includes(port) ? `//${inUrl(address)}:${port}` : all,
    );
  const everywhere = (text: string): string =>
    text
      .replaceAll(`${inUrl(old)}:`, (all, at: number) =>
        /[\w.-]/.test(text[at - 1] ?? "") ? all : `${inUrl(address)}:`,
      )
      .replace(/[\w.:-]+/g, (word) => (word === old ? address : word));
  const kubeadm: Step = {
    text: `Replace ${old} with ${address} in the settings of the API server, the kubelet, the scheduler and the controller manager.`,
    async run(report) {
      for (const path of KUBEADM_FILES.filter((one) => existsSync(one))) editFile(path, everywhere, report);
      // They read their kubeconfig only at the start. The kubelet starts them again.
      const pids = nodeProcesses(([name]) => /^kube-(scheduler|controller-manager)$/.test(basename(name!)));
      for (const pid of pids) signal(pid, "SIGTERM");
    },
  };
  const member: Step = {
    text: `Replace ${old} with ${address} in the member's settings.`,
    async run(report) {
      for (const path of settingsFiles(settings)) editFile(path, ownUrls, report);
    },
  };
  return [
    ...(settings.distribution === "kubeadm" ? [kubeadm] : []),
    ...(settingsFiles(settings).length > 0 ? [member] : []),
  ];
}

function hostOf(url: string): string {
  return URL.canParse(url) ? new URL(url).hostname.replace(/^\[(.*)\]$/, "$1") : "";
}

function inUrl(host: string): string {
  return isIPv6(host) ? `[${host}]` : host;
}

function withHost(url: string, host: string): string {
  return url.replace(HOST_AND_PORT, (_, port: string) => `//${inUrl(host)}:${port}`);
}
