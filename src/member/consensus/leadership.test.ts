// Goal: a transfer ends with etcd's result and log lines, and a stopping leader waits only for a successor that can win.
// Method: a fake replica on a simulated clock, whose cluster the test changes at given times.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { MemberId } from "../../base/brand.ts";
import { errors } from "../../base/errors.ts";
import type { ClusterMember } from "../../core/cluster/membership.ts";
import { id } from "../../core/raft/testing/lone-node.ts";
import type { Transport } from "../network/transport.ts";
import { fakeReplica, pass } from "../testing/fake-replica.ts";
import { transferBeforeStop, transferLeadership } from "./leadership.ts";
import { RecordingLogger } from "./testing/fixtures.ts";

const LEARNER = 9;
type State = { leader: number; connected: number[]; stopped: boolean };

/** Member 1 leads. `changes` maps times to what happens then. */
function cluster(changes: Record<number, Partial<State>> = {}, voters = [1, 2, 3], quorum?: number) {
  const state: State = { leader: 1, connected: voters.slice(1), stopped: false, ...changes[0] };
  const members = [...voters, LEARNER].map((n) => ({ id: id(n), isLearner: n === LEARNER }) as ClusterMember);
  const [logger, requested] = [new RecordingLogger(), [] as MemberId[]];
  const transport: Partial<Transport> = {
    activeSince: (member) => (state.connected.includes(Number(member)) ? 0 : undefined),
  };
  const replica = fakeReplica({
    logger,
    options: { heartbeatMillis: 100, electionMillis: 1000 },
    membership: { voters: members.slice(0, -1), member: (wanted) => members.find((m) => m.id === wanted) },
    network: { transport: transport as Transport },
    engine: {
      ...(quorum && { quorum }),
      transferLeader: (to) => void requested.push(to),
      get leader() {
        return id(state.leader);
      },
      get isLeader() {
        return state.leader === 1;
      },
    },
    get stopped() {
      return state.stopped;
    },
  });
  const { clock } = replica;
  for (const [at, next] of Object.entries(changes)) clock.after(Number(at), () => Object.assign(state, next));
  /** Returns the result of `work`, and when it ended. */
  async function run<Result>(work: Promise<Result>): Promise<[Result, number] | undefined> {
    let outcome: [Result, number] | undefined;
    void work.then((result) => (outcome = [result, clock.now()]));
    await pass(clock, 10_000);
    return outcome;
  }
  const successor = (): MemberId | undefined => state.connected.map(id)[0];
  return { replica, logger, requested, run, successor };
}

test("a transfer ends at the first heartbeat after its target leads, and is logged as in etcd", async () => {
  const { replica, logger, requested, run } = cluster({ 1050: { leader: 0 }, 1250: { leader: 2 } });
  await pass(replica.clock, 1000);
  assert.deepEqual(await run(transferLeadership(replica, id(2), 500)), [undefined, 1300]);
  assert.deepEqual(requested, [2n]);
  assert.deepEqual(logger.lines, [
    "info: leadership transfer starting",
    "info: leadership transfer finished",
  ]);
  assert.deepEqual(logger.fields, [
    { "local-member-id": "1", "current-leader-member-id": "1", "transferee-member-id": "2" },
    { "local-member-id": "1", "old-leader-member-id": "1", "new-leader-member-id": "2", took: "300ms" },
  ]);
});

for (const [name, to, changes, outcome] of [
  ["to a learner is refused", LEARNER, {}, [errors.badLeaderTransferee, 0]],
  ["to an unknown member is refused", 7, {}, [errors.badLeaderTransferee, 0]],
  ["times out, also if another member wins", 2, { 50: { leader: 3 } }, [errors.timeoutLeaderTransfer, 500]],
  ["ends when the member stops", 2, { 150: { stopped: true } }, [errors.stopped, 200]],
] as const)
  test(`a transfer ${name}`, async () => {
    const { replica, run } = cluster(changes);
    assert.deepEqual(await run(transferLeadership(replica, id(to), 500)), outcome);
  });

const FINISHED = "info: leadership transfer finished";
const UNHEALTHY = "warn: leadership transfer failed: etcdserver: unhealthy cluster";
const FIVE = [1, 2, 3, 4, 5];

const STOPS: readonly (readonly [string, Parameters<typeof cluster>, number[], number, string])[] = [
  [
    "a follower transfers nothing",
    [{ 0: { leader: 2 } }],
    [],
    0,
    "info: skipped leadership transfer; local server is not leader",
  ],
  [
    "the only voter transfers nothing",
    [{}, [1]],
    [],
    0,
    "info: skipped leadership transfer for single voting member cluster",
  ],
  ["a leader waits through the election", [{ 50: { leader: 0 }, 250: { leader: 2 } }], [2], 300, FINISHED],
  ["a leader of two transfers too", [{ 50: { leader: 2 } }, [1, 2]], [2], 100, FINISHED],
  [
    "a leader chooses again when its successor disconnects",
    [{ 150: { connected: [3] }, 250: { leader: 3 } }],
    [2, 3],
    300,
    FINISHED,
  ],
  ["a leader does not wait once a third member leads", [{ 150: { leader: 3 } }], [2], 200, UNHEALTHY],
  ["a leader without a quorum transfers nothing", [{ 0: { connected: [2] } }, FIVE], [], 0, UNHEALTHY],
  ["a leader gives up when it loses its quorum", [{ 150: { connected: [2] } }, FIVE], [2], 200, UNHEALTHY],
  [
    "a leader counts the engine's own quorum",
    [{ 0: { connected: [2] }, 50: { leader: 2 } }, FIVE, 2],
    [2],
    100,
    FINISHED,
  ],
  [
    "a leader waits for one request timeout in all",
    [{ 3050: { connected: [3] } }],
    [2, 3],
    7000,
    "warn: leadership transfer failed: etcdserver: request timed out, leader transfer took too long",
  ],
];

for (const [name, setup, targets, endsAt, lastLine] of STOPS)
  test(`before it stops, ${name}`, async () => {
    const { replica, logger, requested, run, successor } = cluster(...setup);
    assert.deepEqual(await run(transferBeforeStop(replica, successor)), [undefined, endsAt]);
    assert.deepEqual(requested, targets.map(id));
    const fields = logger.fields.at(-1);
    assert.equal([logger.lines.at(-1), fields?.["error"]].filter(Boolean).join(": "), lastLine);
    assert.equal(fields?.["local-member-id"], "1");
  });
