// Tests the unit of a trial, and the search for a drop-in. An interop case runs the trials under real systemd.
import assert from "node:assert/strict";
import { test } from "node:test";
import { temporaryDirectory } from "../../../node/testing/temporary-directory.ts";
import { MachineFiles } from "../../host/settings/machine-files.ts";
import { type Setting, serviceSettings } from "../../host/settings/units.ts";
import { dropInCommands } from "./check.ts";
import { failureText } from "./failure.ts";
import { neededRelaxations, type Relaxation, relaxationsOf } from "./relaxations.ts";
import { trialUnit } from "./trial-unit.ts";

test("a trial has the unit's sandbox, and nothing that acts on the real member", () => {
  const effects =
    "ExecStartPre ExecStart ExecStopPost RuntimeDirectory StateDirectory PIDFile FailureAction StandardOutput Restart";
  const root = temporaryDirectory({
    "/lib/systemd/system/etcd-a.service": `[Unit]\nOnFailure=real\n[Service]\nUser=%p\nEnvironment=A=%%n\n${effects.replace(/\w+ ?/g, "$&=real\n")}[Install]\nAlias=real`,
    "/etc/systemd/system/service.d/1.conf": "[Service]\nRestrictRealtime=yes",
    "/etc/systemd/system/etcd-.service.d/2.conf": "[Service]\nExecPaths=/usr\nFutureSetting=yes",
  });
  const settings = serviceSettings("etcd-a.service", new MachineFiles(root));
  const text = trialUnit({ program: "/opt/etcd", settings, variables: ["A", "ETCD_WAL_DIR"] }, "trial", 1);
  assert.doesNotMatch(text, /real/);
  assert.match(
    text,
    /^User=etcd-a\nEnvironment=A=%%n\nRestrictRealtime=yes\nExecPaths=\/usr\nFutureSetting=yes$/m,
  );
  assert.match(text, /^UnsetEnvironment=ETCD_CONFIG_FILE ETCD_WAL_DIR$/m);
});

test("the search finds exactly what is needed, for every subset", async () => {
  const all = [..."abcdefg"].map((key): Relaxation => [[key, "no"]]);
  const groups = [all.slice(0, 3), [], all.slice(3)];
  for (let bits = 1; bits < 2 ** all.length; bits++) {
    const needed = all.filter((_, at) => (bits >> at) & 1);
    assert.deepEqual(
      await neededRelaxations(groups, async (tried) => needed.every((each) => tried.includes(each))),
      needed,
    );
  }
  assert.equal(await neededRelaxations(groups, async () => false), undefined);
});

test("a filter is extended in preference to being turned off", async () => {
  const settings: Setting[] = [
    ["SystemCallFilter", "@system-service"],
    ["ProcSubset", "pid"],
  ];
  const needed = await neededRelaxations(relaxationsOf(settings, ["/opt/etcd"], []), async (tried) =>
    [/^SystemCallFilter,(pkey|$)/m, /ProcSubset,all/].every((form) => form.test(tried.join("\n"))),
  );
  assert.deepEqual(needed?.flat(), [
    ["SystemCallFilter", "pkey_alloc pkey_free pkey_mprotect"],
    ["ProcSubset", "all"],
  ]);
});

test("no relaxation starts a list or lowers a limit", () => {
  const settings: Setting[] = [
    ["SystemCallFilter", "@aio"],
    ["SystemCallFilter", ""],
    ["TasksMax", "500"],
  ];
  assert.deepEqual(relaxationsOf(settings, ["/opt/etcd"], [])[0], []);
});

test("the drop-in follows all others, and overwrites none", () => {
  assert.match(dropInCommands("etcd.service", ["override.conf"], []), /\/zz-sandbox\.conf /);
  assert.match(dropInCommands("etcd.service", ["zz-sandbox.conf"], []), /\/zz-sandbox_cairn\.conf /);
});

test("a failure names the signal, and quotes V8", () => {
  assert.equal(
    failureText(
      { ExecMainCode: "2", ExecMainStatus: "5" },
      "#\n# Fatal error in , line 0\n# Check failed: 12.\n",
    ),
    "it was killed by SIGTRAP: Check failed: 12.",
  );
});

test("a trial waits for readiness as the unit does, and drops what is bound to the real addresses and paths", () => {
  const settings: Setting[] = [
    ["Type", "simple"],
    ["Type", "notify"],
    ["IPAddressDeny", "any"],
    ["ReadWritePaths", "/a -/b /c"],
  ];
  const text = trialUnit({ program: "/etcd", settings, variables: [] }, "trial", 7);
  assert.match(
    text,
    /\[Service\]\nReadWritePaths=-\/a -\/b -\/c\nType=notify\nExecStart=\/etcd --config-file=\/run\/trial\/config.json\n/,
  );
  assert.match(text, /^StateDirectory=trial$.*^RuntimeMaxSec=7$/ms);
});

test("a relaxation exposes only the installation, and never changes the user", () => {
  const settings: Setting[] = [
    ["ProtectHome", "yes"],
    ["TasksMax", "127"],
    ["User", "etcd"],
    ["PrivateTmp", "no"],
  ];
  for (const [program, folder] of [
    ["/run/user/bin/etcd", "/run/user/bin"],
    ["/run/user/1000/bin/etcd", "/run/user/1000"],
  ]) {
    const [usual, , off] = relaxationsOf(settings, [program!], []).map((group) => group.join(" "));
    assert.equal(usual, `ProtectHome,tmpfs,BindReadOnlyPaths,${folder} TasksMax,128`);
    assert.equal(off, "TasksMax,infinity ProtectHome,no");
  }
});

test("a failure tells an exit from a lack of memory and from a member that still runs", () => {
  for (const [state, expected] of [
    [{ Result: "oom-kill", ExecMainCode: "2" }, /out of memory/],
    [{ ExecMainCode: "1", ExecMainStatus: "203" }, /could not execute/],
    [{ ExecMainCode: "1", ExecMainStatus: "2" }, /exited with code 2/],
    [{ ExecMainCode: "3", ExecMainStatus: "6" }, /SIGABRT/],
    [{ ExecMainCode: "0" }, /^slow$/],
  ] as const)
    assert.match(failureText(state, "", "slow"), expected);
});
