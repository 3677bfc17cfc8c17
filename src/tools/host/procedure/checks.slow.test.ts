// Goal: no text from another member can change a command that a check prints. Method: put hostile text into each string of
// a survey, and let bash parse the commands.

import assert from "node:assert/strict";
import { test } from "node:test";
import { brokenCommands, HOSTILE, stringsIn, withHostile } from "../../../cli/testing/hostile-text.ts";
import { reportedSalvageCommand, salvageCommand } from "../../../member/membership/advice.ts";
import * as checks from "./checks.ts";
import { needsOf } from "./surroundings.ts";
import { A, ABANDONED, caller, peer } from "./testing/surveys.ts";

test("nothing that other members report changes the structure of the next command", () => {
  const seen = {
    local: caller().local,
    others: [peer("b", "serving"), ABANDONED, peer("c", "stopped", { isLearner: true })],
  };
  const commands = [...stringsIn(seen).keys()].flatMap((string) =>
    HOSTILE.flatMap((hostile) => {
      const { local, others } = withHostile(seen, string, hostile);
      const own = { ...caller(), local };
      const refusal = checks.checkNoSplit(own, others, { condition: "empty" });
      return [...(refusal?.next ?? []), ...needsOf(own, others), ...needsOf(own, others.slice(1))]
        .map(({ command }) => command)
        .filter((command) => command.includes("OPEN"));
    }),
  );
  assert.ok(commands.length >= 6);
  assert.deepEqual(brokenCommands(commands), []);
});

test("a restore that another member suggests can describe that member, and nothing more", () => {
  for (const name of ["a", ...HOSTILE]) {
    const command = salvageCommand({ ...A, name, dataDirectory: name, walDirectory: "" });
    assert.equal(reportedSalvageCommand(command), command);
    for (const more of [" --stop-command=evil", " '--apply'", ";evil", "$(evil)", "\nevil"])
      assert.equal(reportedSalvageCommand(command + more), undefined, more);
  }
});
