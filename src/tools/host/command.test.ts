// Goal: a command's words, text and JSON agree. Method: values that a shell would misread.
import assert from "node:assert/strict";
import { test } from "node:test";
import { argv, commandOn, input, withFlags } from "./command.ts";
import { nextJson } from "./procedure/result.ts";

test("a value is one word, and is quoted only in the text", () => {
  const command = commandOn("a", argv`cairn restore ${"-x y"} --gone=${"b; c"} ${["--apply"]}`);
  assert.deepEqual(nextJson(command), {
    node: "a",
    args: ["cairn", "restore", "./-x y", "--gone=b; c", "--apply"],
    text: "cairn restore './-x y' --gone='b; c' --apply",
    inputs: [],
  });
});

test("a command that needs an input has no args", () => {
  const { args, text, inputs } = nextJson(
    commandOn("a", argv`cairn member join --endpoints=${input("URL")} --name=NAME`),
  );
  assert.deepEqual([args, text, inputs], [null, "cairn member join --endpoints=URL --name=NAME", ["URL"]]);
});

test("a later flag replaces the one of its name", () => {
  assert.deepEqual(withFlags(["--a=1", "--b", "--c"], ["--b", "--a=2"]), ["--b", "--c", "--a=2"]);
});
