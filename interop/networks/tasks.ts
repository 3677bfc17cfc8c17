// The first process of a sandbox of the network rig.
import { serveTask } from "../../test/framework/process/sandbox.ts";
import { measureDistances } from "./distances.ts";
import { interruptKubernetes } from "./kubernetes.ts";
import { playScenario } from "./play.ts";

const TASKS = { playScenario, interruptKubernetes, measureDistances };
export type Tasks = typeof TASKS;

await serveTask(TASKS);
