// The runbook as its reader would check it: on three kubeadm nodes with Cairn, a Deployment keeps rolling out while each
// incident happens and is repaired. Whole versions must roll out while the incident lasts, and afterwards the API must
// list exactly the containers that run.
import { type Case, check, match, type Suite, say } from "../../../test/framework/case.ts";
import { ETCDCTL, formCluster } from "../../../test/framework/nodes/kubeadm.ts";
import { nodeCase } from "../../../test/framework/nodes/node-case.ts";
import type { Nodes } from "../../../test/framework/nodes/nodes.ts";
import { withOperator } from "../../../test/framework/nodes/operator.ts";
import { Rollout, requireListedPodsRun } from "./rollout.ts";
import { play, SCENARIOS, type Site } from "./runbook.ts";

const MEGABYTES = 8;
/** The flood ends by itself at the first of its limits, which only a case that hangs reaches. */
const FLOOD = { parallel: 32, reads: 200_000, seconds: 900 };
/** The member counts as overloaded if the usual read of the flood takes this many times as long as a single read. */
const SLOWDOWN_MIN = 4;
const PKI = "/etc/kubernetes/pki/etcd";
/** A gRPC message with a RangeRequest for the prefix /reports/. */
const REQUEST = String.raw`\0\0\0\0\x16\x0a\x09/reports/\x12\x09/reports0`;

/**
 * Reads all reports `count` times, and prints the bytes and seconds of each read to standard error. Unlike a loop of
 * etcdctl, this is one process, which the doctor can name.
 */
function reader(count: number, parallel: number): string {
  const tls = `--cacert ${PKI}/ca.crt --cert ${PKI}/healthcheck-client.crt --key ${PKI}/healthcheck-client.key`;
  return `curl --no-progress-meter --http2 ${tls} -H content-type:application/grpc --data-binary @/root/request \\
    -o /dev/null -w '%{stderr}%{size_download} %{time_total}\\n' --parallel --parallel-max ${parallel} \\
    'https://127.0.0.1:2379/etcdserverpb.KV/Range#[1-${count}]'`;
}

/** The seconds of the reads that returned all reports, shortest first. */
function readSeconds(output: string): number[] {
  return [...output.matchAll(/^(\d+) ([\d.]+)$/gm)]
    .filter(([, bytes]) => Number(bytes) > MEGABYTES * 1e6)
    .map(([, , seconds]) => Number(seconds))
    .sort((a, b) => a - b);
}

/** A client reads megabytes in a loop from the member whose API server receives the rollout. */
async function overload({ nodes, operator, meanwhile }: Site): Promise<void> {
  await nodes.until(
    "cp1",
    `printf '${REQUEST}' > request
    for key in $(seq ${MEGABYTES}); do head -c 1000000 /dev/zero | tr '\\0' x | ${ETCDCTL} put /reports/$key; done`,
  );
  const single = readSeconds(await nodes.on("cp1", `${reader(5, 1)} 2>&1`))[0]!;
  const flood = `timeout ${FLOOD.seconds} ${reader(FLOOD.reads, FLOOD.parallel)}`;
  await nodes.on("cp1", `setsid --fork ${flood} &> reads < /dev/null`);
  await nodes.until("cp1", `test $(wc -l < reads) -ge ${FLOOD.parallel}`);
  await meanwhile?.();

  // The finding is only a note if the fair queue keeps the other clients' requests fast.
  const { findings, ids } = await operator.doctor("cp1");
  const finding = findings.find(({ id }) => id === "read.big");
  check(finding !== undefined, `the doctor does not find read.big, but ${ids.join(", ")}`);
  const advice = /stop the client that lists \/reports: curl \(PID (\d+)\)/;
  const [, pid] = match(finding!.fix[0]!.text, advice, "the doctor's advice");
  // This also fails if the flood has ended early.
  await operator.run([{ on: "cp1", command: `kill ${pid}` }]);
  await nodes.until("cp1", "! pgrep -f 'KV/Rang[e]'");

  const reads = readSeconds(await nodes.on("cp1", "cat reads"));
  const median = reads[reads.length >> 1]!;
  const times = `${reads.length} reads of ${MEGABYTES} MB took ${median} s in the median, and a single one ${single} s`;
  check(median >= SLOWDOWN_MIN * single, `the member was not overloaded: ${times}`);
  say(`overload: ${times}`);
  await nodes.until("cp1", `${ETCDCTL} del --prefix /reports/`);
}

/** The full disk is the last, because the kubelet keeps new pods off its node for five minutes afterwards. */
const INCIDENTS = {
  partition: SCENARIOS.partition,
  overload,
  "restore from a backup": SCENARIOS.backup,
  "full disk": SCENARIOS["full disk"],
};

async function rollOutThroughIncidents(nodes: Nodes): Promise<void> {
  await formCluster(nodes, "cairn");
  // No incident takes cp1 out of the quorum.
  const rollout = new Rollout(nodes, "cp1");
  const meanwhile = () => rollout.requireProgress();
  for (const [name, incident] of Object.entries(INCIDENTS))
    await withOperator(nodes, async (operator) => {
      const pause = await rollout.during(() => play({ nodes, operator, meanwhile }, incident));
      const count = await requireListedPodsRun(nodes);
      say(
        `${name}: the longest pause was ${pause.toFixed(1)} s; the API lists the ${count} containers that run`,
      );
    }).catch((error: Error) => {
      throw new Error(`${name}: ${error.message}`);
    });
}

export const suite: Suite = {
  schedule: "weekly/runbook-cairn",
  covers: [
    "src/service/admission/",
    "src/tools/doctor/",
    "src/tools/host/",
    "src/tools/member/",
    "src/tools/restore/",
  ],
};
export const cases: readonly Case[] = [
  nodeCase({
    name: "runbook: a Deployment keeps rolling out through a partition, overload, a restore and a full disk, on cairn",
    isSample: true,
    run: rollOutThroughIncidents,
  }),
];
