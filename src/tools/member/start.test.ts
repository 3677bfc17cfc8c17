// Goal: a start never forms a second cluster or exposes the only copy of a write, and a stop or restart never costs the
// quorum by surprise. Method: the commands against a cluster in memory, in random situations.
// FUZZ_SEED selects other situations.
import assert from "node:assert/strict";
import { test } from "node:test";
import { sh } from "../../base/shell.ts";
import { sleep } from "../../client/clock.ts";
import { useVirtualTime } from "../host/testing/virtual-time.ts";
import { restart, stop } from "./lifecycle.ts";
import { start } from "./start.ts";
import { LocalNode } from "./testing/local-node.ts";
import { inSituations } from "./testing/situations.ts";

test("a member starts unless it has no data, or has data that the running members contradict", (t) => {
  useVirtualTime(t);
  return inSituations(
    { short: 35, kinds: ["refused", "copied", "started"], own: ["stopped"] },
    async (found) => {
      const { local, data, others, othersServe, unreachable, quorum, random } = found;
      const isAccounted = random.once(2);
      const responding = others.filter((state) => state === "up" || state === "stalled").length;
      const isRefused =
        data === "none" ||
        (responding > 0 && (data === "forked" || data === "foreign")) ||
        (othersServe && data === "ahead") ||
        (!othersServe && responding + 1 >= quorum && unreachable.length > 0 && !isAccounted);
      const { refusal, actions } = await local.run(start, { gone: isAccounted ? unreachable : [] });
      assert.equal(actions, isRefused ? "" : "start");
      if (isRefused) {
        assert.ok(refusal);
        return "refused";
      }
      const isElsewhere = responding > 0 && (data === "same" || data === "behind");
      assert.equal(local.copies.length, isElsewhere ? 1 : 2);
      return isElsewhere ? "started" : "copied";
    },
  );
});

test("a member that completes a quorum of two histories is stopped again", async (t) => {
  useVirtualTime(t);
  const local = new LocalNode({ own: "stopped", others: ["up", "stopped"] });
  const fork = local.cluster.history.copy(3);
  fork.write({ key: "fork", value: "" });
  // The other member's data could not be read before.
  local.cluster.onAction = () => Object.assign(local.cluster.nodes[1]!, { history: fork });
  const { refusal, actions } = await local.run(start);
  assert.match(refusal!, /have different data at revision 4. a was stopped again/);
  assert.equal(actions, "start, stop");
});

test("a member that the cluster has removed is not started", async (t) => {
  useVirtualTime(t);
  const local = new LocalNode({ own: "stopped", others: ["up", "up"] });
  local.cluster.members.shift();
  assert.match((await local.run(start)).refusal!, /is not a member of the cluster/);
});

test("a restart needs all other voters, and hands over the leadership first", (t) => {
  useVirtualTime(t);
  return inSituations(
    { short: 16, kinds: ["refused", "restarted"], own: ["up"] },
    async ({ local, others, healthy, leads, random }) => {
      if (local.node.history !== undefined) return "other";
      const hasAlarm = random.once(5);
      if (hasAlarm) local.cluster.corrupt.add(0xa2n);
      const { refusal, actions } = await local.run(restart);
      const isSafe = healthy === others.length && !hasAlarm;
      assert.deepEqual(
        [refusal === undefined, actions],
        [isSafe, isSafe ? `${leads ? "transfer, " : ""}stop, start` : ""],
      );
      return isSafe ? "restarted" : "refused";
    },
  );
});

test("a restart fails if the member comes back in another cluster, or with older data", async (t) => {
  useVirtualTime(t);
  for (const [reason, isOlder] of [
    [/serves cluster d instead of c/, false],
    [/lower than 4/, true],
  ] as const) {
    const local = new LocalNode({ own: "up", others: ["up", "up"] });
    const changes = isOlder ? { history: local.cluster.history.copy(2) } : { clusterId: 0xdn };
    local.cluster.onAction = (action) => action === "start" && Object.assign(local.node, changes);
    assert.match((await local.run(restart)).refusal!, reason);
  }
});

test("a stop ends the quorum only with --accept-outage", (t) => {
  useVirtualTime(t);
  return inSituations(
    { short: 30, kinds: ["refused", "stopped"], own: ["up"] },
    async ({ local, healthy, quorum }) => {
      const { leader } = local.cluster;
      if (leader === undefined) return "other";
      const isOutage = healthy < quorum;
      if (isOutage) assert.match((await local.run(stop)).refusal!, /no quorum.*--accept-outage/);
      const { refusal, actions, text } = await local.run(stop, { flags: { "accept-outage": isOutage } });
      const transfer = leader === local.node && healthy > 0 ? "transfer, " : "";
      assert.deepEqual([refusal, actions], [undefined, `${transfer}stop`]);
      assert.equal(/has no quorum, and stops serving/.test(text), isOutage);
      return isOutage ? "refused" : "stopped";
    },
  );
});

test("a member whose newest writes exist only in its memory is stopped only with --accept-loss", async (t) => {
  useVirtualTime(t);
  const local = new LocalNode({ own: "stalled", others: ["off", "off"] });
  assert.match((await local.run(stop)).refusal!, /may exist only in its memory/);
  assert.equal((await local.run(stop, { acceptsLoss: true })).actions, "stop");
});

test("a stop fails if something starts the member again", async (t) => {
  useVirtualTime(t);
  const local = new LocalNode({ own: "up", others: ["up", "up"] });
  local.cluster.onAction = () => Object.assign(local.node, { state: "up" });
  assert.match((await local.run(stop)).refusal!, /was started again/);
});

test("a member counts as the only one, and needs no copy, only if its directory is intact", async (t) => {
  useVirtualTime(t);
  for (const [condition, flags, copies] of [
    ["whole", {}, 1],
    ["damaged", {}, 2],
    ["damaged", { "no-copy": true }, 1],
  ] as const) {
    const local = new LocalNode({ own: "stopped", others: [] });
    local.facts = { condition };
    assert.deepEqual([(await local.run(start, { flags })).actions, local.copies.length], ["start", copies]);
  }
});

test("a stop fails if a member still responds, although no process is seen to use the directory", async (t) => {
  useVirtualTime(t);
  const local = new LocalNode({ own: "up", others: ["up", "up"] });
  local.facts = { use: { state: "free", pids: [] } };
  local.cluster.onAction = () => Object.assign(local.node, { state: "up" });
  assert.match((await local.run(stop)).refusal!, /a member still responds/);
});

test("a start fails if the member exits, at once or after it has served, or if nothing can start it", async (t) => {
  useVirtualTime(t);
  const exitLater = ({ cluster, node }: LocalNode): void => {
    cluster.onAction = () => sleep(1).then(() => Object.assign(node, { state: "stopped" }));
  };
  const rows: [RegExp, (local: LocalNode) => unknown][] = [
    [/^$/, () => {}],
    [/a exits after its start/, (local) => Object.assign(local.nextStart, { state: "stopped" })],
    [/a has exited since its start/, exitLater],
    [/a was not started/, (local) => Object.assign(local, { hasService: false })],
  ];
  for (const [expected, arrange] of rows) {
    const local = new LocalNode({ own: "stopped", others: ["up", "up"] });
    arrange(local);
    assert.match((await local.run(start)).refusal ?? "", expected);
  }
});

test("a stop is refused while a second manifest would keep the member running", async (t) => {
  useVirtualTime(t);
  const local = new LocalNode({ own: "up", others: ["up", "up"] });
  local.settings = { defects: [{ reason: "manifest-twice", text: "two manifests", command: sh`ls` }] };
  assert.match((await local.run(stop)).refusal!, /^two manifests, so the kubelet would keep a running/);
  assert.equal((await local.run(stop, { flags: { "stop-command": "stop it" } })).actions, "stop");
});
