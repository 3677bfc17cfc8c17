// Goal: a user who owns the member's configuration file cannot direct root to a directory or a key of root's, and sound
// settings keep working. Method: real files of another user.
import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { rootOnly, testWith } from "../../../node/testing/other-systems.ts";
import { projectFile } from "../../../node/testing/project-files.ts";
import { clientFilesOf } from "./client-access.ts";
import { settingsOfCommand } from "./discovery.ts";

const test = testWith(rootOnly("files of another user"));
const USER = 61001;
const CAIRN = projectFile("bin/cairn");

/** `home` and the configuration file in it belong to the user, and `etc` to root. */
function machine(t: TestContext) {
  const etc = fs.mkdtempSync(join(tmpdir(), "cairn-chosen-"));
  t.after(() => fs.rmSync(etc, { recursive: true }));
  const home = join(etc, "home");
  fs.chmodSync(etc, 0o755);
  fs.mkdirSync(home);
  fs.chownSync(home, USER, USER);
  const configure = (settings: object): string => {
    const urls = {
      "advertise-client-urls": "https://127.0.0.1:1",
      "initial-advertise-peer-urls": "http://127.0.0.1:2",
    };
    fs.writeFileSync(
      join(home, "etcd.yml"),
      JSON.stringify({ "data-dir": join(home, "data"), ...urls, ...settings }),
    );
    return `--config-file=${join(home, "etcd.yml")}`;
  };
  return { etc, home, configure };
}

test("a directory that the author of the flags does not own must be confirmed", (t) => {
  const { etc, home, configure } = machine(t);
  const errorOf = (...args: string[]): string =>
    spawnSync(CAIRN, ["member", "join", ...args], { encoding: "utf8" }).stderr;
  const elsewhere = join(etc, "a.service.d");
  for (const flag of ["data-dir", "wal-dir"]) {
    const config = configure({ [flag]: elsewhere });
    assert.match(errorOf(config), new RegExp(`user ${USER} controls .* confirm it with --${flag}`));
    assert.match(errorOf(config, `--${flag}=${elsewhere}`), /no other member is known/);
  }
  assert.match(
    errorOf(configure({ "wal-dir": `${home}/absent/../../a.service.d` })),
    /confirm it with --wal-dir/,
  );
  assert.match(errorOf(configure({ "wal-dir": join(home, "new/wal") })), /no other member is known/);
});

test("a key of root's is used only beside the user's own, in a directory of root's", async (t) => {
  const { etc, home, configure } = machine(t);
  for (const words of ["create-ca", "issue client", "issue m1 --hosts=127.0.0.1"])
    execFileSync(CAIRN, ["cert", ...words.split(" "), `--dir=${etc}`]);
  const keyUsedFor = async (key: string): Promise<string> => {
    const config = configure({
      "client-transport-security": { "cert-file": join(etc, "m1.crt"), "key-file": key },
    });
    return clientFilesOf(await settingsOfCommand("a test", [config], {}), "").key;
  };
  fs.chownSync(join(etc, "m1.key"), USER, USER);
  assert.equal(await keyUsedFor(join(etc, "client.key")), "");
  assert.equal(await keyUsedFor(join(home, "own.key")), join(home, "own.key"));
  assert.equal(await keyUsedFor(join(etc, "m1.key")), join(etc, "client.key"));
});
