// Goal: a command works only on the member that the operator means, and with the settings that this member will start with.
// Method: the files of a machine in a temporary root.
import assert from "node:assert/strict";
import { chmodSync, mkdirSync } from "node:fs";
import { FlagSet } from "../../../cli/flag-set.ts";
import { linuxOnly, testWith } from "../../../node/testing/other-systems.ts";
import { temporaryDirectory } from "../../../node/testing/temporary-directory.ts";
import { findLocalMember, LOCAL_MEMBER_FLAGS } from "./local-member.ts";

const test = testWith(linuxOnly("cairn member"));
const UNITS = "/etc/systemd/system";
const URLS = "--initial-advertise-peer-urls=http://a:2380 --listen-client-urls=http://a:2379";
const unit = (words: string): string => `[Service]\nExecStart=/bin/etcd ${URLS} ${words}`;

/** Returns the data directory of the member that the flags select. */
async function find(root: string, ...words: string[]): Promise<string> {
  const flags = new FlagSet();
  for (const spec of LOCAL_MEMBER_FLAGS) flags.add(spec);
  assert.equal(flags.parse(words, undefined), undefined);
  return (await findLocalMember(flags, () => {}, false, root)).dataDirectory.slice(root.length);
}

test("the flags must select exactly one member, and must agree with its settings", async () => {
  const root = temporaryDirectory({
    [`${UNITS}/one.service`]: unit("--name=twin --data-dir=/one --wal-dir=/wal"),
    [`${UNITS}/two.service`]: unit("--name=twin --data-dir=/two"),
  });
  const one = `--data-dir=${root}/one`;
  assert.equal(await find(root, one, "--name=twin", `--wal-dir=${root}/wal`), "/one");
  await assert.rejects(find(root, "--name=twin"), /has several members/);
  await assert.rejects(find(root, "--name=stranger"), /no member named stranger was found/);
  await assert.rejects(find(root, one, "--name=stranger"), /--name is stranger, but/);
  await assert.rejects(find(root, one, `--wal-dir=${root}/other`), /--wal-dir is .*other, but/);
});

test("settings that any user can change, or that cannot be read, are not used", async () => {
  const root = temporaryDirectory({
    [`${UNITS}/one.service`]: unit("--name=one --data-dir=/one"),
    "broken.yml": "data-dir: [",
  });
  assert.equal(await find(root, `--data-dir=${root}/one`), "/one");
  chmodSync(`${root}${UNITS}/one.service`, 0o666);
  await assert.rejects(find(root, `--data-dir=${root}/one`), /settings are not trusted/);
  await assert.rejects(find(root, `--config-file=${root}/broken.yml`), /settings cannot be read/);
});

test("a relative data-dir is used only if it exists in the working directory", async (t) => {
  const root = temporaryDirectory({
    "etc/etcd.yml":
      "data-dir: data\ninitial-advertise-peer-urls: http://a:2380\nadvertise-client-urls: http://a:2379",
  });
  t.mock.method(process, "cwd", () => root);
  await assert.rejects(find(root, `--config-file=${root}/etc/etcd.yml`), /is a relative path/);
  mkdirSync(`${root}/data`);
  assert.equal(await find(root, `--config-file=${root}/etc/etcd.yml`), "/data");
});
