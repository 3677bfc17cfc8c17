// Goal: a value reaches its program unchanged, wherever it stands in a command. Method: bash runs random commands.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { test } from "node:test";
import * as fc from "fast-check";
import { brokenCommands, HOSTILE } from "../cli/testing/hostile-text.ts";
import { printable } from "./printable.ts";
import { hereDocument, recordedWords, replaceWords, sh } from "./shell.ts";

const unit = fc.constantFrom(..."'\"\\$`(){}#;&|<>*?~! \n\t\r\u001b\u007f\u009b\u202ea7né");

test("bash reads back any value, in a word, between quotes and in a substitution, and ignores it in a comment", async () => {
  await fc.assert(
    fc.property(fc.array(fc.string({ unit }), { minLength: 20 }), (values) => {
      const lines = values.map(
        (one) =>
          sh`printf '%s\\0' ${one} '${one}' "${one}" ${[recordedWords(sh`${one}`)]} "$(printf %s ${one}.)" # ${one}`,
      );
      assert.deepEqual(lines.map(printable), lines);
      assert.deepEqual(
        execFileSync("bash", { input: lines.join("\n"), encoding: "utf8" })
          .split("\0")
          .slice(0, -1),
        values.flatMap((one) => [one, one, one, one, `${one}.`]),
      );
    }),
    { numRuns: 10 },
  );
});

test("a value never becomes an option", () => {
  assert.equal(sh`rm ${"-rf"} --name=${"-a"} -- ${"-b"}`, "rm ./-rf --name=-a -- -b");
});

test("a replacement leaves quoted values alone, and no line ends a here-document", () => {
  assert.equal(
    replaceWords(sh`a ${"; a"}; a`, "a", () => sh`${"b c"}`),
    "'b c' '; a'; 'b c'",
  );
  assert.equal(hereDocument(["EOF", "a\nEOF_"]), "<<'EOF_'\nEOF\na\\nEOF_\nEOF_");
});

test("the types refuse a plain string as a part of a command, and a command as a value", () => {
  // @ts-expect-error
  assert.equal(sh`${["a b"]}`, "a b");
  // @ts-expect-error
  assert.equal(sh`${sh`a b`}`, "'a b'");
});

test("the check of printed commands notices each wrong way to quote", () => {
  const wrong = HOSTILE.flatMap((text) => [`ls ${text}`, `ls '${text}'`, `ls "${text}"`]);
  assert.deepEqual(brokenCommands([...wrong, "ls OPEN SHUT"]), [...wrong, "ls OPEN SHUT"]);
  assert.deepEqual(brokenCommands(wrong.map(recordedWords)), []);
});
