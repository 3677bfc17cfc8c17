// Finds the file system that contains a path, from Linux's list of mounts. Undefined on other systems.
import { readFileSync, realpathSync } from "node:fs";
import { readText } from "../read-text.ts";

export type Mount = {
  readonly mountPoint: string;
  /** ext4, xfs, tmpfs, nfs4, overlay, … */
  readonly type: string;
  readonly readOnly: boolean;
  readonly noExec?: true;
  /** Absent unless a whole block device is mounted, so that it can be mounted again by this name. */
  readonly device?: string;
};

export function mountOf(path: string): Mount | undefined {
  try {
    const real = realpathSync(path);
    return mountIn(readFileSync("/proc/self/mountinfo", "utf8"), real);
  } catch {
    return undefined;
  }
}

/** Whether the path is on a file system that hangs when its server is gone. It does not touch the path, nor follow links. */
export function isOnRemoteMount(path: string): boolean {
  return /^(nfs|cifs|smb|ceph|fuse($|\.(?!overlayfs)))/.test(
    mountIn(readText("/proc/self/mountinfo"), path)?.type ?? "",
  );
}

/**
 * Parses lines like `36 35 98:0 /root /mount/point rw,noatime master:1 - ext4 /dev/sda1 rw,errors=continue`. The
 * deepest mount point that contains the path is used. If it is listed more than once, the last entry wins.
 */
export function mountIn(table: string, path: string): Mount | undefined {
  let found: Mount | undefined;
  for (const line of table.split("\n")) {
    const [left, right] = line.split(" - ");
    const mountPoint = left
      ?.split(" ")[4]
      ?.replace(/\\(\d{3})/g, (_, octal: string) => String.fromCharCode(Number.parseInt(octal, 8)));
    if (right === undefined || mountPoint === undefined) continue;
    const holds = path === mountPoint || path.startsWith(mountPoint === "/" ? "/" : `${mountPoint}/`);
    if (!holds || (found !== undefined && mountPoint.length < found.mountPoint.length)) continue;
    const [type, device = "", options = ""] = right.split(" ");
    const [, , , root, , mountOptions] = left!.split(" ");
    // After an error, ext4 of Linux 6.15 and later says "emergency_ro" beside "rw".
    const readOnly = /,(emergency_)?ro,/.test(`,${mountOptions},${options},`);
    found = {
      mountPoint,
      type: type!,
      readOnly,
      ...(`,${mountOptions},`.includes(",noexec,") && { noExec: true }),
      ...(root === "/" && device.startsWith("/dev/") && { device }),
    };
  }
  return found;
}
