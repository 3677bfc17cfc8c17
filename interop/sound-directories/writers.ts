// The servers that write the directories, each with the restore command of its own version.
import { join } from "node:path";
import { debianEtcdFiles } from "../../test/framework/peers/debian-etcd.ts";
import { peer } from "../../test/framework/peers/go-programs.ts";
import { ownProgram } from "../../test/framework/process/own-programs.ts";
import { realEtcd, type ServerCommand, subject } from "../../test/framework/server.ts";

export const WRITERS = ["3.4", "3.5", "3.6", "3.7", "cairn"] as const;
export type WriterName = (typeof WRITERS)[number];

export type Writer = {
  readonly server: ServerCommand;
  /** The program that has `snapshot restore`. */
  readonly restorer: string;
  readonly flags: readonly string[];
};

const SHORT_LOG = "--snapshot-catchup-entries=3";

export async function writerOf(name: WriterName, seed: number): Promise<Writer> {
  switch (name) {
    case "3.4": {
      const programs = join(await debianEtcdFiles(), "usr/bin");
      const server = { label: "etcd-3.4", argv: [join(programs, "etcd")] };
      return { server, restorer: join(programs, "etcdctl"), flags: ["--logger=zap"] };
    }
    case "3.5": {
      // The two store their members differently.
      const server = await realEtcd(seed % 2 === 0 ? "etcd-3.5" : "etcd-3.5.16");
      return { server, restorer: await peer("etcdutl-3.5.16"), flags: [] };
    }
    case "3.6":
      return { server: await realEtcd("etcd-3.6"), restorer: await peer("etcdutl-3.6"), flags: [SHORT_LOG] };
    case "3.7":
      return { server: await realEtcd(), restorer: await peer("etcdutl"), flags: [SHORT_LOG] };
    case "cairn":
      return {
        server: await subject(""),
        restorer: ownProgram("etcdutl"),
        flags: [SHORT_LOG, "--scrub-interval=100ms"],
      };
  }
}
