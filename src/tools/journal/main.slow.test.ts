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
  [`journal status ${URL}`, /a URL is accepted only after/],
  ["journal status me:hunter2@db", /unknown command "me:\*@db"/],
  ["journal status --journal-url host=db password=hunter2", /unknown command "password=\*"/],
  ["journal status --journal-url postgres://me:a hunter2@db", /unknown command "\*"/],
  [`journal status --journal-url ${URL}`, /127.0.0.1:1/],
  [`export out.db --kine-endpoint=${URL}`, /kine's table cannot be read/],
  ["export out.db --kine-endpoint=mysql://me:hunter2@db", /--kine-endpoint must be postgres/],
  [`export --data-dir=data ${URL}`, /a URL is accepted only after/],
  [`export out.db --data-dir= --journal-url=${URL}`, /specify one source/],
  ["export out.db --store=", /--store must not be an empty string/],
  [`export out.db --journal-url=${URL} --revision=4`, /--revision does not apply to --journal-url/],
  ["export out.db", /etcdctl snapshot save/],
  [
    `journal recover --data-dir= --accept-loss --journal-url=${URL}`,
    /--data-dir must not be an empty string/,
  ],
] as const)
  test(`cairn ${line}`, () => {
    const [node, ...program] = ownCommand("cairn");
    const { status, stdout, stderr } = spawnSync(node, [...program, ...line.split(" ")], {
      encoding: "utf8",
    });
    assert.notEqual(status, 0);
    assert.match(stderr, expected);
    assert.doesNotMatch(stdout + stderr, /hunter2/);
  });
