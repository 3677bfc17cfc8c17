// Goal: a switch of the program and a change of the address keep the quorum and the data, and run their steps in a safe
// order. Method: the commands against a cluster in memory, with scripted programs.
// FUZZ_SEED selects other situations.

import assert from "node:assert/strict";
import childProcess from "node:child_process";
import fs, { chmodSync, readdirSync, readFileSync, statSync } from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import type { TestContext } from "node:test";
import { test } from "node:test";
import { parse } from "yaml";
import { temporaryDirectory } from "../../node/testing/temporary-directory.ts";
import { commandOn } from "../host/command.ts";
import { useVirtualTime } from "../host/testing/virtual-time.ts";
import { editFile, settingsFiles } from "./configuration.ts";
import { openKubeadmStep, recordImageStep } from "./kubeadm-config.ts";
import { setAddress } from "./set-address.ts";
import { switchServer } from "./switch.ts";
import { LocalNode, type Situation } from "./testing/local-node.ts";
import { peerUrlOf, type State } from "./testing/memory-cluster.ts";
import { inSituations } from "./testing/situations.ts";

const HEALTHY: Situation = { own: "up", others: ["up", "up"] };

/** A static pod whose manifest names this image. */
function withImage(local: LocalNode, image: string): LocalNode {
  local.settings = { image, pod: { manifest: local.settingsFile, aside: "" } };
  return local;
}

test("a running member is switched only if the others keep the quorum: to Cairn in place, to etcd as a new member", (t) => {
  useVirtualTime(t);
  return inSituations({ short: 20, kinds: ["refused", "cairn", "etcd"], own: ["up"] }, async (found) => {
    const { local, random, data, healthy, quorum, unreachable } = found;
    const { leader } = local.cluster;
    if (leader === undefined) return "other";
    const server = data === "forked" ? "etcd" : random.pick(["cairn", "etcd"] as const);
    local.node.server = server === "etcd" ? "cairn" : "etcd";
    local.nextStart = { server };
    const { refusal, actions } = await local.run(switchServer, { args: [server], gone: unreachable });
    const isSafe = healthy >= quorum && data === "same";
    const steps = `${leader === local.node ? "transfer, " : ""}stop, ${server === "cairn" ? "start" : "remove a1, add, start, promote"}`;
    assert.deepEqual([refusal === undefined, actions], [isSafe, isSafe ? steps : ""], refusal);
    if (isSafe) assert.equal((await local.run(switchServer, { args: [server] })).actions, "");
    return isSafe ? server : "refused";
  });
});

test("with authentication, no switch begins a mix with an etcd that checks fewer permissions", async (t) => {
  useVirtualTime(t);
  const refusalOf = async (servers: readonly ("etcd" | "cairn")[], hasUsers: boolean, image = "") => {
    const local = image === "" ? new LocalNode(HEALTHY) : withImage(new LocalNode(HEALTHY), image);
    for (const [at, server] of servers.entries()) local.cluster.nodes[at]!.server = server;
    local.cluster.hasUsers = hasUsers;
    const args = [image === "" ? "cairn" : "etcd"];
    return (await local.run(switchServer, { args, isDryRun: true })).refusal ?? "";
  };
  assert.match(await refusalOf(["etcd", "etcd", "etcd"], true), /other members to etcd 3.7.1 or a later/);
  assert.equal(await refusalOf(["etcd", "etcd", "etcd"], false), "");
  assert.equal(await refusalOf(["etcd", "cairn", "etcd"], true), "", "a mix that has begun may end");
  assert.match(await refusalOf(["cairn", "cairn", "cairn"], true, "etcd:3.6.5"), /Use etcd 3.6.14/);
  assert.equal(await refusalOf(["cairn", "cairn", "cairn"], true, "etcd:3.6.14"), "");
});

test("the cluster's version is lowered before the member is stopped, and only while all members run Cairn", async (t) => {
  useVirtualTime(t);
  const run = (minor: number, arrange: (local: LocalNode) => unknown = () => {}) => {
    const local = withImage(new LocalNode(HEALTHY), `etcd:3.${minor}.1`);
    local.nextStart = { server: "etcd", minor };
    arrange(local);
    return local.run(switchServer, { args: ["etcd"] });
  };
  for (const minor of [7, 6, 5])
    assert.equal(
      (await run(minor)).actions,
      `${"downgrade, ".repeat(7 - minor)}stop, remove a1, add, start, promote`,
    );
  assert.match(
    (await run(6, ({ cluster }) => Object.assign(cluster.nodes[2]!, { state: "stopped" }))).refusal!,
    /all members serve/,
  );
  assert.match(
    (await run(6, ({ cluster }) => Object.assign(cluster.nodes[2]!, { server: "etcd" }))).refusal!,
    /switch c to Cairn first/,
  );
});

test("an image is pulled while the member serves, and is set while it is stopped and still a member", async (t) => {
  useVirtualTime(t);
  const plan = async (situation: Situation, server: "etcd" | "cairn"): Promise<string> => {
    const images = { etcd: "etcd:3.7.1", cairn: "etcd:3.7.1-cairn" };
    const old = server === "etcd" ? "cairn" : "etcd";
    const local = withImage(new LocalNode({ ...situation, leads: true }), images[old]);
    local.node.server = old;
    const options = { args: [server], flags: { image: images[server] }, isDryRun: true };
    const { text } = await local.run(switchServer, options);
    return [...text.matchAll(/^ {2}\d+\. (\w+)/gm)].map(([, verb]) => verb).join(" ");
  };
  assert.equal(await plan(HEALTHY, "cairn"), "Pull Transfer Stop Set Start Check");
  assert.equal(
    await plan(HEALTHY, "etcd"),
    "Pull Transfer Stop Compare Set Remove Add Rename Start Promote Check Count",
  );
  assert.equal(
    await plan({ own: "stopped", others: ["stopped", "stopped"] }, "cairn"),
    "Pull Stop Keep Set Start Check",
  );
  // Without a quorum of the others, only a restore can convert the data.
  for (const others of [[], ["up"]] as State[][])
    assert.equal(await plan({ own: "up", others }, "etcd"), "Pull Stop Set");
});

test("data that Cairn would not import, or that the cluster lacks, prevents a switch to Cairn", async (t) => {
  useVirtualTime(t);
  const cases: [RegExp, Partial<Situation>, LocalNode["facts"]][] = [
    [/does not serve: move or delete/, {}, { uncarried: "3 keys of the v2 API" }],
    [/upgrade it to etcd 3.5/, {}, { clusterVersion: "3.4.0" }],
    [/would not import/, {}, { condition: "damaged", problem: "damaged" }],
    [/^two histories/, {}, { hasTwoHistories: true, problem: "two histories" }],
    [/a start could overwrite it/, { own: "stopped", data: "ahead" }, {}],
  ];
  for (const [reason, situation, facts] of cases) {
    const local = Object.assign(new LocalNode({ ...HEALTHY, ...situation }), { facts });
    local.node.server = "etcd";
    assert.match((await local.run(switchServer, { args: ["cairn"] })).refusal!, reason);
    assert.deepEqual(local.cluster.actions, []);
  }
});

test("a switch fails if the member comes back with the old program", async (t) => {
  useVirtualTime(t);
  const local = new LocalNode(HEALTHY);
  local.node.server = "etcd";
  assert.match((await local.run(switchServer, { args: ["cairn"] })).refusal!, /was started with etcd/);
});

test("a new address replaces only the member's own URLs, and is listed as soon as there is a quorum", async (t) => {
  useVirtualTime(t);
  const cases: [Situation, string][] = [
    [HEALTHY, "stop, update, start"],
    [{ own: "stopped", others: ["up", "up"] }, "update, start"],
    [{ own: "stopped", others: ["up", "stopped"] }, "start, update"],
    [{ own: "up", others: ["up"] }, "stop, start, update"],
    [{ own: "up", others: [] }, "stop, start, update"],
    [{ own: "up", others: ["off", "off"] }, "stop"],
  ];
  for (const [situation, expected] of cases) {
    const local = new LocalNode(situation);
    const [, ...others] = local.cluster.members;
    const before = readFileSync(local.settingsFile);
    chmodSync(local.settingsFile, 0o640);
    const { refusal, actions, text } = await local.run(setAddress, { args: ["10.0.1.1"] });
    assert.deepEqual([refusal, actions], [undefined, expected]);
    assert.equal(
      readFileSync(local.settingsFile, "utf8"),
      "own=http://10.0.1.1:2380,http://10.0.1.1:2379 other=http://10.0.0.1:9 http://10.0.0.11:2380",
    );
    const kept = readdirSync(local.root).filter((name) => name.startsWith(".settings"));
    assert.deepEqual(
      kept.map((name) => readFileSync(`${local.root}/${name}`)),
      [before],
    );
    assert.equal(statSync(local.settingsFile).mode & 0o777, 0o640);
    const [own, ...rest] = local.cluster.members;
    assert.deepEqual(rest, others);
    if (expected === "stop") assert.match(text, /Next, on a: restore --from-member --gone=b,c/);
    else assert.deepEqual(own!.peerUrls, [peerUrlOf("10.0.1.1")]);
  }
});

test("an address is not changed if it is taken, or if the start would endanger the data", async (t) => {
  useVirtualTime(t);
  const cases: [RegExp, Partial<Situation>, string][] = [
    [/^b is running at/, {}, "10.0.0.2"],
    [/does not say which member this is/, { own: "stopped", data: "none" }, "10.0.1.1"],
    [/a start could overwrite it/, { own: "stopped", data: "forked" }, "10.0.1.1"],
  ];
  for (const [reason, situation, address] of cases) {
    const local = new LocalNode({ ...HEALTHY, ...situation });
    assert.match((await local.run(setAddress, { args: [address] })).refusal!, reason);
    assert.deepEqual(local.cluster.actions, []);
  }
});

test("a new address is announced only to the cluster of the member's data", async (t) => {
  useVirtualTime(t);
  const local = new LocalNode({ own: "up", others: ["up", "up", "up", "up"] });
  local.cluster.nodes[1]!.clusterId++;
  assert.equal((await local.run(setAddress, { args: ["10.0.1.1"] })).actions, "stop, update, start");
});

test("a switch refuses a program that does not fit the member, and continues on a node that has the old one", async (t) => {
  useVirtualTime(t);
  for (const [server, flags, expected] of [
    ["etcd", {}, /name the new one with --image/],
    ["etcd", { image: "etcd:3.7.2-cairn" }, /is an image of Cairn/],
    ["etcd", { image: "etcd:latest" }, /does not show its version/],
    ["etcd", { program: "/bin/etcd" }, /--program does not apply/],
    ["cairn", { "record-image": true }, /only to a member that kubeadm/],
    [
      "cairn",
      { image: "etcd:3.7.1-cairn" },
      /^Next, on c: member switch cairn --image=etcd:3.7.1-cairn --apply$/m,
    ],
  ] as const) {
    const local = withImage(new LocalNode(HEALTHY), "etcd:3.7.1-cairn");
    local.cluster.nodes[2]!.server = "etcd";
    const { refusal, text, actions } = await local.run(switchServer, { args: [server], flags });
    assert.match(refusal ?? text, expected);
    assert.equal(actions, "");
  }
});

/** Replaces a function of one of Node's modules until the test ends. */
function replace(t: TestContext, module: object, name: string, replacement: unknown): void {
  const real = Reflect.get(module, name);
  const set = (value: unknown): void => {
    Reflect.set(module, name, value);
    syncBuiltinESMExports();
  };
  set(replacement);
  t.after(() => set(real));
}

/** `output` stands in for every program. */
function scriptPrograms(t: TestContext, output: (words: string[]) => string): void {
  type Done = (error: null, output: string) => void;
  replace(t, childProcess, "execFile", (_: string, words: string[], __: object, done: Done) => {
    queueMicrotask(() => done(null, output(words)));
    return { stdout: { readableEnded: true } };
  });
}

test("an edited file keeps its owner, and a file is created or copied only if its text changes", (t) => {
  const root = temporaryDirectory({ old: "1" });
  if (process.geteuid?.() === 0) fs.chownSync(`${root}/old`, 1001, 1002);
  const { uid, gid } = statSync(`${root}/old`);
  const owners: number[][] = [];
  replace(t, fs, "fchownSync", (_: number, ...owner: number[]) => owners.push(owner));
  for (const [name, text] of [
    ["old", "1"],
    ["old", "2"],
    ["absent", ""],
    ["folder/new", "3"],
  ])
    editFile(
      `${root}/${name}`,
      () => text!,
      () => {},
    );
  assert.deepEqual(owners, [[uid, gid]]);
  assert.match(readdirSync(root).sort().join(), /^\.old[^,]*,folder,old$/);
  assert.equal(readFileSync(`${root}/folder/new`, "utf8"), "3");
  if (process.platform !== "win32") assert.equal(statSync(`${root}/folder/new`).mode & 0o777, 0o644);
  const file = { path: "file" };
  for (const [settings, expected] of [
    [{ pod: { manifest: `${root}/old`, aside: "aside" }, file }, [`${root}/old`]],
    [{ pod: { manifest: `${root}/absent`, aside: "aside" } }, ["aside"]],
    [{ kind: "unit", source: "unit", file }, ["unit", "file"]],
    [{ kind: "process", source: "process" }, []],
  ])
    assert.deepEqual(settingsFiles(settings as never), expected);
});

test("kubeadm-config gets the new image, and keeps its other settings and any concurrent change", async (t) => {
  const target = { server: "cairn", image: "new/etcd:3.7.1-cairn" } as const;
  let text = 'clusterName: "on"\netcd:\n  local:\n    dataDir: /data\n    imageTag: 3.6.1\n';
  const versions: string[] = [];
  scriptPrograms(t, (words) => {
    if (words.includes("patch")) {
      const { metadata, data } = JSON.parse(words.at(-1)!.replace("--patch=", ""));
      versions.push(metadata.resourceVersion);
      text = data.ClusterConfiguration;
    }
    return JSON.stringify({ metadata: { resourceVersion: "7" }, data: { ClusterConfiguration: text } });
  });
  const left = async () =>
    (
      await openKubeadmStep(
        target,
        (words) => commandOn("a", words),
        () => {},
      )
    ).map(({ command }) => command);
  assert.deepEqual(await left(), [`member switch cairn --image=${target.image} --record-image --apply`]);
  await recordImageStep(target).run(() => {});
  assert.deepEqual(parse(text, { version: "1.1" }), {
    clusterName: "on",
    etcd: { local: { dataDir: "/data", imageRepository: "new", imageTag: "3.7.1-cairn" } },
  });
  assert.deepEqual(await left(), []);
  text = "etcd:\n  external:\n    endpoints: []\n";
  await recordImageStep(target).run(() => {});
  assert.deepEqual([versions, await left()], [["7"], []]);
  text = "etcd: [";
  assert.match((await left()).join(), /edit configmap kubeadm-config/);
  assert.throws(() => recordImageStep({ ...target, image: "cairn:latest" }), /cannot name the image/);
});

test("a unit gets only a program of the right server, after the member has stopped", async (t) => {
  useVirtualTime(t);
  scriptPrograms(t, (words) => `etcd Version: 3.7.1\n${words.includes("/cairn/etcd") ? "Cairn" : ""}`);
  for (const [server, program, expected] of [
    ["etcd", "", /^\/cairn\/etcd is Cairn/],
    ["cairn", "/other/etcd", /^\/other\/etcd is etcd/],
    ["etcd", "etcd", /must be the absolute path/],
    ["etcd", "/other/sh", /must be the absolute path/],
    ["etcd", "/other/etcd", /Stop .*Let a\.service run \/other\/etcd\..*Start /s],
  ] as const) {
    const local = new LocalNode(HEALTHY);
    local.settings = { unit: "a.service", launcher: { program: "/cairn/etcd" } };
    const { refusal, text } = await local.run(switchServer, {
      args: [server],
      flags: { program },
      isDryRun: true,
    });
    assert.match(refusal ?? text, expected);
  }
});

test("a member is not moved to an address at which it cannot listen, and its other ports move with it", async (t) => {
  useVirtualTime(t);
  const local = new LocalNode({ own: "up", others: [] });
  local.settings = { flags: { "listen-peer-urls": peerUrlOf("10.0.0.1") } };
  assert.match((await local.run(setAddress, { args: ["203.0.113.77"] })).refusal!, /does not have 203/);
  assert.match((await local.run(setAddress, { args: ["host"] })).refusal!, /cannot listen at a host name/);
  local.settings = { file: { path: `${local.dataDirectory}/member/data`, form: "environment" } };
  assert.match((await local.run(setAddress, { args: ["10.0.1.1"] })).refusal!, /10.0.0.1 does not appear/);
  local.settings = { flags: { "listen-metrics-urls": "http://10.0.0.1:9" } };
  await local.run(setAddress, { args: ["10.0.1.1"] });
  assert.match(readFileSync(local.settingsFile, "utf8"), / other=http:\/\/10.0.1.1:9 /);
});
