// The judge of the runbook's grid must refuse wrong reports. Each test changes one thing in a report that is right.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Injected, Truth } from "../../interop/incidents/runbook/cell.ts";
import { judge } from "../../interop/incidents/runbook/judge.ts";

const DOWN: Injected = { kind: "down", member: "cp2", isSwitchedOff: false, text: "" };
const SLOW: Injected = { kind: "slow-disk", member: "cp1", millis: 400, text: "" };
const FULL: Injected = { kind: "full-disk", member: "cp2", text: "" };
const READS: Injected = { kind: "reads", member: "cp1", address: "10.0.1.254", prefix: "/apps", text: "" };

/** `medians` are those of cp1, cp2 and cp3; 0 means that all requests fail. The doctor runs on cp1. */
function truthOf(injected: readonly Injected[], medians: readonly number[]): Truth {
  const clients = medians.map((millis, at) => [
    `cp${at + 1}`,
    { succeeded: millis > 0 ? 50 : 0, failed: millis > 0 ? 0 : 5, medianMillis: millis, p90Millis: millis },
  ]);
  return {
    ...{ server: "etcd", fault: "healthy", age: "fresh", company: "alone", seed: 1, installation: "" },
    ...{
      askedOn: "cp1",
      asked: "sick",
      leaderBefore: "cp1",
      isIdle: false,
      restarted: [],
      wasHostBusy: false,
    },
    ...{ injected, clients: Object.fromEntries(clients) },
  };
}

/** Each claim is an id and, after a space, a subject. */
function missesOf(
  truth: Truth,
  claims: readonly string[],
  advice = "",
  causes?: readonly string[],
): string[] {
  const findingOf = (claim: string) => {
    const [id, subject] = claim.split(" ");
    return { id, subject, severity: "warning", summary: claim, isShown: true };
  };
  const report = {
    ...{ status: claims.length > 0 ? "warning" : "healthy", verdict: "", findings: claims.map(findingOf) },
    explanations: causes && [{ causes: causes.map(findingOf), effects: [] }],
  };
  return judge(truth, JSON.stringify(report), [...claims, advice].join("\n"));
}

test("a slow disk must be named, on its member, if writes wait for it", () => {
  const truth = truthOf([SLOW, DOWN], [500, 0, 500]);
  assert.deepEqual(missesOf(truth, ["member.down cp2", "disk.fsync-slow cp1"]), []);
  assert.deepEqual(missesOf(truth, ["member.down cp2"]), ["does not name slow-disk of cp1"]);
  assert.deepEqual(missesOf(truth, ["member.down cp2", "disk.fsync-slow cp3"]), [
    "does not name slow-disk of cp1",
    "shows disk.fsync-slow cp3, which is false",
  ]);
  assert.deepEqual(missesOf(truthOf([SLOW, DOWN], [5, 0, 5]), ["member.down cp2"]), []);
});

test("an effect may be shown, but not as the cause", () => {
  const truth = truthOf([SLOW], [500, 5, 5]);
  const claims = ["leader.flapping", "disk.fsync-slow cp1"];
  assert.deepEqual(missesOf(truth, claims, "", ["disk.fsync-slow cp1"]), []);
  assert.deepEqual(missesOf(truth, claims, "", claims), ["gives leader.flapping as the cause"]);
  assert.deepEqual(missesOf(truth, claims), ["gives leader.flapping as the cause"]);
});

test("a fault that is hidden on another machine is named by sending the reader there", () => {
  const truth = truthOf([FULL], [5, 0, 5]);
  assert.deepEqual(missesOf(truth, ["member.down cp2"], "Run the doctor on cp2."), []);
  assert.deepEqual(missesOf(truth, ["member.down cp2"]), ["does not send the reader to cp2"]);
  assert.deepEqual(missesOf({ ...truth, askedOn: "cp2" }, ["member.down cp2"], "Run the doctor on cp2."), [
    "does not name full-disk of cp2",
    "gives member.down cp2 as the cause",
  ]);
});

test("a load is mentioned with its client, even if it delays nobody", () => {
  const truth = truthOf([READS], [5, 5, 5]);
  assert.deepEqual(missesOf(truth, ["read.big cp1"], "Stop the client 10.0.1.254."), []);
  assert.deepEqual(missesOf(truth, ["read.big cp1"]), ["does not name the client of the reads"]);
  assert.deepEqual(missesOf(truth, []), ["does not mention reads of cp1"]);
});

test("advice needs its premise", () => {
  assert.deepEqual(
    missesOf(truthOf([DOWN], [5, 0, 5]), ["member.down cp2"], "Lower the write\nload. Check the firewall."),
    ['says "Lower the write load" without its premise', 'says "firewall" without its premise'],
  );
});

test("a busy host excuses a lack of CPU, but not in place of a fault", () => {
  const healthy = truthOf([], [5, 5, 5]);
  assert.deepEqual(missesOf({ ...healthy, wasHostBusy: true }, ["cpu.starved cp1"]), []);
  assert.notDeepEqual(missesOf(healthy, ["cpu.starved cp1"]), []);
  const slow = { ...truthOf([SLOW], [500, 5, 5]), wasHostBusy: true };
  assert.deepEqual(missesOf(slow, ["cpu.starved cp1", "disk.fsync-slow cp1"]), [
    "gives cpu.starved cp1 as the cause",
  ]);
});
