// Replays the WAL of a real etcd onto its snapshots, after drawn requests of which many fail. What etcd serves is the truth.
// Each life is a stretch of one server's history. Its snapshot, its end and the beginning of its WAL are drawn.
import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { latin1FromBytes } from "../../../src/base/bytes.ts";
import { errorText } from "../../../src/base/error-text.ts";
import type { ServiceClient } from "../../../src/client/services/service-client.ts";
import type { StoppedState } from "../../../src/member/snapshot/backup.ts";
import { SeededRandom } from "../../../src/sim/random.ts";
import { BoltFile, bytesSource } from "../../../src/storage/bbolt/reader.ts";
import { readTables } from "../../../src/storage/etcdfile/backend.ts";
import { WalEncoder } from "../../../src/storage/etcdfile/wal-encoder.ts";
import { readWal, walName } from "../../../src/storage/etcdfile/wal-reader.ts";
import { continueSnapshot } from "../../../src/tools/host/data-directory/etcd-salvage/onto-snapshot.ts";
import type { Entry } from "../../../src/wire/generated/raftpb.ts";
import { type Case, check, equal, type Suite, say, withServer } from "../../../test/framework/case.ts";
import { realEtcd, type Server } from "../../../test/framework/server.ts";
import { enableAuth, KINDS, put, putIfAbsent, type Scene } from "../../sound-directories/requests.ts";
import { Session } from "../../sound-directories/session.ts";
import { expectState, type State, servedState, storeState } from "../../sound-directories/state.ts";

const MOMENTS = 11;
const LIVES_PER_SERVER = 50;
const LIVES = { short: 100, long: 1000 };
/** Longer than any life writes. Reading all 64 MB of the segment would take most of the time. */
const WAL_BYTES_MAX = 8 << 20;
const FLAGS = ["--unsafe-no-fsync", "--bcrypt-cost=4", "--heartbeat-interval=10", "--election-timeout=50"];

type Truth = { readonly state: State; readonly tables: unknown };
/** A moment of a history. The WAL's entries up to `index` have led to `truth`. */
type Moment = { readonly snapshot: Buffer; readonly index: number; readonly truth: Truth };
type History = { readonly moments: readonly Moment[]; readonly entries: readonly Entry[] };

async function truthOf(client: ServiceClient): Promise<Truth> {
  const { users } = await client.auth.userList();
  const { enabled, authRevision } = await client.auth.status();
  const leases = (await client.lease.list()).leases.map(({ id }) => String(id)).sort();
  return { state: await servedState(client), tables: { users, enabled, authRevision, leases } };
}

function replayedTruth({ store, reader, tables: { access, lessor } }: StoppedState): Truth {
  const { users, revision: authRevision } = access.store.state;
  const leases = lessor.leases().map(({ id }) => String(id));
  const names = users.map(({ name }) => latin1FromBytes(name));
  return {
    state: storeState(store, reader),
    tables: { users: names, enabled: access.enabled, authRevision, leases: leases.sort() },
  };
}

async function momentOf({ root }: Session): Promise<Moment> {
  const truth = await truthOf(root);
  const parts: Buffer[] = [];
  for await (const { blob } of root.maintenance.snapshot()) parts.push(Buffer.from(blob));
  const snapshot = Buffer.concat(parts);
  return { snapshot, index: readTables(new BoltFile(bytesSource(snapshot))).consistentIndex, truth };
}

/** A twin gets the same requests, but for the value of one early put. */
async function play(server: Server, seed: number, tenant: string): Promise<History> {
  const [random, session] = [new SeededRandom(seed), new Session(server.endpoint)];
  const scene: Scene = { random, session, hasPeer: false, note: () => {} };
  const moments: Moment[] = [];
  try {
    await session.root.kv.put("!tenant", tenant);
    if (random.once(4)) await enableAuth(scene);
    while (moments.length < MOMENTS) {
      const share = random.pick([0.15, 0.4, 1]);
      const kinds = KINDS.filter(({ draw }) => random.fraction() < share || draw === put);
      const draws = kinds.flatMap(({ weight, draw }) => Array.from({ length: weight }, () => draw));
      for (let left = random.pick([3, 15, 40]); left > 0; left--) await random.pick(draws)(scene);
      if (random.once(2)) await putIfAbsent(scene, "/defaults/first");
      moments.push(await momentOf(session));
    }
  } finally {
    session.root.close();
  }
  await server.kill();
  const directory = join(server.options.dataDir, "member/wal");
  const name = readdirSync(directory).find((each) => each.endsWith(".wal"))!;
  const source = bytesSource(readFileSync(join(directory, name)).subarray(0, WAL_BYTES_MAX));
  return { moments, entries: readWal([{ name, source }], { index: 0, term: 0 }).entries };
}

async function replay(dir: string, snapshot: Buffer, entries: readonly Entry[]) {
  const logDirectory = join(dir, "wal");
  const wal = new WalEncoder({ nodeId: 1n, clusterId: 1n });
  for (const entry of entries) wal.entry(entry);
  wal.hardState({ term: entries.at(-1)!.term, vote: 1n, commit: entries.at(-1)!.index });
  rmSync(logDirectory, { recursive: true, force: true });
  mkdirSync(logDirectory);
  writeFileSync(join(logDirectory, walName(0, 0)), wal.bytes());
  let found: Truth | undefined;
  const save = (state: StoppedState): void => {
    found = replayedTruth(state);
  };
  const result = await continueSnapshot(bytesSource(snapshot), { logDirectory, learnersMax: 1 }, { save });
  return { ...result, found };
}

/** Returns how the life has ended. */
async function judge(dir: string, random: SeededRandom, own: History, twin: History | undefined) {
  const at = random.between(1, MOMENTS - 1);
  const [saved, end] = [own.moments[random.between(0, at - 1)]!, own.moments[at]!];
  const first = random.once(4) ? 1 : random.between(2, saved.index);
  const entries = own.entries.slice(first - 1, end.index);
  const { history, obstacle, found } = await replay(dir, saved.snapshot, entries);
  if (found !== undefined) {
    expectState(found.state, end.truth.state);
    equal(found.tables, end.truth.tables, "the users and leases");
  }
  // Its own WAL may only be refused if it has no write that the snapshot shows.
  check(obstacle === undefined || (first > 1 && /too few writes/.test(obstacle)), `refused: ${obstacle}`);
  equal(history === "proven", first === 1, `the proof of a WAL from entry ${first}`);
  const other = twin?.moments[own.moments.indexOf(saved)];
  if (other !== undefined)
    check((await replay(dir, other.snapshot, entries)).history !== "proven", "a twin's snapshot is proven");
  return obstacle === undefined ? history : "too few writes";
}

export const suite: Suite = {
  schedule: "weekly/backup",
  covers: ["src/tools/host/data-directory/etcd-salvage/", "src/storage/etcdfile/"],
};
export const cases: readonly Case[] = [
  {
    name: "replay: drawn lives with failed writes end in exactly etcd's state, and no twin is taken for proven",
    limitMs: 3_600_000,
    async run({ quick, seed: firstSeed }) {
      const ends = new Map<string, number>();
      const servers = (quick ? LIVES.short : LIVES.long) / LIVES_PER_SERVER;
      for (let seed = firstSeed; seed < firstSeed + servers; seed++) {
        let twin: History | undefined;
        if (seed % 2 === 0)
          await withServer(await realEtcd(), { extra: FLAGS }, async (server) => {
            twin = await play(server, seed, "twin");
          });
        await withServer(await realEtcd(), { extra: FLAGS }, async (server, dir) => {
          const [own, random] = [await play(server, seed, "own"), new SeededRandom(seed).fork()];
          for (let at = 1; at <= LIVES_PER_SERVER; at++) {
            const end = await judge(dir, random, own, twin).catch((error: unknown) => {
              throw new Error(`life ${at} of --seed ${seed}: ${errorText(error)}`, { cause: error });
            });
            ends.set(end, (ends.get(end) ?? 0) + 1);
          }
        });
      }
      say([...ends].map(([end, count]) => `${end}: ${count}`).join(", "));
      const refused = ends.get("too few writes") ?? 0;
      check(4 * refused < servers * LIVES_PER_SERVER, "most lives are replayed");
    },
  },
];
