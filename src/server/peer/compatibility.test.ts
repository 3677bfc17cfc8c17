// Goal: members exchange nothing unless their clusters, versions and lineages agree, and a client's certificate reaches
// no data. Method: every path of the peer port with every kind of stranger, and pairs of members on links in memory.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { TLSSocket } from "node:tls";
import { type ClusterId, memberId } from "../../base/brand.ts";
import { MIN_CLUSTER_VERSION } from "../../base/version.ts";
import { MessageType } from "../../core/raft/message.ts";
import type { LineageCheck } from "../../member/network/transport.ts";
import { verifyPeer } from "../../node/tls/peer-certificate.ts";
import { CLIENT_USAGE, SERVER_USAGE, type Verifier } from "../../node/x509/verifier.ts";
import { silentLogger } from "../../ports/logger.ts";
import { compareVersions, idFromHex, incompatibility } from "./compatibility.ts";
import type { MemoryLink } from "./testing/memory-link.ts";
import { FROM_A, type MemberOptions, MemoryNetwork } from "./testing/memory-network.ts";
import { CountingBody, snapshotTo } from "./testing/snapshots.ts";
import { append, CLUSTER, message } from "./testing/test-member.ts";

function lineage(text: string): LineageCheck {
  return { text, admits: (_id, other) => other === "" || other === text };
}

test("versions are ordered by major and minor number, and each side must reach the other's minimum", () => {
  const ascending = ["nonsense", "", "2.3.8", "3.0.0", "3.4.37", "3.7.0-rc.1", "3.10.0", "4.0.0"];
  const rank = (version: string): number => ascending.indexOf(version);
  for (const remote of ascending)
    for (const other of ascending) {
      assert.equal(Math.sign(compareVersions(remote, other)), Math.sign(rank(remote) - rank(other)));
      const headers = {
        "x-server-version": remote,
        "x-min-cluster-version": other,
        "x-etcd-cluster-id": "c1",
      };
      const local = { clusterId: CLUSTER, localId: memberId(1n), serverVersion: "3.7.5", peerUrls: [] };
      const isCompatible = rank(remote) >= rank(MIN_CLUSTER_VERSION) && rank(other) <= rank("3.7.0-rc.1");
      assert.equal(
        incompatibility(headers, local, silentLogger),
        isCompatible ? undefined : "incompatible version",
        `${remote} ${other}`,
      );
    }
  assert.equal(compareVersions("3.7.9", "3.7.0"), 0);
});

test("an id has at most sixteen hexadecimal digits", () => {
  assert.deepEqual(["10", "fFfFffffffffffff", "", "0x1", "1".repeat(17)].map(idFromHex), [
    16n,
    2n ** 64n - 1n,
    undefined,
    undefined,
    undefined,
  ]);
});

test("every path of raft refuses another cluster, version or lineage, and does not remember the sender", async (t) => {
  const network = new MemoryNetwork(t);
  const b = network.member(0xbn, { lineage: lineage("ours") });
  for (const line of [
    "POST /raft",
    "POST /raft/snapshot",
    "GET /raft/snapshot/00",
    "GET /raft/stream/msgapp/a",
    "GET /raft/stream/message/a",
  ])
    for (const [headers, text] of [
      [{ "X-Etcd-Cluster-ID": "c2" }, "cluster ID mismatch"],
      [{ "X-Etcd-Cluster-ID": "" }, "cluster ID mismatch"],
      [{ "X-Min-Cluster-Version": "4.0.0" }, "incompatible version"],
      [{ "X-Cairn-Lineage": "theirs" }, "the members have different histories"],
    ] as const) {
      const [method, path] = line.split(" ");
      const reply = await network.call(b, method!, path!, {
        ...FROM_A,
        "X-PeerURLs": "http://a:2380",
        ...headers,
      });
      assert.deepEqual(
        [reply.status, reply.body, reply.headers["x-etcd-cluster-id"], reply.headers["x-cairn-lineage"]],
        [412, `${text}\n`, "c1", "ours"],
        line,
      );
    }
  assert.equal(b.count("added new remote peer"), 0);
});

test("members that do not belong together exchange no message and no snapshot, and neither stops", async (t) => {
  const network = new MemoryNetwork(t);
  const strangers: [MemberOptions, isAdmitted: boolean][] = [
    [{ lineage: lineage("ours") }, true],
    [{}, true],
    [{ lineage: lineage("theirs") }, false],
    // The other member's check alone must suffice, for the streams that it writes and for those that it reads.
    [{ lineage: { text: "theirs", admits: () => true } }, false],
    [{ clusterId: 0xc2n as ClusterId }, false],
    [{ serverVersion: "2.3.8" }, false],
  ];
  for (const [options, isAdmitted] of strangers) {
    const [a, b] = [network.member(0xan, options), network.member(0xbn, { lineage: lineage("ours") })];
    a.knows(b);
    b.knows(a);
    await network.advance();
    a.network.transport.send([append(a, b, 1, "x"), message(MessageType.MsgVote, a, b)]);
    a.network.transport.sendSnapshot(snapshotTo(a, b), new CountingBody(100));
    await network.advance();
    const seen = [
      b.messages.length,
      b.snapshots.length,
      a.count("snapshot report", { failed: !isAdmitted }),
      b.count("connected"),
    ];
    assert.deepEqual(seen, isAdmitted ? [2, 1, 1, 1] : [0, 0, 1, 0]);
    assert.equal(a.removedSelf + b.removedSelf, 0);
    await network.clear();
  }
});

test("the lineage check learns the other member, its lineage, and whether a stream is at stake", async (t) => {
  const network = new MemoryNetwork(t);
  const asked = new Set<string>();
  const admits = (...question: unknown[]): boolean => asked.add(question.join(" ")).size > 0;
  const [a, b] = [
    network.member(0xan, { lineage: lineage("x") }),
    network.member(0xbn, { lineage: { text: "x", admits } }),
  ];
  await network.call(b, "POST", "/raft", { ...FROM_A, "X-Cairn-Lineage": "y" });
  a.knows(b);
  b.knows(a);
  await network.advance();
  assert.deepEqual([...asked], ["10 y false", "10 x true"]);
});

test("a client's certificate reaches only the paths without data, and is not told that it was removed", async (t) => {
  const network = new MemoryNetwork(t);
  const certify =
    (commonName: string, ...extendedUsages: string[]) =>
    (link: MemoryLink) => {
      const verifier = { verify: () => ({ certificates: [{ commonName, extendedUsages }] }) };
      verifyPeer(link.server.socket as TLSSocket, verifier as unknown as Verifier, {
        usage: CLIENT_USAGE,
        sent: [],
      });
    };
  network.onDial = certify("member", CLIENT_USAGE, SERVER_USAGE);
  const [a, b] = await network.pair();
  for (const { localId: id } of [a, b])
    b.memberList.push({ id, name: "", peerUrls: [], clientUrls: [], isLearner: false });
  b.raftLeader = a.localId;
  network.onDial = certify("client", CLIENT_USAGE);
  const status = async (line: string): Promise<number> => {
    const [method, path] = line.split(" ");
    return (await network.call(b, method!, path!, { ...FROM_A, "X-Raft-To": "b" })).status;
  };
  for (const line of [
    "POST /raft",
    "POST /raft/snapshot",
    "GET /raft/snapshot/00",
    "GET /raft/stream/msgapp/a",
    "GET /raft/stream/message/a",
    "GET /members/hashkv",
    "POST /members/promote/1",
    "POST /leases",
    "POST /leases/internal",
    "POST /cairn/leases",
    "POST /cairn/copies",
    "POST /cairn/holdings",
  ])
    assert.equal(await status(line), 401, line);
  for (const path of ["/members", "/version", "/raft/probing", "/downgrade/enabled"])
    assert.equal(await status(`GET ${path}`), 200, path);
  assert.ok(network.linksOf("GET /raft/stream/message/a")[0]!.isOpen, "the member keeps its message stream");
  b.removed.add(a.localId);
  assert.equal(
    await status("GET /raft/stream/message/a"),
    410,
    "a removed member still learns of its removal",
  );
});
