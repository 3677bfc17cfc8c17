// Three members that were started by hand on one machine have the same gap in their logs. Every command that the doctor
// and the "Next" lines print must succeed exactly as printed.
import { readFileSync, writeFileSync } from "node:fs";
import { join, relative } from "node:path";
import { ServiceClient } from "../../../src/client/services/service-client.ts";
import { followLines, nextLines } from "../../../src/tools/lab/follower.ts";
import { type Case, check, equal, match, type Suite } from "../../../test/framework/case.ts";
import type { Cluster } from "../../../test/framework/cluster.ts";
import { times, withCluster } from "../../../test/framework/cluster-case.ts";
import { runCommand } from "../../../test/framework/process/command.ts";
import { ownProgram } from "../../../test/framework/process/own-programs.ts";
import { until } from "../../../test/framework/until.ts";

const LIMIT_MILLIS = 300_000;

function cairn(...args: string[]): ReturnType<typeof runCommand> {
  return runCommand([ownProgram("cairn"), ...args], { timeoutMs: LIMIT_MILLIS });
}

/** Returns the output of the command, and of all that follow from it. */
async function follow(cluster: Cluster, on: string, command: string): Promise<string> {
  let text = "";
  const ending = await followLines([{ on, command }], {
    async type({ on, command }) {
      if (command.startsWith("start the member")) {
        await cluster.member(on).server.kill();
        await cluster.member(on).server.restart();
      }
      if (!command.startsWith("cairn ")) return undefined;
      const { code, stdout, stderr } = await cairn(...command.split(" ").slice(1));
      equal(code, 0, `${command}\n${stdout}${stderr}`);
      match(stdout, RegExp(`^Member ${on}:`), command);
      text += stdout;
      return { code, output: stdout };
    },
    read: ({ output }) => nextLines(output).filter(({ on }) => /^m\d$/.test(on)),
  });
  check(ending !== "no end", "the Next lines do not come to an end");
  return text;
}

async function salvage(cluster: Cluster): Promise<void> {
  const servers = cluster.members.map(({ server }) => server);
  const client = new ServiceClient({ endpoints: [servers[0]!.clientUrl] });
  for (const [at, key] of [..."abcdefa"].entries()) await client.kv.put(key, `<value ${at}>`);
  client.close();
  await cluster.equalHashes();
  await Promise.all(servers.map((server) => server.kill()));
  for (const server of servers) {
    const path = join(server.options.dataDir, "member/cairn/0000000001.segment");
    const bytes = readFileSync(path);
    // m2 keeps the most, and needs --only-here because its name is not the first.
    const from = bytes.indexOf(server === servers[1] ? "<value 2>" : "<value 1>");
    writeFileSync(path, bytes.fill(0, from, bytes.indexOf("<value 3>")));
  }
  const directory = relative(process.cwd(), servers[0]!.options.dataDir);
  const doctor = async (): Promise<string> => {
    const { stdout } = await cairn("doctor", `--data-dir=${directory}`, "--output=json", "--timeout=2s");
    check(!/:2379\b|overloaded or hangs/.test(stdout), `misleading advice:\n${stdout}`);
    return stdout;
  };
  await doctor();
  for (const server of servers) server.spawn();
  await until(async () => servers[0]!.log().includes('"not-compared":[]'), "the comparison", LIMIT_MILLIS);
  let text = "";
  for (const { on, command } of JSON.parse(await doctor()).findings[0].fix)
    text += await follow(cluster, on, command);
  match(
    text,
    /key {2}a \(it returns to its value.*key {2}f \(it will not exist\)\nUnknown /s,
    "the lost keys",
  );
  match(text, /^ {2}cairn restore .*--keep-later-writes$/m, "the way to lose less");
  match(text, /^Lost: .*m3 is damaged.*up to revision 2, is contained/m, "the comparison");
  await cluster.equalHashes();
}

export const suite: Suite = {
  schedule: "weekly/storage",
  covers: ["src/member/damage/", "src/tools/export/", "docs/corrupt-data.md"],
};
export const cases: readonly Case[] = [
  {
    name: "salvage: the commands for three members on one machine work as printed",
    limitMs: LIMIT_MILLIS,
    longOnly: true,
    run: ({ subject }) => withCluster(times(3, subject), salvage),
  },
];
