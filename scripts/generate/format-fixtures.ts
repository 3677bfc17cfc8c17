// Writes the fixtures of a release with that release's own binaries. It never replaces an existing fixture.
//
//   node dist/scripts/generate/format-fixtures.js RELEASE [FORMAT,...] [BUILT-CHECKOUT]
//
// The journal needs PostgreSQL's server. Paths are relative, so that no fixture contains a host path.
import { mkdirSync, mkdtempSync, readFileSync, rmSync, truncateSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { pathToFileURL } from "node:url";
import { gunzipSync, gzipSync } from "node:zlib";
import { generateIdentity } from "age-encryption";
import { TABLES } from "../../src/node/postgres/schema.ts";
import {
  FIXTURE_KEYS,
  FIXTURES,
  hasFixture,
  treeOf,
  writeFixture,
} from "../../test/framework/format-fixtures.ts";
import { projectRoot } from "../../test/framework/paths.ts";
import { journalFlags, onJournal, withPostgres } from "../../test/framework/peers/postgres.ts";
import { mustRun, runCommand } from "../../test/framework/process/command.ts";
import { Server } from "../../test/framework/server.ts";

const FORMATS = ["directory", "backup", "transfer", "doctor", "journal"];
const [release = "", named = FORMATS.join(), checkout = projectRoot] = process.argv.slice(2);
const formats = named.split(",");
if (release === "" || formats.some((each) => !FORMATS.includes(each) || hasFixture(release, each)))
  throw new Error(`name a release, and those of ${FORMATS.join()} that have no fixture of it yet`);
const root = resolve(checkout);
const etcd = { label: release, argv: [join(root, "bin/etcd")] };

const run = (program: string, ...args: string[]) => mustRun([join(root, "bin", program), ...args]);
const ctl = (server: Server, ...args: string[]) => run("etcdctl", ...server.clientFlags, ...args);
const moduleOf = (path: string) => import(pathToFileURL(join(root, "dist/src", path)).href);

async function noteExpected(server: Server, ...folders: string[]): Promise<void> {
  const [{ HashKV }] = JSON.parse(await ctl(server, "endpoint", "hashkv", "-w", "json"));
  const expected = JSON.stringify({ revision: HashKV.header.revision, hash: HashKV.hash });
  for (const folder of folders) writeFileSync(`${folder}/expected.json`, expected);
}

/**
 * Creates the snapshot from which the other fixtures start, so that they contain runs, an image and an imported
 * database.
 */
async function firstSnapshot(): Promise<void> {
  const server = await Server.start(etcd, { dataDir: "first" });
  const lease = /lease (\w+)/.exec(await ctl(server, "lease", "grant", "1000000"))![1]!;
  await ctl(server, "put", "leased", FIXTURE_KEYS["leased"]!, "--lease", lease);
  for (const [key, value] of [
    ["imported", FIXTURE_KEYS["imported"]!],
    ["changed", "first"],
    ["deleted", "gone"],
  ])
    await ctl(server, "put", key!, value!);
  await ctl(server, "user", "add", "reader", "--no-password");
  await ctl(server, "snapshot", "save", "first.db");
  await server.stop();
}

/** The member is restarted once, so the first two writes are in a checkpoint and the last write is only in the log. */
async function laterWrites(server: Server): Promise<void> {
  await ctl(server, "put", "changed", FIXTURE_KEYS["changed"]!);
  await ctl(server, "del", "deleted");
  await server.stop();
  await server.restart();
  await ctl(server, "put", "last", FIXTURE_KEYS["last"]!);
}

async function memberAndBackups(): Promise<void> {
  await run("etcdutl", "snapshot", "restore", "first.db", "--data-dir", "directory/data");
  const server = await Server.start(etcd, { dataDir: "directory/data" });
  writeFileSync("backup/key", `${await generateIdentity()}\n`);
  const stores = [
    ["--store", "backup/plain"],
    ["--store", "backup/encrypted", "--encryption-key-file", "backup/key"],
  ];
  const backUp = async (): Promise<void> => {
    for (const store of stores)
      await run("cairn", "backup", "run", "--once", ...store, ...server.clientFlags);
  };
  await backUp();
  await laterWrites(server);
  await backUp();
  await noteExpected(server, "directory", "backup");
  // With an empty root directory, the doctor finds no other members on this host.
  mkdirSync("no-machine");
  await ctl(server, "member", "add", "absent", "--learner", "--peer-urls", "http://127.0.0.1:1");
  await run(
    "cairn",
    "doctor",
    "collect",
    "doctor/seen.json.gz",
    "--root",
    "no-machine",
    ...server.clientFlags,
  );
  const seen = JSON.parse(gunzipSync(readFileSync("doctor/seen.json.gz")).toString());
  for (const part of [seen, seen.node ?? {}]) part.hostname = "node";
  writeFileSync("doctor/seen.json.gz", gzipSync(JSON.stringify(seen)));
  const report = ["doctor", "--from", "doctor/seen.json.gz", "--output", "json"];
  writeFileSync("doctor/report.json", (await runCommand([join(root, "bin/cairn"), ...report])).stdout);
  await server.kill();
  // The rest of etcd's 64 MB WAL file is zeros.
  truncateSync("directory/data/member/wal/0000000000000000-0000000000000000.wal", 4096);
}

async function notes(): Promise<void> {
  const disk = (await moduleOf("node/disk.js")).nodeDisk();
  mkdirSync("directory/notes/member", { recursive: true });
  const { writeSkipped } = await moduleOf("member/apply/skipped-entries.js");
  await writeSkipped(disk, "directory/notes", [{ index: 4711, term: 2, checksum: "0badcafe" }]);
  const { writeJoinMarker } = await moduleOf("member/membership/join-marker.js");
  const ids = { clusterId: 1n, oldId: 2n, newId: 3n };
  const urls = { peerUrls: ["http://a:2380"], others: ["http://b:2380"], walDirectory: "" };
  await writeJoinMarker(disk, "directory/notes", {
    step: "ready",
    ...ids,
    ...urls,
  });
  const { VoteFile } = await moduleOf("member/damage/rebuild/vote-file.js");
  const digest = (await moduleOf("node/digest.js")).nodeDigest();
  await new VoteFile({ directory: "directory/notes/member", disk, digest }).write({
    memberId: 2n,
    clusterId: 1n,
    members: [{ id: 3n, peerUrls: ["http://b:2380"], isLearner: false, name: "b", clientUrls: [] }],
    membersIndex: 7,
    term: 4,
    vote: 3n,
    lost: { term: 4, index: 9, slot: 1 },
  });
}

async function transfers(): Promise<void> {
  const { source } = await moduleOf("member/testing/snapshots.js");
  for (const form of ["copy", "database"]) {
    const { message, body, state } = await source(form, 12);
    const { index, term } = message.snapshot.metadata;
    writeFileSync(`transfer/${form}`, body);
    writeFileSync(`transfer/${form}.json`, JSON.stringify({ index, term, state }));
  }
}

async function journal(): Promise<void> {
  await withPostgres(async (postgres) => {
    await run("cairn", "journal", "import", "first.db", ...journalFlags(postgres));
    const server = await Server.start(onJournal(etcd, postgres), {
      dataDir: "journal/data",
      name: "replica",
    });
    await laterWrites(server);
    await noteExpected(server, "journal");
    await server.kill();
    writeFileSync("journal/schema.sql", await run("cairn", "journal", "schema"));
    // Reads the values as text, because the cluster ID does not fit in a double.
    const asText = "(SELECT jsonb_object_agg(key, value) FROM jsonb_each_text(to_jsonb(t)))";
    for (const table of TABLES) {
      const rows = await postgres.sql(`SELECT coalesce(jsonb_agg(${asText}), '[]') FROM cairn.${table} t`);
      writeFileSync(`journal/${table}.json`, rows);
    }
  });
}

const work = mkdtempSync(join(tmpdir(), "cairn-fixtures-"));
process.chdir(work);
for (const format of FORMATS) mkdirSync(format);
await firstSnapshot();
await memberAndBackups();
await notes();
await transfers();
if (formats.includes("journal")) await journal();
for (const format of formats) {
  // Omits the reserve file, which contains only zeros and is recreated at startup.
  const files = Object.entries(treeOf(format)).filter(([name]) => !/(RESERVE|data\.log)$/.test(name));
  writeFixture(release, format, Object.fromEntries(files));
}
rmSync(work, { recursive: true });
console.log(
  `Wrote ${join(FIXTURES, release)}. Now add the SHA-256 of each new file to test/repo/formats.slow.test.ts.`,
);
