// `--ssh` for a command that is about one node, such as `member start`. It runs on the hosts in turn, as if typed there.
import { Exit, fail } from "../../cli/exit.ts";
import { wantsJson } from "../../cli/output-flag.ts";
import { type Next, withArguments } from "../host/command.ts";
import type { Line } from "../host/procedure/lines.ts";
import { Refusal } from "../host/procedure/plan.ts";
import { printNext } from "../host/procedure/result.ts";
import { type Driver, withDriver } from "./driver.ts";
import { nextOf } from "./host.ts";
import { storeHostFirst } from "./store-host.ts";

/** Any node does these for the whole cluster, so only the first host runs them. */
const ONCE = /^(member (list|remove)|restore-keys|backup)/;

export const eachCommand = withDriver(onEachHost);

export async function onEachHost(driver: Driver): Promise<void> {
  const { invocation, print, record, flagsBut, checked } = driver;
  const path = invocation.command.path().split(" ").slice(1);
  const hosts = ONCE.test(path.join(" ")) ? (await storeHostFirst(driver)).slice(0, 1) : driver.hosts;
  const flags = [...flagsBut(), ...(driver.applies ? ["--apply"] : [])];
  if (path[0] === "backup" && !wantsJson(invocation.flags)) {
    // These print no text beside their JSON.
    const { code, stdout, problem } = await hosts[0]!.look([
      ...path,
      ...withArguments(invocation.args, flags),
    ]);
    for (const line of stdout.split("\n").slice(0, -1)) print(line);
    if (code !== 0) fail(Exit.Error, `${hosts[0]!.name}: ${problem.replace(/^Error: /, "")}`);
    return;
  }
  const left: Next[] = [];
  let changed = false;
  for (const [at, host] of hosts.entries()) {
    const [file] = path[0] === "restore-keys" ? invocation.args : [];
    const args = file === undefined ? invocation.args : [await host.lend(file, print)];
    const show = ({ kind, text }: Line): void => {
      if (kind !== "next" && !/^(Error: |$)/.test(text))
        print(hosts.length === 1 ? text : `${host.name}: ${text}`);
    };
    const answer = await host.ask([...path, ...withArguments(args, flags)], show);
    changed ||= answer.changed;
    record({ ...answer, changed });
    const next = await checked(answer.next.map(nextOf));
    const rest = hosts.slice(at + 1).map(({ name }) => name);
    if (answer.error !== null)
      throw new Refusal(
        `${host.name}: ${answer.error}${rest.length > 0 ? `\nThe command has not run on ${rest.join(", ")}` : ""}`,
        ...next,
      );
    left.push(...next);
  }
  if (driver.applies && left.length === 0) print("\nDone.");
  printNext(left, driver);
}
