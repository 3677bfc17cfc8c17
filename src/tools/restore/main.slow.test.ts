// Goal: a restore changes only what was asked for, names every loss, never lowers the revision, and can be repeated
// after any failure. Method: its command line, on the directories of in-process members.

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import fs, { cpSync, existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { createServer } from "node:net";
import { hostname } from "node:os";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { gzipSync } from "node:zlib";
import { commandTree, execute } from "../../cli/execute.ts";
import { brokenCommands, HOSTILE, UNESCAPED } from "../../cli/testing/hostile-text.ts";
import { Client } from "../../client/index.ts";
import { shown } from "../../client/testing/behaviours.ts";
import { listenOnLoopback } from "../../node/testing/listen.ts";
import { linuxOnly, testWith } from "../../node/testing/other-systems.ts";
import { projectFile } from "../../node/testing/project-files.ts";
import { temporaryDirectory } from "../../node/testing/temporary-directory.ts";
import { startTestServer } from "../../server/embed/testing/test-server.ts";
import { HOUR } from "../backup/testing/memory-store.ts";
import { Rig, runTool } from "../backup/testing/rig.ts";
import { exportSnapshot } from "../datafile/export.ts";
import type { Copies } from "../fleet/restore-hosts.ts";
import { objectIn } from "../fleet/session/session.ts";
import type { Data } from "../host/copies/choice.ts";
import { copyTable } from "../host/copies/copy-table.ts";
import { directoryCopy } from "../host/copies/directory.ts";
import { readAndCompare } from "../host/copies/sources.ts";
import { inspectBeforeChange } from "../host/data-directory/guards.ts";
import { inspectDirectory } from "../host/data-directory/inspect.ts";
import { MARK_VARIABLE, parseLine } from "../host/procedure/lines.ts";
import { ROOT } from "./main.ts";

const test = testWith(linuxOnly("cairn restore"));

/** A bare member, which the test starts and stops. */
function memberIn(context: TestContext, directory: string, walDirectory = "") {
  const place = { dataDirectory: join(directory, "data"), walDirectory };
  const wal = walDirectory === "" ? [] : [`--wal-dir=${walDirectory}`];
  return {
    place,
    async running<T>(use: (client: Client, endpoint: string) => Promise<T>): Promise<T> {
      const server = await startTestServer(place.dataDirectory, "--max-learners=3", ...wal);
      const client = new Client([server.endpoint]);
      context.after(() => client.close());
      return await use(client, server.endpoint).finally(() => client.close().then(() => server.close()));
    },
    async save(): Promise<string> {
      await exportSnapshot(place, join(directory, "saved.db"));
      return join(directory, "saved.db");
    },
    restore: (...args: string[]) => runTool("restore", `--data-dir=${place.dataDirectory}`, ...wal, ...args),
    facts: () => inspectDirectory(place),
  };
}

test("a file is restored only with its loss accepted, and never twice by the same command", async (context) => {
  const member = memberIn(context, new Rig(context).directory);
  await member.running((client) => client.put("a", "saved"));
  const file = await member.save();
  await member.running((client) => client.put("late", ""));
  const old = await member.facts();
  assert.match(
    (await member.restore(file)).text,
    RegExp(`^Lost: .*"late".*Next, on ${hostname()}: .* --accept-loss --apply$`, "ms"),
  );
  assert.match((await member.restore(file, "--apply")).text, /needs --accept-loss/);
  assert.deepEqual(await member.facts(), old);

  const apply = [file, "--accept-loss", "--apply"];
  const { text } = await member.restore(...apply);
  assert.ok(existsSync(`${/old data is now in (.*)\./.exec(text)?.[1]}/cairn`), text);
  const first = await member.facts();
  assert.notEqual(first.clusterId, old.clusterId);
  assert.notEqual(first.memberId, old.memberId);
  assert.equal((await member.restore(...apply)).code, 0);
  assert.deepEqual(await member.facts(), first);

  const { revision } = await member.running((client) => client.put("after", ""));
  const repeated = await member.restore(...apply);
  assert.match(repeated.text, /already restored .* has been written to since.*--again/);
  assert.deepEqual([repeated.code, (await member.facts()).revision], [1, revision]);
  writeFileSync(`${file}.fetched`, gzipSync(readFileSync(file)));
  assert.match(
    (await member.restore(`${file}.fetched`, "--accept-loss", "--apply")).text,
    /already restored/,
  );
  assert.match(
    (await member.restore(file, "--again", "--apply")).text,
    /Lost: .*"after".*needs --accept-loss/s,
  );
  assert.equal((await member.restore(...apply, "--again")).code, 0);
  const second = await member.running((client) => client.list());
  assert.deepEqual(shown(second), ["a=saved"]);
  assert.ok(second.revision > revision && second.revision < 1e14);

  rmSync(member.place.dataDirectory, { recursive: true });
  const withoutData = (await member.restore(file, "--apply")).text;
  assert.match(withoutData, /^May be lost: Any writes after the restored revision.*Restored to/ms);
  assert.doesNotMatch(withoutData, /Nothing will be lost/);
  assert.ok((await member.facts()).revision! > second.revision, "also without any trace of the last restore");
});

test("a snapshot in gzip is restored, and one that is cut off or in an archive is named as such", async (context) => {
  const { directory } = new Rig(context);
  const member = memberIn(context, directory);
  await member.running((client) => client.put("key", "value"));
  const [packed, path] = [gzipSync(fs.readFileSync(await member.save())), join(directory, "nightly")];
  for (const [bytes, expected] of [
    [packed.subarray(0, -20), /nightly is damaged: unexpected end of file/],
    [gzipSync(packed), /nightly is compressed or an archive. Unpack it/],
    [packed, /Data +1 key at revision 2.*Restored to/s],
  ] as const) {
    fs.writeFileSync(path, bytes);
    assert.match((await member.restore(path, "--apply")).text, expected);
  }
});

test("a restore lists the other copies, and passes over another cluster's only with its loss accepted", async (context) => {
  const { directory } = new Rig(context);
  const member = memberIn(context, directory);
  const pathOf = (name: string): string => join(directory, "etcd-backup", `${name}.db`);
  mkdirSync(join(directory, "etcd-backup"));
  for (const [name, keys] of Object.entries({ earlier: "abc", present: "x" })) {
    for (const key of keys) await member.running((client) => client.put(key, name));
    fs.renameSync(await member.save(), pathOf(name));
    rmSync(member.place.dataDirectory, { recursive: true });
  }
  assert.match(
    (await member.restore(pathOf("earlier"), "--apply")).text,
    /present.db: another history.*Lost: .*present.db.*needs --accept-loss/s,
  );
  fs.chmodSync(pathOf("earlier"), 0o666);
  assert.match(
    (await member.restore(pathOf("present"), "--apply")).text,
    /earlier.db: .*not trusted, every user can change.*Restored to/s,
  );
});

test("the dry run on a running member names the stop that --apply needs", async (context) => {
  const member = memberIn(context, new Rig(context).directory);
  const { text } = await member.running(() => member.restore("--from-member"));
  assert.match(
    text,
    /dry run.*\nNext, .*: cairn member stop --accept-outage --apply .*\nNext, .*: cairn restore .* --apply\n$/,
  );
  assert.doesNotMatch((await member.restore("--from-member")).text, /member stop/);
});

test("the evidence for --ssh shows whether a snapshot has the history of a member, running or not", async (context) => {
  const { directory } = new Rig(context);
  const member = memberIn(context, directory);
  const evidence = async <Own>(...args: string[]) =>
    objectIn<Own>(`\n${(await member.restore("--evidence", "-o=json", ...args)).text}`)!;
  const notes = async (source: Data): Promise<string> =>
    copyTable((await evidence<Copies>()).copies, source).join("\n");
  await member.running((client) => client.put("a", "saved"));
  const { source } = await evidence<{ source: Data }>(await member.save());
  assert.match(await notes(source), /data: the same state/);
  await member.running(async (client) => {
    await client.put("b", "later");
    assert.match(await notes(source), /data: same history, may have later writes/);
  });
  rmSync(member.place.dataDirectory, { recursive: true });
  await member.running((client) => client.put("a", "of another cluster"));
  assert.match(await notes(source), /data: another history/);
});

test("for --ssh, each line of a command is marked with its kind", async (context) => {
  const member = memberIn(context, new Rig(context).directory);
  await member.running((client) => client.put("a", "saved"));
  const file = await member.save();
  await member.running((client) => client.put("b", "later"));
  const kinds = async (...args: string[]): Promise<string> => {
    process.env[MARK_VARIABLE] = "1";
    const { text } = await member.restore(file, "--gone=nobody", "-o=json", ...args);
    const lines = text.slice(0, text.lastIndexOf("\n{")).split("\n").filter(Boolean);
    assert.deepEqual(
      lines.filter((line) => parseLine(line).text === line),
      [],
    );
    return [...new Set(lines.map((line) => parseLine(line).kind))].join(" ");
  };
  assert.equal(await kinds("--apply"), "note warning plan loss next");
  assert.equal(await kinds("--apply", "--accept-loss"), "note warning plan loss progress next");
  assert.equal(process.env[MARK_VARIABLE], undefined);
});

test("--bump-revision is added to the revision but never lowers it, and a large revision is restored again", async (context) => {
  const member = memberIn(context, new Rig(context).directory);
  await member.running((client) => client.put("a", "saved"));
  const file = await member.save();
  const restore = async (...args: string[]): Promise<string> =>
    (await member.restore(file, "--again", "--accept-loss", "--apply", ...args)).text;
  await restore("--bump-revision=1000", "--mark-compacted");
  assert.match(await restore("--bump-revision=1000"), /must be above 1000. Nothing was changed/);
  assert.match(await restore("--bump-revision=0"), /always raises/);
  assert.match(await restore(`--bump-revision=${2 ** 53 - 1}`), /maximum revision/);
  assert.equal((await member.facts()).revision, 1002);
  assert.match(await restore(`--bump-revision=${1.7e15}`), /Warning: .* more than 14 digits/);
  const large = await member.running((client) => client.put("b", ""));
  assert.equal(large.revision, 1.7e15 + 3);
  await restore();
  assert.ok((await member.running((client) => client.put("b", ""))).revision > large.revision);
});

test("a restore that was killed on a new node needs no --accept-loss to be repeated", async () => {
  const dataDirectory = temporaryDirectory({ proxy: "", "member.restoring/snap/db": "half" });
  const { condition, isRestoring } = await inspectDirectory({ dataDirectory, walDirectory: "" });
  assert.deepEqual([condition, isRestoring], ["empty", true]);
});

test("a damaged file, or a member without data, restores nothing", async (context) => {
  const member = memberIn(context, new Rig(context).directory);
  assert.match((await member.restore("--from-member", "--apply")).text, /is absent: restore on another/);
  await member.running((client) => client.put("a", "saved"));
  const file = await member.save();
  writeFileSync(file, readFileSync(file).subarray(0, -32));
  assert.match((await member.restore(file, "--apply")).text, /missing hash.*truncated/);
  assert.match((await member.restore(file, "--from-member")).text, /specify one source/);
  assert.match((await member.restore(file, "--revision=2")).text, /--revision needs --store/);
  assert.deepEqual(readdirSync(member.place.dataDirectory), ["member"]);
  assert.match((await member.restore(file, "--skip-hash-check", "--apply")).text, /Restored to/);
});

test("the members in the data must be stopped or declared gone, whatever --initial-cluster says", async (context) => {
  const member = memberIn(context, new Rig(context).directory);
  const listener = createServer((socket) => socket.destroy());
  const b = `http://127.0.0.1:${await listenOnLoopback(listener)}`;
  context.after(() => listener.close());
  const [running, unreachable] = await member.running(async (client) => {
    await client.put("a", "kept", { lease: (await client.lease.grant(777)).id });
    const added = [];
    for (const url of [b, "unix://nowhere:1"])
      added.push(await client.cluster.memberAdd([url], { isLearner: true }));
    return added.map(({ member: { id } = { id: 0n } }) => id.toString(16));
  });
  const restore = async (...args: string[]): Promise<string> =>
    (
      await member.restore(
        "--from-member",
        "--apply",
        "--initial-cluster=default=http://localhost:2380",
        ...args,
      )
    ).text;
  const gone = `--gone=${running},${unreachable}`;
  assert.match(await restore(gone), RegExp(`Next, on ${b}: cairn member stop --accept-outage --apply`));
  await new Promise((resolve) => listener.close(resolve));
  assert.match(await restore(), RegExp(`${unreachable} cannot be reached.*--gone=${unreachable}\n$`, "s"));
  const plan = await member.restore("--from-member", gone);
  assert.match(plan.text, RegExp(`^May be lost: Any writes that only .*${running}`, "m"));
  const text = await restore(`--gone=${unreachable}`);
  assert.match(text, RegExp(`^May be lost: Any writes that only ${unreachable} had received`, "m"));
  assert.doesNotMatch(text, /Nothing will be lost/);
  assert.match(
    text,
    RegExp(
      `Declared gone: ${unreachable}.*Next, on ${b}: cairn member join \\S+ --apply\nNext, on ${unreachable} or its replacement: cairn member join \\S+\n$`,
      "s",
    ),
  );
  const first = await member.facts();
  assert.deepEqual([first.members!.length, first.keys], [1, 1]);

  await member.running((client) => client.put("b", "later"));
  assert.match(await restore("--again"), /Restored to/);
  await member.running(async (client) => {
    assert.deepEqual(shown(await client.list()), ["a=kept", "b=later"]);
    const { lease } = (await client.kv.get("a")).kvs[0]!;
    assert.equal((await client.lease.timeToLive(lease)).grantedTtl, 777);
  });
});

test("after a failure at any rename, the member has its old data or cannot start, and the same command finishes", async (context) => {
  const { directory } = new Rig(context);
  const member = memberIn(context, directory, join(directory, "log"));
  const rename = fs.renameSync;
  let left = 0;
  const mocked = context.mock.method(fs, "renameSync", (from: string, to: string) => {
    if (--left === 0) throw Object.assign(new Error("injected"), { code: "EIO" });
    rename(from, to);
  });
  syncBuiltinESMExports();
  context.after(() => {
    mocked.mock.restore();
    syncBuiltinESMExports();
  });
  let fenced = 0;
  for (let step = 1; ; step++) {
    const { revision } = await member.running((client) => client.put("a", `${step}`));
    rmSync(join(member.place.dataDirectory, "member/restored.json"), { force: true });
    left = step;
    if ((await member.restore("--from-member", "--apply")).code === 0) break;
    if (existsSync(join(member.place.dataDirectory, "proxy"))) {
      fenced++;
      await assert.rejects(inspectBeforeChange(member.place), /cairn restore again/);
    }
    assert.equal((await member.restore("--from-member", "--apply")).code, 0, `rename ${step}`);
    const listing = await member.running((client) => client.list());
    assert.deepEqual(shown(listing), [`a=${step}`]);
    assert.ok(listing.revision > revision);
  }
  left = 0;
  assert.equal(fenced, 6, "the old member and its two logs, the fence, the new log and the new member");
  const withoutLog = await runTool("restore", "--from-member", `--data-dir=${member.place.dataDirectory}`);
  assert.match(withoutLog.text, /Error: .*--wal-dir.*replace --from-member with a snapshot/);
  assert.doesNotMatch(withoutLog.text, /^Next.*--from-member/m);
});

test("a log directory inside the member directory stays with the new data, and one that contains it is rejected", async (context) => {
  const rig = new Rig(context);
  await rig.once(await rig.cluster());
  const data = join(rig.directory, "data");
  const restore = (wal: string) => rig.command("restore", "--apply", "--data-dir", data, "--wal-dir", wal);
  for (const name of ["member/wal", "member/logs/wal", "member-wal"]) {
    rmSync(data, { recursive: true, force: true });
    mkdirSync(join(data, name), { recursive: true });
    assert.match((await restore(join(data, name))).text, /Restored to/);
    assert.match(readdirSync(join(data, name)).join(), /\.wal/);
  }
  for (const wal of [rig.directory, data, join(data, "member")])
    assert.match((await restore(wal)).text, /a separate directory/);
});

test("an empty or impossible time restores nothing, and neither does one in an outage of the backup", async (context) => {
  const rig = new Rig(context);
  const cairn = await rig.cluster();
  for (const hours of [10, 12]) {
    await cairn.client().put("a", "");
    await rig.once(cairn, { wallTime: () => hours * HOUR });
  }
  const restore = (...args: string[]) =>
    rig.command("restore", "--data-dir", join(rig.directory, "data"), ...args);
  assert.match(
    (await restore("--time=1970-01-01T11:00:00Z")).text,
    /stopped or behind from \S+T10:00:00Z until \S+T12:00:00Z/,
  );
  const dryRun = [
    "restore",
    "--data-dir",
    join(rig.directory, "data"),
    "--store",
    rig.store.url,
    "-o",
    "json",
  ];
  const parts: unknown[] = [];
  await execute(commandTree(ROOT), dryRun, { out: (part) => parts.push(part), err: () => {} });
  assert.equal(JSON.parse(parts.join("")).changed, false, "stdout has only the object");
  for (const wrong of ["", "2026-02-30T00:00:00Z"])
    assert.match((await restore("--time", wrong)).text, /--time needs/);
});

test("an earlier point names the backup's later writes and users, and needs --accept-loss", async (context) => {
  const rig = new Rig(context);
  const cairn = await rig.cluster();
  const client = cairn.client();
  await client.auth.userAdd("former", "", true);
  await rig.once(cairn);
  await client.put("late", "");
  await client.auth.userDelete("former");
  await rig.once(cairn);
  const apply = ["restore", "--data-dir", join(rig.directory, "data"), "--revision=1", "--apply"];
  assert.match(
    (await rig.command(...apply)).text,
    /put "late".*roles changed.*are restored.*former.*Lost: The backup.*needs --accept-loss/s,
  );
  assert.match(
    (await rig.command(...apply, "--accept-loss")).text,
    /Restored to.*If cairn backup run refuses/s,
  );
});

test("a lease, and authentication itself, are named as lost although they raise no revision", async (context) => {
  const member = memberIn(context, new Rig(context).directory);
  await member.running(async (client) => {
    await client.put("a", "saved");
    await client.auth.userAdd("root", "secret");
    await client.auth.userGrantRole("root", "root");
  });
  const file = await member.save();
  assert.match((await member.restore(file)).text, /Nothing will be lost/);
  await member.running((client) => client.lease.grant(777));
  assert.match((await member.restore(file)).text, /^May be lost: This node has 1 lease/m);
  await member.running((client) => client.auth.enable());
  assert.match(
    (await member.restore(file, "--apply")).text,
    /has authentication enabled.*needs --accept-loss/s,
  );
});

test("nothing is restored to a place that the member may not use", async (context) => {
  const { directory } = new Rig(context);
  const member = memberIn(context, directory);
  mkdirSync(member.place.dataDirectory);
  fs.symlinkSync(join(directory, "unmounted"), join(member.place.dataDirectory, "member"));
  assert.match((await member.restore("--from-member", "--apply")).text, /symbolic link .* mount its volume/);
  writeFileSync(join(directory, "etcd.yaml"), "data-dir: elsewhere\n");
  const { text } = await runTool("restore", "--from-member", `--config-file=${join(directory, "etcd.yaml")}`);
  assert.match(text, /is a relative path/);
});

test("a damaged member is salvaged from its --wal-dir, once the named loss is accepted", async (context) => {
  const { directory } = new Rig(context);
  const member = memberIn(context, directory, join(directory, "wal"));
  await member.running(async (client) => {
    await client.put("kept", "1");
    await client.put("hit", "older");
    await client.put("hit", "to be damaged");
    await client.put("later", "2");
  });
  const log = join(directory, "wal/cairn");
  const segment = join(log, readdirSync(log).find((name) => name.endsWith(".segment"))!);
  const bytes = readFileSync(segment);
  bytes.write("TO", bytes.indexOf("to be damaged"));
  writeFileSync(segment, bytes);
  rmSync(join(log, "FLUSHED"));

  const refused = await member.restore("--from-member", "--apply");
  assert.match(refused.text, /^Lost key {2}hit \(its value is unreadable\).*needs --accept-loss/ms);
  assert.match(refused.text, /^Damage .*FLUSHED is missing/m);
  assert.match(refused.text, /^Authentication is disabled.*^Lost: Any revisions.*users and authentication/ms);
  const { text } = await member.restore("--from-member", "--accept-loss", "--apply");
  const kept = /old data is now in (.*wal\/before.*)\./.exec(text)?.[1];
  assert.ok(readFileSync(segment.replace(log, `${kept}/cairn`)).equals(bytes), text);
  const listed = await member.running((client) => client.list());
  assert.deepEqual(shown(listed), ["kept=1", "later=2"]);
  assert.ok(listed.revision > 1e9);
});

test("the plan for a gap says what becomes of each key, and prints a dry run that loses less", async (context) => {
  const { directory } = new Rig(context);
  const [member, killed] = [memberIn(context, directory), memberIn(context, join(directory, "killed"))];
  await member.running(async (client) => {
    for (const [at, key] of [..."abcdea"].entries()) await client.put(key, `<value ${at}>`);
    // A clean shutdown would write a checkpoint behind the gap.
    cpSync(member.place.dataDirectory, killed.place.dataDirectory, { recursive: true });
  });
  const segment = join(killed.place.dataDirectory, "member/cairn/0000000001.segment");
  const bytes = readFileSync(segment);
  writeFileSync(segment, bytes.fill(0, bytes.indexOf("<value 1>"), bytes.indexOf("<value 2>")));

  const comparison = await readAndCompare(directoryCopy(killed.place), directoryCopy(member.place));
  assert.match(comparison.text, /up to revision 2, is contained/);
  assert.equal(comparison.isContained, false);
  const { text } = await killed.restore(
    "--from-member",
    "--apply",
    "--initial-advertise-peer-urls=http://localhost:2380",
  );
  assert.match(text, /a \(it returns to its value of revision 2\).*e \(it will not exist\)\nUnknown /s);
  const [, flags] = /^ {2}cairn restore (.*--keep-later-writes)$/m.exec(text)!;
  assert.match(
    (await runTool("restore", ...flags!.split(" "))).text,
    /3 keys .* the writes behind the gap.*dry run/s,
  );
});

test("hostile paths, names and keys stay data in what the procedures print", async (context) => {
  for (const hostile of HOSTILE) {
    const directory = join(new Rig(context).directory, hostile);
    mkdirSync(directory);
    const member = memberIn(context, directory, join(directory, "wal"));
    await member.running((client) => client.put("a", ""));
    const file = await member.save();
    await member.running((client) => client.put(hostile, hostile));
    const { dataDirectory, walDirectory } = member.place;
    const flags = [
      `--data-dir=${dataDirectory}`,
      `--wal-dir=${walDirectory}`,
      `--stop-command=${hostile}`,
      `--start-command=${hostile}`,
    ];
    const lines = [
      ["restore", file],
      ["restore", "--from-member", `--gone=${hostile.replaceAll('"', "")}`],
      ["member", "start", `--name=${hostile}`],
      ["member", "remove", hostile],
      ["member", "join", `--name=${hostile}`],
      ["member", "restart"],
      ["member", "clean"],
      ["member", "switch", "etcd", `--name=${hostile}`],
      ["member", "set-address", hostile],
    ].map((words) => [...words, ...flags]);
    const others = [
      ["cert", "create-ca", `--dir=${directory}`],
      ["cert", "issue", "m1", "--hosts=10.0.0.1", `--dir=${directory}`],
      ["cert", "renew", "--days=500", `--dir=${directory}`],
      ["export", ...flags.slice(0, 2), join(directory, "exported.db")],
      ["inspect", dataDirectory, flags[1]!],
      ["backup", "verify", `--store=${directory}`],
    ];
    const text = [...lines, ...others]
      .map((words) =>
        spawnSync(process.execPath, [projectFile("bin/cairn"), ...words], {
          encoding: "utf8",
        }).output.join(""),
      )
      .join("");
    const commands = text.match(/(?<=^Next, on .*: )cairn .*OPEN.*/gm) ?? [];
    assert.ok(commands.length >= 3, text);
    assert.deepEqual(brokenCommands(commands), []);
    assert.doesNotMatch(text, UNESCAPED);
  }
});
