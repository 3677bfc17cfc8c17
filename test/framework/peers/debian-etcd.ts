// Debian 12's packages of etcd 3.4, which no longer builds as a Go module. They are only unpacked, because installing
// them would start a service.
import { existsSync, mkdirSync } from "node:fs";
import { join } from "node:path";
import { cacheDir } from "../paths.ts";
import { mustRun } from "../process/command.ts";

let unpacked: Promise<string> | undefined;

/** The directory that has the files of etcd-server and etcd-client. */
export function debianEtcdFiles(): Promise<string> {
  unpacked ??= unpack(join(cacheDir, "clients", "etcd-3.4"));
  return unpacked;
}

async function unpack(cwd: string): Promise<string> {
  mkdirSync(cwd, { recursive: true });
  const script =
    "apt-get download etcd-server etcd-client; dpkg -x etcd-server*.deb .; dpkg -x etcd-client*.deb .";
  if (!existsSync(join(cwd, "usr/bin/etcdctl"))) await mustRun(["sh", "-ec", script], { cwd });
  return cwd;
}
