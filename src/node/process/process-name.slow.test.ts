// Goal: service scripts find a server by its command name. Method: a child process sets its name and reads it
// from /proc.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { temporaryDirectory } from "../testing/temporary-directory.ts";
import { moduleUrl } from "./module-url.ts";
import { wordsOfTitle } from "./title.ts";

const MODULE = moduleUrl("./process-name.ts", import.meta.url).href;

test("a process has the name of its command, and ps shows its whole command line", {
  skip: process.platform === "linux" ? false : "only Linux has /proc",
}, () => {
  const directory = temporaryDirectory();
  writeFileSync(
    join(directory, "etcd.mjs"),
    `import { spawnSync } from "node:child_process";
     import { readFileSync } from "node:fs";
     import { nameProcess } from ${JSON.stringify(MODULE)};
     nameProcess(process.argv.slice(1));
     const read = (name) => readFileSync("/proc/self/" + name, "latin1").replace(/[\\0\\n]+$/, "");
     const ps = spawnSync("ps", ["-ww", "-o", "args=", "-p", process.pid], { encoding: "utf8" });
     console.log(JSON.stringify([read("comm"), read("cmdline"), ps.stdout]));`,
  );
  symlinkSync("etcd.mjs", join(directory, "etcd"));
  const flags = ["--name", "a b", "--initial-advertise-peer-urls", "http://127.0.0.1:2380"];
  for (const options of [[], ["--no-warnings"]]) {
    const run = spawnSync(process.execPath, [...options, "./etcd", ...flags], {
      cwd: directory,
      encoding: "utf8",
    });
    const [name, title, shown] = JSON.parse(run.stdout || JSON.stringify(run.stderr));
    assert.deepEqual([name, wordsOfTitle(title)], ["etcd", ["./etcd", ...flags]]);
    if (shown !== null) assert.equal(shown.trim(), `./etcd ${flags.join(" ")}`);
  }
});

test("a tool shows no password in ps, and would dump no memory", {
  skip: process.platform === "linux" ? false : "only Linux has /proc",
}, () => {
  const script = join(temporaryDirectory(), "cairn.mjs");
  writeFileSync(
    script,
    `import { readFileSync } from "node:fs";
     import { runCommands } from ${JSON.stringify(moduleUrl("../../cli/run-commands.ts", import.meta.url).href)};
     await runCommands({ use: "cairn" }, []);
     console.error(readFileSync("/proc/self/cmdline", "latin1"), readFileSync("/proc/self/coredump_filter", "latin1"));`,
  );
  const flags = [
    "--user=root:secret",
    "--user",
    "root:secret",
    "--password",
    "secret",
    "--auth-jwt-token=secret",
  ];
  const { stderr } = spawnSync(process.execPath, [script, ...flags], { encoding: "utf8" });
  assert.match(stderr, /--user=root:\* --user root:\* --password \* --auth-jwt-token=\*\0* 0{8}\n/);
});
