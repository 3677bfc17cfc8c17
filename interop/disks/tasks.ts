// The first process of a sandbox. It runs the task that its arguments name, and prints the result as JSON.
import { serveTask } from "../../test/framework/process/sandbox.ts";
import { cutPower, prepareStore, replayCut } from "./power-cut.ts";
import { SCENARIOS } from "./scenarios.ts";

const TASKS = { prepareStore, cutPower, replayCut, ...SCENARIOS };
export type Tasks = typeof TASKS;

await serveTask(TASKS);
