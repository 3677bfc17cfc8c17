// Writes the copies of a life as real files. etcd's formats are encoded from the model, and Cairn's directories are
// those of members that have served the same requests on a simulated disk.
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { mkdirSync, readdirSync, utimesSync } from "node:fs";
import { join } from "node:path";
import { setImmediate as turn } from "node:timers/promises";
import { gzipSync } from "node:zlib";
import { clusterId } from "../../../../../base/brand.ts";
import { EMPTY, latin1ToBytes, utf8ToBytes } from "../../../../../base/bytes.ts";
import { byId } from "../../../../../core/cluster/membership.ts";
import { nodeDigest } from "../../../../../node/digest.ts";
import { writeFiles } from "../../../../../node/testing/temporary-directory.ts";
import { deleteRequest, putRequest } from "../../../../../sim/client.ts";
import { SimClock } from "../../../../../sim/clock.ts";
import { DATA_DIRECTORY, Machine, SIM_MEMBER_OPTIONS } from "../../../../../sim/machine.ts";
import { SimNetwork } from "../../../../../sim/network.ts";
import { SeededRandom } from "../../../../../sim/random.ts";
import { Stepper } from "../../../../../sim/stepper.ts";
import { cursorOfRows } from "../../../../../storage/bbolt/rows.ts";
import { BoltWriter } from "../../../../../storage/bbolt/writer.ts";
import { backendBuckets } from "../../../../../storage/etcdfile/backend-writer.ts";
import { firstLog } from "../../../../../storage/etcdfile/first-log.ts";
import { encodeRevision } from "../../../../../storage/etcdfile/key-row.ts";
import { encodeMember } from "../../../../../storage/etcdfile/member-json.ts";
import { encodeSnapFile, snapName } from "../../../../../storage/etcdfile/snap-file.ts";
import { encodeV2Store } from "../../../../../storage/etcdfile/v2-store.ts";
import { WalEncoder } from "../../../../../storage/etcdfile/wal-encoder.ts";
import { walName } from "../../../../../storage/etcdfile/wal-reader.ts";
import {
  encodeCompactionRequest,
  encodeDeleteRangeRequest,
  encodePutRequest,
} from "../../../../../wire/generated/etcdserverpb.ts";
import { encodeKeyValue } from "../../../../../wire/generated/mvccpb.ts";
import {
  createInternalRaftRequest,
  encodeInternalRaftRequest,
} from "../../../../../wire/generated/raft-internal.ts";
import { ConfChangeType, EntryType, encodeConfChange } from "../../../../../wire/generated/raftpb.ts";
import { type Copy, DATA, type Life, PLACES } from "./life.ts";
import { dataAt, type Moment, type Request, type Run } from "./run.ts";

/** By their paths below the folder `member`. */
type Files = Record<string, Buffer>;

const TERM = 2;
const VERSION = "3.6.0";
/** Other programs keep their backups in the same places. */
const OTHER_BACKUPS = {
  "dpkg.status.1.gz": gzipSync("Package: etcd-server\n".repeat(100)),
  "grafana.db": Buffer.alloc(8192, "SQLite format 3\0"),
};

export const rootOf = (directory: string, life: Life, machine: number): string =>
  join(directory, life.machines[machine]!.name);

export async function writeLife(life: Life, directory: string): Promise<void> {
  const directories = life.copies.filter(({ form }) => form === "directory" || form === "member");
  const served = new Map<Copy, Files>();
  for (const run of new Set(directories.map(({ run }) => run)))
    if (run.server === "cairn")
      await serve(
        run,
        directories.filter((one) => one.run === run),
        served,
      );
  for (const machine of life.machines.keys()) {
    const root = rootOf(directory, life, machine);
    for (const place of [DATA, ...PLACES]) mkdirSync(join(root, place), { recursive: true });
    writeFiles(join(root, PLACES[0]), OTHER_BACKUPS);
    for (const name of Object.keys(OTHER_BACKUPS))
      utimesSync(join(root, PLACES[0], name), new Date(life.endMillis), new Date(life.endMillis));
  }
  for (const copy of life.copies) {
    const path = join(rootOf(directory, life, copy.machine), copy.path);
    const isDirectory = directories.includes(copy);
    const folder = copy.form === "directory" ? join(path, "member") : path;
    writeFiles(
      folder,
      isDirectory ? damaged(served.get(copy) ?? etcdFiles(copy), copy) : { "": backupFile(copy) },
    );
    const below = isDirectory ? readdirSync(folder, { recursive: true, encoding: "utf8" }) : [];
    for (const each of [...below.map((name) => join(folder, name)), folder, path])
      utimesSync(each, new Date(copy.fileMillis), new Date(copy.fileMillis));
  }
}

/** The log adds the members, and then has the leader's empty entry, each member's attributes, and the requests. */
const indexOf = ({ run, count }: Moment): number => 2 * run.members.length + 1 + count;

function confStateOf({ members }: Run) {
  const voters = members.toSorted(byId).map(({ id }) => id);
  return { voters, learners: [], votersOutgoing: [], learnersNext: [], autoLeave: false };
}

function database(moment: Moment, consistentIndex = indexOf(moment), term = TERM): Buffer {
  const { rows, compacted } = dataAt(moment);
  const encoded = rows.map(({ key, value, revision, createRevision, version }) => {
    const named = { key: latin1ToBytes(key), value: latin1ToBytes(value ?? ""), lease: 0n };
    const numbers = value
      ? { createRevision, modRevision: revision, version }
      : { createRevision: 0, modRevision: 0, version: 0 };
    return {
      key: encodeRevision(revision, 0, value === undefined),
      value: encodeKeyValue({ ...named, ...numbers }),
    };
  });
  const tables = {
    consistentIndex,
    term,
    confState: confStateOf(moment.run),
    scheduledCompactRevision: compacted || undefined,
    finishedCompactRevision: compacted || undefined,
    storageVersion: VERSION,
    clusterVersion: VERSION,
    members: moment.run.members,
    ...{ removed: [], leases: [], alarms: [], users: [], roles: [] },
    ...{ downgrade: undefined, authEnabled: undefined, authRevision: 1 },
  };
  const writer = new BoltWriter(
    backendBuckets(tables, () => cursorOfRows(encoded)),
    { chunkBytes: 1 << 16 },
  );
  while (!writer.plan(encoded.length + 100));
  const chunks: Buffer[] = [];
  for (let chunk = writer.next(); chunk !== undefined; chunk = writer.next()) chunks.push(Buffer.from(chunk));
  return Buffer.concat(chunks);
}

function backupFile(copy: Copy): Buffer {
  const bytes = database(copy);
  if (copy.form === "database") return bytes;
  const snapshot = Buffer.concat([bytes, createHash("sha256").update(bytes).digest()]);
  const values = [VERSION, ...dataAt(copy).rows.flatMap(({ value }) => value || [])];
  if (copy.damage?.kind === "flipped") flip([snapshot], values[copy.damage.at % values.length]!);
  const file = copy.form === "gzip" ? gzipSync(snapshot) : snapshot;
  return copy.damage?.kind === "truncated" ? file.subarray(0, file.length >> 1) : file;
}

function flip(files: readonly Buffer[], value: string): void {
  const file = files.find((bytes) => bytes.includes(value, 0, "latin1"));
  assert.ok(file, "the value to damage is in a file");
  file[file.indexOf(value, 0, "latin1") + (value.length >> 1)]! ^= 0xff;
}

function bodyOf(request: Request) {
  if ("compact" in request) return { compaction: { revision: request.compact, physical: false } };
  const { key, value } = request;
  return value === undefined ? { deleteRange: deleteRequest(key) } : { put: putRequest(key, value) };
}

function etcdFiles(copy: Copy): Files {
  const { run, count, machine, damage } = copy;
  const added = run.members.toSorted(byId).map((member) => {
    const context = utf8ToBytes(encodeMember({ ...member, clientUrls: [] }));
    return encodeConfChange({ type: ConfChangeType.ConfChangeAddNode, nodeId: member.id, context, id: 0n });
  });
  const bodies = [
    ...run.members.map(({ id, name, clientUrls }) => ({
      clusterMemberAttrSet: { memberId: id, memberAttributes: { name, clientUrls: [...clientUrls] } },
    })),
    ...run.requests.slice(0, count).map(bodyOf),
  ];
  const requests = bodies.map((body, at) => {
    const header = { id: BigInt(at + 1), username: "", authRevision: 0 };
    return encodeInternalRaftRequest({ ...createInternalRaftRequest(), header, ...body });
  });
  // etcd purges the files of its WAL up to a raft snapshot. A restored member begins with one too.
  const purged = damage?.kind === "purged" ? indexOf({ run, count: damage.at }) : 0;
  const snapIndex = purged || (run.states[0]!.revision > 1 ? added.length : 0);
  const termAt = (index: number): number => (index > added.length ? TERM : 1);
  const metadata = { index: snapIndex, term: termAt(snapIndex), confState: confStateOf(run) };
  const wal = new WalEncoder({ nodeId: run.members[machine]!.id, clusterId: run.clusterId }, purged);
  if (purged === 0) wal.snapshot({ index: 0, term: 0, confState: undefined });
  for (const [at, data] of [...added, EMPTY, ...requests].entries()) {
    const [index, type] = [at + 1, at < added.length ? EntryType.EntryConfChange : EntryType.EntryNormal];
    if (index < purged) continue;
    wal.entry({ term: termAt(index), index, type, data });
    wal.hardState({ term: termAt(index), vote: run.members[0]!.id, commit: index });
    if (index === snapIndex) wal.snapshot(metadata);
  }
  const snap = encodeSnapFile({ data: utf8ToBytes(encodeV2Store(run.members, [], VERSION)), metadata });
  return {
    "snap/db": database(copy),
    [`wal/${walName(purged && 1, purged)}`]: Buffer.concat([wal.bytes(), Buffer.alloc(4096)]),
    ...(snapIndex > 0 && { [`snap/${snapName(metadata.term, snapIndex)}`]: Buffer.from(snap) }),
  };
}

function damaged(files: Files, { run, damage }: Copy): Files {
  const logs = Object.keys(files).filter((path) => /\.(wal|segment)$/.test(path));
  const kind = damage?.kind;
  if (kind === "zeroed") for (const bytes of Object.values(files)) bytes.fill(0);
  if (kind === "no-wal") for (const path of logs) delete files[path];
  if (kind === "no-database" || kind === "purged") files["snap/db"]!.fill(0);
  if (damage?.kind === "record") {
    const { value } = run.requests[damage.at] as { value: string };
    flip(
      logs.map((path) => files[path]!),
      value,
    );
  }
  return files;
}

/** Lets members of Cairn serve the run, and adds their files to `served` at the moment of each copy. */
async function serve(run: Run, copies: readonly Copy[], served: Map<Copy, Files>): Promise<void> {
  const [clock, random] = [new SimClock(), new SeededRandom(1)];
  const [network, stepper] = [new SimNetwork(clock, random.fork()), new Stepper(clock, turn)];
  const until = async (done: () => boolean) =>
    assert.ok(await stepper.until(done, 60_000), "the members go on");
  const members = run.members.toSorted(byId);
  const machines = run.members.map(({ id, name, peerUrls, clientUrls }) => {
    const initialCluster = {
      kind: "new",
      clusterId: clusterId(run.clusterId),
      localId: id,
      members,
    } as const;
    const member = { ...SIM_MEMBER_OPTIONS, name, peerUrls, clientUrls, initialCluster };
    const machine = new Machine({ clock, random: random.fork(), digest: nodeDigest(), member, network });
    if (run.states[0]!.revision === 1) return machine;
    const { wal, snap } = firstLog(initialCluster);
    machine.disk.place(`${DATA_DIRECTORY}/member/snap/db`, database({ run, count: 0 }, members.length, 1));
    machine.disk.place(`${DATA_DIRECTORY}/member/snap/${snap.name}`, snap.bytes);
    machine.disk.place(`${DATA_DIRECTORY}/member/wal/${walName(0, 0)}`, wal);
    return machine;
  });
  for (const machine of machines) await stepper.finish("a start", machine.start(), 60_000);
  await until(() => machines.some(({ leadsTerm }) => leadsTerm > 0));
  const leader = machines.find(({ leadsTerm }) => leadsTerm > 0)!;
  for (let count = 0; count <= Math.max(...copies.map((copy) => copy.count)); count++) {
    if (count > 0) {
      const { put, deleteRange, compaction } = {
        ...createInternalRaftRequest(),
        ...bodyOf(run.requests[count - 1]!),
      };
      const [method, body] = put
        ? ["Put", encodePutRequest(put)]
        : deleteRange
          ? ["DeleteRange", encodeDeleteRangeRequest(deleteRange)]
          : ["Compact", encodeCompactionRequest(compaction!)];
      const call = leader.call(`/etcdserverpb.KV/${method}`, body, () => {})!;
      await until(() => call.done);
      assert.equal(call.error, undefined);
    }
    for (const copy of copies.filter((one) => one.count === count)) {
      const { member, disk } = machines[copy.machine]!;
      await until(() => member.replica.engine.appliedIndex >= leader.member.replica.engine.committedIndex);
      await stepper.pass(200);
      assert.equal(
        member.replica.store.currentRevision,
        dataAt(copy).revision,
        "the model has the member's revision",
      );
      const prefix = `${DATA_DIRECTORY}/member/`;
      const paths = [...disk.inodes.keys()].filter((path) => path.startsWith(prefix));
      served.set(
        copy,
        Object.fromEntries(paths.map((path) => [path.slice(prefix.length), Buffer.from(disk.bytesOf(path))])),
      );
    }
  }
  for (const machine of machines) machine.kill();
}
