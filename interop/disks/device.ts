// Controls interop/go/disk, a disk in memory that can lose power or fail a write. It must only be used in the
// namespaces of sandbox.ts, which remove its process and its mount.
import { spawn } from "node:child_process";
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { peer } from "../../test/framework/peers/go-programs.ts";

type DeviceCommand =
  /** A flush returns at once, but takes effect only this much later. */
  | { readonly verb: "delay-flushes"; readonly millis: number }
  | { readonly verb: "fail-one-write"; readonly containing: string }
  | { readonly verb: "fail-writes" | "accept-writes" | "power-off" }
  /** Each sector that was in the cache has reached the medium with the probability `keptShare`. */
  | { readonly verb: "power-on"; readonly keptShare: number; readonly seed: number };

export type Device = {
  /** The file to mount through a loop device. */
  readonly path: string;
  send(command: DeviceCommand): Promise<void>;
};

/**
 * The last process of a mount namespace unmounts its file systems as it exits. If that were the device's process, it
 * would wait for itself forever, so it moves to a namespace of its own.
 */
const SERVE = `exec 3<>/dev/fuse
mount --internal-only -t fuse -o fd=3,rootmode=40000,user_id=0,group_id=0 disk "$0"
exec unshare --mount "$1"`;

/** All devices must be started before the first is mounted, or their namespaces would keep that mount alive. */
export async function startDevice(directory: string): Promise<Device> {
  mkdirSync(directory);
  const child = spawn("sh", ["-ec", SERVE, directory, await peer("disk")], {
    stdio: ["pipe", "pipe", "inherit"],
  });
  const confirmations = createInterface(child.stdout)[Symbol.asyncIterator]();
  const send = async (command: DeviceCommand): Promise<void> => {
    child.stdin.write(JSON.stringify(command));
    if ((await confirmations.next()).done) throw new Error(`the device in ${directory} has exited`);
  };
  await send({ verb: "accept-writes" });
  return { path: join(directory, "disk"), send };
}
