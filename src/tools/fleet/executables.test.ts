// Goal: each host gets the executable of its architecture, or a message that says what is missing. Method: files that
// have only the header of one.
import assert from "node:assert/strict";
import { mkdirSync, writeFileSync } from "node:fs";
import { dirname } from "node:path";
import { test } from "node:test";
import { CAIRN_VERSION } from "../../base/version.ts";
import { temporaryDirectory } from "../../node/testing/temporary-directory.ts";
import { Executables } from "./executables.ts";

const HOST = { system: "Linux", machine: "x86_64", libc: "glibc 2.36", lacks: "" };

function executable(path: string, machine: number) {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, Buffer.from([0x7f, ...Buffer.from("ELF"), ...Array(14).fill(0), machine, 0, 0]));
  return path;
}

test("a release's folder has one for each architecture, and a file only for its own", async () => {
  const folder = temporaryDirectory();
  const amd = executable(`${folder}/linux-amd64/bin/cairn`, 62);
  const arm = executable(`${folder}/cairn-${CAIRN_VERSION}-linux-arm64/bin/cairn`, 183);
  assert.equal((await new Executables(folder).agentFor(HOST)).name, amd);
  assert.equal((await new Executables(folder).agentFor({ ...HOST, machine: "aarch64" })).name, arm);
  await assert.rejects(new Executables(arm).agentFor(HOST), /for amd64, but .* is for arm64/);
  await assert.rejects(new Executables("").agentFor(HOST), /not an executable.*npm run executable -- amd64/);
  assert.throws(() => new Executables(`${folder}/absent`), /does not exist/);
});

test("a host that cannot run any is told what it lacks", async () => {
  const rows: [object, RegExp][] = [
    [{ system: "FreeBSD" }, /runs FreeBSD/],
    [{ libc: "" }, /has no glibc/],
    [{ libc: "glibc 2.17" }, /needs glibc 2\.28/],
    [{ lacks: " libatomic.so.1" }, /apt-get install libatomic1" or "dnf install libatomic"/],
  ];
  for (const [change, error] of rows)
    await assert.rejects(new Executables("").agentFor({ ...HOST, ...change }), error);
});
