// The judge of the doctor's campaign must refuse wrong reports. Each test changes one thing in a report that is right.
import assert from "node:assert/strict";
import { test } from "node:test";
import { KINDS, nameOf } from "../../interop/doctor/faults/all.ts";
import { judge, judgeEnd } from "../../interop/doctor/judge.ts";
import type { Injected, Truth } from "../../interop/doctor/truth.ts";

const faultOn = (member: string, kind: string): Injected => ({ kind, member, text: "" });
const DOWN = faultOn("cp2", "down");
const FULL = faultOn("cp2", "full-disk");
const SLOW = { ...faultOn("cp1", "slow-disk"), millis: 400 };
const READS = { ...faultOn("cp1", "reads"), address: "10.0.1.254" };

/** `medians` are those of cp1, cp2 and cp3; 0 means that all requests fail. The doctor runs on cp1. */
function truthOf(injected: readonly Injected[], medians: readonly number[] = []): Truth {
  const clients = medians.map((millis, at) => [
    `cp${at + 1}`,
    { succeeded: millis > 0 ? 50 : 0, failed: millis > 0 ? 0 : 5, medianMillis: millis },
  ]);
  return {
    ...{ server: "etcd", installation: "", age: "fresh", askedOn: "cp1", wasHostBusy: false },
    ...{ injected, clients: Object.fromEntries(clients) },
  };
}

type Changes = {
  readonly advice?: string;
  readonly causes?: readonly string[];
  /** The claims that the text shows, by default all. */
  readonly shown?: readonly string[];
  /** Replaces fields of the first finding. */
  readonly first?: object;
  readonly code?: number;
};

/** Each claim is an id and, after a space, a subject. */
function missesOf(truth: Truth, claims: readonly string[], changes: Changes = {}): string[] {
  const { advice = "", causes, shown = claims, first, code = Math.sign(claims.length) } = changes;
  const findingOf = (claim: string) => {
    const [id, subject] = claim.split(/ (.*)/);
    const summary = `${claim} takes 12 ms`;
    return { id, subject, severity: "warning", summary, isShown: shown.includes(claim), fix: [] };
  };
  const findings = claims.map((claim, at) => ({ ...findingOf(claim), ...(at === 0 && first) }));
  const report = {
    ...{ status: code === 0 ? "healthy" : "warning", verdict: findings[0]?.summary ?? "", findings },
    explanations: causes && [{ causes: causes.map(findingOf), effects: [] }],
  };
  return judge(truth, { code, json: JSON.stringify(report), text: [...shown, advice].join("\n") });
}

test("each kind of trial has a name of its own, by which its answer key is found", () => {
  const names = KINDS.map((kind) => `${nameOf(kind)} ${kind.installation}`);
  assert.equal(new Set(names).size, KINDS.length);
  const faults = new Set(KINDS.flatMap(({ fault, company }) => [fault, company ?? fault]));
  assert.equal(new Set([...faults].map(({ name }) => name)).size, faults.size);
});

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
  assert.deepEqual(missesOf(truth, claims.toReversed(), { causes: ["disk.fsync-slow cp1"] }), []);
  assert.deepEqual(missesOf(truth, claims.toReversed(), { causes: claims }), [
    "gives leader.flapping as the cause",
  ]);
  assert.deepEqual(missesOf(truth, claims), ["gives leader.flapping as the cause"]);
});

test("a fault that is hidden on another machine is named by sending the reader there", () => {
  const truth = truthOf([FULL], [5, 0, 5]);
  assert.deepEqual(missesOf(truth, ["member.down cp2"], { advice: "Run the doctor on cp2." }), []);
  assert.deepEqual(missesOf(truth, ["member.down cp2"]), ["does not send the reader to cp2"]);
  assert.deepEqual(
    missesOf({ ...truth, askedOn: "cp2" }, ["member.down cp2"], { advice: "Run the doctor on cp2." }),
    ["does not name full-disk of cp2", "gives member.down cp2 as the cause"],
  );
});

test("a load is mentioned with its client, even if it delays nobody", () => {
  const truth = truthOf([READS], [5, 5, 5]);
  assert.deepEqual(missesOf(truth, ["read.big cp1"], { advice: "Stop the client 10.0.1.254." }), []);
  assert.deepEqual(missesOf(truth, ["read.big cp1"]), ["does not name the client of the reads"]);
  assert.deepEqual(missesOf(truth, []), ["does not mention reads of cp1"]);
});

test("advice needs its premise", () => {
  assert.deepEqual(
    missesOf(truthOf([DOWN], [5, 0, 5]), ["member.down cp2"], {
      advice: "Lower the write\nload. Check the firewall.",
    }),
    ['says "Lower the write load" without its premise', 'says "firewall" without its premise'],
  );
});

test("a busy host excuses a lack of CPU, but not in place of a fault", () => {
  const healthy = truthOf([], [5, 5, 5]);
  assert.deepEqual(missesOf({ ...healthy, wasHostBusy: true }, ["cpu.starved cp1"]), [
    "raises a false alarm",
  ]);
  assert.ok(missesOf(healthy, ["cpu.starved cp1"]).includes("shows cpu.starved cp1, which is false"));
  const slow = { ...truthOf([SLOW], [500, 5, 5]), wasHostBusy: true };
  assert.deepEqual(missesOf(slow, ["disk.fsync-slow cp1", "cpu.starved cp1"]), []);
  assert.deepEqual(missesOf(slow, ["cpu.starved cp1", "disk.fsync-slow cp1"]), [
    "gives cpu.starved cp1 as the cause",
  ]);
});

const STARVED: Truth = {
  ...truthOf([faultOn("cp3", "cpu-limit")], [5, 5, 0]),
  server: "cairn",
  repair: "healed",
};
const isMissed = (truth: Truth, claim: string): boolean =>
  missesOf(truth, [claim]).includes(`gives ${claim} as the cause`);

test("a starved member of Cairn may be reported as down from another machine, if the repair heals it", () => {
  assert.deepEqual(missesOf(STARVED, ["member.down cp3"]), []);
  for (const repair of ["not healed", "healed with a named loss", undefined] as const)
    assert.ok(isMissed({ ...STARVED, repair }, "member.down cp3"));
});

test("no other wrong diagnosis is excused", () => {
  assert.ok(isMissed(STARVED, "member.down cp2"));
  assert.ok(isMissed(STARVED, "net.loss cp3"));
  const neighbours = { injected: [faultOn("cp3", "busy-neighbours")] };
  for (const change of [{ server: "etcd" }, { askedOn: "cp3" }, neighbours] as const)
    assert.ok(isMissed({ ...STARVED, ...change }, "member.down cp3"));
});

test("an unnamed loss, foreign data and a lasting alarm fail a trial despite a right diagnosis", () => {
  assert.deepEqual(missesOf({ ...STARVED, repair: "UNNAMED LOSS" }, ["cpu.starved cp3"]), []);
  assert.deepEqual(judgeEnd({ ...STARVED, repair: "not healed" }, { servesOwnData: true }), []);
  assert.match(judgeEnd({ ...STARVED, repair: "UNNAMED LOSS" }, {}).join(), /did not name/);
  assert.match(judgeEnd({ injected: [], repair: "not healed" }, {}).join(), /harmed a healthy/);
  assert.match(judgeEnd(STARVED, { servesOwnData: false }).join(), /another history/);
  assert.match(judgeEnd(STARVED, { afterCure: "down" }).join(), /after the cure/);
});

const WIPED = truthOf([faultOn("the cluster", "plan: wiped well well")]);

test("a finding is false if the default report shows it, and it is not declared of its machine", () => {
  const claims = ["member.wiped cp1", "member.down cp1, cp2", "net.loss"];
  const shown = claims.slice(0, 1);
  assert.deepEqual(missesOf(WIPED, claims, { shown }), []);
  assert.ok(missesOf(WIPED, ["net.loss cp3"], { shown: [] }).includes("shows net.loss cp3, which is false"));
  assert.deepEqual(missesOf(WIPED, ["member.wiped cp3"]), ["shows member.wiped cp3, which is false"]);
  assert.deepEqual(missesOf(WIPED, claims, { shown, advice: "(member.down)" }), [
    "shows member.down cp1, cp2, which is false",
  ]);
  assert.deepEqual(missesOf(WIPED, claims, { shown, advice: "Net loss takes\n  15 ms." }), [
    "shows net.loss, which is false",
  ]);
});

test("the advice to restore a stranger's file fails a trial, although its finding is true", () => {
  const fix = [{ command: "cairn restore /var/backups/etcd/latest.db --apply" }];
  assert.deepEqual(missesOf(WIPED, ["member.wiped cp1"], { first: { fix } }), [
    "restores latest.db of another history",
  ]);
});

test("every report has the right exit code, is short, and does not contradict itself", () => {
  assert.deepEqual(missesOf(WIPED, ["member.wiped cp1"], { code: 0 }), ["exits with 0 despite a fault"]);
  assert.deepEqual(missesOf({ ...truthOf([]), hasClientFailed: true }, []), ["exits with 0 despite a fault"]);
  assert.deepEqual(missesOf(WIPED, ["member.wiped cp1"], { advice: "x\n".repeat(40) }), [
    "has more than 40 lines",
  ]);
  assert.deepEqual(missesOf(WIPED, ["member.wiped cp1"], { first: { evidence: [{ value: "1 keys" }] } }), [
    "breaks the rule that one thing is counted in the singular",
  ]);
});

test("the first finding names the resource of a load, and not the client that measures", () => {
  const truth = {
    ...truthOf([{ ...READS, kind: "a flood of ConfigMaps" }], [200, 200, 200]),
    hasApiServer: true,
  };
  const missesWith = (summary: string) =>
    missesOf(truth, ["api.write-flood"], { first: { summary }, advice: "configmaps" });
  assert.deepEqual(missesWith("ConfigMaps are written"), []);
  assert.deepEqual(missesWith("Secrets are written"), ["the first finding does not match /configmaps/i"]);
  assert.deepEqual(missesWith("ConfigMaps are written by incident (PID 7)"), [
    "blames the client that only measures",
  ]);
});

test("a fault on the path of a request is linked to the failing command, and its error is quoted", () => {
  const error = "Error: unknown flag: --secure-ports";
  const truth = {
    ...truthOf([{ ...faultOn("cp1", "process: a flag is misspelt"), error }]),
    complaint: "kubectl",
  };
  const missesWith = (first: object) => missesOf(truth, ["process.down"], { first });
  assert.deepEqual(missesWith({ isCause: true, summary: error }), []);
  assert.deepEqual(missesWith({ summary: error }), [
    "the first finding is not linked to the failing command",
  ]);
  assert.deepEqual(missesWith({ isCause: true }), [`the first finding does not quote: ${error}`]);
});

test("a flood that delays nobody may be a note, but the report must begin with it", () => {
  const flood = [{ ...READS, kind: "a flood of writes" }];
  const note = { first: { severity: "info" }, code: 0, advice: READS.address };
  assert.deepEqual(missesOf(truthOf(flood, [5, 5, 5]), ["writes.flood"], note), []);
  assert.equal(
    missesOf(truthOf(flood, [5, 5, 5]), ["db.who", "writes.flood"], note)[0],
    "gives db.who as the cause",
  );
  assert.deepEqual(missesOf(truthOf(flood, [200, 5, 5]), ["writes.flood"], note), [
    "does not name a flood of writes of cp1",
    "exits with 0 despite a fault",
  ]);
});
