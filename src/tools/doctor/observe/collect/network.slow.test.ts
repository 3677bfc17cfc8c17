// Goal: the measurements of the network report packet loss, and only real loss; deadlines are whole milliseconds and
// are extended once; the printed tests tell an open path from a closed one. Method: recorded figures, and ports on
// loopback.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { createServer } from "node:net";
import { test } from "node:test";
import { promisify } from "node:util";
import { listenOnLoopback } from "../../../../node/testing/listen.ts";
import { dial } from "../../../host/cluster/dial.ts";
import { reachStep } from "../../advice/network-steps.ts";
import { healthy, withMember } from "../../testing/observe.ts";
import { Deadline } from "./deadline.ts";
import { networkView } from "./network-probe.ts";
import { peerConnections } from "./peer-connections.ts";
import { adviceFor } from "./why.ts";

test("only a connection whose SYN was retransmitted counts as lost", () => {
  const answered = (millis: number, pendingMillis = 0) => ({ millis, pendingMillis });
  const silent = { millis: undefined, pendingMillis: 954 };
  const measured = [
    answered(0.41),
    silent,
    answered(1010, 1008),
    answered(1500),
    answered(2),
    silent,
    silent,
  ];
  assert.deepEqual(networkView(measured), { connects: 5, lost: 2, roundTripMillis: 0.4 });
  assert.deepEqual(networkView([answered(1200, 1198)]), { connects: 1, lost: 0, roundTripMillis: 1200 });
  // On a machine with a load average of 35, the doctor never noticed an answer sooner than this.
  assert.equal(networkView([answered(198), answered(420, 30), answered(250)]).roundTripMillis, 4);
  assert.deepEqual(networkView([silent, silent]), { connects: 2, lost: 2 });
});

test("the retransmissions of peer connections are counted without the spurious ones", () => {
  const reading = (sent: number, resent: number, duplicates: number): string =>
    [
      "Recv-Q Send-Q Local Address:Port Peer Address:Port Process",
      "0      0      10.0.0.1:41000 10.0.0.2:2380",
      `\t cubic rto:204 rtt:1.645/0.7 data_segs_out:${sent} retrans:0/${resent} dsack_dups:${duplicates} minrtt:0.2`,
      "0      96     [::ffff:10.0.0.1]:2380 [::ffff:10.0.0.2]:52296",
      `\t cubic rto:212 rtt:9.984/16.666 data_segs_out:${sent} rcv_rtt:0.1 minrtt:0.2`,
      "0      0      10.0.0.1:41002 10.0.0.3:443",
      `\t cubic rto:204 rtt:0.1/0.1 data_segs_out:${sent} retrans:1/${resent}`,
    ].join("\n");
  assert.deepEqual(peerConnections(reading(10, 5, 1), reading(60, 20, 4), ["https://10.0.0.2:2380"]), [
    { host: "10.0.0.2", segments: 100, retransmitted: 12, roundTripMillis: 1.645 },
  ]);
});

test("a deadline gives whole milliseconds, and is extended once, if that is allowed", () => {
  assert.ok(Number.isInteger(new Deadline(3_600_000.5).left()));
  assert.equal(new Deadline(15_000).extend("a is late"), false);
  const announced: string[] = [];
  const deadline = new Deadline(15_000, { millis: 3_600_000, onGrant: (why) => announced.push(why) });
  assert.ok(deadline.extend("a is late") && deadline.extend("b is late"));
  assert.deepEqual([announced, deadline.extendedFor], [["a is late"], "a is late"]);
  assert.equal(deadline.left(100), 24_000);
});

test("a stalled handshake is not a certificate problem, and the printed test sees the open port", async (t) => {
  const server = createServer((socket) => socket.on("error", () => {}).resume());
  t.after(() => server.close());
  const url = `https://127.0.0.1:${await listenOnLoopback(server)}`;
  const { failure } = await dial(url, 20, { tls: {} });
  assert.equal(failure?.stalledAt, "tls");
  assert.doesNotMatch(failure.text + adviceFor(failure), /cert/);

  const printed = async (peerUrl: string): Promise<string> => {
    const memberList = healthy().members[0]!.memberList!.map((one) => ({ ...one, peerUrls: [peerUrl] }));
    const observation = withMember(healthy(), "all", { memberList });
    const { command } = reachStep(observation, observation.members[0]!, observation.members[1]!);
    return (await promisify(execFile)("sh", ["-c", command!])).stdout;
  };
  assert.deepEqual([await printed(url), await printed("https://127.0.0.1:1")], ["open\n", "blocked\n"]);
});
