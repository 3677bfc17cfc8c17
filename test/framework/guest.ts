// A virtual machine under QEMU with Debian's kernel, systemd and cgroup v2, whatever the host has. It needs no KVM and has
// no network device. Its CPU is emulated, so every program that it starts is expensive.
import { type ChildProcessWithoutNullStreams, spawn } from "node:child_process";
import { cpSync } from "node:fs";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { makeRunDir, removeRunDir } from "./paths.ts";
import { killOnExit } from "./process/children.ts";
import { buildClient, type ClientProgram } from "./process/client-program.ts";
import { mustRun } from "./process/command.ts";

const QEMU = "qemu-system-x86_64";
const SYSTEM: ClientProgram = {
  folder: "guest",
  build: "bash build.sh",
  run: [],
};
const MACHINE = [
  "-nodefaults -display none -no-reboot -m 2048",
  // The guest's clock counts instructions, so that its timeouts do not expire on a slow or busy host.
  "-accel tcg -icount shift=0,sleep=on",
  // With protection keys, V8 makes system calls that a sandbox may forbid.
  "-cpu Nehalem,+pku,+xsave,+xsaveopt",
  "-drive file=disk,format=raw,if=none,id=disk,cache=unsafe -device nvme,drive=disk,serial=1",
  "-serial file:console.log -serial stdio",
].flatMap((line) => line.split(" "));
const KERNEL_FLAGS =
  "root=/dev/nvme0n1 rootwait rw console=ttyS0 quiet panic=-1 mitigations=off cryptomgr.notests " +
  "init=/lib/systemd/systemd systemd.unit=serial-shell.service";
const DISK_LIMIT_MS = 600_000;

export class Guest {
  readonly #qemu: ChildProcessWithoutNullStreams;
  readonly #lines: AsyncIterator<string>;
  readonly #closed: Promise<unknown>;
  #errors = "";

  /** Boots a guest, runs `body`, and deletes the guest. `files` maps its paths to files or directories of the host. */
  static async boot(
    files: Readonly<Record<string, string>>,
    body: (guest: Guest) => Promise<void>,
  ): Promise<void> {
    const system = await buildClient(SYSTEM);
    const dir = makeRunDir("guest");
    const options = { cwd: dir, timeoutMs: DISK_LIMIT_MS };
    await mustRun(["cp", "-a", join(system, "root"), "root"], options);
    for (const [path, source] of Object.entries(files))
      cpSync(source, join(dir, "root", path), { recursive: true, verbatimSymlinks: true });
    await mustRun(["mkfs.ext4", "-q", "-d", "root", "disk", "16G"], options);
    const guest = new Guest(join(system, "kernel"), dir);
    try {
      await guest.#nextLine();
      await body(guest);
    } finally {
      guest.#qemu.kill("SIGKILL");
      await guest.#closed;
      removeRunDir(dir);
    }
  }

  private constructor(kernel: string, cwd: string) {
    this.#qemu = spawn(QEMU, [...MACHINE, "-kernel", kernel, "-append", KERNEL_FLAGS], { cwd });
    killOnExit(this.#qemu);
    const note = (error: unknown): void => {
      this.#errors += `${error}`;
    };
    this.#qemu.on("error", note);
    this.#qemu.stdin.on("error", note);
    this.#qemu.stderr.on("data", note);
    this.#closed = new Promise((resolve) => this.#qemu.once("close", resolve));
    this.#lines = createInterface(this.#qemu.stdout)[Symbol.asyncIterator]();
  }

  /**
   * Runs a script with `bash -e` as root, one script at a time. It may wait with `eventually COMMAND...`. The output
   * includes standard error.
   */
  async attempt(script: string): Promise<{ readonly code: number; readonly output: string }> {
    this.#qemu.stdin.write(`${Buffer.from(script).toString("base64")}\n`);
    const [code, output = ""] = (await this.#nextLine()).split(" ");
    return { code: Number(code), output: Buffer.from(output, "base64").toString().trimEnd() };
  }

  /** Like `attempt`, but returns only the output, and throws if the script fails. */
  async run(script: string): Promise<string> {
    const { code, output } = await this.attempt(script);
    if (code !== 0) throw new Error(`exit ${code} in the guest: ${script}\n${output}`);
    return output;
  }

  async #nextLine(): Promise<string> {
    const line = await this.#lines.next();
    if (line.done === true) throw new Error(`the guest has stopped; see its console.log\n${this.#errors}`);
    return line.value;
  }
}
