// Goal: every recovery from one surviving member has every acknowledged change, whatever its kind. Method: a simulated
// cluster runs a drawn history and is lost right after its last response. A snapshot without a quorum, an export, a restore
// and a forced start of the survivor are then compared with a model of the whole state.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { concatBytes, EMPTY } from "../../base/bytes.ts";
import { fuzzRuns } from "../../node/testing/fuzz-runs.ts";
import { temporaryDirectory, writeFiles } from "../../node/testing/temporary-directory.ts";
import { LocalCall } from "../../service/local-call.ts";
import { DATA_DIRECTORY, type Machine, SIM_MEMBER_OPTIONS } from "../../sim/machine.ts";
import { SeededRandom } from "../../sim/random.ts";
import { type Cluster, others, started } from "../../sim/testing/cluster.ts";
import {
  CHANGE_KINDS,
  drawChange,
  emptyState,
  type Request,
  stateOf,
  type WholeState,
} from "../../sim/testing/whole-state.ts";
import { BoltFile, bytesSource } from "../../storage/bbolt/reader.ts";
import { decodeSnapshotResponse } from "../../wire/generated/etcdserverpb.ts";
import { exportSnapshot } from "../datafile/export.ts";
import { inspectDirectory } from "../host/data-directory/inspect.ts";
import type { LocalMember } from "../host/procedure/local-member.ts";
import { withRaisedRevision } from "./raise.ts";
import { withOwnData } from "./source.ts";

const FIRST_SEED = Number(process.env["FUZZ_SEED"] ?? 1);
const RAISED_REVISION = 1_000_000;
const WORK = { signal: new AbortController().signal, progress: () => {} };
/** A token would not survive a restart, and a member without a quorum cannot issue one. */
const ROOT = new LocalCall();
Object.assign(ROOT.peer, { commonName: "root" });

function send(machine: Machine, { method, body }: Request): LocalCall {
  return machine.call(`/etcdserverpb.${method}`, body, () => {}, { onBehalfOf: ROOT })!;
}

async function call(cluster: Cluster, machine: Machine, request: Request): Promise<Uint8Array[]> {
  const sent = send(machine, request);
  await cluster.until(request.method, () => sent.done);
  assert.equal(sent.error, undefined, request.method);
  return sent.messages;
}

const stateIn = (bytes: Uint8Array): WholeState => stateOf(new BoltFile(bytesSource(bytes)));

async function snapshotOf(cluster: Cluster, machine: Machine): Promise<WholeState> {
  const messages = await call(cluster, machine, { method: "Maintenance/Snapshot", body: EMPTY });
  return stateIn(concatBytes(messages.map((message) => decodeSnapshotResponse(message).blob)));
}

/** Returns the survivor, whose last response was to a change of `lastKind`. The other members are dead. */
async function loseCluster(lastKind: string, state: WholeState, random: SeededRandom) {
  const cluster = await started(3, {
    authentication: { ...SIM_MEMBER_OPTIONS.authentication, byCertificate: true },
    checkpointEntries: random.pick([7, 10_000]),
  });
  const leader = await cluster.leader();
  // With one follower gone, the two others have stored all that is acknowledged.
  const [follower, third] = others(cluster, leader) as [Machine, Machine];
  third.kill();
  const pair = [leader, follower];
  let last: Request | undefined;
  for (let left = random.below(40); last === undefined; left--) {
    last = left > 0 ? undefined : drawChange(state, lastKind, random);
    const request = last ?? drawChange(state, random.pick(CHANGE_KINDS), random);
    // A follower can check the credentials of a request only against the users that it has applied.
    const { committedIndex } = leader.member.replica.engine;
    await cluster.until("the follower", () => follower.member.replica.engine.appliedIndex >= committedIndex);
    if (request !== undefined) await call(cluster, random.pick(pair), request);
  }
  const survivor = random.pick(pair);
  const lost = survivor === leader ? follower : leader;
  cluster.network.cut(lost.id, survivor.id);
  lost.kill();
  return { cluster, survivor };
}

/** Copies the files of a stopped member to a real directory, where the tools can read them. */
function copyDirectory({ disk }: Machine): string {
  const directory = temporaryDirectory();
  for (const path of disk.inodes.keys())
    writeFiles(directory, { [path.slice(DATA_DIRECTORY.length + 1)]: disk.bytesOf(path) });
  return directory;
}

async function checkTools(dataDirectory: string, expected: WholeState): Promise<void> {
  const directories = { dataDirectory, walDirectory: "" };
  const exported = join(temporaryDirectory(), "snapshot.db");
  await exportSnapshot(directories, exported);
  assert.deepEqual(stateIn(readFileSync(exported)), expected, "the export");

  let restored: WholeState | undefined;
  await withOwnData(directories as LocalMember, await inspectDirectory(directories), WORK, (file) =>
    withRaisedRevision(file, RAISED_REVISION, WORK, async (snapshot) => {
      restored = stateOf(new BoltFile(snapshot));
    }),
  );
  // A restore begins a new cluster, without the history and the alarms of the old one.
  const raised = { revision: RAISED_REVISION, compacted: RAISED_REVISION, alarms: new Set() };
  assert.deepEqual(restored, { ...expected, ...raised }, "the restore");
}

async function checkRecoveries(lastKind: string, random: SeededRandom): Promise<void> {
  const expected = emptyState();
  const { cluster, survivor } = await loseCluster(lastKind, expected, random);
  if (random.once(3)) {
    survivor.powerLoss();
    await cluster.finish("a start", survivor.start());
  }
  await cluster.until("the loss of the quorum", () => survivor.member.replica.engine.leader === 0n);
  assert.deepEqual(await snapshotOf(cluster, survivor), expected, "the snapshot");

  await cluster.finish(
    "the end",
    Promise.resolve(survivor[random.pick(["stop", "kill", "powerLoss"] as const)]()),
  );
  await checkTools(copyDirectory(survivor), expected);

  survivor.memberOptions = { ...survivor.memberOptions, forceNewCluster: true };
  await cluster.finish("a start", survivor.start());
  await cluster.leader([survivor]);
  const { engine } = survivor.member.replica;
  await cluster.until("the replay", () => engine.appliedIndex === engine.committedIndex);
  assert.deepEqual(await snapshotOf(cluster, survivor), expected, "the forced start");
}

for (const [number, kind] of CHANGE_KINDS.entries())
  test(`every recovery from a survivor has the whole state if the last change was ${kind}`, async () => {
    for (let seed = FIRST_SEED; seed < FIRST_SEED + fuzzRuns({ short: 1, long: 20 }); seed++)
      await checkRecoveries(kind, new SeededRandom(seed * CHANGE_KINDS.length + number)).catch((cause) => {
        throw new Error(`seed ${seed}`, { cause });
      });
  });
