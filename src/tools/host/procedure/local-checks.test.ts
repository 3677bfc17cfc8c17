// Goal: an edited --data-dir or --wal-dir is noticed, and so are a volume that is not mounted, deleted files and
// dangerous settings. Method: this process opens a member's files, or links to them.

import assert from "node:assert/strict";
import { closeSync, mkdirSync, openSync, rmSync, statSync, symlinkSync } from "node:fs";
import { dirname, join } from "node:path";
import type { FlagSet } from "../../../cli/flag-set.ts";
import { linuxOnly, testWith } from "../../../node/testing/other-systems.ts";
import { temporaryDirectory } from "../../../node/testing/temporary-directory.ts";
import { LOCK_NAME, logDirectory } from "../../../storage/log/files/paths.ts";
import { LocalNode } from "../../member/testing/local-node.ts";
import { commandOn } from "../command.ts";
import { useVirtualTime } from "../testing/virtual-time.ts";
import { requireOwnDirectories, requireSafeSettings, requireSameDirectory } from "./local-checks.ts";
import type { LocalMember } from "./local-member.ts";
import { keepDeletedFiles } from "./procedure.ts";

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
  const check = (): void => requireSafeSettings(local, "restore", (words) => commandOn("a", words));
  symlinkSync(join(dataDirectory, "volume"), join(dataDirectory, "member"));
  assert.throws(check, /mount its volume/);
  mkdirSync(join(dataDirectory, "volume"));
  check();
});

test("no member is started with settings that would replace its cluster", () => {
  const check = (value: string): void => {
    const place = { dataDirectory: temporaryDirectory(), walDirectory: "" };
    const settings = {
      ...place,
      source: "",
      flags: {},
      nextFlags: { "force-new-cluster": value },
      hostPath: String,
    };
    const local = { ...place, name: "a", settings } as unknown as LocalMember;
    requireSafeSettings(local, "restart", (words) => commandOn("a", words));
  };
  check("false");
  assert.throws(() => check("true"), /have --force-new-cluster/);
});

test("root writes where a user's settings point only if that user owns the place, or the operator repeats it", (t) => {
  t.mock.method(process as { geteuid(): number }, "geteuid", () => 0);
  const dataDirectory = temporaryDirectory();
  const check = (author: number, typed = ""): void => {
    const local = { dataDirectory, walDirectory: "", settings: { author } } as LocalMember;
    requireOwnDirectories(local, { string: () => typed } as unknown as FlagSet);
  };
  const { uid } = statSync(dataDirectory);
  check(uid);
  check(uid + 1, dataDirectory);
  assert.throws(() => check(uid + 1), /does not own that directory/);
  assert.throws(() => check(uid + 1, dirname(dataDirectory)), /does not own that directory/);
});

test("a member that runs on deleted files is stopped only by a command that may give them up, with --accept-loss", async (t) => {
  useVirtualTime(t);
  const local = new LocalNode({ own: "up", others: [] });
  local.settings = { pid: process.pid };
  const refusalOf = async (mayGiveUp: boolean, acceptsLoss: boolean): Promise<string> =>
    (await local.run((procedure) => keepDeletedFiles(procedure, mayGiveUp), { acceptsLoss })).refusal ?? "";
  const path = join(local.dataDirectory, "db");
  const file = openSync(path, "w");
  t.after(() => closeSync(file));
  assert.equal(await refusalOf(false, false), "");
  rmSync(path);
  assert.match(await refusalOf(true, false), /were deleted while it ran/);
  assert.match(await refusalOf(false, true), /were deleted while it ran/);
  assert.equal(await refusalOf(true, true), "");
});
