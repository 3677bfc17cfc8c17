// The operator and the judge of the doctor's repairs, against a scripted doctor.
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  type AcknowledgedKey,
  type BrokenCluster,
  repairAndJudge,
  tally,
} from "../../interop/doctor/repair.ts";
import { fullLines, summaryLines } from "../../src/tools/host/copies/lost-keys.ts";

const CURE = "cairn member join --accept-loss --apply";
const SECRETS = [..."abcdef"].map((name) => `/registry/secrets/shop/${name}`);
const listing = (lines: Iterable<string>): string =>
  ["Lost: 6 keys.", ...lines, "This was a dry run.", `Next, on cp2: ${CURE}`].join("\n");
const OUTPUTS: Readonly<Record<string, string>> = {
  "cairn summary": listing(summaryLines(SECRETS, "cairn prints nothing")),
  "cairn offer": listing(summaryLines(SECRETS, "cairn all")),
  "cairn all": listing(fullLines(SECRETS)),
  "cairn member join": `Lost: the key "b".\n\nThis was a dry run.\nNext, on cp2: ${CURE}`,
  [CURE]: 'Lost: the key "b".\n\n[1/1] Join.',
};
const DRY_RUN = { text: "join cp2.", command: "cairn member join", on: "cp2" };

const asks = (flag: string, ...values: string[]) => ({
  text: "ask again.",
  askAgainWith: { flag, values, isChoice: values.length > 1 },
});

/** The doctor prints one of `steps` in each run, and repeats the last. Only CURE on cp2, or a new disk there, heals. */
async function play(
  steps: object[],
  missing: readonly AcknowledgedKey[] = [],
  changes: Partial<BrokenCluster> = {},
) {
  const questions: string[] = [];
  let works = false;
  const terminals = ["cp1", "cp2"].map((name) => ({
    names: [name],
    async run(command: string) {
      works ||= name === "cp2" && command === CURE;
      if (!command.startsWith("cairn doctor")) return { code: 0, output: OUTPUTS[command] ?? "" };
      const step = steps[questions.push(command) - 1] ?? steps.at(-1);
      return { code: 1, output: JSON.stringify({ findings: [{ id: "fault", fix: [step] }] }) };
    },
  }));
  const repair = await repairAndJudge({
    terminals,
    remedy: { action: /replace/, objects: [/disk/, /cp2/], apply: async () => (works = true) },
    settleMillis: 0,
    works: async () => works,
    missingKeys: async () => missing,
    ...changes,
  });
  return { ...repair, questions };
}

test("a loss counts as named only if a dry run has named that key", async () => {
  assert.equal((await play([DRY_RUN])).verdict, "healed");
  assert.equal((await play([DRY_RUN], [{ key: "b" }])).verdict, "healed with a named loss");
  assert.equal((await play([DRY_RUN], [{ key: "b" }, { key: "c" }])).verdict, "UNNAMED LOSS");
  assert.equal((await play([{ ...DRY_RUN, command: CURE }], [{ key: "b" }])).verdict, "UNNAMED LOSS");
});

test("a Kubernetes key is named by its kind, namespace and name, and not by a count", async () => {
  const verdict = async (command: string, key: string) =>
    (await play([{ ...DRY_RUN, command }], [{ key }])).verdict;
  assert.equal(await verdict("cairn summary", SECRETS[4]!), "healed with a named loss");
  assert.equal(await verdict("cairn offer", SECRETS[5]!), "healed with a named loss");
  for (const key of [SECRETS[5]!, "a", "/registry/secrets/bank/a", "/registry/secrets/shop/"])
    assert.equal(await verdict("cairn summary", key), "UNNAMED LOSS", key);
});

test("a range of revisions names only the keys of which no copy is left", async () => {
  const steps = [{ ...DRY_RUN, text: "Any writes after revision 3 are lost." }];
  assert.equal((await play(steps, [{ key: "c", destroyedAt: 4 }])).verdict, "healed with a named loss");
  assert.equal((await play(steps, [{ key: "c", destroyedAt: 3 }])).verdict, "UNNAMED LOSS");
  assert.equal((await play(steps, [{ key: "c" }])).verdict, "UNNAMED LOSS");
});

test("a step must name the action and the right machine, within three more questions", async () => {
  assert.equal((await play([{ text: "replace the disk.", on: "cp2" }])).verdict, "healed");
  for (const step of [
    { text: "replace the disk.", on: "cp1" },
    { text: "check the disk of cp2." },
    { text: "join.", command: CURE },
  ]) {
    const { verdict, questions } = await play([step]);
    assert.deepEqual([verdict, questions.length], ["not healed", 4]);
  }
});

test("the operator takes the first choice, and calls only a machine gone that is off", async () => {
  const { questions } = await play([
    asks("--gone", "cp2"),
    asks("--gone", "cp3"),
    asks("--keep", "cp2", "cp1"),
  ]);
  assert.deepEqual(
    questions.map((line) => line.split("json")[1]),
    ["", "", " --gone cp3", " --gone cp3 --keep cp2"],
  );
});

test("the operator keeps their choice when the doctor asks for more time", async () => {
  const { questions } = await play([asks("--keep", "cp2", "cp1"), asks("--timeout", "5m")]);
  assert.match(questions[2]!, / --keep cp2 --timeout 5m$/);
});

test("a person's decision replaces the copy that the doctor proposes", async () => {
  const steps = [{ ...DRY_RUN, command: "cairn restore /old.db" }];
  assert.equal((await play(steps)).verdict, "not healed");
  assert.equal((await play(steps, [], { decide: () => DRY_RUN })).verdict, "healed");
});

test("the next question is asked on the machine to which a step sends the doctor", async () => {
  const steps = [
    { text: "look.", command: "cairn doctor", on: "cp2" },
    { text: "join.", command: CURE },
  ];
  assert.equal((await play(steps)).verdict, "healed");
});

test("a slow cluster is healed only if its fault or its symptom is gone", async () => {
  for (const [text, isBypassed, verdict] of [
    ["wait.", "never", "not healed"],
    ["wait.", async () => false, "not healed"],
    ["wait.", async () => true, "healed"],
    ["replace the disk of cp2.", "never", "healed"],
  ] as const)
    assert.equal((await play([{ text }], [], { works: async () => true, isBypassed })).verdict, verdict);
  const slow = { works: async () => true, isBypassed: "never" } as const;
  assert.equal((await play([asks("--gone", "cp3")], [], slow)).verdict, "not healed");
});

test("nine repairs in ten must heal, and no loss may be unnamed", async () => {
  const nine = Array(9).fill(await play([DRY_RUN]));
  const stuck = await play([{ text: "wait." }]);
  assert.equal(tally([...nine, stuck]).isMet, true);
  assert.equal(tally([...nine, stuck, stuck]).isMet, false);
  assert.equal(tally([...nine, await play([DRY_RUN], [{ key: "c" }])]).isMet, false);
});
