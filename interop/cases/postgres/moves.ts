// Helpers for the cases that move data into and out of a journal. The real etcdctl, etcdutl and etcd verify the
// results.
import { join } from "node:path";
import { equal, match } from "../../../test/framework/case.ts";
import { makeRunDir } from "../../../test/framework/paths.ts";
import { peer } from "../../../test/framework/peers/go-programs.ts";
import { mustRun, runCommand } from "../../../test/framework/process/command.ts";
import { ownProgram } from "../../../test/framework/process/own-programs.ts";
import { realEtcd, Server, type ServerCommand } from "../../../test/framework/server.ts";

/** Runs `cairn export` or a subcommand of `cairn journal` in a new directory, and checks its exit code and its output. */
export async function cairnJournal(args: readonly string[], code: number, output: RegExp): Promise<string> {
  const words = args[0] === "export" ? args : ["journal", ...args];
  const result = await runCommand([ownProgram("cairn"), ...words], { cwd: makeRunDir("journal") });
  const text = result.stdout + result.stderr;
  equal(result.code, code, `the exit code of cairn ${words.join(" ")}\n${text}`);
  match(text, output, `cairn ${words.join(" ")}`);
  return result.stdout;
}

export async function etcdctl({ clientUrl }: Pick<Server, "clientUrl">, ...args: string[]): Promise<string> {
  const timeouts = ["--dial-timeout=30s", "--command-timeout=30s"];
  return await mustRun([await peer("etcdctl"), `--endpoints=${clientUrl}`, ...timeouts, ...args]);
}

/** Runs `body` with a real etcd that serves the snapshot `file`. */
export async function withRestored<T>(
  file: string,
  body: (etcd: Server) => Promise<T>,
  command?: ServerCommand,
): Promise<T> {
  const dataDir = join(makeRunDir("restored"), "data");
  await mustRun([await peer("etcdutl"), "snapshot", "restore", file, "--data-dir", dataDir]);
  const etcd = await Server.start(command ?? (await realEtcd()), { dataDir });
  return await body(etcd).finally(() => etcd.stop());
}
