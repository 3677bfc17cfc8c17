// A real ext4, XFS or Btrfs on a device that can lose power. After a cut it is checked and repaired with its own tools,
// and a repair is never hidden from the caller.
import { appendFileSync, mkdirSync } from "node:fs";
import { open } from "node:fs/promises";
import { join } from "node:path";
import { mustRun, runCommand } from "../../test/framework/process/command.ts";
import { until } from "../../test/framework/until.ts";
import { type Device, startDevice } from "./device.ts";

/** The repairs are tried in order, from the least destructive. */
const TOOLS = {
  ext4: {
    make: "mkfs.ext4 -qF -b 4096 -E assume_storage_prezeroed=1,nodiscard",
    check: "e2fsck -fn",
    repairs: ["e2fsck -fy", "e2fsck -fy"],
  },
  xfs: { make: "mkfs.xfs -qfK", check: "xfs_repair -fn", repairs: ["xfs_repair -f", "xfs_repair -fL"] },
  btrfs: {
    make: "mkfs.btrfs -qfK",
    check: "btrfs check",
    repairs: ["btrfs rescue zero-log", "btrfs check --repair --force --backup"],
  },
} as const;

export type FileSystemKind = keyof typeof TOOLS;
export const FILE_SYSTEM_KINDS = Object.keys(TOOLS) as FileSystemKind[];
export type Condition = "clean" | "repaired" | "unmountable";

export class FileSystem {
  readonly #kind: FileSystemKind;
  readonly path: string;
  readonly device: Device;

  private constructor(kind: FileSystemKind, path: string, device: Device) {
    this.#kind = kind;
    this.path = path;
    this.device = device;
  }

  /** Mounts a new file system on the data directory of each member of a cluster in `dir`. Call it once per sandbox. */
  static async forMembers(kind: FileSystemKind, dir: string, count: number): Promise<FileSystem[]> {
    const all: FileSystem[] = [];
    for (let number = 1; number <= count; number++)
      all.push(
        new FileSystem(kind, join(dir, `m${number}`), await startDevice(join(dir, `device${number}`))),
      );
    for (const each of all) {
      mkdirSync(each.path);
      await mustRun([...TOOLS[kind].make.split(" "), each.device.path]);
      await each.mount();
    }
    return all;
  }

  /** The kernel frees a loop device that `mount` has set up as soon as it is unmounted. */
  get #mountCommand(): string[] {
    return ["mount", "-t", this.#kind, "-o", "loop", this.device.path, this.path];
  }

  async mount(): Promise<void> {
    await mustRun(this.#mountCommand);
  }

  async unmount(): Promise<void> {
    await mustRun(["umount", this.path]);
    await this.#detached();
  }

  /** A loop device that is still attached would be reused, with its page cache. */
  async #detached(): Promise<void> {
    const isFree = async () => (await mustRun(["losetup", "--associated", this.device.path])) === "";
    await until(isFree, "the release of the loop device");
  }

  async sync(): Promise<void> {
    await mustRun(["sync", "--file-system", this.path]);
  }

  /** Takes all free space with one file, and returns its path. */
  async fill(): Promise<string> {
    const path = join(this.path, "filler");
    const file = await open(path, "a");
    for (let bytes = 2 ** 28; bytes >= 4096; bytes /= 4) {
      await this.sync();
      const grow = async () => [
        "fallocate",
        `--offset=${(await file.stat()).size}`,
        `--length=${bytes}`,
        path,
      ];
      while ((await runCommand(await grow())).code === 0);
    }
    await file.close();
    return path;
  }

  /** Boots after "power-off". No process may be using the file system. */
  async powerOn(keptShare: number, seed: number): Promise<Condition> {
    await this.unmount();
    await this.device.send({ verb: "power-on", keptShare, seed });
    let condition: Condition = "clean";
    for (const repair of TOOLS[this.#kind].repairs) {
      if (await this.#isConsistent()) break;
      await this.#succeeds([...repair.split(" "), this.device.path]);
      condition = "repaired";
    }
    return (await this.#succeeds(this.#mountCommand)) ? condition : "unmountable";
  }

  async #isConsistent(): Promise<boolean> {
    // The mount replays the journal, without which every check would fail.
    if (!(await this.#succeeds(this.#mountCommand))) {
      await this.#detached();
      return false;
    }
    await this.unmount();
    return this.#succeeds([...TOOLS[this.#kind].check.split(" "), this.device.path]);
  }

  async #succeeds(argv: readonly string[]): Promise<boolean> {
    const { code, stdout, stderr } = await runCommand(argv);
    appendFileSync(`${this.path}.fsck.log`, `$ ${argv.join(" ")}\n${stdout}${stderr}exit code ${code}\n`);
    return code === 0;
  }
}
