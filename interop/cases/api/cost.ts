// Three members with authentication serve a real kube-apiserver while the leader receives the inputs of the cost fuzzer
// at their full size. There must be no election and no failed kubectl command, and memory must stay bounded.
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { errorText } from "../../../src/base/error-text.ts";
import { decodeStatusResponse } from "../../../src/wire/generated/etcdserverpb.ts";
import { type Case, check, equal, type Settings, type Suite } from "../../../test/framework/case.ts";
import { makeCertificates } from "../../../test/framework/certificates.ts";
import { allInputs, roundsOf } from "../../../test/framework/cost/catalog.ts";
import { Delivery } from "../../../test/framework/cost/delivery.ts";
import { type Input, nameOf, type Target } from "../../../test/framework/cost/input.ts";
import {
  callAs,
  clearScratch,
  logIn,
  type Member,
  prepareTarget,
  startMembers,
} from "../../../test/framework/cost/setup.ts";
import { makeRunDir, removeRunDir } from "../../../test/framework/paths.ts";
import { Kubernetes } from "../../../test/framework/peers/kubernetes.ts";
import { tail } from "../../../test/framework/process/command.ts";
import { memoryMb } from "../../../test/framework/process/process-usage.ts";

/** Each of these inputs once stalled or crashed a member, so they run with every seed. */
const ALWAYS = [
  "gateway zeros of a fraction: KV/Range limit as anonymous",
  "client port count of chunks: /v3/kv/put",
  "metrics port count of pipelined requests",
  "grpc count of leaves in a tree: KV/Txn success.request_txn with request_put and request_delete_range",
];
/**
 * The memory of an idle member, plus the limits in docs/limits.md for caches, running requests, gateway bodies and
 * unread responses.
 */
const MEMORY_MIB_MAX = 200 + 96 + 512 + 128 + 1024;
const PROGRESS_INPUTS = 20;
const POLL_MILLIS = 100;
/** A client disconnects after this long without a response, and in any case after the longer timeout below. */
const SILENCE_MILLIS = 1000;
const INPUT_MILLIS_MAX = 15_000;

async function send(input: Input, target: Target): Promise<void> {
  const delivery = new Delivery(await input.build(input.sizeMax, target), target);
  const end = performance.now() + INPUT_MILLIS_MAX;
  for (let silent = 0, progress = 0; performance.now() < end; progress = delivery.progress) {
    await delay(POLL_MILLIS);
    silent = delivery.progress === progress ? silent + POLL_MILLIS : 0;
    if (silent >= (delivery.isAnswered ? POLL_MILLIS : SILENCE_MILLIS)) break;
  }
  delivery.close();
  await clearScratch(target);
}

async function statusOf({ ports }: Member, { tokens }: Target): Promise<{ term: string; isLeader: boolean }> {
  const response = await callAs(
    { ports, tokens },
    "root",
    "/etcdserverpb.Maintenance/Status",
    Buffer.alloc(0),
  );
  const { header, leader, raftTerm } = decodeStatusResponse(response);
  return { term: `${raftTerm}`, isLeader: header!.memberId === leader };
}

/** Sends every input in ALWAYS and one input per dimension, then more inputs for `seconds`. Returns the number sent. */
async function attack(leader: Member, target: Target, { seed, seconds }: Settings): Promise<number> {
  const inputs = allInputs().filter(({ privileged }) => !privileged);
  const always = ALWAYS.flatMap((text) => {
    const found = inputs.filter((input) => nameOf(input).includes(text));
    check(found.length > 0, `no input is named "${text}"`);
    return found;
  });
  const rounds = roundsOf(inputs, seed);
  const { term } = await statusOf(leader, target);
  let [count, end] = [0, Number.POSITIVE_INFINITY];
  for (const input of [...always, ...rounds.flat()]) {
    if (performance.now() > end) break;
    try {
      await send(input, target);
      equal(await statusOf(leader, target), { term, isLeader: true }, "the leader's term");
    } catch (error) {
      throw new Error(`after "${nameOf(input)}": ${errorText(error)}\n${tail(leader.server.log(), 6)}`);
    }
    if (++count % PROGRESS_INPUTS === 0) console.log(`        ${count} inputs sent`);
    if (count === always.length + rounds[0]!.length) end = performance.now() + seconds * 1000;
  }
  return count;
}

/** Runs `kubectl get nodes` repeatedly until `work` completes. Returns the number of runs. */
async function getNodesDuring(kubernetes: Kubernetes, work: Promise<unknown>): Promise<number> {
  let isOver = false;
  const over = (): void => {
    isOver = true;
  };
  work.then(over, over);
  let runs = 0;
  for (; !isOver; runs++) {
    const { code, stdout, stderr } = await kubernetes.tryKubectl(["get", "nodes"]);
    check(code === 0 && stdout.includes("node-1"), `kubectl get nodes failed: ${stderr}`);
    await delay(POLL_MILLIS);
  }
  return runs;
}

async function serveUnderAttack(settings: Settings): Promise<void> {
  const dir = makeRunDir("cost");
  const tls = await makeCertificates(join(dir, "tls"));
  const members = await startMembers(settings.subject, dir, tls, 3);
  let kubernetes: Kubernetes | undefined;
  try {
    // kube-apiserver logs in with its certificate, whose common name is root.
    const first = await prepareTarget(members[0]!, tls);
    const secure = members.map(({ server, ports }) => ({
      clientUrl: `https://127.0.0.1:${ports.tls}`,
      options: { ...server.options, tls },
    }));
    kubernetes = await Kubernetes.start(secure, dir);
    const node = { apiVersion: "v1", kind: "Node", metadata: { name: "node-1" } };
    await kubernetes.kubectl(["create", "-f", "-"], JSON.stringify(node));
    const before = await Promise.all(members.map((member) => statusOf(member, first)));
    const leader = members[before.findIndex(({ isLeader }) => isLeader)]!;
    const work = attack(leader, await logIn(leader, tls), settings);
    const [count, runs] = await Promise.all([work, getNodesDuring(kubernetes, work)]);
    equal(await Promise.all(members.map((member) => statusOf(member, first))), before, "terms and leader");
    const peaks = members.map(({ server }) => Math.round(memoryMb(server.pid, "VmHWM")));
    console.log(`        ${count} inputs, ${runs} times kubectl get nodes, at most ${peaks.join(", ")} MiB`);
    check(Math.max(...peaks) <= MEMORY_MIB_MAX, `a member used more than ${MEMORY_MIB_MAX} MiB`);
  } finally {
    await kubernetes?.stop();
    await Promise.all(members.map(({ server }) => server.kill()));
    removeRunDir(dir);
  }
}

export const suite: Suite = { schedule: "weekly/limits", covers: ["src/service/", "src/member/reads/"] };
export const cases: readonly Case[] = [
  {
    name: "cost: three members serve kube-apiserver without an election while the leader gets expensive inputs",
    limitMs: 30 * 60_000,
    alone: true,
    longOnly: true,
    run: serveUnderAttack,
  },
];
