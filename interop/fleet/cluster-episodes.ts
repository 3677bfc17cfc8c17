// The procedures that the campaign draws on a site of five hosts which `cairn cluster` sets up. An episode ends with three
// to five members that serve, one backup, and a repeated command that changes nothing.
import { readFileSync } from "node:fs";
import { match } from "../../test/framework/case.ts";
import { BROKEN, CREATE, requireNoChange, requireSound, useCreated } from "./cluster-commands.ts";
import { perform, pick, type Stage } from "./episodes.ts";
import { ownExecutable } from "./executable.ts";
import type { Site } from "./site.ts";

export const HOSTS = ["cp1", "cp2", "cp3", "cp4", "cp5"];

const membersOf = ({ nodes }: Site): string[] => nodes.map(({ name }) => name);
const sparesOf = (site: Site): string[] => HOSTS.filter((name) => !membersOf(site).includes(name));

export async function create(stage: Omit<Stage, "witness">): Promise<void> {
  await perform(stage, CREATE, 11);
  useCreated(stage.site);
  await requireSound(stage.site);
  await requireNoChange(stage.site, CREATE);
}

/** Operators name the hosts in any order, and may include the one that goes. */
async function change(stage: Stage, words: string, lines: number, going = "", coming = ""): Promise<void> {
  const { site, random, note } = stage;
  const staying = membersOf(site).filter((name) => name !== going);
  const named = random.once(2) ? staying : membersOf(site);
  const at = random.below(named.length);
  const command = `cairn cluster ${words} --ssh ${[...named.slice(at), ...named.slice(0, at)]} --apply`;
  note(words);
  await perform(stage, command, lines);
  site.useMembers([...staying, ...(coming === "" ? [] : [coming])].sort());
  await requireSound(site, sparesOf(site));
  await requireNoChange(site, command);
}

async function add(stage: Stage): Promise<void> {
  const spare = pick(stage, sparesOf(stage.site));
  await (spare === undefined ? remove(stage) : change(stage, `add ${spare}`, 14, "", spare));
}

async function remove(stage: Stage): Promise<void> {
  const name = pick(stage, membersOf(stage.site));
  await (stage.site.nodes.length === 3 ? add(stage) : change(stage, `remove ${name}`, 12, name));
}

async function replaceWiped(stage: Stage): Promise<void> {
  const { site, random, note } = stage;
  const node = pick(stage, site.nodes);
  const isReinstalled = random.once(2);
  note(isReinstalled ? "a new system" : "an empty disk");
  await (isReinstalled ? site.reinstall(node.name) : site.wipe(node));
  await site.untilHealthy(site.nodes.filter((one) => one !== node));
  await change(stage, `replace ${node.name}`, 14, node.name, node.name);
}

async function replace(stage: Stage): Promise<void> {
  const { site, random, note } = stage;
  const [node, spare] = [pick(stage, site.nodes), pick(stage, sparesOf(site))];
  if (spare === undefined) return await remove(stage);
  const isDead = !random.once(3);
  note(isDead ? "dead" : "serving");
  if (isDead) await node.machine.close();
  await site.untilHealthy(site.nodes.filter((one) => one !== node));
  await change(stage, `replace ${node.name} --with ${spare}`, 18, node.name, spare);
  if (isDead) await site.reinstall(node.name);
}

/** Another build of the same release needs the same restarts as a new one. */
async function upgrade(stage: Stage): Promise<void> {
  const { site, operator, random, note } = stage;
  if (random.once(3)) {
    note("first to a broken one");
    site.operator.write("/var/lib/broken", BROKEN, 0o755);
    const { output } = await operator.type(
      `cairn cluster upgrade --executable broken --ssh ${membersOf(site)} --apply`,
    );
    match(output, /has its former executable back, and serves/, "an upgrade that fails");
  }
  site.operator.write(
    "/var/lib/new",
    Buffer.concat([readFileSync(ownExecutable()), Buffer.from(crypto.randomUUID())]),
    0o755,
  );
  await change(stage, "upgrade --executable new", 20);
  const hash = (await site.operator.shell("sha256sum <new")).trim();
  for (const { name, machine } of site.nodes)
    match(
      await machine.shell("sha256sum </proc/$(systemctl show -P MainPID etcd)/exe"),
      new RegExp(hash),
      `the program of ${name}`,
    );
}

export const CLUSTER_EPISODES: Readonly<Record<string, (stage: Stage) => Promise<void>>> = {
  add,
  remove,
  "replace a wiped host": replaceWiped,
  "replace a host": replace,
  upgrade,
};
