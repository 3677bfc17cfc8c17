// Goal: no client can put control characters in the log line of a limit.
import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLogger } from "../../ports/logger.ts";
import { limitReporter } from "./limit-reporter.ts";

test("the log names a flow without its control characters", () => {
  const flows: unknown[] = [];
  const report = limitReporter({ ...silentLogger, warn: (_text, fields) => flows.push(fields?.["flow"]) });
  report("waiting-requests", "", { client: "c", flow: "write /r/\x9b/" });
  assert.deepEqual(flows, ["write /r/?/"]);
});
