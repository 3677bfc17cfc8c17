// Goal: systemd gets READY=1 only if it has set NOTIFY_SOCKET, and a missing tool only causes an error line. Method: a
// fake systemd-notify in the PATH records its arguments.
import assert from "node:assert/strict";
import { chmodSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { silentLogger } from "../../ports/logger.ts";
import { posixOnly } from "../testing/other-systems.ts";
import { temporaryDirectory } from "../testing/temporary-directory.ts";
import { notifySystemd } from "./sd-notify.ts";

function waitForLast(environment: NodeJS.ProcessEnv): Promise<string[]> {
  return new Promise((resolve) => {
    const lines: string[] = [];
    const note = (message: string): void => {
      lines.push(message);
      if (lines.length === 2) resolve(lines);
    };
    notifySystemd({ ...silentLogger, info: note, error: note }, environment);
  });
}

test("without NOTIFY_SOCKET the notification counts as sent", async () => {
  assert.deepEqual(await waitForLast({}), ["notifying init daemon", "successfully notified init daemon"]);
});

test("with NOTIFY_SOCKET systemd-notify is called with --ready", posixOnly("/bin/sh"), async () => {
  const directory = temporaryDirectory();
  const tool = join(directory, "systemd-notify");
  writeFileSync(tool, '#!/bin/sh\necho "$NOTIFY_SOCKET $@" > "$OUT"\n');
  chmodSync(tool, 0o755);
  const out = join(directory, "out");
  const environment = { PATH: `${directory}:/bin:/usr/bin`, NOTIFY_SOCKET: "/run/notify", OUT: out };
  assert.deepEqual(await waitForLast(environment), [
    "notifying init daemon",
    "successfully notified init daemon",
  ]);
  assert.equal(readFileSync(out, "utf8"), "/run/notify --ready\n");
});

test("a missing systemd-notify causes an error line and nothing else", async () => {
  const lines = await waitForLast({ PATH: "/nonexistent", NOTIFY_SOCKET: "/run/notify" });
  assert.equal(lines[1], "failed to notify systemd for readiness");
});
