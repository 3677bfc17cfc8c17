// Members on real ext4, XFS and Btrfs, above a device that loses power or fails a write. Random power cuts have their
// own runner, `npm run campaign -- power-cuts`.

import { type Case, check, type Settings, type Suite } from "../../../test/framework/case.ts";
import { REAL_DISKS } from "../../../test/framework/needs.ts";
import { makeRunDir } from "../../../test/framework/paths.ts";
import { mustRun } from "../../../test/framework/process/command.ts";
import { until } from "../../../test/framework/until.ts";
import { FILE_SYSTEM_KINDS, type FileSystemKind } from "../../disks/file-system.ts";
import { inSandbox } from "../../disks/sandbox.ts";
import type { SCENARIOS } from "../../disks/scenarios.ts";

/** The short form uses only the first of the file systems. */
function diskCase(
  name: string,
  scenario: keyof typeof SCENARIOS,
  kinds: readonly FileSystemKind[] = FILE_SYSTEM_KINDS,
): Case {
  return {
    name: `real disks: ${name}`,
    longOnly: true,
    async run({ subject, quick }) {
      for (const kind of quick ? kinds.slice(0, 1) : kinds)
        await inSandbox(scenario, { kind, command: subject, dir: makeRunDir(kind) });
    },
  };
}

async function killedSandbox({ subject }: Settings): Promise<void> {
  const loopDevices = async () =>
    (await mustRun(["losetup", "--noheadings", "--raw", "--output=NAME,BACK-MAJ:MIN,BACK-FILE"])).split("\n");
  for (const kind of FILE_SYSTEM_KINDS) {
    const dir = makeRunDir(kind);
    const kill = new AbortController();
    let attached: string | undefined;
    const onLine = async (): Promise<void> => {
      attached = (await loopDevices()).find((line) => line.includes(dir));
      kill.abort();
    };
    const options = { onLine, signal: kill.signal, killSignal: "SIGKILL" } as const;
    const failure = await inSandbox("busyMember", { kind, command: subject, dir }, options).catch(String);
    check(attached !== undefined, `the sandbox had no loop device: ${failure}`);
    // The path of the backing file changes when its mount is detached.
    const identity = attached!.slice(0, attached!.lastIndexOf(" ") + 1);
    await until(
      async () => !(await loopDevices()).some((line) => line.startsWith(identity)),
      "the release of the loop device",
    );
    check(!(await mustRun(["mount"])).includes(dir), "a mount is left");
  }
}

export const suite: Suite = {
  schedule: "weekly/storage",
  needs: REAL_DISKS,
  covers: ["src/storage/", "src/member/damage/"],
};
export const cases: readonly Case[] = [
  {
    ...diskCase("a restart after a failed fsync and then a power cut lose no write", "failedFsync"),
    longOnly: false,
  },
  diskCase("a saved snapshot survives a power cut", "savedSnapshot"),
  diskCase("a member whose directory is deleted loses no acknowledged write", "deletedDirectory", ["ext4"]),
  diskCase("the doctor names a file system that has shut down", "failedDevice", ["xfs"]),
  diskCase("three members that have lost different pages come back by themselves", "differentPages", [
    "ext4",
  ]),
  diskCase("a single member with a damaged log or checkpoint comes back as printed", "singleMember", [
    "ext4",
  ]),
  diskCase("a member with a truncated log does not elect one that is behind", "truncatedLog", ["ext4"]),
  diskCase("a page that Btrfs rejects does not hide its neighbours", "badChecksum", ["btrfs"]),
  diskCase("a member starts on a full Btrfs volume, and takes writes when there is space", "fullVolume", [
    "btrfs",
  ]),
  diskCase("the rig loses a write whose flush it has ignored, and no earlier one", "ignoredFlush"),
  {
    name: "real disks: the rig leaves no mount or loop device when it is killed",
    longOnly: true,
    run: killedSandbox,
  },
];
