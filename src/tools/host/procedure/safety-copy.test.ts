// Goal: the copy before a start has all of the member's files, and is made again only if they have changed.

import assert from "node:assert/strict";
import { readdirSync, readFileSync, truncateSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { sh } from "../../../base/shell.ts";
import { linuxOnly } from "../../../node/testing/other-systems.ts";
import { temporaryDirectory } from "../../../node/testing/temporary-directory.ts";
import { safetyCopySteps } from "./safety-copy.ts";

const WITHOUT = { on: "m1", command: sh`cairn member start --no-copy` };

test(
  "the data and a separate log are copied once, and not without room",
  linuxOnly("the commands"),
  async () => {
    const top = temporaryDirectory({
      "data/member/snap/db": "keys",
      "log/0-0.wal": "entries",
      "log/before-restore-1/0-0.wal": "older",
    });
    const place = { dataDirectory: join(top, "data"), walDirectory: join(top, "log") };
    const kept: string[] = [];
    await safetyCopySteps(place, WITHOUT)[0]!.run((line) =>
      kept.push(/^Kept (.*)\. To go back/.exec(line)![1]!),
    );
    assert.equal(readFileSync(join(kept[0]!, "snap/db"), "utf8"), "keys");
    assert.deepEqual(readdirSync(kept[1]!), ["0-0.wal"]);
    assert.deepEqual(safetyCopySteps(place, WITHOUT), []);

    writeFileSync(join(top, "log/0-0.wal"), "more entries");
    assert.equal(safetyCopySteps(place, WITHOUT).length, 1);
    // A sparse file, which is larger than the free space of the disk.
    truncateSync(join(top, "data/member/snap/db"), 15 * 2 ** 40);
    assert.throws(() => safetyCopySteps(place, WITHOUT), { message: /no room for a copy/, next: [WITHOUT] });
  },
);
