// One table of names goes through each command that takes, prints or stores one: as a member's name and directory, a key,
// a user and a file. What a command prints must work when it is pasted into a shell, or given to the next command.
import { mkdirSync } from "node:fs";
import { dirname, join } from "node:path";
import { escapeKey, typedKey } from "../../../src/base/key-escape.ts";
import { cairn, PROMPT, withBackup } from "../../../test/framework/backup.ts";
import { type Case, check, equal, match, type Settings, type Suite } from "../../../test/framework/case.ts";
import { makeRunDir, removeRunDir } from "../../../test/framework/paths.ts";
import { freePort } from "../../../test/framework/ports.ts";
import { mustRun } from "../../../test/framework/process/command.ts";
import { ownProgram } from "../../../test/framework/process/own-programs.ts";
import { etcdctl, Server } from "../../../test/framework/server.ts";

/** The short form takes the first two. */
const NAMES = ["-c", `it's "a" $(b) \`c\` 2`, "a|b<img src>", "é😀\\xff\\\\", "%m*;#~", "=sh"];

const namesOf = ({ quick }: Settings): string[] => (quick ? NAMES.slice(0, 2) : NAMES);
const printed = (key: string): string => escapeKey(Buffer.from(key).toString("latin1"));

async function mustCairn(...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await cairn(args, { timeoutMs: 180_000 });
  equal(code, 0, `the exit code of cairn ${args.join(" ")}\n${stdout}${stderr}`);
  return stdout;
}

/** Pastes the command with which a dry run ends. */
function applyAsPrinted(dryRun: string): Promise<string> {
  const [line] = match(dryRun, /cairn [a-z].* --apply.*$/m, "the command of the dry run");
  const env = { PATH: `${dirname(ownProgram("cairn"))}:${process.env["PATH"]}` };
  return mustRun(["bash", "-c", line], { env, timeoutMs: 180_000 });
}

async function asMembers(settings: Settings): Promise<void> {
  const dir = makeRunDir("names");
  // etcd's --initial-cluster cannot express a name with "=".
  const names = ["a b", "c", ...namesOf(settings).filter((name) => !name.includes("="))];
  const servers: Server[] = [];
  const ports = await Promise.all(names.map(async () => [await freePort(), await freePort()] as const));
  const initial = names.map((name, at) => `${name}=http://127.0.0.1:${ports[at]![1]}`).join(",");
  try {
    for (const [at, name] of names.entries()) {
      const options = { name, dataDir: join(dir, name), extra: [`--initial-cluster=${initial}`] };
      servers.push(Server.plan(settings.subject, options, ...ports[at]!));
    }
    await Promise.all(servers.map((server) => server.restart()));
    for (const server of servers.slice(2)) {
      const { name, dataDir } = server.options;
      const listed = await mustCairn("member", "clean", `--name=${name}`, `--data-dir=${dataDir}`);
      check(
        listed.includes(`data in ${dataDir}, `) && listed.includes("process"),
        `the member ${name} is not found:\n${listed}`,
      );
      await server.stop();
      check((await mustCairn("inspect", dataDir)).includes(name!), `inspect does not show the name ${name}`);
      await applyAsPrinted(
        await mustCairn("member", "remove", `--data-dir=${join(dir, "a b")}`, "--", name!),
      );
      const { members } = JSON.parse(await etcdctl(servers[0]!, "member", "list", "-w", "json"));
      check(
        !members.some((one: { name: string }) => one.name === name),
        `the printed command has not removed ${name}`,
      );
    }
  } finally {
    await Promise.all(servers.map((server) => server.kill()));
    removeRunDir(dir);
  }
}

async function asKeys(settings: Settings): Promise<void> {
  const [dir, names] = [makeRunDir("names"), namesOf(settings)];
  const folder = join(dir, ...names);
  mkdirSync(folder, { recursive: true });
  const log = join(folder, "audit.log");
  const coded = (name: string): string =>
    printed(`/${name}/`).replace(/[^\w/\\]/g, (one) => `\\x${one.charCodeAt(0).toString(16)}`);
  const quotas = names.map((name) => `${coded(name)}=20kB`).join(",");
  const extra = [`--audit-log-path=${log}`, `--prefix-quota-bytes=${quotas}`];
  const server = await Server.start(settings.subject, { dataDir: join(folder, "data"), extra });
  const endpoints = `--endpoints=${server.endpoint}`;
  const ours = (...args: string[]): Promise<string> => mustRun([ownProgram("etcdctl"), endpoints, ...args]);
  try {
    await withBackup([`--store=${join(folder, "store")}`], async (backup) => {
      backup.start([endpoints, ...PROMPT]);
      await backup.prints(/full snapshot 1 stored/);
      for (const [at, name] of names.entries()) {
        const [key, revision] = [`/${name}/k/1`, 2 + 3 * at];
        await ours("put", "--", key, name);
        await ours("del", key);
        await backup.reaches(revision + 1);
        const changes = await backup.must(["backup", "changes", `--prefix=${printed(`/${name}/`)}`]);
        const prefix = `--prefix=${match(changes, /delete "(.*)"$/m, `the deletion of ${key}`)[1]}`;
        const audit = await mustCairn("audit", log, prefix, "--deletions");
        check(
          typedKey(audit).includes(Buffer.from(key).toString("latin1")),
          `audit does not list ${key}:\n${audit}`,
        );
        await backup.must(["restore-keys", endpoints, prefix, `--revision=${revision}`, "--apply"]);
        equal(await etcdctl(server, "get", key), `${key}\n${name}\n`, "the restored key");
        await ours("user", "add", "--no-password", "--", name);
        check(
          (await etcdctl(server, "user", "list")).split("\n").includes(name),
          `the user ${name} is missing`,
        );
      }
    });
    const report = await cairn(["doctor", endpoints, "--count-keys", "--output=markdown"], {
      timeoutMs: 180_000,
    });
    const outsideCode = report.stdout.replace(/(`+).*?\1/gs, "").replace(/\\./g, "");
    check(!/<img|a\|b/.test(outsideCode), `a key has become markup:\n${report.stdout}`);
    for (const name of names) {
      const fill = () => etcdctl(server, "put", `/${name}/large`, "x".repeat(30_000)).catch(String);
      match(
        (await fill()) + (await fill()),
        /space exceeded|quota/,
        `the writes beyond the quota of /${name}/`,
      );
    }
  } finally {
    await server.kill();
    removeRunDir(dir);
  }
}

export const suite: Suite = {
  schedule: "weekly/api",
  covers: [
    "src/base/shell.ts",
    "src/base/key-escape.ts",
    "src/node/process/title.ts",
    "src/config/prefix-quotas.ts",
  ],
};
export const cases: readonly Case[] = [
  {
    name: "names: a member's name and directory stay text in every command",
    limitMs: 900_000,
    run: asMembers,
  },
  { name: "names: a key, a user and a path stay text in every command", limitMs: 900_000, run: asKeys },
];
