// A member on a restricted host: without flock(1), at its PID limit, in a sandbox, and under a memory limit that changes.
import { randomBytes } from "node:crypto";
import { cpSync, readFileSync, rmSync, statSync } from "node:fs";
import {
  type Case,
  check,
  equal,
  match,
  type Settings,
  type Suite,
  withServer,
} from "../../../test/framework/case.ts";
import { withServerCgroup } from "../../../test/framework/memory-limit.ts";
import { CGROUPS, programs, ROOT } from "../../../test/framework/needs.ts";
import { makeRunDir, projectRoot, removeRunDir } from "../../../test/framework/paths.ts";
import { runCommand } from "../../../test/framework/process/command.ts";
import { realEtcd, type Server } from "../../../test/framework/server.ts";
import { until } from "../../../test/framework/until.ts";
import { failedUses, post } from "./uses.ts";

const MIB = 2 ** 20;
const MEMBER = [process.execPath, `${projectRoot}/bin/etcd`];
const WITHOUT_FLOCK = ["env", "PATH=/nonexistent", ...MEMBER];
const CONTAINER = [
  ...["unshare", "--net", "--pid", "--kill-child", "--mount-proc"],
  ...["sh", "-c", 'ip link set lo up; exec "$@"', "sh"],
];

async function oneWriter(): Promise<void> {
  const pairs = [
    [WITHOUT_FLOCK, WITHOUT_FLOCK, /in use by another process/],
    [WITHOUT_FLOCK, MEMBER, /in use by another process/],
    [MEMBER, WITHOUT_FLOCK, /install the program flock/],
    [(await realEtcd()).argv, WITHOUT_FLOCK, /without the program flock/],
  ] as const;
  for (const [first, second, refusal] of pairs)
    await withServer({ label: "first", argv: first }, {}, async (server) => {
      const inode = statSync(`${server.options.dataDir}/member`).ino;
      const options = { timeoutMs: 30_000, killSignal: "SIGKILL" } as const;
      match(
        (await runCommand([...CONTAINER, ...second, ...server.flags()], options)).stderr,
        refusal,
        "the second member",
      );
      const restore = [
        ...WITHOUT_FLOCK.slice(0, -1),
        `${projectRoot}/bin/cairn`,
        "restore",
        "--from-member",
        "--apply",
        "--only-here",
      ];
      const place = [
        `--data-dir=${server.options.dataDir}`,
        `--initial-advertise-peer-urls=${server.peerUrl}`,
        `--advertise-client-urls=${server.clientUrl}`,
      ];
      const { code, stdout, stderr } = await runCommand([...CONTAINER, ...restore, ...place], options);
      match(`${stdout}${stderr}`, /flock|in use|[Ss]top/, `a restore, which exited with ${code}`);
      equal(statSync(`${server.options.dataDir}/member`).ino, inode, "the member's directory");
      await server.kill();
      await server.restart();
    });
}

function noThread({ subject }: Settings): Promise<void> {
  return withServerCgroup("pids", subject, (command, cgroup) =>
    withServer(command, {}, async (server) => {
      cgroup.limitTasks("current");
      check((await failedUses(server)).includes("password"), "a password was hashed without a thread");
      cgroup.limitTasks("max");
      equal(await failedUses(server), [], "after the limit is gone");
    }),
  );
}

/** The namespace has an empty /proc but for the routes, and the installation and working directory are then deleted. */
async function bareHost(): Promise<void> {
  const home = makeRunDir("installation");
  for (const part of ["bin", "dist/bin", "package.json"])
    cpSync(`${projectRoot}/${part}`, `${home}/${part}`, {
      recursive: true,
      filter: (path) => !path.endsWith(".map"),
    });
  const hide = String.raw`mount -t tmpfs none /proc && mkdir /proc/net && printf 'lo\t00000000\n' > /proc/net/route`;
  const argv = [
    // The first socket of a member is the one that lists the interfaces.
    ...[
      "strace",
      "-D",
      "-o",
      `${home}/calls`,
      "-e",
      "trace=socket",
      "-e",
      "inject=socket:error=EAFNOSUPPORT:when=1",
    ],
    ...["unshare", "--mount", "sh", "-c", `cd ${home} && ${hide} && exec "$@"`, "sh"],
    ...[process.execPath, `${home}/bin/etcd`],
  ];
  await withServer({ label: "bare", argv }, {}, async (server) => {
    match(readFileSync(`${home}/calls`, "utf8"), /AF_NETLINK.*INJECTED/, "the refused call");
    rmSync(home, { recursive: true });
    equal(await failedUses(server), [], "what fails");
  }).finally(() => removeRunDir(home));
}

/** Long keys fill the index with few requests. */
async function takesKeys(server: Server): Promise<boolean> {
  const success = Array.from({ length: 100 }, () => ({
    requestPut: { key: randomBytes(4000).toString("base64") },
  }));
  const { status, text } = await post(server, "/v3/kv/txn", { success });
  check(status === 200 || text.includes("space exceeded"), `a write got ${status} ${text}`);
  return status === 200;
}

function changingLimit({ subject }: Settings): Promise<void> {
  return withServerCgroup("memory", subject, (command, cgroup) =>
    withServer(command, {}, async (server) => {
      cgroup.limitMemory(192 * MIB);
      await until(
        async () => (await server.metrics())["cairn_memory_limit_bytes"] === 192 * MIB,
        "the new limit",
        30_000,
        200,
      );
      while (await takesKeys(server));
      cgroup.limitMemory(1024 * MIB);
      await until(() => takesKeys(server), "writes to resume", 30_000, 200);
    }),
  );
}

export const suite: Suite = {
  schedule: "weekly/limits",
  needs: [ROOT, CGROUPS, ...programs("strace")],
  covers: ["src/node/host/", "src/node/process/", "src/member/directory/", "src/member/health/"],
};
export const cases: readonly Case[] = [
  {
    name: "host: a member in another container is kept out of a directory, with and without flock",
    run: oneWriter,
  },
  { name: "host: at the PID limit, only what needs a new thread fails, and it recovers", run: noThread },
  { name: "host: a member needs no interfaces, /proc, working directory or installed files", run: bareHost },
  {
    name: "host: a lowered memory limit ends in NOSPACE, and writes resume when it is raised",
    run: changingLimit,
  },
];
