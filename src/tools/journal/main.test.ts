// Goal: no mistake on the command line prints a password, or selects the option that loses data. Method: the real
// program, without a database.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { test } from "node:test";
import { ownCommand } from "../../node/process/own-files.ts";
import { requireBuild } from "../../node/testing/project-files.ts";

requireBuild();

const URL = "postgres://me:hunter2@127.0.0.1:1/db";

for (const [line, expected] of [
  [`status ${URL}`, /a URL is accepted only after/],
  ["status me:hunter2@db", /unknown command "me:\*@db"/],
  ["status --journal-url host=db password=hunter2", /unknown command "password=\*"/],
  ["status --journal-url postgres://me:a hunter2@db", /unknown command "\*"/],
  [`status --journal-url ${URL}`, /127.0.0.1:1/],
  [`from-kine out.db --endpoint=${URL}`, /kine's table cannot be read/],
  ["from-kine out.db --endpoint=mysql://me:hunter2@db", /--endpoint must be postgres/],
  [`recover --data-dir= --accept-loss --journal-url=${URL}`, /--data-dir must not be an empty string/],
] as const)
  test(`cairn journal ${line}`, () => {
    const [node, program] = ownCommand("cairn");
    const { status, stdout, stderr } = spawnSync(node, [program, "journal", ...line.split(" ")], {
      encoding: "utf8",
    });
    assert.notEqual(status, 0);
    assert.match(stderr, expected);
    assert.doesNotMatch(stdout + stderr, /hunter2/);
  });
