// Goal: an edited --data-dir is noticed, also if the member has a --wal-dir. Method: this process opens a member's files.
import assert from "node:assert/strict";
import { closeSync, mkdirSync, openSync } from "node:fs";
import { dirname, join } from "node:path";
import { linuxOnly, testWith } from "../../../node/testing/other-systems.ts";
import { temporaryDirectory } from "../../../node/testing/temporary-directory.ts";
import { LOCK_NAME, logDirectory } from "../../../storage/log/files/paths.ts";
import { requireSameDirectory } from "./local-checks.ts";
import type { LocalMember } from "./local-member.ts";

const test = testWith(linuxOnly("cairn member"));

for (const server of ["etcd", "Cairn"])
  test(`the open log of ${server} does not hide an edited --data-dir`, async (t) => {
    const root = temporaryDirectory();
    const [data, walDirectory] = [join(root, "data"), join(root, "wal")];
    const files =
      server === "etcd"
        ? [`${data}/member/snap/db`, `${walDirectory}/0.wal`]
        : [join(logDirectory(data, walDirectory), LOCK_NAME)];
    for (const path of files) {
      mkdirSync(dirname(path), { recursive: true });
      const file = openSync(path, "w");
      t.after(() => closeSync(file));
    }
    const next = (dataDirectory: string): LocalMember => {
      const place = { dataDirectory, walDirectory };
      const [flags, nextFlags] = [data, dataDirectory].map((path) => ({
        "data-dir": path,
        "wal-dir": walDirectory,
      }));
      const settings = { ...place, kind: "unit", source: "", pid: process.pid, hostPath: String } as const;
      return {
        ...place,
        name: "a",
        peerUrls: [],
        clientUrls: [],
        service: undefined,
        settings: { ...settings, flags: flags!, nextFlags: nextFlags! },
      };
    };
    await requireSameDirectory(next(data));
    await assert.rejects(requireSameDirectory(next(join(root, "edited"))), /next start would use .*edited/);
  });
