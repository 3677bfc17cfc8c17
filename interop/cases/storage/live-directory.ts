// Does to the directories of running members what kubeadm does: a reset empties them, and an upgrade copies them. The way
// back uses only the commands that the members print.
import { readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { type Case, equal, match, type Settings, type Suite } from "../../../test/framework/case.ts";
import { times, withCluster } from "../../../test/framework/cluster-case.ts";
import { mustRun, runCommand } from "../../../test/framework/process/command.ts";
import { ownProgram } from "../../../test/framework/process/own-programs.ts";
import type { Server } from "../../../test/framework/server.ts";
import { until } from "../../../test/framework/until.ts";
import { judgeAll, killAll, writeRange } from "../../disks/members.ts";
import { Operator } from "../../disks/operator.ts";

function withServers(
  { subject }: Settings,
  count: number,
  body: (servers: Server[]) => Promise<void>,
): Promise<void> {
  return withCluster(times(count, subject), async ({ members }) => {
    const servers = members.map(({ server }) => server);
    await writeRange(servers[0]!, 0, 20);
    await judgeAll(servers, { durable: 20, attempted: 20 });
    await body(servers);
  });
}

/** Returns the arguments of the command that the member logs. */
async function empty(server: Server): Promise<string> {
  const from = server.log().length;
  const command = () => /cairn (member repair-directory \S+ --apply)/.exec(server.log().slice(from))?.[1];
  rmSync(join(server.options.dataDir, "member"), { recursive: true, maxRetries: 3 });
  await until(() => command() !== undefined, "the member's advice");
  return command()!;
}

async function emptied(servers: readonly Server[]): Promise<void> {
  const first = servers[0]!;
  const commands = await Promise.all(servers.map(empty));
  await mustRun([
    ownProgram("etcdctl"),
    `--endpoints=${first.clientUrl}`,
    "snapshot",
    "save",
    `${first.options.dataDir}.db`,
  ]);
  for (const command of commands) await mustRun([ownProgram("cairn"), ...command.split(" ")]);
  for (const server of servers) await until(() => server.log().includes("resuming writes"), "the new files");
  await writeRange(first, 20, 30);
  await killAll(servers);
  await Promise.all(servers.map((server) => server.restart()));
  await judgeAll(servers, { durable: 30, attempted: 30 });
  for (const server of servers) {
    await empty(server);
    await server.stop();
    equal(readdirSync(server.options.dataDir), [], "the directory after a reset");
  }
}

/** In the order of their names, the segments come before the flush mark and the manifest. */
async function copied(servers: readonly Server[]): Promise<void> {
  const segments = servers
    .map(({ options }) => join(options.dataDir, "member/cairn"))
    .flatMap((log) => readdirSync(log).map((name) => join(log, name)))
    .filter((path) => path.endsWith(".segment"))
    .map((path) => ({ path, bytes: readFileSync(path) }));
  const first = servers[0]!;
  await writeRange(first, 20, 25);
  await judgeAll(servers, { durable: 25, attempted: 25 });
  await killAll(servers);
  // With its earlier header too, a single member's segment would be a sound copy, which starts.
  for (const { path, bytes } of segments) writeFileSync(path, bytes.fill(readFileSync(path), 0, 64));
  const { stdout } = await runCommand([ownProgram("cairn"), "inspect", first.options.dataDir]);
  match(
    stdout,
    servers.length === 1 ? /next start +is refused/ : /next start +sets the log aside/,
    "inspect",
  );
  const operator = new Operator(dirname(first.options.dataDir), servers);
  await operator.bringBack();
  match(operator.commands[0] ?? "", /^cairn restore --from-member/, "the first command");
  await judgeAll(servers, { durable: 20, attempted: 25 });
}

export const suite: Suite = {
  schedule: "weekly/storage",
  covers: ["src/member/damage/", "src/member/directory/"],
};
export const cases: readonly Case[] = [1, 3].flatMap((count) => [
  {
    name: `self-repair: in a cluster of ${count}, an emptied directory is filled only by the printed command`,
    longOnly: count > 1,
    run: (settings: Settings) => withServers(settings, count, emptied),
  },
  {
    name: `salvage: in a cluster of ${count}, live copies that lack writes come back by the printed command`,
    longOnly: true,
    run: (settings: Settings) => withServers(settings, count, copied),
  },
]);
