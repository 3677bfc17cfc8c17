// Goal: the guarantee of docs/upgrading.md. Data written by each release opens with its contents intact. A newer format
// is rejected with an error that names it, and is left unchanged. Method: the fixtures written by each release's own
// binaries, unmodified and with one format version incremented.

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { cpSync, existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { gunzipSync } from "node:zlib";
import { revision as revisionOf } from "../../src/base/brand.ts";
import { isEtcdError } from "../../src/base/errors.ts";
import { EMPTY_CONF_STATE, MessageType, newMessage, newSnapshot } from "../../src/core/raft/message.ts";
import { readSkipped } from "../../src/member/apply/skipped-entries.ts";
import { VoteFile } from "../../src/member/damage/rebuild/vote-file.ts";
import type { Member } from "../../src/member/member.ts";
import { readJoinMarker } from "../../src/member/membership/join-marker.ts";
import { LineageFile } from "../../src/member/membership/lineage-file.ts";
import { DIRECTORY_FORMATS, type FileFormat, formatsIn } from "../../src/member/open/formats.ts";
import { openMember } from "../../src/member/open/open.ts";
import { COPY_FORMAT, MAGIC } from "../../src/member/snapshot/copy-format.ts";
import { etcdRecordVersion } from "../../src/member/snapshot/etcd-claim.ts";
import * as transfer from "../../src/member/testing/snapshots.ts";
import { nodeClock } from "../../src/node/clock.ts";
import { nodeDisk } from "../../src/node/disk.ts";
import { requireFormat } from "../../src/node/postgres/installation.ts";
import { schemaSql } from "../../src/node/postgres/schema.ts";
import { temporaryDirectory } from "../../src/node/testing/temporary-directory.ts";
import { JOURNAL_FORMAT, type Journal } from "../../src/ports/journal.ts";
import { silentLogger } from "../../src/ports/logger.ts";
import { SimDatabase } from "../../src/sim/journal/database.ts";
import { simJournal } from "../../src/sim/journal/journal.ts";
import { EMPTY_TABLES } from "../../src/sim/journal/tables.ts";
import { SIM_MEMBER_OPTIONS } from "../../src/sim/machine.ts";
import { simPasswords } from "../../src/sim/passwords.ts";
import { SeededRandom } from "../../src/sim/random.ts";
import { parseName } from "../../src/storage/log/files/paths.ts";
import { ImageWriter, readImageChunks, readImageHead } from "../../src/storage/log/runs/image.ts";
import { BACKUP_FORMAT } from "../../src/tools/backup/format/packing.ts";
import { Rig } from "../../src/tools/backup/testing/rig.ts";
import { exportSnapshot } from "../../src/tools/datafile/export.ts";
import { exitsOf } from "../../src/tools/doctor/facts/logs/exits.ts";
import { OBSERVATION_FORMAT } from "../../src/tools/doctor/model/observation.ts";
import { parseArchive } from "../../src/tools/doctor/observe/archive.ts";
import { directoryView } from "../../src/tools/doctor/observe/collect/directory.ts";
import { REPORT_FORMAT } from "../../src/tools/doctor/report/json.ts";
import { findingOf } from "../../src/tools/doctor/testing/finding-cases.ts";
import { healthy, withDown, withNode } from "../../src/tools/doctor/testing/observe.ts";
import { inspectBeforeChange } from "../../src/tools/host/data-directory/guards.ts";
import { inspectDirectory } from "../../src/tools/host/data-directory/inspect.ts";
import {
  expectedIn,
  FIXTURE_KEYS,
  FIXTURES,
  releasesWith,
  treeOf,
  unpackFixture,
} from "../framework/format-fixtures.ts";
import { runCommand } from "../framework/process/command.ts";
import { ownProgram } from "../framework/process/own-programs.ts";
import { until } from "../framework/until.ts";

/** The first 16 digits of the SHA-256 of each fixture. Existing lines must never change. */
const SUMS: Readonly<Record<string, string>> = {
  "0.1.0-6429d19a/backup.json.gz": "088b9510611e53c4",
  "0.1.0-6429d19a/directory.json.gz": "b1055d00069754a1",
  "0.1.0-6429d19a/doctor.json.gz": "1d9f6a168d46d103",
  "0.1.0-6429d19a/journal.json.gz": "83521bdf179d2538",
  "0.1.0-6429d19a/transfer.json.gz": "a723717acb392c87",
  "0.1.0/backup.json.gz": "35e39d97b0e4a92a",
  "0.1.0/directory.json.gz": "27ff9e575a52ab52",
  "0.1.0/doctor.json.gz": "032d1f56834c67e8",
  "0.1.0/journal.json.gz": "b84afb9b42766d18",
  "0.1.0/transfer.json.gz": "d19fd29ad307f295",
  "0.2.0/backup.json.gz": "a91ba148b3f3560f",
  "0.2.0/doctor.json.gz": "e106351e3a5d9733",
  "0.3.0-aa6deacf/directory.json.gz": "927a7d43d85efae1",
  "0.3.0/backup.json.gz": "fa8b5d4ea2b4fb4b",
};
const NEW_FIXTURES = "run: node dist/scripts/generate/format-fixtures.js NEXT-VERSION FORMAT";
const WAIT_MILLIS = 120_000;

const { digest } = transfer;
const disk = nodeDisk();
const directoriesOf = (dataDirectory: string) => ({ dataDirectory, walDirectory: "" });
const jsonIn = (...path: string[]) => JSON.parse(readFileSync(join(...path), "utf8"));
const cairn = (...args: string[]) => runCommand([ownProgram("cairn"), ...args], { timeoutMs: WAIT_MILLIS });

function unpacked(release: string, format: string): string {
  const directory = temporaryDirectory();
  unpackFixture(release, format, directory);
  return directory;
}

const newest = (format: string): string => unpacked(releasesWith(format).at(-1)!, format);

function refusalOf(known: number): RegExp {
  return new RegExp(
    `has format version ${known + 1}, and this Cairn reads version ${known}: .*Use that version`,
  );
}

async function formatsOf(dataDirectory: string): Promise<FileFormat[]> {
  const found: FileFormat[] = [];
  for await (const each of formatsIn(directoriesOf(dataDirectory), { disk, digest })) found.push(each);
  return found;
}

function open(dataDirectory: string, journal?: Journal): Promise<Member> {
  // The clock's timers do not keep a process alive.
  const alive = setInterval(() => {}, WAIT_MILLIS);
  return openMember(
    { ...SIM_MEMBER_OPTIONS, dataDirectory, name: journal === undefined ? "default" : "replica" },
    {
      disk,
      digest,
      journal,
      clock: nodeClock(),
      random: new SeededRandom(1),
      passwords: simPasswords,
      logger: silentLogger,
      lockDatabase: async () => undefined,
      onFatal: (error) => assert.fail(error),
    },
  ).finally(() => clearInterval(alive));
}

/** Starts a member, and compares its state with the state that the fixture's writer recorded. */
async function assertServes(fixture: string, dataDirectory: string, journal?: Journal): Promise<void> {
  const { revision, hash } = expectedIn(fixture);
  const member = await open(dataDirectory, journal);
  try {
    await until(() => member.replica.store.currentRevision >= revision, "the last write", WAIT_MILLIS);
    const { store, reader, lessor, access } = member.replica.applyContext;
    const job = store.hashKv(revisionOf(revision));
    assert.ok(!isEtcdError(job));
    while (!job.step(1000, reader));
    assert.equal(job.result?.hash, hash);
    assert.equal(store.keysAlive, Object.keys(FIXTURE_KEYS).length);
    assert.deepEqual(
      lessor.leases().map(({ ttl, keys }) => [ttl, [...keys]]),
      [[1_000_000, ["leased"]]],
    );
    assert.deepEqual(
      access.store.state.users.map(({ name }) => Buffer.from(name).toString()),
      ["reader"],
    );
  } finally {
    await member.close();
  }
}

/** Loads the fixture's tables into a simulated database. The interop tests load them into a real PostgreSQL. */
function journalOf(fixture: string): Journal {
  const table = (name: string): Record<string, string>[] => jsonIn(fixture, `${name}.json`);
  const bytes = (hex = ""): Uint8Array => Uint8Array.from(Buffer.from(hex.slice(2), "hex"));
  const { cluster_id = "", generation } = table("meta")[0]!;
  const database = new SimDatabase(new SeededRandom(1));
  database.primary.commit({
    ...EMPTY_TABLES,
    identity: { clusterId: BigInt(cluster_id), generation: Number(generation) },
    rows: table("log")
      .map(({ seq, epoch, hash, body }) => ({
        seq: Number(seq),
        epoch: Number(epoch),
        hash: bytes(hash),
        body: bytes(body),
      }))
      .sort((a, b) => a.seq - b.seq),
    snapshots: table("snapshots").map(({ id, seq, hash, chunks, bytes: size, checksum }) => ({
      id: Number(id),
      seq: Number(seq),
      hash: bytes(hash),
      chunks: Number(chunks),
      bytes: Number(size),
      checksum: bytes(checksum),
    })),
    chunks: table("chunks").map(({ id, n, body }) => ({ id: Number(id), n: Number(n), body: bytes(body) })),
  });
  const clock = nodeClock();
  return simJournal({
    database,
    replica: "replica",
    trueClock: clock,
    processClock: clock,
    timeoutMillis: WAIT_MILLIS,
  });
}

/** The state of a new member after it has received `body`. */
async function received(
  fixture: string,
  form: string,
  body = readFileSync(join(fixture, form)),
): Promise<string> {
  const { index, term } = jsonIn(fixture, `${form}.json`);
  const simulated = transfer.newDisk();
  const member = await transfer.open(simulated);
  try {
    const message = newMessage(MessageType.MsgSnap, member.replica.localId);
    message.snapshot = newSnapshot(
      index,
      term,
      { ...EMPTY_CONF_STATE, voters: [member.replica.localId] },
      new Uint8Array(0),
    );
    const snapshots = transfer.newSnapshots(member, simulated, new transfer.Raft());
    await snapshots.receive(message, transfer.chunksOf(body));
    await transfer.install(snapshots, message);
    return transfer.describe(member);
  } finally {
    member.stop();
  }
}

/** Each field's path and type. */
function shapeOf(value: unknown, path = ""): string[] {
  if (typeof value !== "object" || value === null) return [`${path}: ${typeof value}`];
  return Object.entries(value).flatMap(([key, inner]) =>
    shapeOf(inner, Array.isArray(value) ? `${path}[]` : `${path}.${key}`),
  );
}

test("no fixture has changed", () => {
  const sums = Object.entries(treeOf(FIXTURES)).flatMap(([name, content]) =>
    content === null
      ? []
      : [[name, createHash("sha256").update(content, "base64").digest("hex").slice(0, 16)]],
  );
  assert.deepEqual(
    Object.fromEntries(sums),
    SUMS,
    "fixtures stand for users' files: change the reader instead",
  );
});

test("each format that this version writes has a fixture", async () => {
  const [directory, backup, copies, doctor, journal] = [
    "directory",
    "backup",
    "transfer",
    "doctor",
    "journal",
  ].map(newest) as [string, string, string, string, string];
  const files = await Promise.all(
    [`${directory}/data`, `${directory}/notes`, `${journal}/data`].map(formatsOf),
  );
  const found = {
    ...Object.fromEntries(files.flat().map(({ kind, version }) => [kind, version])),
    backup: Number.parseInt(readFileSync(`${backup}/plain/bases/000001`).toString("latin1", 10), 10),
    copy: Number(readFileSync(`${copies}/copy`).toString("latin1", MAGIC.length - 5, MAGIC.length)),
    journal: Number(jsonIn(journal, "meta.json")[0].format),
    observation: JSON.parse(gunzipSync(readFileSync(`${doctor}/seen.json.gz`)).toString()).format,
  };
  const others = {
    backup: BACKUP_FORMAT,
    copy: COPY_FORMAT,
    journal: JOURNAL_FORMAT,
    observation: OBSERVATION_FORMAT,
  };
  assert.deepEqual(found, { ...DIRECTORY_FORMATS, ...others }, NEW_FIXTURES);
  // A database does not keep the comments between the statements.
  const statementsOf = (sql: string): string => sql.replace(/^--.*/gm, "").trim();
  assert.equal(
    statementsOf(schemaSql()),
    statementsOf(readFileSync(`${journal}/schema.sql`, "utf8")),
    "databases keep this text: raise JOURNAL_FORMAT",
  );
  const inCopies = [COPY_FORMAT, DIRECTORY_FORMATS.tables, DIRECTORY_FORMATS.checkpoint];
  assert.deepEqual(inCopies, [6, 1, 2], "a copy contains tables and checkpoint: raise COPY_FORMAT with them");
});

test("a vote file of format 1 is read", async () => {
  const record = await new VoteFile({
    directory: `${newest("directory")}/notes/member`,
    disk,
    digest,
  }).read();
  assert.deepEqual(
    [record?.memberId, record?.term, record?.vote, record?.members[0]?.id, record?.lost],
    [2n, 4, 3n, 3n, { term: 4, index: 9, slot: 1 }],
  );
});

for (const release of releasesWith("directory"))
  test(`a data directory of ${release} opens twice, and its marker files are read`, async () => {
    const fixture = unpacked(release, "directory");
    const data = `${fixture}/data`;
    const { condition, keys } = await inspectDirectory(directoriesOf(data));
    assert.deepEqual([condition, keys], ["whole", 4]);
    const lineage = await new LineageFile(`${data}/member/cairn`, disk, digest).read();
    assert.match(lineage?.origin ?? "none", /^revision-5-/);
    await assertServes(fixture, data);
    await assertServes(fixture, data);
    assert.deepEqual(await readSkipped(disk, `${fixture}/notes`), [
      { index: 4711, term: 2, checksum: "0badcafe" },
    ]);
    const marker = await readJoinMarker(disk, `${fixture}/notes`);
    assert.deepEqual([marker?.step, marker?.newId, marker?.others], ["ready", 3n, ["http://b:2380"]]);
  });

// A copy is sent only to a member with the same format.
for (const release of releasesWith("transfer"))
  for (const form of release === releasesWith("transfer").at(-1) ? transfer.FORMS : ["database"])
    test(`a ${form} sent by ${release} restores its state`, async () => {
      const fixture = unpacked(release, "transfer");
      assert.equal(await received(fixture, form), jsonIn(fixture, `${form}.json`).state);
    });

for (const release of releasesWith("doctor")) {
  for (const flag of ["--gone", "--keep"])
    test(`the doctor warns if ${flag} names no member in a file of ${release}`, async () => {
      const file = `${unpacked(release, "doctor")}/seen.json.gz`;
      const { stderr } = await cairn("doctor", "--from", file, `${flag}=x`);
      assert.match(stderr, /^Warning: no member is named x\. The members are: \w/);
    });

  test(`the doctor reads a file of ${release}, and its JSON has every field that the release had`, async () => {
    const fixture = unpacked(release, "doctor");
    const { stdout, stderr } = await cairn("doctor", "--from", `${fixture}/seen.json.gz`, "--output", "json");
    assert.equal(stderr, "");
    const [then, now] = [jsonIn(fixture, "report.json"), JSON.parse(stdout)];
    assert.deepEqual([now.format, now.takenAt, now.target], [REPORT_FORMAT, then.takenAt, then.target]);
    // The doctor's other findings for the same facts may change between releases.
    const [before, after] = [then, now].map((report) => {
      const finding = report.findings.find(({ id }: { id: string }) => id === "member.unstarted");
      assert.ok(finding, "the learner that never started is found");
      return [...Object.keys(report), ...shapeOf(finding)];
    });
    assert.deepEqual(
      before!.filter((field) => !after!.includes(field)),
      [],
    );
  });
}

for (const release of releasesWith("backup"))
  for (const store of ["plain", "encrypted"])
    test(`the ${store} backup of ${release} restores from its first snapshot and its deltas`, async () => {
      const fixture = unpacked(release, "backup");
      const key = store === "plain" ? [] : ["--encryption-key-file", `${fixture}/key`];
      const flags = ["--store", `${fixture}/${store}`, ...key];
      const restored = await cairn(
        "export",
        ...flags,
        "--full-snapshot=1",
        `--revision=${expectedIn(fixture).revision}`,
        `${fixture}/db`,
      );
      assert.equal(restored.code, 0, restored.stderr);
      const { stdout } = await runCommand([ownProgram("etcdutl"), "hashkv", `${fixture}/db`, "-w", "json"]);
      assert.equal(JSON.parse(stdout).hash, expectedIn(fixture).hash);
      assert.match(
        (await cairn("backup", "verify", ...flags)).stdout,
        /is intact: 2 full snapshots and 1 delta are/,
      );
    });

for (const release of releasesWith("journal"))
  test(`a journal of ${release} serves a new replica, and an existing one without a rebuild`, async () => {
    const fixture = unpacked(release, "journal");
    for (const name of ["empty", "data"])
      await assertServes(fixture, `${fixture}/${name}`, journalOf(fixture));
    assert.ok(!existsSync(`${fixture}/data/set-aside`));
  });

/** Rewrites a file as another version might, with valid checksums. */
async function rewrite({ path, kind }: FileFormat, next: number): Promise<void> {
  const bytes = readFileSync(path);
  const inText = (text: string): string =>
    kind === "replica file" ? text.replace("{", `{"format":${next},`) : text.replace(/\d+/, `${next}`);
  if (kind === "tables" || kind === "checkpoint") {
    const { number } = parseName(path.split("/").at(-1)!)!;
    const head = await readImageHead(disk, path, number, digest);
    const chunks: Buffer[] = [];
    for await (const chunk of readImageChunks(disk, head, digest)) chunks.push(Buffer.from(chunk));
    if (kind === "checkpoint") chunks[0]!.writeUInt32LE(next, 8);
    const tables = kind === "tables" ? Buffer.from(inText(Buffer.from(head.tables).toString())) : head.tables;
    const file = await disk.open(path, "write");
    const writer = new ImageWriter(file, number, digest);
    await writer.begin({ ...head, tables });
    await writer.add(chunks);
    await writer.end();
    await file.close();
  } else if (["segment", "run", "image", "flush mark"].includes(kind)) {
    const end = kind === "flush mark" ? 28 : 60;
    bytes.writeUInt32LE(next, 4);
    bytes.writeUInt32LE(digest.crc32(bytes.subarray(0, end)) >>> 0, end);
    writeFileSync(path, bytes);
  } else writeFileSync(path, inText(bytes.toString()));
}

/** Creates a data directory with marker files, in which one file has another format. Returns that file. */
async function withOtherFormat(fixture: string, kind: string, step = 1): Promise<FileFormat | undefined> {
  for (const name of existsSync(`${fixture}/notes`) ? readdirSync(`${fixture}/notes/member`) : [])
    writeFileSync(`${fixture}/data/member/${name}`, readFileSync(`${fixture}/notes/member/${name}`));
  const file = (await formatsOf(`${fixture}/data`)).find((each) => each.kind === kind);
  if (file !== undefined) await rewrite(file, file.version + step);
  return file;
}

const OTHER_FORMATS = Object.entries(DIRECTORY_FORMATS).flatMap(([kind, known]) =>
  (known > 1 ? [1, -1] : [1]).map((step) => ({ kind, known, step })),
);

for (const { kind, known, step } of OTHER_FORMATS)
  test(`${step > 0 ? "a newer" : "an older"} ${kind} is rejected by name and left unchanged by members, replicas and tools`, async () => {
    let tried = 0;
    for (const format of ["directory", "journal"]) {
      const fixture = newest(format);
      const data = `${fixture}/data`;
      const file = await withOtherFormat(fixture, kind, step);
      if (file === undefined) continue;
      tried++;
      // Makes two changes that a normal startup would notice: it would repair the first, and report the second as
      // corruption.
      rmSync(`${data}/member/snap/.touch`, { recursive: true });
      writeFileSync(`${data}/member/cairn/START-99-OF-1`, "");
      const before = JSON.stringify(treeOf(fixture));
      const isNamed = ({ message }: Pick<Error, "message">): boolean => {
        assert.match(message, step > 0 ? refusalOf(known) : /an older Cairn wrote it\. Save a snapshot/);
        assert.ok(message.startsWith(`${file.path} (${kind})`), message);
        return true;
      };
      await assert.rejects(open(data, format === "journal" ? journalOf(fixture) : undefined), isNamed);
      await assert.rejects(inspectBeforeChange(directoriesOf(data)), isNamed);
      await assert.rejects(exportSnapshot(directoriesOf(data), `${fixture}/db`), isNamed);
      const { condition, problem = "" } = await inspectDirectory(directoriesOf(data));
      assert.ok(isNamed({ message: problem }));
      assert.equal(condition, "unreadable");
      assert.ok(JSON.stringify(treeOf(fixture)) === before, "no byte has changed");
    }
    assert.ok(tried > 0);
  });

test("the commands reject a newer directory, and the doctor does not mistake that for corruption", async (t) => {
  const fixture = newest("directory");
  const backup = newest("backup");
  const data = ["--data-dir", `${fixture}/data`];
  await withOtherFormat(fixture, "checkpoint");
  const { endpoint } = await new Rig(t).cluster();
  const before = JSON.stringify(treeOf(fixture));
  for (const args of [
    [
      "serve",
      ...data,
      "--listen-peer-urls=http://127.0.0.1:0",
      "--listen-client-urls=http://127.0.0.1:0",
      // At port 1, the doctor of another test would take this process for its stopped member.
      "--advertise-client-urls=http://127.0.0.1:9",
    ],
    [
      "member",
      "join",
      "--apply",
      ...data,
      "--endpoints",
      endpoint,
      "--dial-timeout=2m",
      "--initial-advertise-peer-urls=http://a:2380",
      "--accept-loss",
    ],
    ["restore", ...data, "--store", `${backup}/plain`, "--apply", "--accept-loss"],
    ["entry", "show", ...data],
  ]) {
    const { code, stderr } = await cairn(...args);
    assert.match(stderr, refusalOf(DIRECTORY_FORMATS.checkpoint), args[0]);
    assert.equal(code, 1);
    if (args[0] !== "serve") continue;
    const [ending] = exitsOf(stderr.split("\n"));
    assert.deepEqual([ending?.reason, ending?.isDamage], ["other-format", false]);
  }
  assert.ok(JSON.stringify(treeOf(fixture)) === before, "no byte has changed");
});

test("without a log, the doctor advises the newer version for a newer directory", async () => {
  const fixture = newest("directory");
  await withOtherFormat(fixture, "tables");
  const directories = directoriesOf(`${fixture}/data`);
  const directory = await directoryView(directories, directories);
  const seen = withNode(withDown(healthy("cairn"), "a"), { isRunning: false, directory });
  const advice = JSON.stringify(findingOf("member.cannot-start").check(seen));
  assert.match(advice, /start the version that last ran here/);
  assert.doesNotMatch(advice, /cairn member join|restore|\bmv\b/);
});

test("no flipped bit makes the import record look like a newer format", () => {
  const record = readFileSync(`${newest("journal")}/data/member/cairn/ETCD`);
  for (let bit = 0; bit < record.length * 8; bit++) {
    const flipped = Buffer.from(record);
    flipped[bit >> 3]! ^= 1 << (bit & 7);
    assert.ok((etcdRecordVersion(flipped.toString("latin1"), digest) ?? 0) <= 1, `bit ${bit}`);
  }
});

test("a newer copy, journal or doctor archive is rejected by name", async () => {
  const fixture = newest("transfer");
  const body = readFileSync(`${fixture}/copy`);
  body.write(`${COPY_FORMAT + 1}`.padStart(5, "0"), MAGIC.length - 5);
  await assert.rejects(received(fixture, "copy", body), refusalOf(COPY_FORMAT));
  assert.throws(() => requireFormat(`${JOURNAL_FORMAT + 1}`), refusalOf(JOURNAL_FORMAT));
  assert.throws(() => parseArchive(`{"format":${OBSERVATION_FORMAT + 1}}`), refusalOf(OBSERVATION_FORMAT));
});

for (const name of ["timelines/000001", "log/000001/0000000000000006"])
  test(`a backup with a newer ${name} is rejected by name and left unchanged`, async (t) => {
    const rig = new Rig(t);
    t.after(() => rmSync(rig.directory, { recursive: true, force: true }));
    const store = join(rig.directory, "store");
    cpSync(`${newest("backup")}/plain`, store, { recursive: true });
    const refusal = refusalOf(BACKUP_FORMAT);
    const object = readFileSync(join(store, name));
    const [body, version] = [object.subarray(object.indexOf(0, 10) + 1), BACKUP_FORMAT + 1];
    const sum = createHash("sha256").update(`${version} ${name}\0`).update(body).digest("hex");
    writeFileSync(
      join(store, name),
      Buffer.concat([object.subarray(0, 10), Buffer.from(`${version} ${sum}\0`), body]),
    );
    const before = treeOf(rig.directory);
    await assert.rejects(rig.once(await rig.cluster(), { acceptLoss: true }), refusal);
    for (const args of [
      ["backup", "verify"],
      ["backup", "status"],
      ["backup", "prune", "--window=0s", "--keep-hourly=0", "--keep-daily=0", "--keep-weekly=0"],
      ["export", "--full-snapshot=1", "--revision=8", join(rig.directory, "db")],
    ]) {
      const { code, text } = await rig.command(...args);
      assert.match(text, refusal, args.join(" "));
      assert.equal(code, 1);
    }
    assert.deepEqual(treeOf(rig.directory), before);
  });
