// Runs the tests of the cgroup module on this host, and in a guest with cgroup v2. Many cases rely on that module's
// limits, and would pass without testing anything if a limit had no effect.
import { closeSync, openSync, truncateSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type Case, equal, match, type Suite } from "../../../test/framework/case.ts";
import { Guest } from "../../../test/framework/guest.ts";
import { CGROUPS, GUEST, LOOP_DEVICES, programs } from "../../../test/framework/needs.ts";
import { makeRunDir, projectRoot, removeRunDir } from "../../../test/framework/paths.ts";
import { mustRun, runCommand } from "../../../test/framework/process/command.ts";

const TESTS = "dist/test/framework/cgroup-tests.js";
const REPORTER = "--test-reporter=tap";
/** The tests, and what they import. */
const GUEST_FILES = ["package.json", "dist/test/framework", "dist/src/base", "dist/src/node"];
const LIMIT_MILLIS = 3_600_000;

function expectPassed(where: string, code: number, output: string): void {
  equal(code, 0, `the exit code of the tests ${where}, after\n${output}\n`);
  console.log(`        ${where}: ${match(output, /^# pass ([1-9]\d*)$/m, "the summary")[1]} tests passed`);
}

async function onHost(): Promise<void> {
  const dir = makeRunDir("cgroups");
  const image = join(dir, "disk");
  writeFileSync(image, "");
  truncateSync(image, 64 * 2 ** 20);
  const disk = (await mustRun(["losetup", "--find", "--show", image])).trim();
  // The kernel defers the detaching until the last descriptor is closed, so even a killed run leaves no device.
  const descriptor = openSync(disk, "r");
  try {
    await mustRun(["losetup", "--detach", disk]);
    const argv = [process.execPath, REPORTER, join(projectRoot, TESTS), disk];
    const { code, stdout, stderr } = await runCommand(argv, { timeoutMs: LIMIT_MILLIS });
    expectPassed("on the host", code, stdout + stderr);
  } finally {
    closeSync(descriptor);
    removeRunDir(dir);
  }
}

function inGuest(): Promise<void> {
  const files = {
    "/usr/bin/node": process.execPath,
    ...Object.fromEntries(GUEST_FILES.map((path) => [`/opt/cairn/${path}`, join(projectRoot, path)])),
  };
  const tests = `node ${REPORTER} /opt/cairn/${TESTS} /dev/nvme0n1`;
  // The root of a container's cgroup namespace has processes, unlike every other parent.
  const inContainer = `mkdir /sys/fs/cgroup/container; echo $$ > /sys/fs/cgroup/container/cgroup.procs
    unshare --cgroup --mount sh -ec 'umount /sys/fs/cgroup; mount -t cgroup2 none /sys/fs/cgroup; exec ${tests}'`;
  return Guest.boot(files, async (guest) => {
    equal(await guest.run("stat -f -c %T /sys/fs/cgroup"), "cgroup2fs", "the guest's cgroups");
    await guest.run("fallocate -l 128M /swap; chmod 600 /swap; mkswap /swap; swapon /swap");
    for (const [where, script] of Object.entries({ "under systemd": tests, "in a container": inContainer })) {
      const { code, output } = await guest.attempt(script);
      expectPassed(where, code, output);
    }
    equal(await guest.run("find /sys/fs/cgroup -name 'cairn-*'"), "", "the cgroups that are left");
  });
}

export const suite: Suite = {
  schedule: "weekly/limits",
  covers: ["test/framework/cgroup.ts", "test/framework/cgroup-tests.ts"],
};
export const cases: readonly Case[] = [
  {
    name: "host: the cgroups of the tests limit CPU time, memory, reads and tasks, and are removed",
    limitMs: LIMIT_MILLIS,
    needs: [CGROUPS, LOOP_DEVICES, ...programs("taskset")],
    run: onHost,
  },
  {
    name: "guest: the cgroups of the tests also work with cgroup v2, with swap and in a container",
    longOnly: true,
    limitMs: LIMIT_MILLIS,
    needs: GUEST,
    schedule: "weekly/release",
    run: inGuest,
  },
];
