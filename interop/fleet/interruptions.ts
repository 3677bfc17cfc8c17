// The driver is killed, or its connection is cut, at a line of its progress. Running it again must finish the job, and
// the newest copy of the data must survive.
import { readFileSync } from "node:fs";
import { check, equal, say } from "../../test/framework/case.ts";
import { RESTORE, SWITCH, saveFrom } from "./commands.ts";
import { DATA, requireAllRun, type Server, Site } from "./site.ts";
import { underLoad } from "./witness.ts";

type Interruption = { readonly step: number; readonly kind: "kill" | "cut" };

/** A step of the driver, or of a host's command. */
const STEP = /\[\d+\/\d+\] .*\n/g;

/** Both kinds at each of `steps`, or `count` of these that are spread evenly. */
function interruptionsOf(steps: number, count: number): Interruption[] {
  const all = 2 * steps;
  return Array.from({ length: Math.min(count, all) }, (_, at) => ({
    step: Math.floor(((at + 0.5) * steps) / Math.min(count, all)),
    kind: at % 2 === 0 ? "kill" : "cut",
  }));
}

function childrenOf(pid: number): number[] {
  return readFileSync(`/proc/${pid}/task/${pid}/children`, "utf8").split(" ").filter(Boolean).map(Number);
}

/** Returns the line at which it has struck. */
async function interrupt(site: Site, command: string, { step, kind }: Interruption): Promise<string> {
  const run = site.start(command);
  let line: string | undefined;
  run.child.stdout!.on("data", () => {
    if (line !== undefined) return;
    line = run.output.match(STEP)?.[step];
    if (line === undefined) return;
    try {
      const [driver] = childrenOf(run.child.pid!);
      // The kernel closes the connection of an ssh that is killed.
      for (const pid of kind === "kill" ? [driver!] : childrenOf(driver!)) process.kill(pid, "SIGKILL");
    } catch {
      line = "after its end";
    }
  });
  await run.closed;
  return `${kind} (${(run.code ?? 2) > 1 ? "killed" : `exit ${run.code}`}) ${line?.trim() ?? "after its end"}`;
}

export function interruptedRestores(server: Server, count: number): Promise<void> {
  return Site.with(server, async (site) => {
    const [{ client, url, box }] = site.nodes as [Site["nodes"][number]];
    const has = async (key: string, at = client): Promise<boolean> =>
      (await at.kv.get(key, { timeoutMillis: 3000 })).kvs.length > 0;
    const trial = async (name: string, interruption?: Interruption): Promise<string> => {
      const [saved, later, between] = [`saved-${name}.`, `later-${name}.`, `between-${name}.`];
      await client.kv.put(saved, "");
      await site.run(saveFrom(url));
      await client.kv.put(later, later);
      const what = interruption && (await interrupt(site, RESTORE, interruption));
      // A client of the restored cluster does not wait for the operator.
      const isServing = what !== undefined && !(await has(later).catch(() => true));
      const isWritten =
        isServing && (await client.kv.put(between, "", { timeoutMillis: 3000 }).then(Boolean, () => false));
      const output = await site.run(RESTORE);
      await requireAllRun(site, server);
      for (const node of site.nodes) {
        equal(
          [await has(saved, node.client), await has(later, node.client)],
          [true, false],
          `the keys of ${node.name} after ${what}`,
        );
        check(
          !isWritten || (await has(between, node.client)),
          `the second run has restored again, after ${what}`,
        );
      }
      check(
        (await box.shell(`grep -rlF ${later} ${DATA}/member.before-restore-*`)) !== "",
        "the newest data is gone",
      );
      if (what !== undefined) say(`${what}${isWritten ? " A write in between was kept." : ""}`);
      for (const node of site.nodes) await node.box.shell(`rm -rf ${DATA}/member.*`);
      return output;
    };
    const steps = (await trial("whole")).match(STEP)!.length;
    const chosen = interruptionsOf(steps, count);
    for (const [at, interruption] of chosen.entries()) await trial(String(at), interruption);
    say(`${server}: ${chosen.length} of ${2 * steps} interruptions of a restore`);
  });
}

export function interruptedMoves(count: number): Promise<void> {
  return Site.with("etcd", async (site) => {
    const move = async (server: Server, interruption?: Interruption): Promise<Interruption[]> => {
      let [what, output] = ["", ""];
      const figures = await underLoad(site, async () => {
        if (interruption !== undefined) what = await interrupt(site, SWITCH[server], interruption);
        output = await site.run(SWITCH[server]);
      });
      await requireAllRun(site, server);
      say(`to ${server}: ${what} ${figures}`);
      for (const node of site.nodes) await node.box.shell(`rm -rf ${DATA}/member.*`);
      return interruptionsOf(output.match(STEP)!.length, count);
    };
    const [there, back] = [await move("cairn"), await move("etcd")];
    for (let at = 0; at < Math.max(there.length, back.length); at++) {
      await move("cairn", there[at]);
      await move("etcd", back[at]);
    }
  });
}
