// Finds out whether a running member is ready. An open port does not show that: after a start, a member must still catch
// up, which takes many seconds on a busy machine.
import { request as httpRequest } from "node:http";
import { request as httpsRequest } from "node:https";
import { responseTo } from "../../../client/transport/http-get.ts";
import { clientSocket, MEMBER_NAMES } from "../../lab-state/layout.ts";
import type { Lab } from "./lab.ts";

const SERVE_MILLIS = 30_000;
const METRICS_MILLIS = 5000;
const METRICS_BYTES_MAX = 8 << 20;

/**
 * Waits until a started member serves, and describes its state. The lesson's fault may prevent it from serving, so this
 * throws only if the member exits.
 */
export async function awaitMember(lab: Lab, name: string): Promise<string> {
  let running: string[] = [];
  let isServing = false;
  const isDecided = async (): Promise<boolean> => {
    running = (await lab.members()).filter(({ isRunning }) => isRunning).map((member) => member.name);
    isServing = await serves(lab, name).catch(() => false);
    return isServing || !running.includes(name) || running.length < MEMBER_NAMES.length / 2;
  };
  await lab.until(isDecided, name, SERVE_MILLIS).catch(() => undefined);
  if (isServing) return `${name} is serving requests.`;
  if (!running.includes(name))
    throw new Error(`${name} has exited; see its log: cairn lab member logs ${name}`);
  return `${name} is running, but is not serving requests yet. To see why, run cairn doctor on its node.`;
}

function serves(lab: Lab, name: string): Promise<boolean> {
  return lab.with(async ({ maintenance, kv }) => {
    // A learner rejects linearizable reads.
    await kv.get("/lab", { serializable: (await maintenance.status()).isLearner });
    return true;
  }, name);
}

/** Returns the members that report being much slower than the others. etcd never does. Rejects if one does not respond. */
export async function degradedMembers(lab: Lab): Promise<string[]> {
  if (lab.state.etcd !== "") return [];
  const pages = await Promise.all(MEMBER_NAMES.map((name) => metricsOf(lab, name)));
  return MEMBER_NAMES.filter((_, at) => /^cairn_member_degraded\{.*\} 1$/m.test(pages[at]!));
}

async function metricsOf(lab: Lab, name: string): Promise<string> {
  const target = { socketPath: clientSocket(lab.directory, name), path: "/metrics", agent: false };
  const tls = lab.tls();
  const call = tls === undefined ? httpRequest(target) : httpsRequest({ ...target, ...tls });
  const { code, body } = await responseTo(call, METRICS_MILLIS, METRICS_BYTES_MAX);
  if (code !== 200) throw new Error(`the metrics page of ${name} returned status ${code}`);
  return body;
}
