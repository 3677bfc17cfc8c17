// Goal: each rule of a report can fail. Method: change a sound report so that it breaks that rule and no other.
import assert from "node:assert/strict";
import { test } from "node:test";
import { brokenRules, type Report, type RULES } from "./report-rules.ts";

const command = "kubectl get pods";
const attempt = { source: "given", outcome: "works", command };
const finding = { severity: "critical", summary: "it is full", isCause: false, verify: command, fix: [] };
const WELL: Report = { status: "healthy", verdict: `${command} works.`, attempt, findings: [] };
const FAULTY: Report = { ...WELL, status: "critical", verdict: "It is full.", findings: [finding] };
const FAILING: Report = { ...FAULTY, attempt: { ...attempt, outcome: "fails" } };

const beside = (other: Partial<Report["findings"][number]>): Report => ({
  ...FAULTY,
  findings: [finding, { ...finding, ...other }],
});

const BROKEN: Record<keyof typeof RULES, Report> = {
  "a failing request is a fault": { ...FAILING, verdict: "No problem was found. It is full." },
  "a request that was not run proves no health": { ...WELL, attempt: { ...attempt, outcome: "not run" } },
  "a slow command is a symptom": { ...WELL, attempt: { ...attempt, millis: 9000 } },
  "a healthy verdict names the request": { ...WELL, verdict: "All is well." },
  "the verdict names the first finding": { ...FAULTY, verdict: "It is empty." },
  "only a linked finding is called the cause": { ...FAULTY, verdict: "It fails. The cause: it is full." },
  "a measured cause is at least a tenth of the time that it explains": {
    ...FAILING,
    attempt: { ...attempt, outcome: "timeout", millis: 12_000 },
    verdict: "It times out. The cause: it is full.",
    findings: [{ ...finding, isCause: true, measuredSeconds: 0.051 }],
  },
  "an unknown cause has no remedy": {
    ...FAULTY,
    verdict: "It is full, and the cause is unknown. Now: wait.",
  },
  "a member that runs is not said to be down": {
    ...FAULTY,
    findings: [finding, { ...finding, title: "A member does not start", summary: "a runs, but it is full" }],
  },
  "one thing is counted in the singular": { ...FAULTY, verdict: "It is full. 1 old revisions are kept." },
  "what happened once is not said to repeat": beside({
    title: "The leader changes again and again",
    summary: "the leader changed once",
  }),
  "what has happened is not announced": beside({
    title: "The CA will expire",
    summary: "it expired a day ago",
  }),
  "a summary says more than its title": beside({ title: "A disk is slow", summary: "the disk is slow" }),
  "only a setting is called a setting": beside({ title: "A setting differs", summary: "b is behind" }),
  "a TLS alert from the other side is not a refusal by this side": beside({
    summary: "a refuses a client's certificate",
    evidence: [{ value: "remote error: tls: bad certificate" }],
  }),
  "AWS is not blamed for the client's own path": beside({
    evidence: [{ value: "connect ENETUNREACH" }],
    fix: [{ text: "open a support case" }],
  }),
  "a full database is not nearly full": {
    ...FAULTY,
    findings: ["db.nospace", "db.quota"].map((id) => ({ ...finding, id })),
  },
  "no step presumes a firewall rule": {
    ...FAULTY,
    findings: [{ ...finding, fix: [{ text: "delete any firewall rule." }] }],
  },
  "no step has a placeholder for a prefix": {
    ...FAULTY,
    findings: [{ ...finding, verify: "del --prefix PREFIX" }],
  },
  "nothing is called not the cause": { ...FAULTY, verdict: "It is full, but that is not the cause." },
  "no time is 0 ms": { ...FAULTY, verdict: "It is full. A read takes 0 ms." },
  "a dry run proves no health": { ...WELL, attempt: { ...attempt, isDryRun: true } },
  "the check of the cause is the user's command": {
    ...FAILING,
    findings: [{ ...finding, isCause: true, verify: "kubectl version" }],
  },
  "a repair comes before a bypass": {
    ...FAULTY,
    findings: [{ ...finding, fix: [{ caution: "Unsafe." }, {}] }],
  },
  "a destructive step is never the headline": {
    ...FAULTY,
    verdict: "It is full. Now: restore it.",
    findings: [{ ...finding, fix: [{ destructive: true }] }],
  },
  "a step that loses data needs present evidence of a fault": {
    ...FAULTY,
    findings: [{ ...finding, isPast: true, evidence: [{}], fix: [{ losesData: true }] }],
  },
  "a warning does not begin with a step that loses data": {
    ...FAULTY,
    findings: [{ ...finding, severity: "warning", evidence: [{}], fix: [{ losesData: true }] }],
  },
  "only a dry run offers to accept a loss": { ...FAULTY, verdict: "It is full. Add --accept-loss." },
  "a bypass has a caution": {
    ...FAULTY,
    findings: [{ ...finding, fix: [{ command: `${command} --insecure-skip-tls-verify` }] }],
  },
};

for (const [rule, report] of Object.entries(BROKEN))
  test(`the checker enforces: ${rule}`, () => assert.deepEqual(brokenRules(report), [rule]));
