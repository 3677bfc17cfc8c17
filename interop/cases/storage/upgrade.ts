// Tests docs/upgrading.md with the programs of the last build that landed on the main branch. The commands come from that
// page; only `install` and systemd are simulated.
import assert from "node:assert/strict";
import { existsSync, mkdtempSync } from "node:fs";
import { dirname, join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { PEER_HEADERS } from "../../../src/base/peer-headers.ts";
import { schemaSql, TABLES } from "../../../src/node/postgres/schema.ts";
import { type Case, check, equal, match, type Suite } from "../../../test/framework/case.ts";
import type { Cluster, ClusterMember } from "../../../test/framework/cluster.ts";
import { times, underLoad, withCluster } from "../../../test/framework/cluster-case.ts";
import { programsOf } from "../../../test/framework/commit-build.ts";
import { doctor } from "../../../test/framework/doctor.ts";
import { documented } from "../../../test/framework/documented.ts";
import { expectedIn, releasesWith, treeOf, unpackFixture } from "../../../test/framework/format-fixtures.ts";
import { callOnce } from "../../../test/framework/load/closed-loop.ts";
import { hashKv } from "../../../test/framework/load/fill.ts";
import { Ledger, prefix, readAll, verify } from "../../../test/framework/load/ledger.ts";
import { paths, put } from "../../../test/framework/load/requests.ts";
import { type MemberCommands, withMemberCommands } from "../../../test/framework/member-commands.ts";
import { POSTGRES } from "../../../test/framework/needs.ts";
import { makeRunDir } from "../../../test/framework/paths.ts";
import {
  journalFlags,
  loadJournalFixture,
  onJournal,
  withPostgres,
} from "../../../test/framework/peers/postgres.ts";
import { mustRun, runCommand } from "../../../test/framework/process/command.ts";
import { ownProgram } from "../../../test/framework/process/own-programs.ts";
import { Server, type ServerCommand, subject } from "../../../test/framework/server.ts";
import { until } from "../../../test/framework/until.ts";
import { EARLIER_BUILD, earlierCommit } from "./earlier-version.ts";

const LIMIT_MILLIS = 900_000;
const CALL_MILLIS = 30_000;
const ROOT = { name: "root", password: "secret" };
const USER = `${ROOT.name}:${ROOT.password}`;
/** The log is short, so that a new member needs a snapshot. */
const OPTIONS = {
  extra: ["--snapshot-count=50", "--snapshot-catchup-entries=20", "--bcrypt-cost=4"],
  logLevel: "info",
  user: USER,
};
const WRITES_PER_STEP = 60;
const WRITE_PAUSE_MILLIS = 5;
const NEWER_FORMAT = /has format version \d+/;

const UPGRADE = "Upgrade a cluster";
const ROLL_BACK = "Roll back (downgrade)";
const BY_REPLACING = "Go back by replacing members";
const WITH_SNAPSHOT = "Go back with a snapshot";

/** The servers of both builds, named as on the page. Their labels are their releases. */
type Builds = { readonly OLD: ServerCommand; readonly NEW: ServerCommand };

async function builds(): Promise<Builds> {
  const buildIn = async (folder: string): Promise<ServerCommand> => {
    const about = await mustRun([join(folder, "cairn"), "--version"]);
    return { label: match(about, /^Cairn Version: (\S+)/, "--version")[1]!, argv: [join(folder, "etcd")] };
  };
  const commit = (await earlierCommit())!;
  const [OLD, NEW] = [await buildIn(await programsOf(commit)), await buildIn(dirname(ownProgram("etcd")))];
  check(OLD.label !== NEW.label, `both builds are ${NEW.label}`);
  console.log(`        from ${OLD.label} (commit ${commit.slice(0, 8)}) to ${NEW.label}`);
  return { OLD, NEW };
}

function cairnOf({ argv }: ServerCommand): string {
  return join(dirname(argv[0]!), "cairn");
}

function targetOf({ clientPort }: Server): { host: string; port: number } {
  return { host: "127.0.0.1", port: clientPort };
}

/** False after a change of the data directory's format, when the page has other ways back. */
async function canRead(build: ServerCommand, { options }: Server): Promise<boolean> {
  const { stdout, stderr } = await runCommand([cairnOf(build), "inspect", options.dataDir]);
  return !NEWER_FORMAT.test(stdout + stderr);
}

type Reader = {
  readonly builds: Builds;
  readonly commands: MemberCommands;
  /** The page's variables, apart from those that describe the member. */
  readonly variables: Record<string, string>;
  /** Takes the place of `cairn member join`, and gets its command line. */
  readonly join?: (line: string) => Promise<void>;
};

/** Runs the commands of one section of the manual on one member. */
async function follow(heading: string, member: ClusterMember, reader: Reader): Promise<void> {
  const { name, server } = member;
  const { dataDir } = server.options;
  const values: Record<string, string> = {
    ...reader.variables,
    DATA: dataDir,
    NAME: name,
    PEER: server.peerUrl,
  };
  const page = [UPGRADE, ROLL_BACK].includes(heading) ? "by-hand.md" : "upgrading.md";
  for (const text of documented(page, heading, "sh").trim().split("\n")) {
    const installed = /^(?:install -m 755|sh) \$(OLD|NEW)\b/.exec(text)?.[1] as keyof Builds | undefined;
    const line = text.replace(/\$(\w+)/g, (variable, key: string) => values[key] ?? variable);
    const program = cairnOf(server.command);
    const env = { ...reader.variables, PATH: `${dirname(program)}:${process.env["PATH"]}` };
    if (installed !== undefined) server.command = reader.builds[installed];
    else if (line.startsWith("cairn member join") && reader.join) await reader.join(line);
    else if (line.startsWith("cairn member ")) {
      const { code, text } = await reader.commands.run(member, line.slice("cairn ".length), { program, env });
      equal(code, 0, `${line}, on ${name}:\n${text}`);
    } else await mustRun(["sh", "-c", line], { env, cwd: dirname(dataDir) });
  }
}

/** Joins as the page says for a member that nothing supervises. Nobody but the member itself asks for its promotion. */
async function joinByHand(cluster: Cluster, { name, server }: ClusterMember, line: string): Promise<void> {
  const run = (command: string): Promise<string> =>
    mustRun([cairnOf(server.command), ...command.split(" ").slice(1)], { env: { ETCDCTL_USER: USER } });
  const output = await run(`${line} --name ${name} --data-dir ${server.options.dataDir}`);
  const next = RegExp(`^Next, on ${name}: start the member.*\\nNext, on ${name}: (cairn .*)`, "m");
  const [, again] = match(output, next, "the join");
  await server.restart();
  const isVoter = async () =>
    (await fetchText(`${server.clientUrl}/metrics`)).includes("\netcd_server_is_learner 0");
  await until(isVoter, `the promotion of ${name}`, 60_000);
  match(await run(again!), /Nothing is left to do/, "the second join");
  check(
    (await cluster.list()).every(({ learner }) => !learner),
    "three voters",
  );
}

async function fetchText(url: string): Promise<string> {
  return await (await fetch(url, { signal: AbortSignal.timeout(CALL_MILLIS) })).text();
}

type Reply = { readonly token?: string; readonly header?: { revision: string }; readonly message?: string };

/** Calls the JSON gateway, which sends the token as it is. A client library would hide a rejection by logging in again. */
async function post({ clientUrl }: Server, path: string, body: object, token = ""): Promise<Reply> {
  const response = await fetch(`${clientUrl}/v3/${path}`, {
    method: "POST",
    // The member may restart before the next call.
    headers: { connection: "close", ...(token && { authorization: token }) },
    body: JSON.stringify(body),
    signal: AbortSignal.timeout(CALL_MILLIS),
  });
  return (await response.json()) as Reply;
}

function putAs(token: string | undefined, server: Server, key: string, value = ""): Promise<Reply> {
  return post(server, "kv/put", { key: btoa(key), value: btoa(value) }, token);
}

async function checkTokens({ members }: Cluster): Promise<void> {
  for (const from of members) {
    match(`${(await putAs(undefined, from.server, "token")).message}`, /user name is empty/, "no token");
    const { token } = await post(from.server, "auth/authenticate", ROOT);
    for (const { name, server } of members)
      equal((await putAs(token, server, "token")).message, undefined, `the token of ${from.name} on ${name}`);
  }
}

/** This build's tools must name the release of each member, also of those that run the other build. */
async function checkReleases({ members, clientFlags }: Cluster): Promise<void> {
  const wanted = members.map(({ name, server }) => `${name} Cairn ${server.command.label}`);
  const list = await mustRun([ownProgram("cairn"), "member", "list", "--name=none", ...clientFlags]);
  const rows = [...list.matchAll(/^ {2}(m\d) +\S+ +serving +(Cairn \S+)/gm)];
  equal(rows.map(([, name, release]) => `${name} ${release}`).sort(), wanted, "cairn member list");
  const { stdout } = await doctor(["--output=json", ...clientFlags]);
  const report = JSON.parse(stdout) as { members: { name: string; release?: string }[] };
  equal(report.members.map(({ name, release }) => `${name} ${release}`).sort(), wanted, "cairn doctor");
}

/**
 * Runs `body` while etcd's client and a writer of unique keys are active. The writer keeps one token for all members
 * until one rejects it, as a member does after its restart. `step` waits for writes, then checks every member.
 */
async function withLedger(
  cluster: Cluster,
  body: (step: (what: string) => Promise<void>) => Promise<void>,
): Promise<void> {
  const ledger = new Ledger();
  let isWriting = true;
  let logins = 0;
  const write = async (): Promise<void> => {
    let token: string | undefined;
    for (let n = 0; isWriting; n++) {
      const [key, value] = [`${prefix}${n}`, `${n}.`.repeat(1 + (n % 100))];
      const { server } = cluster.members[n % cluster.members.length]!;
      // An unacknowledged write may be lost.
      const { header, message = "" } = await putAs(token, server, key, value).catch((): Reply => ({}));
      if (header) ledger.record({ key, value, revision: Number(header.revision) });
      if (/invalid auth token|user name is empty/.test(message)) {
        token = (await post(server, "auth/authenticate", ROOT).catch((): Reply => ({}))).token ?? token;
        logins++;
      }
      await delay(WRITE_PAUSE_MILLIS);
    }
  };
  const step = async (what: string): Promise<void> => {
    await checkTokens(cluster);
    const wanted = ledger.acknowledged + WRITES_PER_STEP;
    await until(() => ledger.acknowledged >= wanted, `writes after: ${what}`, 120_000);
    const { hash, revision } = await cluster.equalHashes();
    const labels = cluster.members.map(({ server }) => server.command.label).join(" ");
    console.log(`        ${what}: ${labels}; HashKV ${hash} at ${revision}`);
  };
  await underLoad(cluster, ["--clients=4", "--think=10ms", `--user=${USER}`], async () => {
    await Promise.all([
      write(),
      step("start")
        .then(() => body(step))
        .finally(() => {
          isWriting = false;
        }),
    ]);
  });
  // The reader of the ledger cannot log in.
  await cluster.etcdctl(["auth", "disable"]);
  await cluster.equalHashes();
  for (const { server } of cluster.members)
    verify(ledger, await readAll(targetOf(server), prefix, `${prefix}~`), () => true);
  console.log(
    `        all ${ledger.acknowledged} writes of the ledger are on every member; ${logins} logins`,
  );
}

/**
 * Replaces a member while all others run another build, and checks in the sender's and receiver's logs that the snapshot
 * was a copy if both have the same format for it, and otherwise etcd's database file.
 */
async function replaced(
  cluster: Cluster,
  { name, server }: ClusterMember,
  replace = () => cluster.wipe(name),
): Promise<void> {
  const [oldId, logged] = [await cluster.idOf(name), server.log().length];
  await replace();
  const id = await cluster.idOf(name);
  check(id !== oldId, `${name} has a new id`);
  const saved = /"received and saved database snapshot".*"remote-snapshot-sender-id":"(\w+)"/;
  const [, from] = await until(
    () => saved.exec(server.log().slice(logged)) ?? false,
    `a snapshot for ${name}`,
  );
  const { server: url } = (await cluster.list()).find((each) => each.id === from)!;
  const sender = cluster.members.find((each) => each.server.peerUrl === url)!.server;
  const formatOf = async ({ peerUrl }: Server) =>
    (await fetch(`${peerUrl}/version`)).headers.get(PEER_HEADERS.copyFormat.name);
  const form = (await formatOf(sender)) === (await formatOf(server)) ? "copy" : "database";
  const sent = new RegExp(`"sent merged snapshot".*"to":"${id}","form":"${form}".*"complete":true`);
  await until(() => sent.test(sender.log()), `a complete ${form} from ${from}`);
  check(sender.command.label !== server.command.label, "the sender runs the other build");
  console.log(`        ${sender.command.label} sent a ${form} to ${server.command.label}`);
}

async function rollingUpgrade(both: Builds, cluster: Cluster, commands: MemberCommands): Promise<void> {
  for (const words of [`user add ${USER}`, "user grant-role root root", "auth enable"])
    await cluster.etcdctl(words.split(" "));
  await withLedger(cluster, async (step) => {
    const [a, b, c] = cluster.members as [ClusterMember, ClusterMember, ClusterMember];
    const on = async (member: ClusterMember, heading: string, more: Partial<Reader> = {}): Promise<void> => {
      const REST = cluster.members
        .flatMap((each) => (each === member ? [] : each.server.clientUrl))
        .join(",");
      await follow(heading, member, {
        builds: both,
        commands,
        variables: { REST, ETCDCTL_USER: USER },
        ...more,
      });
      await step(`${heading}, ${member.name}`);
    };
    await on(a, UPGRADE);
    await checkReleases(cluster);
    await replaced(cluster, a);
    await on(b, UPGRADE);
    await replaced(cluster, c);
    await on(c, UPGRADE);
    await replaced(cluster, c, () => on(c, BY_REPLACING, { join: (line) => joinByHand(cluster, c, line) }));
    await on(a, BY_REPLACING);
    await on(b, (await canRead(both.OLD, b.server)) ? ROLL_BACK : BY_REPLACING);
    // The directories that were set aside must not prevent a second upgrade.
    for (const member of [c, b, a]) await on(member, UPGRADE);
  });
}

async function threeMembers(): Promise<void> {
  const both = await builds();
  await withCluster(
    times(3, both.OLD),
    (cluster) => withMemberCommands(cluster, (commands) => rollingUpgrade(both, cluster, commands)),
    OPTIONS,
  );
}

async function singleMember(): Promise<void> {
  const both = await builds();
  const dir = makeRunDir("upgrade");
  // This directory was imported from etcd.
  unpackFixture(releasesWith("directory").at(-1)!, "directory", dir);
  const server = await Server.start(both.OLD, { dataDir: join(dir, "data") });
  const member = { name: "default", server };
  try {
    await withMemberCommands({ member: () => member }, async (commands) => {
      // The fixture lists a learner that does not exist, for which `cairn member list` would fail.
      await commands.apply(member, "member remove http://127.0.0.1:1");
      for (const heading of [UPGRADE, ROLL_BACK, UPGRADE, WITH_SNAPSHOT]) {
        if (heading === ROLL_BACK && !(await canRead(both.OLD, server))) continue;
        await callOnce(targetOf(server), paths.put, put(Buffer.from("last"), Buffer.from(heading)));
        const before = await hashKv(server);
        await follow(heading, member, {
          builds: both,
          commands,
          variables: { WORK: mkdtempSync(join(dir, "back-")) },
        });
        equal(await hashKv(server), before, heading);
      }
    });
    const expected = await hashKv(server);
    await checkBackups(both, server, dir);
    equal(await hashKv(server), expected, "the member after the backups");
  } finally {
    await server.stop();
  }
}

/** Each build continues and restores the other's backup. Only the older one may refuse, and must then change nothing. */
async function checkBackups({ OLD, NEW }: Builds, server: Server, dir: string): Promise<void> {
  for (const [writer, other] of [
    [OLD, NEW],
    [NEW, OLD],
  ] as const) {
    const [store, dataDir] = [join(dir, writer.label), join(dir, `restored-from-${writer.label}`)];
    const backUp = ["backup", "run", "--once", "--store", store, ...server.clientFlags];
    const restore = ["restore", "--store", store, "--data-dir", dataDir, "--apply"];
    await mustRun([cairnOf(writer), ...backUp]);
    const before = treeOf(store);
    const { code, stdout, stderr } = await runCommand([cairnOf(other), ...backUp]);
    const isRefused = other === OLD && NEWER_FORMAT.test(stdout + stderr);
    equal(code, Number(isRefused), `the backup of ${other.label}:\n${stdout}${stderr}`);
    if (isRefused) {
      equal((await runCommand([cairnOf(other), ...restore])).code, 1, "the restore of a newer backup");
      await runCommand([cairnOf(other), "backup", "prune", "--store", store, "--window=0s"]);
      equal(treeOf(store), before, "the newer store after the older commands");
    }
    await mustRun([cairnOf(isRefused ? writer : other), ...restore]);
    const restored = await Server.start(NEW, { dataDir });
    const [found, wanted] = await Promise.all(
      [restored, server].map((each) => readAll(targetOf(each), "a", "z")),
    ).finally(() => restored.stop());
    equal([...found!.keys], [...wanted!.keys], `the keys from the backup of ${writer.label}`);
  }
}

async function journal(): Promise<void> {
  await withPostgres(async (postgres) => {
    const dir = makeRunDir("upgrade");
    await loadJournalFixture(postgres, releasesWith("journal").at(-1)!, dir);
    const command = onJournal(await subject(""), postgres);
    const { revision, hash } = expectedIn(dir);
    const dataDir = join(dir, "data");
    let server = await Server.start(command, { dataDir: join(dir, "empty") });
    equal((await hashKv(server, revision).finally(() => server.stop())).hash, hash, "a new replica");
    server = await Server.start(command, { dataDir, name: "replica" });
    equal((await hashKv(server, revision).finally(() => server.stop())).hash, hash, "the fixture's replica");
    check(!existsSync(join(dataDir, "set-aside")), "the replica's directory was reused, not rebuilt");

    await postgres.sql("UPDATE cairn.meta SET format = format + 1");
    const dump = () =>
      postgres.sql(
        ...TABLES.map((table) => `SELECT md5(array_agg(t ORDER BY t)::text) FROM cairn.${table} t`),
      );
    const before = [await dump(), treeOf(dataDir)];
    const refusal = /the journal has format version \d+, and this Cairn reads/;
    server.spawn();
    equal(await server.ended(), 1, "the exit code of a replica on a newer journal");
    match(server.log(), refusal, "the replica's log");
    const snapshot = join(dir, "snapshot.db");
    await mustRun([ownProgram("cairn"), "export", "--data-dir", dataDir, snapshot]);
    for (const args of [
      ["journal", "status"],
      ["export", join(dir, "out.db")],
      ["journal", "import", snapshot, "--replace"],
      ["journal", "recover", "--data-dir", dataDir],
    ]) {
      const { code, stdout, stderr } = await runCommand(
        [ownProgram("cairn"), ...args, ...journalFlags(postgres)],
        { cwd: dir },
      );
      check(code !== 0, `cairn ${args.join(" ")} fails`);
      match(stdout + stderr, refusal, `cairn ${args.join(" ")}`);
    }
    await assert.rejects(postgres.sql(schemaSql()), /another version of Cairn/);
    equal([await dump(), treeOf(dataDir)], before, "the database and the directory");
    await postgres.sql("UPDATE cairn.meta SET format = format - 2");
    const older = [await dump(), treeOf(dataDir)];
    server.spawn();
    equal(await server.ended(), 1, "the exit code of a replica on an older journal");
    match(server.log(), /an older Cairn wrote it/, "the replica's log");
    equal([await dump(), treeOf(dataDir)], older, "the older database and the directory");
  });
}

// These cases build an earlier commit, which takes too long for --quick.
const withEarlier = { limitMs: LIMIT_MILLIS, longOnly: true, needs: [EARLIER_BUILD] };

export const suite: Suite = {
  schedule: "nightly/upgrades",
  covers: [
    "src/core/auth/",
    "src/storage/",
    "src/member/",
    "src/server/peer/",
    "src/tools/member/",
    "docs/upgrading.md",
  ],
};
export const cases: readonly Case[] = [
  {
    ...withEarlier,
    name: "upgrade: three members with authentication are upgraded and rolled back under load, and are replaced halfway",
    run: threeMembers,
  },
  {
    ...withEarlier,
    name: "upgrade: a single member is upgraded and rolled back, and each build restores the other's backup",
    run: singleMember,
  },
  {
    name: "upgrade: a journal's fixture runs on PostgreSQL, and a newer journal is rejected and left unchanged",
    longOnly: true,
    needs: [POSTGRES],
    run: journal,
  },
];
