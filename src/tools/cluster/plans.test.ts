// Goal: `cairn cluster` plans what is missing and nothing else, and refuses before it could start a member empty. Method:
// dry runs on hosts that answer from a table.
import assert from "node:assert/strict";
import { test } from "node:test";
import { CAIRN_RELEASE } from "../../base/version.ts";
import { commandTree, exitCodeOf } from "../../cli/execute.ts";
import { temporaryDirectory } from "../../node/testing/temporary-directory.ts";
import { withDriver } from "../fleet/driver.ts";
import { NO_RESULT, type Result } from "../host/procedure/result.ts";
import { change, subjects } from "./change.ts";
import { create } from "./create.ts";
import { completeFolder, trustedIn } from "./keys.ts";
import { ROOT } from "./main.ts";
import { FIRST_FLAGS, flagsOf, initialCluster, listedBy } from "./member-flags.ts";

const keys = temporaryDirectory();
await completeFolder(keys, true);

const addressOf = (name: string) => `10.0.0.${"abcde".indexOf(name) + 1}`;
const own = (name: string) => flagsOf(name, addressOf(name), FIRST_FLAGS);
const endpoints = [..."abc"].map((name) => own(name)["advertise-client-urls"]).join();

function bare(name: string) {
  return { hostname: name, time: Date.now(), hasSystemd: true, addresses: [addressOf(name)], entries: [] };
}

function formed(name: string, member = {}, state = "existing") {
  const shared = {
    "initial-cluster": initialCluster([..."abc"].map(own).map(listedBy)),
    "initial-cluster-token": "t",
  };
  const flags = { ...own(name), ...shared, "initial-cluster-state": state };
  const ports = ["ca", "peer-ca"].map((ca) => ({ trusted: trustedIn(keys, ca), commonName: name }));
  const facts = { isOurs: true, hasData: true, isRunning: true, unit: "etcd.service", ...member };
  return {
    ...bare(name),
    entries: facts.hasData ? ["/var/lib/etcd/member"] : [],
    member: { ...listedBy(flags), flags, ports, ...facts },
    backup: {
      variables: { BACKUP_STORE: "/srv/b", ETCDCTL_ENDPOINTS: endpoints },
      key: "k",
      isEnabled: name === "a",
      isRunning: name === "a",
    },
  };
}

type Host = ReturnType<typeof bare> | ReturnType<typeof formed>;

const EMPTY = { hasData: false, isRunning: false };
const CLUSTER = { a: formed("a"), b: formed("b"), c: formed("c"), d: bare("d") };

/** A host that is not in `hosts` is dead. */
async function planOf(line: string, hosts: Record<string, Host>, links: object[] = []) {
  const answerOf = (name: string, [, verb, task = ""]: string[]) => {
    const members = [..."abc"].map((one) => ({
      ...listedBy(own(one)),
      ...{
        id: `${one}1`,
        release: CAIRN_RELEASE,
        state: (hosts[one] as ReturnType<typeof formed>)?.member?.isRunning ? "serving" : "unreachable",
      },
    }));
    if (verb === "list") return { clusterId: "1", members, databaseBytes: 0 };
    const trials: Record<string, unknown> = {
      survey: hosts[name],
      tryHost: { fsyncMillis: 1 },
      tryLinks: links,
      tryStore: { hasBackup: false },
    };
    assert.ok(verb !== "task" || task in trials, `a dry run has run ${task}`);
    return { value: trials[task] };
  };
  const session = (name: string) => ({
    greeted: Promise.resolve(
      name in hosts
        ? { cairn: CAIRN_RELEASE, isExecutable: true }
        : { code: 255, stdout: "", problem: "off" },
    ),
    call: async ({ args }: { args: string[] }) => ({
      code: 0,
      stdout: JSON.stringify({ ...NO_RESULT, ...answerOf(name, args) }),
    }),
    close: async () => {},
  });
  const connect = (name: string) => session(name) as never;
  const cluster = ROOT.commands![0]!;
  const commands = cluster.commands!.map((one) => ({
    ...one,
    run: one.use.startsWith("create")
      ? withDriver(create, { connect })
      : withDriver(change, { connect, subjects }),
  }));
  let json = "";
  const words = [
    ...`cluster ${line} -o=json`.split(" "),
    ...(line.startsWith("remove") ? [] : [`--keys=${keys}`]),
  ];
  await exitCodeOf(commandTree({ use: "cairn", commands: [{ ...cluster, commands }] }), words, {
    out: (text) => (json += text),
    err() {},
  });
  const { plan, error, next } = JSON.parse(json) as Result;
  return error === null ? plan.join("\n") : `${error} => ${next[0]?.text}`;
}

const CREATE = "create --ssh=a,b,c --store=/srv/b";

test("create sets up bare hosts, continues where it has stopped, and then has nothing to do", async () => {
  assert.match(
    await planOf(CREATE, { a: bare("a"), b: bare("b"), c: bare("c") }),
    /^On a, b, c: install.*Start.*record.*start the backup/s,
  );
  const half = { a: formed("a", EMPTY, "new"), b: bare("b"), c: bare("c") };
  assert.match(await planOf(CREATE, half), /^On a, b, c: install/);
  const started = {
    a: formed("a", { revision: 1 }, "new"),
    b: formed("b", EMPTY, "new"),
    c: formed("c", EMPTY, "new"),
  };
  assert.match(await planOf(CREATE, started), /^Start the members/);
  assert.equal(await planOf(CREATE, CLUSTER), "");
});

test("create starts no member empty once the cluster has had a write, and touches no other member", async () => {
  const used = {
    a: formed("a", { revision: 2 }, "new"),
    b: formed("b", EMPTY, "new"),
    c: formed("c", EMPTY, "new"),
  };
  const rows: [Record<string, Host>, RegExp][] = [
    [used, /b does not have its data.* => cairn cluster replace b --ssh=a$/],
    [{ ...CLUSTER, c: bare("c") }, /=> cairn cluster replace c --ssh=a,b$/],
    [
      { a: formed("a", EMPTY), b: formed("b", EMPTY), c: bare("c") },
      /data is gone.* => cairn restore --store=\/srv\/b/,
    ],
    [{ a: bare("a"), b: formed("b", { isOurs: false }), c: bare("c") }, /^b has a member's data/],
    [
      { a: bare("a"), b: formed("b", { isOurs: false, ...EMPTY }), c: bare("c") },
      /^b is set up to run a member/,
    ],
  ];
  for (const [hosts, error] of rows) assert.match(await planOf(CREATE, hosts), error);
});

test("create refuses clocks that differ, and asks for one of several addresses", async () => {
  const hosts = { a: bare("a"), b: bare("b"), c: bare("c") };
  assert.match(await planOf(CREATE, hosts, [{ host: "10.0.0.2", aheadMillis: -2500 }]), /differ by 2\.5 s/);
  assert.match(await planOf(CREATE, hosts, [{ host: "10.0.0.2", aheadMillis: 900 }]), /^On a, b, c: install/);
  const two = { ...hosts, b: { ...hosts.b, addresses: ["192.0.2.2", "10.0.0.2", "fd00::2"] } };
  for (const address of ["10.0.0.2", "10.0.0.0/8"])
    assert.match(await planOf(`${CREATE} --address=${address}`, two), /^On a, b, c/);
  assert.match(await planOf(`${CREATE} --address=192.0.2.0/24`, two), /^a has no address in --address/);
});

test("a wiped host is replaced, and never added", async () => {
  const wiped = { ...CLUSTER, c: bare("c") };
  assert.match(await planOf("add c --ssh=a,b", wiped), /=> cairn cluster replace c --ssh=a,b$/);
  assert.match(await planOf("replace c --ssh=a,b,c", wiped), /^On c: install.*On c: join/s);
  assert.match(await planOf("replace d --ssh=a,b,c", CLUSTER), /^the cluster has no member at d/);
  const moved = { ...CLUSTER, c: { ...bare("c"), addresses: ["10.0.0.9"] } };
  assert.match(await planOf("replace c --ssh=a,b", moved), /^On c: install.*Remove c.*On c: join/s);
});

test("a dead member goes before the new one comes, and one that serves afterwards. The backup moves", async () => {
  const { a, ...dead } = CLUSTER;
  assert.match(
    await planOf("replace a --with=d --ssh=b,c", dead),
    /Remove a.*On d: join.*On d: start the backup/s,
  );
  assert.match(
    await planOf("replace a --with=d --ssh=b,c", CLUSTER),
    /On d: join.*On a: stop the backup.*On d: start.*On a: stop the member.*Remove a/s,
  );
  assert.match(await planOf("replace e --with=d --ssh=a,b,c", CLUSTER), /^the cluster has no member e/);
});

test("every host whose member serves must be named, and no stranger is removed", async () => {
  assert.match(await planOf("add d --ssh=a,b", CLUSTER), /^no host of --ssh has the member c/);
  assert.match(
    await planOf("remove d --ssh=a,b,c", { ...CLUSTER, d: formed("d") }),
    /^d has a member that is not in this cluster/,
  );
});

test("a backup that was disabled stays so, and a second one is stopped", async () => {
  const withBackup = (name: string, isEnabled: boolean) => {
    const host = formed(name);
    return { ...host, backup: { ...host.backup, isEnabled, isRunning: isEnabled } };
  };
  assert.doesNotMatch(
    await planOf("add d --ssh=a,b,c", { ...CLUSTER, a: withBackup("a", false) }),
    /start the backup/,
  );
  assert.equal(await planOf("remove e --ssh=a,b,c", { ...CLUSTER, a: withBackup("a", false) }), "");
  assert.match(
    await planOf("add d --ssh=a,b,c", { ...CLUSTER, b: withBackup("b", true) }),
    /On b: stop the backup.*On a: restart/s,
  );
});

test("a host that is named in two ways does not replace itself", async () => {
  assert.match(
    await planOf("replace c --with=10.0.0.3 --ssh=a,b", { ...CLUSTER, "10.0.0.3": CLUSTER.c }),
    /^10.0.0.3 has the member that is to go/,
  );
});
