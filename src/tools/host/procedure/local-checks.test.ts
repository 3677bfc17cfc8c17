// Goal: an edited --data-dir or --wal-dir is noticed, and so is a volume that is not mounted. Method: this process opens a
// member's files, or links to them.
import assert from "node:assert/strict";
import { closeSync, mkdirSync, openSync, symlinkSync } from "node:fs";
import { dirname, join } from "node:path";
import { linuxOnly, testWith } from "../../../node/testing/other-systems.ts";
import { temporaryDirectory } from "../../../node/testing/temporary-directory.ts";
import { LOCK_NAME, logDirectory } from "../../../storage/log/files/paths.ts";
import { requireSafeSettings, requireSameDirectory } from "./local-checks.ts";
import type { LocalMember } from "./local-member.ts";

const test = testWith(linuxOnly("cairn member"));

for (const server of ["etcd", "Cairn"])
  test(`the open log of ${server} does not hide an edited --data-dir or --wal-dir`, async (t) => {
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
    const next = (dataDirectory: string, nextLog = walDirectory): LocalMember => {
      const place = { dataDirectory, walDirectory };
      const flags = { "data-dir": data, "wal-dir": walDirectory };
      const nextFlags = { "data-dir": dataDirectory, "wal-dir": nextLog };
      const settings = { ...place, kind: "unit", source: "", pid: process.pid, hostPath: String } as const;
      return {
        ...place,
        name: "a",
        peerUrls: [],
        clientUrls: [],
        service: undefined,
        settings: { ...settings, flags, nextFlags },
      };
    };
    await requireSameDirectory(next(data));
    await assert.rejects(requireSameDirectory(next(join(root, "edited"))), /next start would use .*edited/);
    await assert.rejects(requireSameDirectory(next(data, "")), /has its log in .*would use .*member\/wal/);
  });

test("no member starts or is restored behind a link to a volume that is not mounted", () => {
  const dataDirectory = temporaryDirectory();
  const place = { dataDirectory, walDirectory: "" };
  const settings = { ...place, kind: "file", source: "", flags: {}, hostPath: String } as const;
  const local = { ...place, name: "a", peerUrls: [], clientUrls: [], service: undefined, settings };
  const check = (): void => requireSafeSettings(local, "restore", (command) => ({ on: "a", command }));
  symlinkSync(join(dataDirectory, "volume"), join(dataDirectory, "member"));
  assert.throws(check, /mount its volume/);
  mkdirSync(join(dataDirectory, "volume"));
  check();
});
