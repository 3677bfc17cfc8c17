// Goal: neither the doctor nor a `Next` line names a command that would refuse. Method: the files of a machine in a
// temporary root, and a finding that advises any command.

import assert from "node:assert/strict";
import { sh } from "../../../base/shell.ts";
import { linuxOnly, testWith } from "../../../node/testing/other-systems.ts";
import { temporaryDirectory } from "../../../node/testing/temporary-directory.ts";
import type { Peer } from "../../host/cluster/peer.ts";
import { commandOn } from "../../host/command.ts";
import { checkedLines } from "../../host/procedure/local-checks.ts";
import type { NodeState } from "../../host/procedure/preconditions.ts";
import { findMembers } from "../../host/settings/discovery.ts";
import { startBlockersOf } from "../../host/settings/hazards.ts";
import { CAIRN_PROGRAM, etcdOf, installationOf } from "../../host/settings/installation.ts";
import { MachineFiles } from "../../host/settings/machine-files.ts";
import { diagnose } from "../causes/diagnose.ts";
import type { Observation } from "../model/observation.ts";
import { findingOf } from "../testing/finding-cases.ts";
import { healthy, withMember, withNode } from "../testing/observe.ts";
import { cairnCommand } from "./member-commands.ts";

const test = testWith(linuxOnly("cairn member"));

const UNIT = "/etc/systemd/system/etcd.service";
const PACKAGED = "/lib/systemd/system/etcd.service";
const runs = (line: string): string => `[Service]\nExecStart=\nExecStart=${line} --data-dir=/d\n`;
const ETCD_IS_BACK = { [UNIT]: runs("/usr/bin/etcd"), "/usr/bin/etcd": "\x7fELF\x04\0\0\0Go\0\0" };

async function machine(files: Record<string, string>): Promise<[NodeState, Observation]> {
  const root = temporaryDirectory({ "/d/member/snap/.touch/x": "", ...files });
  const member = (await findMembers(root)).members.find(({ kind }) => kind === "unit")!;
  const blockers = startBlockersOf(member, "/d", root);
  const shared = { flags: member.flags, installation: installationOf(member, "/d", new MachineFiles(root))! };
  return [
    { name: "a", source: UNIT, blockers, ...shared },
    withNode(withMember(healthy(), "a", { readMillis: undefined }), { obstacles: blockers, ...shared }),
  ];
}

function advice(observation: Observation, ...verbs: string[]): string {
  const fix = verbs.map((verb) => ({ text: "", on: "a", verb, command: sh`cairn member ${verb}` }));
  const occurrence = { severity: "critical", summary: "", evidence: [], fix, verify: sh`` } as const;
  const finding = { ...findingOf("member.down"), check: () => ({ occurrences: [occurrence] }) };
  const steps = diagnose(observation, [finding]).problems[0]!.occurrence.fix;
  return steps.map(({ text, command = text }) => command).join(" | ");
}

test("the doctor and the Next lines follow the preconditions of the node", async () => {
  const rows: [Record<string, string>, string[], RegExp][] = [
    [
      { ...ETCD_IS_BACK, [CAIRN_PROGRAM]: "" },
      ["start"],
      /^cairn member switch cairn --program=\/opt\S+ --apply$/,
    ],
    [ETCD_IS_BACK, ["restart"], /^put the executable .* \| cairn member switch cairn/],
    [ETCD_IS_BACK, ["stop"], /^cairn member stop$/],
    [ETCD_IS_BACK, ["join", "start"], /^cairn member join \| cairn member start$/],
    [{ ...ETCD_IS_BACK, "/usr/bin/etcd": "#!/bin/sh" }, ["start"], /^cairn member start$/],
    [
      { [UNIT]: runs("/x/etcd --force-new-cluster") },
      ["join"],
      /^resolve .*new-cluster.* \| cairn member join$/,
    ],
    [{ ...ETCD_IS_BACK, "/etc/fstab": "/dev/sdb /d xfs" }, ["start"], /^resolve .*run: mount \/d/],
  ];
  for (const [files, verbs, expected] of rows) {
    const [state, observation] = await machine(files);
    assert.match(advice(observation, ...verbs), expected);
    const next = verbs.map((verb) => commandOn("a", ["cairn", "member", verb]));
    const lines = checkedLines(next, state, (words) => commandOn("a", ["cairn", ...words]));
    assert.match(lines.map(({ command, details = "" }) => command + details).join(" | "), expected);
  }
});

test("the doctor says that a restart must wait for the other voters", () => {
  const members = ["a", "b", "c"].map((id) => ({
    id,
    name: id,
    isLearner: false,
    peerUrls: [`http://${id}:2380`],
    clientUrls: [],
  }));
  const status = { clusterId: "1", leader: "b", revision: 9, dbSize: 1, isLearner: false, version: "3.7.4" };
  const survey = members.map(
    (one): Peer => ({ ...one, state: "serving", members, status: { ...status, memberId: one.id } }),
  );
  assert.equal(advice({ ...healthy(), survey }, "restart"), "cairn member restart");
  survey[2] = { ...members[2]!, state: "stopped" };
  assert.match(advice({ ...healthy(), survey }, "restart"), /^resolve .* not healthy: c\./);
});

test("a new scheme that no quorum can store is taken back, as set-address would demand", () => {
  const members = ["a", "b", "c"].map((id) => ({
    id,
    name: id,
    isLearner: false,
    peerUrls: [`http://${id}:2380`],
    clientUrls: [],
  }));
  const directory = { ...withNode(healthy()).node!.directory!, memberId: "a", members };
  const adviceFor = (url: string, state: Peer["state"]): string => {
    const node = withNode(healthy(), { directory, flags: { "initial-advertise-peer-urls": url } });
    return advice({ ...node, survey: members.map((one) => ({ ...one, state })) }, "set-address");
  };
  assert.match(adviceFor("https://a:2380", "waiting"), /^on each node, put http back[^|]*$/);
  assert.equal(adviceFor("https://a:2380", "serving"), "cairn member set-address");
  assert.equal(adviceFor("http://new:2380", "waiting"), "cairn member set-address");
});

test("the doctor warns of the files that another tool will overwrite", async () => {
  const kubespray = `${runs(CAIRN_PROGRAM)}EnvironmentFile=/etc/etcd.env`;
  const dropIn = { [`${UNIT}.d/zz.conf`]: runs(CAIRN_PROGRAM) };
  const rows: [Record<string, string>, string?][] = [
    [{ [UNIT]: runs("/usr/local/bin/etcd") }, "/usr/local/bin/etcd"],
    [{ [PACKAGED]: runs(CAIRN_PROGRAM) }, PACKAGED],
    [{ [UNIT]: kubespray }, UNIT],
    [{ [UNIT]: kubespray, ...dropIn }],
    [{ [PACKAGED]: runs("/usr/bin/etcd"), ...dropIn }],
    [{ [UNIT]: runs(CAIRN_PROGRAM) }],
  ];
  for (const [files, path] of rows) {
    const { occurrences } = findingOf("member.program-at-risk").check((await machine(files))[1]);
    assert.equal(occurrences[0]?.evidence[0]?.value, path);
  }
});

test("a command selects its member among several, but confirms no directory that a user chose", () => {
  const commandBy = (selectedBy: "data-dir" | "name") =>
    cairnCommand(withNode(healthy(), { selectedBy, memberName: "a", dataDirectory: "/d" }), "a", ["restore"])
      .command;
  assert.equal(commandBy("data-dir"), "cairn restore --data-dir=/d");
  assert.equal(commandBy("name"), "cairn restore --name=a");
});

test("only an official image is known to be etcd", () => {
  const images = [
    "registry.k8s.io/etcd:3.6.5-0",
    "registry.k8s.io/etcd:3.7.5-cairn.0.1.0",
    "own.example/etcd:3.7.5",
  ];
  assert.deepEqual(
    images.flatMap((image) => etcdOf({ image }, new MachineFiles("")) ?? []),
    [images[0]],
  );
});
