// Where a member's data lies. etcd's hardware and tuning guides recommend a disk of its own, for all data or for the WAL.
import { appendFileSync, statfsSync } from "node:fs";
import { dirname } from "node:path";
import type { Volume } from "./installation.ts";
import type { Node } from "./node.ts";

/** The disk stays mounted here, so that it keeps its files while it is not mounted at the data directory. */
const DISK = "/mnt/.disk";
/** Less than the two WAL files that etcd allocates. */
const LITTLE_BYTES = 100 << 20;

async function plain(node: Node, directory: string): Promise<undefined> {
  await node.box.shell(`mkdir -p ${directory}`);
  node.directories = [directory];
}

async function mounted(node: Node, directory: string): Promise<undefined> {
  await node.box.shell(
    `mkdir -p ${DISK} ${directory}; mount -n -t tmpfs -o size=4g disk ${DISK}; mkdir ${DISK}/lost+found; mount -n --bind ${DISK} ${directory}`,
  );
  appendFileSync(`${node.home}/etc/fstab`, `/dev/sdb1 ${directory} ext4 defaults,nofail 0 2\n`);
  node.directories = [DISK];
}

const PLAIN: Volume = { name: "plain directory", create: plain };

/** The usual answer to a root file system that has become too small. */
export const LINKED: Volume = {
  name: "symbolic link",
  async create(node, directory) {
    await node.box.shell(`mkdir -p /mnt/data/etcd ${dirname(directory)}; ln -s /mnt/data/etcd ${directory}`);
    node.directories = ["/mnt/data/etcd"];
  },
};

export const VOLUMES: readonly Volume[] = [
  PLAIN,
  PLAIN,
  { name: "own mount", create: mounted },
  LINKED,
  {
    name: "--wal-dir",
    async create(node, directory) {
      await node.box.shell(`mkdir -p ${directory} /mnt/fast/wal`);
      node.directories = [directory, "/mnt/fast/wal"];
      return { "wal-dir": "/mnt/fast/wal" };
    },
  },
  {
    name: "nearly full",
    isUnsound: true,
    create: mounted,
    async spoil(node) {
      const resize = (size: string): Promise<string> =>
        node.box.shell(`mount -n -o remount,size=${size} ${DISK}`);
      const { blocks, bfree, bsize } = statfsSync(node.home + DISK);
      await resize(`${(blocks - bfree) * bsize + LITTLE_BYTES}`);
      return { named: /Free some space|enlarge the volume/, remove: () => resize("4g") };
    },
  },
  {
    // With nofail, a machine boots without the disk.
    name: "not mounted",
    isUnsound: true,
    appliesTo: ({ steps }) => steps.some(({ command }) => /join|set-address|--from-member/.test(command)),
    create: mounted,
    async spoil(node) {
      const directory = node.flags["data-dir"];
      await node.stop("SIGKILL");
      await node.box.shell(`umount -n ${directory}`);
      return {
        named: new RegExp(`mount ${directory}`),
        isDangerous: true,
        remove: () => node.box.shell(`mount -n --bind ${DISK} ${directory}`),
      };
    },
  },
];
