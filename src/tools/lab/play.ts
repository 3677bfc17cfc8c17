// Shared by `start` and `run`: prepares a lab with a lesson's fault, and checks whether the fault is
// repaired.
import { existsSync, rmSync } from "node:fs";
import { setTimeout as pause } from "node:timers/promises";
import { errorText } from "../../base/error-text.ts";
import { didYouMean, similarNames } from "../../base/similar-names.ts";
import { Exit, fail } from "../../cli/exit.ts";
import { MEMBER_NAMES, paths } from "../lab-state/layout.ts";
import { isApiServing, startApiServer } from "./engine/api-server.ts";
import { labCommand } from "./engine/environment.ts";
import { wake } from "./engine/idle.ts";
import { Lab } from "./engine/lab.ts";
import { acknowledged, ledgerKey, missingWrites } from "./engine/ledger.ts";
import { whyNoPacketFilter } from "./engine/packet-filter.ts";
import { degradedMembers } from "./engine/readiness.ts";
import type { RepairCause } from "./engine/repairs.ts";
import type { Lesson } from "./lesson.ts";
import { COURSE, LESSONS } from "./lessons/all.ts";

/** What a cluster may still overcome without the operator, once the fault is repaired. */
type Obstacle = "fault" | "unavailable" | "degraded" | "api";

/** How long to wait for each obstacle to go away, in milliseconds. */
type Timeouts = Readonly<Record<Obstacle, number>>;

export const AFTER_REPAIR: Timeouts = { fault: 60_000, unavailable: 60_000, degraded: 60_000, api: 60_000 };
/** What `check` says while a repair is not done. */
const CAUSES: Readonly<Record<RepairCause, string>> = {
  network: "the fault of the network is still present",
  clock: "a clock is still wrong",
  disk: "the fault of the disk is still present",
  client: "the client that causes the fault still runs",
  certificates: "a member still has a bad certificate",
  flags: "a member's flags are still wrong",
  backup: "the backup is not repaired",
  webhook: "the webhook is still at fault",
  database: "the database is still at fault",
};
const POLL_MILLIS = 200;
const SUGGESTIONS_MAX = 3;

export type PlayOptions = {
  readonly directory: string;
  readonly seed: number;
  readonly etcd: string;
  readonly owner: number;
  /** Path of a kube-apiserver that runs on the cluster, or "" for none. */
  readonly apiServer: string;
  /** The reason why the members are not isolated on their own nodes; undefined if they are. */
  readonly whyShared: string | undefined;
};

export function lessonNamed(name: string): Lesson {
  const lesson = LESSONS.find((each) => each.name === name);
  if (lesson !== undefined) return lesson;
  const advice = [didYouMean(lessonsLike(name)) ?? [], "cairn lab list shows all lessons."].flat();
  return fail(Exit.BadArgs, `there is no lesson ${JSON.stringify(name)}. ${advice.join(" ")}`);
}

/** A learner may also remember only some words of a name or a title, such as "quota". */
function lessonsLike(typed: string): string[] {
  const words = typed.toLowerCase().split(/[-_ ]/);
  const described = LESSONS.filter(({ name, title }) => {
    const own = `${name} ${title}`.toLowerCase().split(/[- ,']/);
    return words.every((word) => own.includes(word));
  });
  const namesOf = (lessons: readonly Lesson[]): string[] => lessons.map(({ name }) => name);
  return described.length > 0
    ? namesOf(described).slice(0, SUGGESTIONS_MAX)
    : similarNames(typed, namesOf(LESSONS));
}

export function whyImpossible(
  lesson: Lesson,
  { etcd, apiServer, whyShared }: Pick<PlayOptions, "etcd" | "apiServer" | "whyShared">,
): string | undefined {
  if (lesson.needsApiServer === true && apiServer === "") return "--kube-apiserver is required";
  if (lesson.filtersPackets === true) return whyShared ?? whyNoPacketFilter();
  return lesson.impossible?.(etcd) ?? (lesson.needsIsolation === true ? whyShared : undefined);
}

export function nodeOf(lesson: Lesson): string {
  return lesson.node ?? "m1";
}

/** Causes the fault, also in a lesson that leaves this to the learner. */
export async function causeFault(lab: Lab, lesson: Lesson): Promise<void> {
  await lesson.prelude?.(lab);
  await lesson.inject(lab);
  rmSync(paths(lab.directory).unbroken, { force: true });
}

/** Applies the lesson's own solution, and waits until the cluster is healthy. */
export async function solveLesson(lab: Lab, lesson: Lesson): Promise<void> {
  await (lesson.solve ?? lesson.byHand?.do)?.(lab);
  const { isHealed, why } = await awaitHealth(lab, lesson, AFTER_REPAIR);
  if (!isHealed) throw new Error(`the solution was applied, but ${why}`);
}

/** Starts a healthy cluster with an ordinary client. Does not cause the fault yet. */
export async function prepare(lesson: Lesson, options: PlayOptions): Promise<Lab> {
  const why = whyImpossible(lesson, options);
  if (why !== undefined) throw new Error(`${lesson.name} cannot be reproduced on this machine: ${why}`);
  for (const program of [options.etcd, options.apiServer])
    if (program !== "" && !existsSync(program)) throw new Error(`${program} does not exist`);
  // Under Kubernetes, the course has certificates, as a runbook's commands expect.
  const { tls = options.apiServer !== "" && COURSE.includes(lesson), flags = {} } = lesson;
  const hasFirewall =
    lesson.usesFirewall === true && (options.whyShared ?? whyNoPacketFilter()) === undefined;
  const lab = await Lab.start({
    ...options,
    lesson: lesson.name,
    tls,
    flags,
    isIsolated: options.whyShared === undefined,
    isRouted: lesson.filtersPackets === true || hasFirewall,
  });
  await lab.work("client", { kind: "ledger", via: lesson.clientVia ?? [] });
  await lab.moreWrites();
  if (options.apiServer === "") return lab;
  try {
    await startApiServer(lab, lesson.apiServerVia === undefined ? MEMBER_NAMES : [lesson.apiServerVia]);
  } catch (error) {
    await Lab.stop(lab.directory);
    throw error;
  }
  return lab;
}

export type Health = {
  readonly isHealed: boolean;
  readonly why: string;
  /** Undefined if the cluster is healed, or if waiting cannot help. */
  readonly obstacle?: Obstacle | undefined;
  /** All acknowledged writes, and how many of them the fault itself destroyed. */
  readonly writes: number;
  readonly destroyed: number;
};

export function writesText({ writes, destroyed }: Pick<Health, "writes" | "destroyed">): string {
  if (destroyed === 0) return `all ${writes} acknowledged writes are present`;
  return `${writes - destroyed} of ${writes} acknowledged writes are present; the fault destroyed ${destroyed}`;
}

/** Returns the health as soon as the cluster is healed, waiting cannot help, or the timeout has passed. */
export async function awaitHealth(lab: Lab, lesson: Lesson, timeouts: Timeouts): Promise<Health> {
  const start = performance.now();
  for (;;) {
    const health = await checkHealth(lab, lesson);
    if (health.obstacle === undefined || performance.now() - start >= timeouts[health.obstacle])
      return health;
    await pause(POLL_MILLIS);
  }
}

/** A cluster is healed if the fault is repaired, all members serve at full speed, and all acknowledged writes exist. */
export async function checkHealth(lab: Lab, lesson: Lesson): Promise<Health> {
  const no = (why: string, obstacle?: Obstacle): Health => ({
    isHealed: false,
    why,
    obstacle,
    writes: 0,
    destroyed: 0,
  });
  if (existsSync(paths(lab.directory).unbroken))
    return no(`the fault is still to come; take a backup, and run: ${labCommand(lab.directory)} break`);
  await wake(lab.directory);
  const stopped = (await lab.members()).filter(({ isRunning }) => !isRunning).map(({ name }) => name);
  if (stopped.length > 0) return no(`${membersAre(stopped)} not running`);
  try {
    if ((await lesson.byHand?.isDone(lab)) === false) {
      const nodes = (await lesson.byHand?.nodesLeft?.(lab)) ?? [];
      const where = nodes.length === 0 ? "" : ` on ${nodes.join(", ")}`;
      const help = `for help, run: ${labCommand(lab.directory)} hint`;
      return no(`${CAUSES[lesson.byHand!.cause]}${where}; ${help}`, "fault");
    }
    const unhealthy = await lab.whyUnhealthy();
    if (unhealthy !== undefined) return no(unhealthy, "unavailable");
    if ((await lesson.healed?.holds(lab)) === false) return no(lesson.healed!.otherwise, "fault");
    const degraded = await degradedMembers(lab);
    if (degraded.length > 0) return no(`${membersAre(degraded)} still degraded`, "degraded");
    if (!(await isApiServing(lab))) return no("kube-apiserver is not ready", "api");
    return await judgeWrites(lab);
  } catch (error) {
    return no(`a request failed: ${errorText(error)}`, "unavailable");
  }
}

function membersAre(names: readonly string[]): string {
  return names.length === 1 ? `${names[0]} is` : `${names.slice(0, -1).join(", ")} and ${names.at(-1)} are`;
}

/** Checks every member, because each has its own copy of the data. */
async function judgeWrites(lab: Lab): Promise<Health> {
  const files = paths(lab.directory);
  await lab.with(({ kv }) => kv.put("/lab/check", "written after the fault"));
  const all = acknowledged(files.ledger);
  const answers = MEMBER_NAMES.map((name) =>
    lab.with((client) => missingWrites(client, all, lab.state.seed), name),
  );
  const missing = [...new Set((await Promise.all(answers)).flat())];
  const destroyed = new Set(acknowledged(files.destroyed));
  const lost = missing.filter((number) => !destroyed.has(number));
  const counts = { writes: all.length, destroyed: missing.length - lost.length };
  if (lost.length === 0) return { isHealed: true, why: "", ...counts };
  const some = lost.slice(0, 3).map(ledgerKey).join(", ");
  return {
    isHealed: false,
    why: `${missing.length} of ${all.length} acknowledged writes are missing: ${some}`,
    ...counts,
  };
}
