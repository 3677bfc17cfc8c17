// The frame of a recovery or membership command: its flags, the local member, the way to the other members, and the
// cluster's lock. Each command adds its own checks, and passes its plan to `runPlan`.

import { hostname } from "node:os";
import { isRescueFile } from "../../../base/rescue-file.ts";
import { sh } from "../../../base/shell.ts";
import type { Invocation } from "../../../cli/command.ts";
import { openContext, tlsOf } from "../../../cli/connection/context.ts";
import { variableName } from "../../../cli/connection/environment.ts";
import { GLOBAL_FLAGS } from "../../../cli/connection/global-flags.ts";
import { Exit, ExitError, SilentExit } from "../../../cli/exit.ts";
import type { FlagSpec } from "../../../cli/flag.ts";
import type { FlagSet } from "../../../cli/flag-set.ts";
import { outputFlag } from "../../../cli/output-flag.ts";
import { bool, strings } from "../../../cli/specs.ts";
import { RpcError } from "../../../client/errors.ts";
import type { TlsOptions } from "../../../client/transport/secure-context.ts";
import { DiskError } from "../../../ports/disk.ts";
import type { Access } from "../cluster/ask.ts";
import { type Listed, memberAt, type Peer, publicUrl, sharesUrl } from "../cluster/peer.ts";
import { ELECTION_MILLIS, mayBeElecting } from "../cluster/rules.ts";
import { membersBehind, probe, survey } from "../cluster/survey.ts";
import { TAKES_TURNS } from "../cluster/turn-lease.ts";
import {
  argv,
  type Command,
  commandOn,
  flagOf,
  verbOf,
  type Words,
  withArguments,
  withFlags,
} from "../command.ts";
import { DirectoryRefusal } from "../data-directory/guards.ts";
import { clientFilesOf, type TlsFiles } from "../settings/client-access.ts";
import type { MemberSettings } from "../settings/member-settings.ts";
import { type Caller, doctorOn, isLocal, listedOf, otherNode } from "./caller.ts";
import { type Need, ownProcedure } from "./distributions.ts";
import { kubeadmEndpoints } from "./kubernetes.ts";
import {
  checkedLines,
  requireOwnDirectories,
  requireSafeSettings,
  requireSameDirectory,
  runsOnDeletedFiles,
  stateOf,
} from "./local-checks.ts";
import { findLocalMember, LOCAL_MEMBER_FLAGS, type LocalMember, namesDirectory } from "./local-member.ts";
import { neighboursOf, selectingFlags } from "./neighbours.ts";
import { RESCUE_FILE, rescueCommand } from "./newest-data.ts";
import { type Next, Refusal, type Run, waitUntil } from "./plan.ts";
import { startsMember } from "./preconditions.ts";
import { printError, printNextAfterRefusal, type Recording, withResult } from "./result.ts";
import { Turn } from "./turn.ts";
import { typedFlags } from "./typed-flags.ts";

const CONNECTION = [
  "endpoints",
  "cacert",
  "cert",
  "key",
  "user",
  "password",
  "dial-timeout",
  "command-timeout",
];

/** etcdctl's flags for reaching a cluster. Without them, the addresses and certificates come from the local member. */
export const CONNECTION_FLAGS: readonly FlagSpec[] = GLOBAL_FLAGS.map((flag) =>
  flag.name === "endpoints"
    ? strings(flag.name, "client URLs of other members, if this node's data and settings do not name them")
    : { ...flag, hidden: !CONNECTION.includes(flag.name) },
);
export const APPLY = bool("apply", "carry out the plan; without this flag, nothing is changed");
export const ACCEPT_LOSS = bool("accept-loss", "with --apply: accept the data loss that the plan describes");
export const ACCEPT_OUTAGE = bool("accept-outage", "stop the member even if the cluster then has no quorum");
/** The driver of --ssh stops all members at once, so a survey would only wait for those that have gone already. */
export const TOGETHER: FlagSpec = {
  ...bool("together", "with --accept-outage: all members are being stopped"),
  hidden: true,
};
export const GONE: FlagSpec = strings("gone", "unreachable members whose machines are off or destroyed");
/** The flags that `withLocalMember` needs. */
export const PROCEDURE_FLAGS: readonly FlagSpec[] = [
  ...LOCAL_MEMBER_FLAGS,
  ...CONNECTION_FLAGS,
  outputFlag(),
];

/** The local member, and the way to call it and the others. */
export type Reach = { readonly local: LocalMember; readonly access: Access };

/** Only the function that makes a command's plan takes all of this. Checks take a `Caller`, and steps a `Reach`. */
export type Procedure = Run &
  Omit<Caller, "local"> &
  Reach & {
    readonly invocation: Recording;
    /** Set if this run may stop or add a member. */
    readonly turn?: Turn | undefined;
  };

export const UNCHANGED = "Nothing was changed";

/** Wraps the body of a command. If that fails, the output still ends with the next command. */
export function withLocalMember(
  need: Need,
  body: (procedure: Procedure) => Promise<void>,
): (invocation: Invocation) => Promise<void> {
  return withResult(async (invocation) => {
    const { flags, print, record } = invocation;
    let procedure: Procedure | undefined;
    let hasBegun = false;
    const verb = verbOf(invocation.command.path().split(" "));
    try {
      procedure = await openProcedure(invocation, need, () => {
        hasBegun = true;
      });
      const { name, dataDirectory, service, settings, peerUrls } = procedure.local;
      record({ member: memberJson(procedure.local) });
      if (peerUrls.length > 0)
        print(
          `Member ${name}: data in ${dataDirectory}, ${service === undefined ? `settings from ${settings.source}` : `run by ${service.description}`}.`,
        );
      if (startsMember(verb)) {
        requireOwnDirectories(procedure.local, flags);
        requireSafeSettings(procedure.local, verb, procedure.here);
        await requireSameDirectory(procedure.local);
      }
      if (need === "restore" || need === "other")
        await keepDeletedFiles(procedure, need === "restore" || !startsMember(verb));
      // Members that are stopped for an outage need no order, and the last of them could not release the lock.
      if (procedure.applies && TAKES_TURNS.includes(verb ?? "") && !acceptsOutage(invocation))
        procedure = { ...procedure, turn: new Turn(procedure, procedure.access, print, verb) };
      await body(procedure);
    } catch (error) {
      const isExpected =
        [Refusal, DirectoryRefusal, RpcError, DiskError].some((kind) => error instanceof kind) ||
        (error instanceof ExitError && error.code === Exit.Error);
      if (!isExpected) throw error;
      const isUnchanged = error instanceof Refusal && !hasBegun && flags.lookup("apply") !== undefined;
      const suffix = isUnchanged && !error.message.includes(UNCHANGED) ? `. ${UNCHANGED}` : "";
      const { message } = error as Error;
      printError(`${suffix === "" ? message : message.replace(/\.$/, "")}${suffix}`, invocation);
      const named =
        error instanceof Refusal ? error.next.map((next) => aimed(next, procedure?.local, flags)) : [];
      const again = flags.lookup("apply") === undefined ? undefined : procedure?.again();
      const next = named.length === 0 && again ? [again] : ((await procedure?.checked?.(named)) ?? named);
      // Clients may write again before it is repeated, and nobody has accepted the loss of that.
      const lines = next.map((one) =>
        hasBegun && again && one.command === again.command ? withoutConsent(again) : one,
      );
      printNextAfterRefusal(lines, hasBegun ? undefined : again, { print, record });
      throw new SilentExit(Exit.Error);
    } finally {
      await procedure?.turn?.release();
    }
  });
}

function withoutConsent({ on, words }: Command): Command {
  return commandOn(
    on,
    words.filter((word) => word !== "--accept-loss"),
  );
}

/** The field `member` of the result. */
export type MemberJson = ReturnType<typeof memberJson>;

function memberJson(local: LocalMember) {
  const { name, peerUrls, dataDirectory, service } = local;
  return {
    name,
    peerUrls,
    endpoint: publicUrl(local) ?? null,
    dataDirectory,
    runBy: service?.description ?? null,
  };
}

export function acceptsOutage({ flags }: Invocation): boolean {
  return flags.lookup(ACCEPT_OUTAGE.name) !== undefined && flags.bool(ACCEPT_OUTAGE.name);
}

/** The doctor cannot find a stopped member that no file of this node describes, and would examine another. */
function aimed(next: Next, local: LocalMember | undefined, flags: FlagSet): Next {
  if (local?.settings.kind !== "file" || local.settings.distribution !== undefined) return next;
  if (next.on !== local.name || next.command !== doctorOn(local.name).command) return next;
  // With only --endpoints there is no member here, and its directory is merely etcd's default.
  if (local.peerUrls.length === 0 && !namesDirectory(local.settings)) {
    const connection = typedFlags(flags)((name) => CONNECTION.includes(name) && !name.endsWith("-timeout"));
    return commandOn(next.on, ["cairn", "doctor", ...connection]);
  }
  const endpoints = local.clientUrls.length === 0 ? [] : argv`--endpoints=${local.clientUrls.join(",")}`;
  return commandOn(next.on, argv`cairn doctor --data-dir=${local.dataDirectory} ${endpoints}`);
}

/**
 * Refuses to stop a member that runs on deleted files, which would be lost. A join skips this check, because a quorum
 * of other members has the data.
 */
export async function keepDeletedFiles(
  { local, access, acceptsLoss, again, here, invocation }: Procedure,
  mayGiveUp: boolean,
): Promise<void> {
  if ((mayGiveUp && acceptsLoss) || !(await runsOnDeletedFiles(local))) return;
  // etcd still acknowledges writes, so the new snapshot replaces an earlier rescue.
  const isOutdated = invocation.args.some(isRescueFile);
  throw new Refusal(
    `the files of ${local.name} were deleted while it ran, so its data is lost when it stops. If other members serve, run "${here(argv`member join`).command}". Otherwise save a snapshot now`,
    rescueCommand(local, await probe(listedOf(local), access)),
    mayGiveUp && !isOutdated ? again(argv`--accept-loss`) : here(argv`restore ${RESCUE_FILE} --accept-loss`),
  );
}

async function openProcedure(invocation: Recording, need: Need, onStep: () => void): Promise<Procedure> {
  const { flags, command, args, print, record } = invocation;
  const words = typedFlags(flags);
  // Unlike in etcdctl, a flag overrides its variable, so that a printed command works in any shell.
  for (const { spec } of flags.all().filter(({ changed }) => changed))
    delete process.env[variableName(spec.name)];
  const refuseManaged = ({ distribution }: MemberSettings): void => {
    const own = ownProcedure(distribution, need);
    if (own === undefined) return;
    const next = { on: hostname(), command: sh`follow the procedure of ${distribution}.`, details: own };
    throw new Refusal(`${distribution} manages etcd itself, and would undo this command`, next);
  };
  const hasEndpoints = flags.changed("endpoints") || Boolean(process.env[variableName("endpoints")]);
  const local = await findLocalMember(
    flags,
    refuseManaged,
    hasEndpoints && (need === "list" || need === "remove"),
  );
  const { options, timeoutMillis } = await openContext(
    invocation,
    flags.all().filter(({ spec }) => CONNECTION_FLAGS.includes(spec)),
  );
  const { flags: own, hostPath } = local.settings;
  const peerFile = (name: "trusted-ca" | "cert" | "key"): string =>
    own[`peer-${name}-file`] ? hostPath(own[`peer-${name}-file`]!) : "";
  // A flag replaces only the file that it names.
  const ownTls = await readTls(clientFilesOf(local.settings, ""));
  const tls = (ownTls ?? options.tls) && { ...ownTls, ...options.tls };
  const peerTls = await readTls({
    cacert: peerFile("trusted-ca"),
    cert: peerFile("cert"),
    key: peerFile("key"),
  });
  const isSet = (name: string): boolean => flags.lookup(name) !== undefined && flags.bool(name);
  const isBare = local.service === undefined || flags.string("stop-command") !== "";
  // This is read first, because a restore or a join replaces the data that names the other members.
  const neighbours = isBare ? await neighboursOf(local) : [];
  const line = (on: string, text: Words, more: Words): Command => commandOn(on, ["cairn", ...text, ...more]);
  /** Without a supervisor, --apply would refuse. The dry run makes the same checks, and then asks for the start. */
  const possible = (text: Words, node: string): Words => {
    const isOnThisMachine = node === local.name || neighbours.some(({ name }) => name === node);
    const isByHand = local.service === undefined && isOnThisMachine;
    return isByHand && verbOf(["cairn", ...text]) === "start"
      ? text.filter((word) => word !== "--apply")
      : text;
  };
  const here = (text: Words): Command =>
    line(
      local.name,
      possible(text, local.name),
      words((name) => PROCEDURE_FLAGS.some((flag) => flag.name === name) && !text.map(flagOf).includes(name)),
    );
  return {
    invocation,
    local,
    access: { options: { ...options, ...(tls && { tls }) }, peerTls: peerTls ?? tls, timeoutMillis },
    endpoints: options.endpoints.filter(Boolean),
    gone: flags.lookup("gone") === undefined ? [] : flags.strings("gone"),
    print,
    record,
    onStep,
    applies: isSet("apply"),
    acceptsLoss: isSet("accept-loss"),
    again: (...more) =>
      line(
        local.name,
        command.path().split(" ").slice(1),
        withArguments(
          args,
          withFlags(
            words(() => true),
            more.flat(),
          ),
        ),
      ),
    here,
    async checked(next) {
      if (!next.some((one) => one.on === local.name && startsMember(verbOf(one.words)))) return next;
      // The steps may have changed the settings. A member that was found only as a process may be gone by now.
      const now = await findLocalMember(flags, refuseManaged, false).catch((error: unknown) => {
        if (!(error instanceof Refusal)) throw error;
      });
      return now ? checkedLines(next, stateOf(now), here) : next;
    },
    there: (node, text) =>
      line(otherNode(node), possible(text, node), [
        ...(isBare ? selectingFlags(node, neighbours) : []),
        ...words((name) => name === "user"),
      ]),
  };
}

/** Undefined if there are no files, or if they cannot be read: the members then report that no certificate was sent. */
async function readTls(files: TlsFiles): Promise<TlsOptions | undefined> {
  const plain = { serverName: "", insecureTransport: true, insecureSkipVerify: false };
  return await tlsOf({ ...files, ...plain }).catch((error: unknown) => {
    if (error instanceof ExitError) return undefined;
    throw error;
  });
}

/**
 * Surveys the local member, the `stored` members (from a data directory or a snapshot), those at --endpoints, and all
 * that they list. If no other member serves, it also asks at the addresses in --initial-cluster, and Kubernetes.
 * It waits for an election to end, because a cluster that has just lost its leader looks like one without a quorum.
 */
export async function surveyCluster(
  procedure: Reach & Pick<Procedure, "endpoints" | "print">,
  stored: readonly Listed[] = [],
): Promise<Peer[]> {
  let peers: Peer[] = [];
  const election = async (waitedMillis: number): Promise<string | undefined> => {
    peers = await surveyOnce(procedure, stored);
    return mayBeElecting(peers) && waitedMillis < ELECTION_MILLIS ? "the members have no leader" : undefined;
  };
  await waitUntil(election, Infinity, procedure.print);
  return peers;
}

async function surveyOnce(
  { local, access, endpoints }: Reach & Pick<Caller, "endpoints">,
  stored: readonly Listed[],
): Promise<Peer[]> {
  const known = [
    ...(local.peerUrls.length > 0 ? [listedOf(local)] : []),
    ...stored,
    ...endpoints.map(memberAt),
  ];
  const peers = await survey(known, access);
  if (peers.some((peer) => peer.state === "serving" && !isLocal(peer, local))) return peers;
  const initial = initialMembers(local).flatMap(({ peerUrls }) => peerUrls);
  const untried = (urls: readonly string[]): string[] =>
    urls.filter((url) => !peers.some((peer) => sharesUrl([url], [...peer.peerUrls, ...peer.clientUrls])));
  const pods = local.settings.distribution === "kubeadm" && peers.length <= 1 ? await kubeadmEndpoints() : [];
  const atPods = (await survey(untried(pods).map(memberAt), access)).filter(
    ({ status }) => status !== undefined,
  );
  const found = [...(await membersBehind(untried(initial), access)), ...atPods];
  return found.length === 0 ? peers : await survey([...known, ...found], access);
}

/** The members in --initial-cluster. That flag is often out of date, so it counts only where nothing else is known. */
export function initialMembers({ settings }: LocalMember): Listed[] {
  const pairs = (settings.flags["initial-cluster"] ?? "")
    .split(",")
    .flatMap((pair) => [...pair.trim().matchAll(/^([^=]+)=(.+)/g)]);
  return [...new Set(pairs.map(([, name]) => name!))].map((name) =>
    listedOf({
      name,
      peerUrls: pairs.filter((pair) => pair[1] === name).map((pair) => pair[2]!),
      clientUrls: [],
    }),
  );
}
