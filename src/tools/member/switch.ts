// `cairn member switch`: changes the program that runs the local member. Cairn imports etcd's files in place. etcd cannot
// read Cairn's, so it gets its data from the other members, or from a restore if they have no quorum.

import { existsSync } from "node:fs";
import { sh } from "../../base/shell.ts";
import { progressLines } from "../backup/progress.ts";
import { isCairnDirectory } from "../datafile/export.ts";
import { nodeOf } from "../host/cluster/peer.ts";
import { probe } from "../host/cluster/survey.ts";
import { minorOf } from "../host/cluster/versions.ts";
import { argv, input, type Words } from "../host/command.ts";
import type { DirectoryFacts } from "../host/data-directory/facts.ts";
import { oldCopiesNotice } from "../host/data-directory/old-copies.ts";
import { listedOf } from "../host/procedure/caller.ts";
import { checkNoOutage } from "../host/procedure/checks.ts";
import { INSTALLED, install, standInFor } from "../host/procedure/install.ts";
import { apiServerSteps } from "../host/procedure/kubernetes.ts";
import { storedIn } from "../host/procedure/local-data.ts";
import { enforce, type Next, type Plan, Refusal, runPlan, type Step } from "../host/procedure/plan.ts";
import type { Procedure } from "../host/procedure/procedure.ts";
import { runProgram, tryProgram } from "../host/procedure/programs.ts";
import { cannotStart, STOP_FOR_OUTAGE, startByHand, stopSteps } from "../host/procedure/stop-and-start.ts";
import {
  hasQuorumWithoutLocal,
  needsOf,
  type Surroundings,
  waysToQuorum,
} from "../host/procedure/surroundings.ts";
import { CAIRN_PROGRAM, isEtcdPath } from "../host/settings/installation.ts";
import { isServerProgram } from "../host/settings/server-program.ts";
import { requireQuotaForOwnData } from "../restore/quota.ts";
import { checkSettingsForCairn } from "./cairn-settings.ts";
import { handOverSteps, lookAround, refuseJournal, servingCluster } from "./cluster.ts";
import { editStep, settingsFiles } from "./configuration.ts";
import { requireImportable } from "./importable.ts";
import { joinPlan, readDirectory } from "./join.ts";
import { replacement } from "./join-replacement.ts";
import { openKubeadmStep, recordImageStep } from "./kubeadm-config.ts";
import { programSteps } from "./program-drop-in.ts";
import { requireRunsUnderUnit } from "./sandbox/check.ts";
import { beforeStartSteps, comparisonSteps, sameClusterSteps, startWithOrWithoutQuorum } from "./start.ts";
import {
  checkImageVersion,
  downgradeSteps,
  refuseDisagreeingEtcd,
  refuseUnknownFlags,
  serverOf,
  versionIn,
  versionOfImage,
} from "./versions.ts";

const NAMES = { etcd: "etcd", cairn: "Cairn" };
type Server = keyof typeof NAMES;

/** The program that the member will run. */
type Program = {
  /** Its version of etcd, such as "3.6.17". Empty if it cannot be told. */
  readonly version: string;
  /** These run while the member still serves. */
  readonly preparation: readonly Step[];
  /** These run while it is stopped. */
  readonly installation: readonly Step[];
};

const RELOAD: Step = {
  text: "Reload systemd. The member keeps running, and uses that program from its next start on.",
  run: async () => void (await runProgram(["systemctl", "daemon-reload"])),
};

export async function switchServer(procedure: Procedure): Promise<void> {
  const { invocation, local, print, there } = procedure;
  const server = invocation.args[0] as Server;
  await refuseJournal(procedure);
  const program = await programOf(procedure, server);
  const isKubeadm = local.settings.distribution === "kubeadm";
  const records = invocation.flags.bool("record-image");
  if (records && !isKubeadm)
    throw new Refusal("--record-image applies only to a member that kubeadm has set up");
  const changesUnit =
    server === "cairn" && local.settings.launcher !== undefined && program.installation.length > 0;
  // A trial takes time, so it comes before the look at the cluster on which the plan relies.
  if (changesUnit || (server === "cairn" && (await runningServer(procedure)) !== "cairn"))
    await requireRunsUnderUnit(procedure);
  const facts = await readDirectory(procedure);
  const found = await lookAround(procedure, facts);
  const minor = minorOf(program.version);
  const isThere =
    found.own?.state === "serving" &&
    !found.own.isLearner &&
    (await serverOf(procedure.access, found.own)) === server;
  const target = {
    server,
    image: (!isThere && invocation.flags.string("image")) || (local.settings.image ?? ""),
  };
  const recording = records ? [recordImageStep(target)] : [];
  // An interrupted run has prepared the directory, so only the join is left.
  const isJoining =
    facts.format !== "cairn" && server === "etcd" && program.installation.length === 0 && !isThere;
  const resumed =
    isJoining && found.others.some(({ state }) => state === "serving")
      ? await joinPlan(procedure)
      : undefined;
  if (isThere) print(`${local.name} runs ${NAMES[server]} already.`);
  else if (server === "etcd") refuseUnknownFlags(local.settings, minor);
  if (!isThere && facts.hasTwoHistories && (server === "cairn" || found.others.length === 0))
    throw new Refusal(facts.problem!);
  if (!isThere)
    await refuseDisagreeingEtcd(procedure, found, server === "etcd" ? program.version : undefined);
  const downgrade = isThere ? [] : await downgradeSteps(procedure, minor, found, facts);
  // The version can be lowered only while the member serves, and the rest of the plan needs the operator to stop it.
  if (downgrade.length > 0 && local.service === undefined)
    return await runPlan(
      {
        steps: downgrade,
        next: () => [
          procedure.here(found.others.length < 2 ? STOP_FOR_OUTAGE : argv`member stop --apply`),
          procedure.again(),
        ],
      },
      procedure,
    );
  if (!isThere && server === "cairn" && facts.format === "etcd")
    await requireImportable(procedure, facts, found);
  if (!isThere && server === "cairn") enforce(checkSettingsForCairn(local.settings));
  // Whatever has put etcd back here has probably stopped the other members too. The switch starts them in either case.
  const isRepair = server === "cairn" && facts.format === "cairn" && program.installation.length > 0;
  const start = isRepair ? sameSwitch(procedure, argv`--apply`) : undefined;
  const plan = isThere
    ? { steps: changesUnit ? [...program.installation, RELOAD] : [], next: () => [] }
    : server === "etcd" && facts.format === "cairn"
      ? await toEtcd(procedure, program, found, facts)
      : (resumed ?? (await inPlace(procedure, program, found, facts, start)));
  const next = async (): Promise<readonly Next[]> => {
    const left = await plan.next();
    const running = await runningServer(procedure);
    if (running !== undefined && running !== server)
      throw new Refusal(
        `${local.name} was started with ${NAMES[running]}, not with ${NAMES[server]}: change the program in its start command`,
        procedure.again(),
      );
    if (local.service === undefined && left.some(({ command }) => command === startByHand(local)[0]!.command))
      return [
        { on: local.name, command: sh`start the member with ${NAMES[server]}, and its usual flags` },
        procedure.again(),
      ];
    if (left.length > 0) return left;
    for (const peer of found.others)
      if (peer.endpoint !== undefined && (await serverOf(procedure.access, peer)) !== server)
        return [there(nodeOf(peer), sameSwitch(procedure, argv`--apply`))];
    const open = isKubeadm ? await openKubeadmStep(target, procedure.here, print) : [];
    return [...needsOf(procedure, found.others, start), ...open];
  };
  await runPlan(
    {
      ...plan,
      steps: [...(isThere ? [] : program.preparation), ...downgrade, ...plan.steps, ...recording],
      next,
      reminder: () => oldCopiesNotice(local),
    },
    procedure,
  );
}

/** This command for another node, which would refuse it without the program or image. */
function sameSwitch({ invocation: { args, flags } }: Procedure, more: Words = []): Words {
  const given = ["image", "program"]
    .filter((name) => flags.string(name) !== "")
    .map((name) => `--${name}=${flags.string(name)}`);
  return argv`member switch ${args[0]} ${given} ${more}`;
}

async function runningServer({ local, access }: Procedure): Promise<Server | undefined> {
  const own = await probe(listedOf(local), access);
  return own.endpoint === undefined ? undefined : await serverOf(access, own);
}

async function inPlace(
  procedure: Procedure,
  { installation }: Program,
  found: Surroundings,
  facts: DirectoryFacts,
  start: Words | undefined,
): Promise<Plan> {
  const { local, access } = procedure;
  enforce(checkNoOutage(procedure, found));
  const copy = await beforeStartSteps(procedure, found.others, facts);
  const hasQuorum = found.others.length === 0 || found.others.some(({ state }) => state === "serving");
  return {
    steps: [
      ...handOverSteps(procedure, found),
      ...(await stopSteps(procedure, { isOutage: found.others.length < 2 })),
      ...copy,
      ...installation,
      ...startWithOrWithoutQuorum(procedure, found.others).map((step) =>
        facts.format === "etcd" && procedure.invocation.args[0] === "cairn"
          ? withWayBack(step, procedure)
          : step,
      ),
      ...comparisonSteps(procedure, found.others),
      ...(hasQuorum ? await apiServerSteps(local, access, { restarts: false }) : []),
      ...(local.service === undefined
        ? []
        : await sameClusterSteps(procedure, found, { mayLackQuorum: true })),
    ],
    shortfall: cannotStart(local, "switched"),
    next: () =>
      local.service === undefined
        ? startByHand(local)
        : hasQuorum
          ? []
          : waysToQuorum(procedure, found.others, start),
  };
}

/** If Cairn does not start, its refusal also says how to return to etcd. */
function withWayBack({ run, ...step }: Step, { local, here }: Procedure): Step {
  const { image, launcher } = local.settings;
  const before =
    image !== undefined ? argv`--image=${image}` : launcher ? argv`--program=${launcher.program}` : [];
  const explain = (error: unknown): never => {
    if (!(error instanceof Refusal)) throw error;
    const isUnchanged = !isCairnDirectory(local.dataDirectory);
    const back =
      isUnchanged && before.length === 0
        ? "start etcd as before"
        : `run "${here(argv`member switch etcd ${before}`).command}"`;
    throw new Refusal(
      `${error.message}. ${isUnchanged ? "etcd's files are unchanged. " : ""}To go back, ${back}`,
      ...error.next,
    );
  };
  return { ...step, run: (report) => run(report).catch(explain) };
}

async function toEtcd(
  procedure: Procedure,
  { installation }: Program,
  found: Surroundings,
  facts: DirectoryFacts,
): Promise<Plan> {
  const { local, print, here, there } = procedure;
  const cluster = servingCluster(procedure, found.others, procedure.endpoints);
  if (cluster !== undefined && hasQuorumWithoutLocal(found, cluster))
    return await replacement(
      { procedure, facts, stored: storedIn(facts), cluster, ...found },
      installation,
      "etcd",
    );
  enforce(checkNoOutage(procedure, found));
  const work = { signal: new AbortController().signal, progress: progressLines(print) };
  await requireQuotaForOwnData(procedure, facts, work, "etcd");
  print(
    `The other members cannot give ${local.name} the data, so a restore will convert it to etcd's format. The cluster does not serve until then.`,
  );
  if (found.others.length > 0)
    print(
      `Switch every node first, then restore on the one with the highest revision. This node has revision ${facts.revision}.`,
    );
  const others = found.others
    .filter(({ state }) => state !== "unreachable")
    .map((peer) => there(nodeOf(peer), sameSwitch(procedure)));
  return {
    steps: [...(await stopSteps(procedure, { isOutage: true })), ...installation],
    next: () => [...others, here(argv`restore --from-member --apply`)],
  };
}

async function programOf(procedure: Procedure, server: Server): Promise<Program> {
  const { flags } = procedure.invocation;
  const { pod, launcher } = procedure.local.settings;
  const unused = pod === undefined ? "image" : "program";
  if (flags.string(unused) !== "")
    throw new Refusal(
      `--${unused} does not apply to this member: ${pod === undefined ? "it is not" : "it is"} a static pod`,
    );
  if (pod !== undefined) return imageOf(procedure, server, flags.string("image"));
  if (launcher !== undefined) return executableOf(procedure, server, flags.string("program"));
  procedure.print(
    `Neither a manifest nor a unit names this member's program: start ${NAMES[server]} yourself, or from --start-command.`,
  );
  const given = flags.string("program");
  if (given === "" && server === "etcd")
    procedure.print(
      "An etcd that is older than the cluster exits. Name it in --program, and this command lowers the cluster's version first.",
    );
  const version = given === "" ? "" : versionIn(await runProgram([given, "--version"]));
  return { version, preparation: [], installation: [] };
}

async function imageOf({ local, again }: Procedure, server: Server, given: string): Promise<Program> {
  const current = local.settings.image ?? "";
  const image = given || current;
  // An image cannot be asked, but the tags of Cairn's contain its name.
  if (given === "" && current.includes("cairn") !== (server === "cairn"))
    throw new Refusal(
      `the manifest has the image ${current}: name the new one with --image. For etcd, "kubeadm config images list" shows the default`,
      again(argv`--image=${input("IMAGE")}`),
    );
  if (server === "etcd" && /:[\w.-]*cairn/.test(image)) throw new Refusal(`${image} is an image of Cairn`);
  const version = versionOfImage(image);
  if (server === "etcd" && image !== current) enforce(checkImageVersion(image));
  if (image === current) return { version, preparation: [], installation: [] };
  const pull: Step = {
    text: `Pull ${image}.`,
    async run(report) {
      if ((await tryProgram(["crictl", "inspecti", image])).ok) return;
      const outcome = await tryProgram(["crictl", "pull", image], 600);
      if (!outcome.ok && !outcome.isMissing) throw new Refusal(outcome.problem);
      if (!outcome.ok) report("crictl is not installed, so the kubelet will pull the image.");
    },
  };
  const edit = editStep(
    `Set the image in the manifest to ${image}.`,
    () => settingsFiles(local.settings)[0]!,
    (text) => text.replaceAll(current, () => image),
  );
  return { version, preparation: [pull], installation: [edit] };
}

async function executableOf(
  { local, again, print }: Procedure,
  server: Server,
  given: string,
): Promise<Program> {
  const program = given || local.settings.launcher!.program;
  const standIn = standInFor(given);
  if (given !== "" && !(/^\/[\w./+-]+$/.test(given) && isServerProgram(standIn ?? given)))
    throw new Refusal("--program must be the absolute path of etcd, or of Cairn's program named etcd");
  const about = await runProgram([standIn ?? program, "--version"]);
  const usual =
    server === "cairn" && existsSync(standInFor(CAIRN_PROGRAM) ?? CAIRN_PROGRAM)
      ? CAIRN_PROGRAM
      : input("PATH");
  if (about.includes("Cairn") !== (server === "cairn"))
    throw new Refusal(
      `${program} is ${server === "cairn" ? "etcd" : "Cairn"}: name the other program with --program`,
      ...(given === "" ? [again(argv`--program=${usual}`)] : []),
    );
  const version = versionIn(about);
  if (server === "cairn" && isEtcdPath(program))
    print(
      `Warning: a package or playbook that installs etcd will overwrite ${program}, and ${local.name} will then not start. Install Cairn as docs/install.md describes, and use --program=${CAIRN_PROGRAM}.`,
      "warning",
    );
  return {
    version,
    preparation:
      standIn === undefined ? [] : [{ text: `Install Cairn as ${INSTALLED}.`, run: () => install() }],
    installation: programSteps(local.settings, program, server === "cairn"),
  };
}
