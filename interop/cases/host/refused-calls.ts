// Traces a serving member, then refuses each kind of system call that it has made, one at a time. The member must go on
// and recover. The calls without which Node itself gives up must be listed in install.md.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { setTimeout as delay } from "node:timers/promises";
import {
  type Case,
  check,
  equal,
  type Settings,
  type Suite,
  withServer,
} from "../../../test/framework/case.ts";
import { programs, ROOT } from "../../../test/framework/needs.ts";
import { projectRoot } from "../../../test/framework/paths.ts";
import { killOnExit } from "../../../test/framework/process/children.ts";
import type { Server, ServerCommand } from "../../../test/framework/server.ts";
import { failedUses, post } from "./uses.ts";

/** Long enough for the member's periodic work, such as reading its limits and dialing a peer. */
const TRACE_MILLIS = 2200;
/** The kernel makes the first itself, and the others have no error to return. */
const INFALLIBLE = ["restart_syscall", "exit", "rt_sigreturn", "getpid", "gettid"];
const HOST_FILE = /["<](\/(?:proc|sys|etc)\/[^">]+)/g;

/** Returns what strace has written. */
async function traced(
  server: Server,
  file: string,
  options: readonly string[],
  limitMs: number,
): Promise<string> {
  const strace = spawn("strace", ["-fy", "-s0", "-o", file, "-p", `${server.pid}`, ...options]);
  killOnExit(strace);
  const exited = once(strace, "exit");
  await Promise.race([
    exited,
    new Promise((resolve) => strace.stderr.on("data", (text) => /attached/.test(text) && resolve(0))),
  ]);
  await Promise.race([exited, Promise.all([failedUses(server, limitMs), delay(TRACE_MILLIS)])]);
  strace.kill();
  await exited;
  return readFileSync(file, "utf8");
}

/** The member has a learner that never starts, so it keeps resolving a name and connecting. */
function withMember(
  command: ServerCommand,
  body: (server: Server, file: string) => Promise<void>,
): Promise<void> {
  return withServer(command, { extra: ["--bcrypt-cost=4"] }, async (server, dir) => {
    const learner = { peerURLs: ["http://localhost:1"], isLearner: true };
    equal((await post(server, "/v3/cluster/member/add", learner)).status, 200, "adding a learner");
    await body(server, `${dir}/calls`);
    await server.kill();
  });
}

/** Maps each call to the host's files that it names. Refusing it for those alone spares the data and the clients. */
function callsIn(trace: string, dataDir: string): Map<string, Set<string>> {
  const calls = new Map<string, Set<string>>();
  for (const [line, call] of trace.matchAll(/^\d+ +(\w+)\(.*/gm)) {
    if (line.includes(dataDir) || INFALLIBLE.includes(call!)) continue;
    const files = calls.get(call!) ?? new Set();
    for (const [, path] of line.matchAll(HOST_FILE)) files.add(path!);
    calls.set(call!, files);
  }
  return calls;
}

async function outcomeOf(server: Server, trace: string): Promise<string> {
  if (!trace.includes("INJECTED")) return "not called again";
  // A connection that the fault has broken may fail one more request.
  await failedUses(server, 5000);
  const failed = await failedUses(server, 10_000);
  if (failed.length === 0) return "goes on";
  const fatal = /^.*"level":"fatal".*/m.exec(server.log())?.[0];
  if (fatal?.includes("uncaught exception") && !fatal.includes("etcd.cjs"))
    return "Node throws in its own code";
  if (fatal !== undefined) return `exits: ${fatal.slice(0, 600)}`;
  if (!server.running) return "Node aborts";
  return failed.includes("health") ? "hangs" : `does not recover: ${failed.join(", ")}`;
}

async function refuseEach({ subject }: Settings): Promise<void> {
  let [calls, tracedPid] = [new Map<string, Set<string>>(), 0];
  await withMember(subject, async (server, file) => {
    [calls, tracedPid] = [
      callsIn(await traced(server, file, [], 30_000), server.options.dataDir),
      server.pid,
    ];
  });
  check(calls.has("connect") && calls.has("mprotect"), `the trace has only ${[...calls.keys()]}`);
  const documented = /Node itself gives up:[^.]*/.exec(
    readFileSync(`${projectRoot}/docs/install.md`, "utf8"),
  )![0];
  const wrong: string[] = [];
  for (const [call, files] of [...calls].sort())
    await withMember(subject, async (server, file) => {
      const paths = [...files].flatMap((path) => ["-P", path.replace(`/${tracedPid}/`, `/${server.pid}/`)]);
      const options = [...paths, "-e", `trace=${call}`, "-e", `inject=${call}:error=EPERM`];
      const outcome = await outcomeOf(server, await traced(server, file, options, 4000));
      console.log(`        ${call}: ${outcome}`);
      const isListed = outcome.startsWith("Node") && documented.includes(`\`${call}\``);
      if (!isListed && outcome !== "goes on" && outcome !== "not called again") wrong.push(call);
    });
  equal(wrong, [], "the calls whose refusal ends the member unexpectedly");
}

export const suite: Suite = {
  schedule: "weekly/limits",
  needs: [ROOT, ...programs("strace")],
  covers: ["src/node/host/", "src/node/process/"],
};
export const cases: readonly Case[] = [
  {
    name: "refused calls: a member survives the refusal of every system call that Node survives",
    limitMs: 900_000,
    longOnly: true,
    run: refuseEach,
  },
];
