// Shared by `start` and `run`: prepares a lab with a lesson's fault, and checks whether the fault is
// repaired.
import { existsSync } from "node:fs";
import { errorText } from "../../base/error-text.ts";
import type { ServiceClient } from "../../client/services/service-client.ts";
import { paths } from "../lab-state/layout.ts";
import { startApiServer } from "./engine/api-server.ts";
import { Lab } from "./engine/lab.ts";
import { acknowledged, missingWrites } from "./engine/ledger.ts";
import type { Lesson } from "./lesson.ts";
import { LESSONS } from "./lessons/all.ts";

/** Number of writes before the fault is caused. */
const WRITES_BEFORE = 5;

export type PlayOptions = {
  readonly directory: string;
  readonly seed: number;
  readonly etcd: string;
  readonly owner: number;
  /** Path of a kube-apiserver that runs on the cluster; "" = none. */
  readonly apiServer: string;
};

export function lessonNamed(name: string): Lesson {
  const lesson = LESSONS.find((each) => each.name === name);
  if (lesson === undefined)
    throw new Error(`there is no lesson ${JSON.stringify(name)}; cairn lab list names them`);
  return lesson;
}

/** Starts a healthy cluster with an ordinary client. Does not cause the fault yet. */
export async function prepare(lesson: Lesson, options: PlayOptions): Promise<Lab> {
  const why = lesson.impossible?.(options.etcd);
  if (why !== undefined) throw new Error(`${lesson.name} cannot be shown on this machine: ${why}`);
  for (const program of [options.etcd, options.apiServer])
    if (program !== "" && !existsSync(program)) throw new Error(`${program} does not exist`);
  const { tls = false, flags = {} } = lesson;
  const lab = await Lab.start({ ...options, lesson: lesson.name, tls, flags });
  await lab.work("client", { kind: "ledger" });
  const { ledger } = paths(lab.directory);
  await lab.until(async () => acknowledged(ledger).length >= WRITES_BEFORE, "acknowledged writes");
  if (options.apiServer === "") return lab;
  try {
    await startApiServer(lab, options.apiServer);
  } catch (error) {
    await Lab.stop(lab.directory);
    throw error;
  }
  return lab;
}

export type Health = { readonly isHealed: boolean; readonly why: string; readonly writes: number };

/** True if the fault is repaired and all acknowledged writes exist. */
export async function checkHealth(lab: Lab, lesson: Lesson): Promise<Health> {
  const no = (why: string): Health => ({ isHealed: false, why, writes: 0 });
  const stopped = (await lab.members()).filter(({ isRunning }) => !isRunning).map(({ name }) => name);
  if (stopped.length > 0) return no(`not running: ${stopped.join(", ")}`);
  if (!(await lab.isHealthy())) return no("not every member answers reads and agrees on the leader");
  if (lesson.isHealed !== undefined && !(await lesson.isHealed(lab).catch(() => false)))
    return no("the cluster answers, but the fault is still there");
  if (lesson.byHand !== undefined && !(await lesson.byHand.isDone(lab)))
    return no("its cause is still there");
  return await lab
    .with((client) => judgeWrites(lab, lesson, client))
    .catch((error: unknown) => no(`reading failed: ${errorText(error)}`));
}

async function judgeWrites(lab: Lab, lesson: Lesson, client: ServiceClient): Promise<Health> {
  const { ledger: all, backupLedger } = paths(lab.directory);
  const ledger = lesson.restoresBackup === true ? backupLedger : all;
  await client.kv.put("/lab/check", "written after the fault", { timeoutMillis: 3000 });
  const writes = acknowledged(ledger).length;
  const missing = await missingWrites(client, ledger, lab.state.seed);
  if (missing.length === 0) return { isHealed: true, why: "", writes };
  const some = missing.slice(0, 3).join(", ");
  return { isHealed: false, why: `${missing.length} acknowledged writes are missing: ${some}`, writes };
}
