// Goal: the `cairn member` commands change nothing without --apply, and refuse what would lose the quorum or split the
// cluster. Method: the command lines against members that listen on loopback. The interop cases "membership" stop,
// start and replace real processes.

import assert from "node:assert/strict";
import { closeSync, openSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { hostname } from "node:os";
import type { TestContext } from "node:test";
import { Code, errors } from "../../base/errors.ts";
import { CAIRN_RELEASE } from "../../base/version.ts";
import { commandTree, execute } from "../../cli/execute.ts";
import { SilentExit } from "../../cli/exit.ts";
import { RpcError } from "../../client/errors.ts";
import { Cluster } from "../../client/services/cluster.ts";
import { Maintenance } from "../../client/services/maintenance.ts";
import { linuxOnly, testWith } from "../../node/testing/other-systems.ts";
import { temporaryDirectory } from "../../node/testing/temporary-directory.ts";
import { type Cairn, startCairn } from "../../testkit/index.ts";
import { argv } from "../host/command.ts";
import { withLocalMember } from "../host/procedure/procedure.ts";
import { ROOT } from "./main.ts";

const test = testWith(linuxOnly("cairn member"));

async function cluster(t: TestContext, members: 1 | 3): Promise<Cairn> {
  const cairn = await startCairn({ members });
  t.after(() => cairn.close());
  return cairn;
}

/** Runs `cairn member WORDS` on a node with an empty directory, and checks that the directory stays empty. */
async function member(words: string, ...endpoints: string[]): Promise<{ code: number; text: string }> {
  const directory = temporaryDirectory();
  let text = "";
  const out = (part: string | Uint8Array): void => {
    text += part;
  };
  const node = [
    `--data-dir=${directory}`,
    `--endpoints=${endpoints.join(",")}`,
    "--command-timeout=2m",
    "--dial-timeout=2m",
  ];
  const { code } = await execute(commandTree(ROOT), ["member", ...words.split(" "), ...node], {
    out,
    err: out,
  }).catch((error: unknown) => {
    if (error instanceof SilentExit) return error;
    throw error;
  });
  assert.deepEqual(readdirSync(directory), [], text);
  return { code, text };
}

async function refuses(reason: RegExp, words: string, ...endpoints: string[]): Promise<string> {
  const { code, text } = await member(`${words} --apply`, ...endpoints);
  assert.match(text, reason);
  assert.match(text, /^Next, on \S+: cairn |^Once that is resolved/m);
  assert.doesNotMatch(text, /resolved, the same command continues.\nNext/);
  assert.equal(code, 1);
  return text;
}

const NEW_NODE = "--name=new --initial-advertise-peer-urls=http://127.0.0.1:1";

test("a join prints its plan, and an unknown or empty node is refused", async (t) => {
  const one = await cluster(t, 1);
  const { code, text } = await member(`join ${NEW_NODE}`, one.endpoint);
  assert.match(
    text,
    /Add new as a learner.*Nothing will be lost.*dry run.*: cairn member join .* --apply$/ms,
  );
  assert.match(text, / --command-timeout=2m0s /);
  assert.equal(code, 0);
  await refuses(/does not say which member this is/, "join --name=new", one.endpoint);
  await refuses(/could start a second, empty cluster/, `start ${NEW_NODE}`, one.endpoint);
  await refuses(/second, empty cluster.*--bootstrap/, `start ${NEW_NODE}`, "127.0.0.1:1");
  const list = (await member("list", one.endpoint)).text;
  assert.match(list, /^The only member serves/m);
  assert.ok(list.includes(`  serving  Cairn ${CAIRN_RELEASE}  leader`), list);
  // Without --name, this node is not the member that happens to be called "default", and no node has that name.
  const unnamed = await refuses(/does not say which member this is/, "join", one.endpoint);
  assert.ok(unnamed.includes(`Next, on ${hostname()}: `), unnamed);
  assert.equal((await one.client().cluster.memberList()).members.length, 1);
});

test("a machine without a member is sent to the doctor with its endpoints, and with no directory", async () => {
  let text = "";
  const out = (part: string | Uint8Array): void => {
    text += part;
  };
  const words = ["member", "list", "--name=none", "--endpoints=127.0.0.1:1"];
  await execute(commandTree(ROOT), words, { out, err: out }).catch(() => {});
  assert.match(text, /^Next, on \S+: cairn doctor --endpoints=127\.0\.0\.1:1$/m);
});

test("a command that leaves its whole job to the operator fails, but its dry run does not", async () => {
  const words = `start --bootstrap --no-copy ${NEW_NODE}`;
  assert.equal((await member(words)).code, 0);
  const { code, text } = await member(`${words} --apply`);
  assert.match(text, /new was not started.*--start-command.*^Next, on new: start the member/ms);
  assert.equal(code, 1);
});

test("a member without a supervisor is not advised a start that would refuse", async () => {
  const advised: string[] = [];
  const run = withLocalMember("other", async ({ here }) => {
    advised.push(here(argv`member start --apply`).command.split(" --data-dir")[0]!);
  });
  const group = { ...ROOT.commands![0]!, commands: [{ use: "advise", short: "", run }] };
  const tree = () => commandTree({ ...ROOT, commands: [group] });
  const words = ["member", "advise", `--data-dir=${temporaryDirectory()}`];
  for (const flags of [[], ["--stop-command=true", "--start-command=true"]])
    await execute(tree(), [...words, ...flags], { out() {}, err() {} });
  assert.deepEqual(advised, ["cairn member start", "cairn member start --apply"]);
});

test("no command starts a member whose settings would remove the others", async () => {
  const file = `${temporaryDirectory()}/etcd.yaml`;
  writeFileSync(file, `name: new\ndata-dir: ${temporaryDirectory()}\nforce-new-cluster: true\n`);
  for (const words of ["start", "restart", "join", "switch etcd", "set-address 127.0.0.2"])
    await refuses(
      /have --force-new-cluster.*Remove it from .*etcd\.yaml\. Nothing was changed/,
      `${words} --config-file=${file}`,
      "127.0.0.1:1",
    );
});

test("a member whose files were deleted while it runs is not stopped before its data is saved", async (t) => {
  const directory = temporaryDirectory({ "member/snap/db": "" });
  const held = openSync(`${directory}/member/snap/db`, "r+");
  t.after(() => closeSync(held));
  rmSync(`${directory}/member`, { recursive: true });
  const file = `${temporaryDirectory()}/etcd.yaml`;
  writeFileSync(file, `name: new\ndata-dir: ${directory}\nadvertise-client-urls: http://127.0.0.1:1\n`);
  // This process stands for the member, so no command may act.
  for (const words of ["stop", "restart", "switch cairn --accept-loss", "set-address 127.0.0.2"]) {
    const { code, text } = await member(`${words} --config-file=${file}`, "127.0.0.1:1");
    assert.match(
      text,
      /were deleted while it ran.*Next, on new: mkdir .* snapshot save \/var\/backups\/rescued-\d+\.db.*--accept-loss/s,
    );
    assert.equal(code, 1);
  }
  assert.match((await member(`stop --accept-loss --config-file=${file}`, "127.0.0.1:1")).text, /dry run/);
});

test("a stop fails if the member still responds, because it runs on another directory", async (t) => {
  const one = await cluster(t, 1);
  const { name, peerUrls } = (await one.client().cluster.memberList()).members[0]!;
  const flags = `--name=${name} --initial-advertise-peer-urls=${peerUrls} --advertise-client-urls=${one.endpoint}`;
  await refuses(/still responds/, `stop --accept-outage ${flags}`, one.endpoint);
});

test("a join without room for the cluster's data is refused before the cluster is changed", async (t) => {
  const one = await cluster(t, 1);
  const { status } = Maintenance.prototype;
  t.mock.method(Maintenance.prototype, "status", async function (this: Maintenance, options: object) {
    return { ...(await status.call(this, options)), dbSize: 2 ** 51 };
  });
  await refuses(/of free space, but .* are needed.*Nothing was changed/, `join ${NEW_NODE}`, one.endpoint);
  assert.equal((await one.client().cluster.memberList()).members.length, 1);
});

test("only a member that does not serve is removed, and only with --apply", async (t) => {
  const cairn = await cluster(t, 3);
  const leader = await cairn.leader();
  const victim = cairn.members.find((each) => each !== leader)!;
  const names = async (): Promise<string[]> =>
    (await cairn.client({ endpoints: [leader.endpoint] }).cluster.memberList()).members.map(
      ({ name }) => name,
    );
  const remove = `remove ${victim.name}`;
  await refuses(/is serving: check the name/, remove, ...cairn.endpoints);
  await refuses(/is running at .* but not on/, `join --name=${victim.name}`, ...cairn.endpoints);
  await victim.stop();
  assert.match((await member(remove, leader.endpoint)).text, /This was a dry run/);
  assert.ok((await names()).includes(victim.name));
  for (const expected of [
    /tolerates no failure.*^Done/ms,
    /^Done, but nothing was removed, because the cluster has no member/m,
  ]) {
    assert.match((await member(`${remove} --apply`, leader.endpoint)).text, expected);
    assert.ok(!(await names()).includes(victim.name));
  }
});

test("an election during the first look at the cluster is not taken for a lost quorum", async (t) => {
  const one = await cluster(t, 1);
  const election = () => Promise.reject(new RpcError(Code.Unavailable, errors.leaderChanged.message));
  // With --user, the first call includes the login, which also waits for the leader.
  const calls = [
    t.mock.method(Maintenance.prototype, "status"),
    t.mock.method(Cluster.prototype, "memberList"),
  ];
  for (const { mock } of calls) {
    mock.mockImplementationOnce(election);
    const { code, text } = await member(`join ${NEW_NODE}`, one.endpoint);
    assert.match(text, /Add new as a learner/);
    assert.equal(code, 0);
  }
});

test("a command that begins during an election waits for the new leader", async (t) => {
  const one = await cluster(t, 1);
  const { status } = Maintenance.prototype;
  let leaderless = 0;
  t.mock.method(Maintenance.prototype, "status", async function (this: Maintenance, options: object) {
    const response = await status.call(this, options);
    return leaderless++ < 4 ? { ...response, leader: 0n } : response;
  });
  const { code, text } = await member(`join ${NEW_NODE}`, one.endpoint);
  assert.match(text, /Add new as a learner/);
  assert.equal(code, 0);
});
