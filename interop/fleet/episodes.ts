// The procedures that the campaign draws, each with the operator errors, interruptions and repeats that fit it. An episode
// begins and ends with three members that serve.
import type { SeededRandom } from "../../src/sim/random.ts";
import { check } from "../../test/framework/case.ts";
import { until } from "../../test/framework/until.ts";
import { JOIN, RENEW, RESTART, RESTORE, SWITCH, saveFrom } from "./commands.ts";
import { errorOf, INTERRUPTIONS, type Operator, type Typed } from "./operator.ts";
import { KEYS, type Node, type Server, type Site } from "./site.ts";
import type { Witness } from "./witness.ts";

export type Stage = {
  readonly site: Site;
  readonly operator: Operator;
  readonly witness: Witness;
  readonly random: SeededRandom;
  /** Adds to the description of the episode. */
  readonly note: (text: string) => void;
  server: Server;
};

export function pick<T>({ random }: Pick<Stage, "random">, choices: readonly T[]): T {
  return choices[random.below(choices.length)]!;
}

const dryRunOf = (command: string): string => command.replace(/ --(apply|accept-loss)\b/g, "");

/** Types a line of the manual at once, after its dry run, or with an interruption at one of its first `lines` of progress. */
export async function perform(
  stage: Omit<Stage, "witness">,
  manual: string,
  lines: number,
  on?: Node,
): Promise<Typed> {
  const { operator, random, note } = stage;
  const command = operator.withLogin(manual);
  const way = pick(stage, ["at once", "dry run", "interrupted", "interrupted"]);
  if (way !== "interrupted") {
    if (way === "dry run") note("after a dry run");
    return await operator.carryOut(way === "dry run" ? dryRunOf(command) : command, on?.machine);
  }
  const kinds = INTERRUPTIONS.filter((kind) => on === undefined || kind !== "a cut connection");
  const interruption = { kind: pick(stage, kinds), line: random.below(lines) };
  note(`${interruption.kind} at line ${interruption.line}`);
  return await operator.carryOutInterrupted(command, interruption, on?.machine);
}

/** A command with an operator error must refuse while the cluster still serves. */
async function mistype(stage: Stage, manual: string): Promise<void> {
  const { site, operator, note } = stage;
  const errors = {
    "an unknown host": operator.withLogin(manual.replace("cp3", "cp4")),
    ...(manual === RESTORE && { "a forgotten host": operator.withLogin(manual.replace(",cp3", "")) }),
    ...(site.hasLogins && { "a forgotten login": manual, "a wrong password": `${manual} --user root:wrong` }),
  };
  const [what, command] = pick(stage, Object.entries(errors));
  note(what);
  const typed = await operator.type(command, undefined, { forgetsLogin: command.startsWith(manual) });
  check(typed.code === 1, `${what} was not refused: ${command}`);
  for (const node of site.nodes)
    check(
      await site.serves(node),
      `a quorum was lost that nobody had accepted: ${what} has stopped ${node.name}`,
    );
}

async function rolling(stage: Stage, manual: string, lines: number): Promise<void> {
  if (stage.random.once(3)) await mistype(stage, manual);
  await perform(stage, manual, lines);
}

async function switchServers(stage: Stage): Promise<void> {
  stage.server = stage.server === "etcd" ? "cairn" : "etcd";
  stage.note(`to ${stage.server}`);
  await rolling(stage, SWITCH[stage.server], 20);
  if (stage.random.once(2)) await stage.operator.carryOut(stage.operator.withLogin(SWITCH[stage.server]));
}

async function renew(stage: Stage): Promise<void> {
  const certificates = (): string[] =>
    stage.site.nodes.map(({ machine }) => machine.read("/etc/etcd/member.crt"));
  const before = certificates();
  // A renewal must add some days, also if there was an earlier one.
  const days = 100 + Math.round(performance.now() / 1000);
  await perform(stage, `${RENEW} --days ${days}`, 6);
  check(
    certificates().every((text, at) => text !== before[at]),
    "a certificate was not renewed",
  );
}

async function replaceDisk(stage: Stage): Promise<void> {
  const node = pick(stage, stage.site.nodes);
  const other = stage.site.nodes.find((one) => one !== node)!;
  await stage.site.wipe(node);
  await stage.site.untilHealthy([other]);
  await perform(stage, JOIN.replace(/https:\S+/, other.url), 7, node);
}

/** With one member down, the stop of a second must be refused, whatever is wrong with its flags. */
async function stopTwo(stage: Stage): Promise<void> {
  const { site, operator } = stage;
  const at = stage.random.below(3);
  const [first, second] = [site.nodes[at]!, site.nodes[(at + 1) % 3]!];
  const stop = operator.withLogin("cairn member stop --apply");
  await operator.carryOut(stop, first.machine);
  second.machine.write("/root/client.crt", site.operator.read(`${KEYS}/client.crt`));
  second.machine.write("/root/client.key", site.operator.read(`${KEYS}/client.key`), 0o600);
  const flags = pick(stage, [
    "",
    " --cert /root/client.crt --key /root/client.key",
    " --cacert /root/client.crt",
  ]);
  stage.note(`with${flags || " no flag"}`);
  const typed = await operator.type(stop + flags, second.machine);
  check(
    typed.code === 1,
    "a quorum was lost that nobody had accepted: the stop of a second member was not refused",
  );
  await operator.carryOut(operator.withLogin("cairn member start --apply"), first.machine);
}

/** Saves a snapshot. A later write of this cluster may be lost with a command that accepts a loss which its plan shows. */
async function beginRestore({ site, operator, witness }: Stage): Promise<void> {
  const since = performance.now();
  await site.run(saveFrom(site));
  const { clusterId } = (await site.nodes[0]!.client.kv.put("accident", "")).header!;
  operator.onTyped = ({ command, output }) => {
    if (command.includes("--accept-loss") && /^Lost: .*^\[1\/\d+\] /ms.test(output))
      witness.giveUp((write) => write.clusterId === clusterId && write.time >= since);
  };
}

async function restore(stage: Stage): Promise<void> {
  const { site, operator, witness, random, note } = stage;
  await beginRestore(stage);
  if (random.once(2)) await mistype(stage, RESTORE);
  witness.isOutageAccepted = true;
  await perform(stage, RESTORE, 36);
  await site.untilHealthy();
  witness.isOutageAccepted = false;
  const repeats = {
    "": undefined,
    repeated: RESTORE,
    "repeated with a new copy of the file": RESTORE.replace("snapshot.db", "fetched.db"),
    "repeated with a compressed copy": RESTORE.replace("snapshot.db", "fetched.db.gz"),
    "repeated with the hosts in another order": RESTORE.replace("cp1,cp2,cp3", "cp3,cp1,cp2"),
  };
  const [what, command] = pick(stage, Object.entries(repeats));
  if (command === undefined) return;
  note(what);
  await site.operator.shell("cp snapshot.db fetched.db; gzip -kf fetched.db");
  await operator.carryOut(operator.withLogin(command));
}

/** The restored member does not start. The operator brings the old ones back, and finishes the restore later. */
async function restoreThatFails(stage: Stage): Promise<void> {
  const { site, operator, witness } = stage;
  const [first, ...rest] = site.nodes as [Node, Node, Node];
  await beginRestore(stage);
  const dropIn = "/etc/systemd/system/etcd.service.d/check.conf";
  first.machine.write(dropIn, "[Service]\nExecStartPre=/usr/bin/test ! -e /etc/not-ready\n");
  await first.machine.shell("touch /etc/not-ready; systemctl daemon-reload");
  witness.isOutageAccepted = true;
  const failed = await operator.type(operator.withLogin(RESTORE));
  check(
    failed.code === 1 && /exits after its start/.test(failed.output),
    `the restore has not failed as planned: ${errorOf(failed)}`,
  );
  const isRevived = !stage.random.once(3);
  if (isRevived) {
    stage.note("the old members run again");
    for (const { machine } of rest) await machine.shell("systemctl start --no-block etcd");
    const count = witness.writes.length;
    await until(() => witness.writes.length > count + 5, "writes to the old members", 60_000);
  }
  await first.machine.shell(`rm /etc/not-ready ${dropIn}; systemctl daemon-reload`);
  const [next] = operator.nextLines(failed);
  check(next !== undefined, "the failed restore has no Next line");
  const continued = await operator.type(next!.command, next!.on);
  check(
    continued.code === 0 || isRevived,
    `a Next line does not run: ${next!.command}: ${errorOf(continued)}`,
  );
  await operator.follow(continued);
}

export const EPISODES: Readonly<Record<string, (stage: Stage) => Promise<void>>> = {
  restore,
  restart: (stage) => rolling(stage, RESTART, 15),
  switch: switchServers,
  renew,
  "replace a disk": replaceDisk,
  "stop two members": stopTwo,
  "a restore that fails": restoreThatFails,
};
