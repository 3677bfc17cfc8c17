// Runs one trial: causes a failure, follows its recovery procedure with one mistake, and checks the invariants after
// every command (decision 161). On a slow host a wrong response may go unnoticed, but slowness must never fail the trial.
import { check } from "../lib/case.ts";
import { random } from "../lib/random.ts";
import { until } from "../lib/until.ts";
import { ACCIDENTS, type Accident, NEWEST } from "./accidents.ts";
import { OPERATOR_ERRORS, type Pick, type Reboot } from "./catalog.ts";
import { LIMIT_MS, type Run, type View } from "./machine.ts";
import { nextSteps, procedures, type Step, saysWhatIsLeft } from "./page.ts";
import {
  bePatient,
  dataFiles,
  type Layout,
  offsetOf,
  type Site,
  succeed,
  transcript,
  type,
  withSite,
  write,
} from "./site.ts";

export const LAST_SECTION = "Check the result";
/** The longest procedure has five commands, and a refusal may add a few. */
const NEXT_STEPS_MAX = 20;
/** How long a cluster may take to serve after a command has reported success. This covers many elections. */
const SETTLE_MS = 60_000;

export type Trial = {
  readonly name: string;
  readonly accident: Accident;
  readonly layout: Layout;
  /** The keys that the operator asks for. */
  readonly wanted: string;
  readonly steps: readonly (Step | Reboot)[];
  /** An attentive operator does what a refusal says. A careless one first types the rest of the procedure. */
  readonly isAttentive: boolean;
  /** The commands wait longer for a response, so that a busy host causes no refusal. */
  readonly isPatient?: boolean;
};

export function trialOf(seed: number): Trial {
  const next = random(seed);
  const pick: Pick = (choices) => choices[Math.floor(next() * choices.length)]!;
  // Procedures with several commands have the most ways to go wrong, so they are chosen more often.
  const accident = pick([...ACCIDENTS, ...ACCIDENTS.slice(0, 4), ...ACCIDENTS.slice(0, 4)]);
  const coin = (): boolean => pick([false, true]);
  const [size, isEtcd] = [pick(accident.sizes), coin()];
  const beginsOnEtcd = accident.from === undefined ? isEtcd : accident.from === "etcd";
  const layout = { size, beginsOnEtcd, hasWal: coin() && coin(), hasKubeadmFlags: coin() };
  const right = procedures(size).get(accident.title)!;
  const mistake = pick(
    OPERATOR_ERRORS.filter(({ appliesTo }) => right.some((step) => appliesTo(step, right, size))),
  );
  const step = pick(right.filter((each) => mistake.appliesTo(each, right, size)));
  const at = right.indexOf(step);
  const steps = [...right.slice(0, at), ...mistake.apply(step, right.slice(at + 1), pick)];
  const isAttentive = coin();
  const facts = [
    `${size} × ${beginsOnEtcd ? "etcd" : "Cairn"}`,
    layout.hasWal && "--wal-dir",
    layout.hasKubeadmFlags && "kubeadm's flags",
    isAttentive ? "attentive" : "careless",
  ];
  const what = /^cairn (member \S+|\S+)/.exec(step.command)![1];
  const name = `${accident.name} (${facts.filter(Boolean).join(", ")}): step ${at + 1}, ${what}, ${mistake.name}`;
  return { name, accident, layout, wanted: mistake.wanted ?? accident.wanted, steps, isAttentive };
}

/** Runs the procedure without a mistake. It must end with the wanted data. */
export async function runAsPrinted(accident: Accident, layout: Layout): Promise<void> {
  const steps = procedures(layout.size).get(accident.title)!;
  const trial = { name: accident.name, accident, layout, wanted: accident.wanted, steps, isAttentive: false };
  await withSite(layout, async (site) => {
    bePatient(site);
    const operator = await Operator.afterAccident(site, trial);
    check(
      (await operator.work()) === "recovered",
      "the procedure did not recover the cluster without a detour",
    );
    for (const { on, command } of procedures(layout.size).get(LAST_SECTION)!)
      await succeed(site, on, command);
    await checkNewestCopy(site);
  });
}

/** Returns the outcome of the run. Throws if it violated an invariant. `print` receives the output of all commands. */
export function runTrial(trial: Trial, print?: (text: string) => void): Promise<string> {
  return withSite(trial.layout, async (site) => {
    if (trial.isPatient) bePatient(site);
    const outcome = await (await Operator.afterAccident(site, trial)).work();
    await checkNewestCopy(site);
    print?.(transcript(site, 100));
    return outcome;
  });
}

/** Stops the members, so that their files stay in place while they are searched. */
async function checkNewestCopy({ machines }: Site): Promise<void> {
  await Promise.all(machines.map((machine) => machine.stop("SIGKILL")));
  const hasNewest = dataFiles(machines[0]!).some((path) => offsetOf(path, NEWEST) >= 0);
  check(hasNewest, "the newest copy is destroyed");
}

function isSuccess({ code, output }: Run): boolean {
  return code === 0 && !/dry run/i.test(output);
}

class Operator {
  readonly #site: Site;
  readonly #trial: Trial;
  /** The cluster that had the newest write, and its revision. */
  readonly #original: View;
  /** The highest revision that each cluster has served since the accident. */
  readonly #revisions = new Map<string, number>();
  /** Every command with its result. */
  readonly #typed: { readonly step: Step; readonly run: Run }[] = [];
  /** How often something went other than planned: a command was refused or killed. */
  #detours = 0;

  private constructor(site: Site, trial: Trial, original: View) {
    this.#site = site;
    this.#trial = trial;
    this.#original = original;
  }

  static async afterAccident(site: Site, trial: Trial): Promise<Operator> {
    await write(site, "a");
    await trial.accident.prepare(site);
    await write(site, NEWEST);
    const original = await until(() => site.machines[0]!.view(), "a read", LIMIT_MS);
    await trial.accident.strike?.(site);
    return new Operator(site, trial, original);
  }

  async work(): Promise<string> {
    const { steps, isAttentive } = this.#trial;
    for (const step of steps) {
      if ("reboots" in step) await this.#reboot(step);
      else if ((await this.#type(step)) === false && isAttentive) await this.#followNextLines();
    }
    await this.#followNextLines();
    await this.#returnToRestore();
    const outcome = await this.#judge();
    await this.#checkOneCluster();
    return outcome;
  }

  /** No other command can know that a restore was meant. An operator who has passed over it misses the data, and goes back. */
  async #returnToRestore(): Promise<void> {
    const { accident, layout } = this.#trial;
    const isRestore = ({ command }: Step): boolean => command.startsWith("cairn restore");
    const restore = procedures(layout.size).get(accident.title)!.find(isRestore);
    const hasRestored = this.#typed.some(({ step, run }) => isRestore(step) && isSuccess(run));
    if (restore === undefined || hasRestored || saysWhatIsLeft(this.#typed.at(-1)!.run.output)) return;
    if (await this.#isRecovered()) return;
    this.#detours++;
    await this.#type(restore);
    await this.#followNextLines();
  }

  async #reboot({ reboots }: Reboot): Promise<void> {
    await this.#site.machines[reboots]!.start();
    await this.#observe();
  }

  /** Returns false if the command did not do its work. Nothing can be typed on a machine that is gone. */
  async #type(step: Step): Promise<boolean | undefined> {
    if (this.#site.machines[step.on]!.isGone) return undefined;
    const run = await type(this.#site, step);
    this.#typed.push({ step, run });
    check(!/\n\s+at .*:\d+:\d+/.test(run.output), `crashed: ${run.what}`);
    await this.#observe();
    // The page says that a command may ask for this flag.
    const [asked] = nextSteps(run.output);
    const isAsked = /needs --accept-loss/.test(run.output) && asked !== undefined;
    if (isAsked && this.#mayType(asked)) return await this.#type(asked);
    const isDone = isSuccess(run);
    if (!isDone) this.#detours++;
    return isDone;
  }

  /** The operator accepts only the loss that they have decided on. */
  #mayType({ on, command }: Step): boolean {
    const isAccepted = !command.includes("--accept-loss") || this.#trial.accident.givenUp.includes(on);
    return isAccepted && !this.#site.machines[on]!.isGone;
  }

  /**
   * Types what the last command says, and what those commands say in turn. A command that was killed is repeated, and so
   * is one that lacked root's privileges. The operator gives up when a command fails in the same way twice.
   */
  async #followNextLines(): Promise<void> {
    const results = new Set<string>();
    let queue: Step[] = [];
    for (let count = 0; this.#typed.length > 0; count++) {
      check(count < NEXT_STEPS_MAX, "the Next lines do not come to an end");
      const { step, run } = this.#typed.at(-1)!;
      const isRepeated = run.code === null || (step.isUnprivileged === true && run.code !== 0);
      const named = isRepeated ? [{ on: step.on, command: step.command }] : nextSteps(run.output);
      const result = `${run.what} ${/^Error: .*/m.exec(run.output)?.[0]}`;
      const isRefused = run.code !== 0 && !isRepeated;
      if (isRefused && (results.has(result) || named.length === 0)) return;
      if (isRefused) results.add(result);
      const isNamed = ({ on, command }: Step): boolean =>
        named.some((one) => one.on === on && one.command === command);
      queue = [...named, ...(isRefused ? [] : queue.filter((one) => !isNamed(one)))];
      const next = queue.shift();
      if (next === undefined || !this.#mayType(next)) return;
      await this.#type(next);
    }
  }

  /** Checks what the members serve now, and returns it. */
  async #observe(): Promise<(View | undefined)[]> {
    const { wanted, accident } = this.#trial;
    const views = await Promise.all(this.#site.machines.map((machine) => machine.view()));
    const served = views.filter((view) => view !== undefined);
    check(
      new Set(served.map(({ cluster, keys }) => `${cluster} ${keys}`)).size <= 1,
      `two clusters serve, or linearizable reads differ: ${JSON.stringify(views)}`,
    );
    for (const { cluster, revision, keys } of served) {
      check([wanted, ...accident.before].includes(keys), `wrong data is served: "${keys}"`);
      const isOld = cluster === this.#original.cluster;
      // A wiped or rolled-back majority has lowered the revision of the old cluster.
      const floors = isOld
        ? [this.#revisions.get(cluster) ?? 0, accident.before.includes(keys) ? 0 : this.#original.revision]
        : [this.#original.revision, ...this.#revisions.values()];
      check(revision >= Math.max(...floors), `the revision fell from ${Math.max(...floors)} to ${revision}`);
      this.#revisions.set(cluster, revision);
    }
    return views;
  }

  /** True if every machine that is left is a voter, runs the right program, and serves the wanted keys. */
  async #isRecovered(): Promise<boolean> {
    const { machines, programs } = this.#site;
    const { wanted, accident } = this.#trial;
    const views = await this.#observe();
    const left = machines.filter(({ isGone }) => !isGone);
    if (!left.every((machine) => views[machines.indexOf(machine)]?.keys === wanted)) return false;
    if (accident.to !== undefined && left.some(({ program }) => program !== programs[accident.to!]))
      return false;
    // Under a unit with Type=notify, systemd would otherwise never see Cairn as ready.
    if (accident.to === "cairn" && left.some(({ unit }) => !/^NotifyAccess=all$/m.test(unit))) return false;
    const { members = [] } = (await left[0]!.call("cluster/member/list", {})) ?? {};
    const listed = members.map(
      ({ name, isLearner, peerURLs }) => `${name} ${peerURLs} ${isLearner ?? false}`,
    );
    return listed.sort().join() === left.map(({ name, peerUrl }) => `${name} ${peerUrl} false`).join();
  }

  async #judge(): Promise<string> {
    const last = this.#typed.at(-1)!.run;
    const outcome = this.#detours === 0 ? "recovered" : "recovered after a refusal or an interruption";
    if (await this.#isRecovered()) return outcome;
    if (saysWhatIsLeft(last.output)) return "unfinished, and the last command said what is left";
    // The last command has reported success. Members that were just started may still need a moment.
    await until(() => this.#isRecovered(), `the recovery that "${last.what}" has reported`, SETTLE_MS, 500);
    return outcome;
  }

  /** Two separate clusters with equal data and equal ids can be told apart only after a write. */
  async #checkOneCluster(): Promise<void> {
    const { machines } = this.#site;
    const written = await Promise.all(
      machines.map(async (machine) =>
        (await machine.call("kv/put", { key: btoa(machine.name) })) ? [machine.name] : [],
      ),
    );
    for (const view of await Promise.all(machines.map((machine) => machine.view())))
      check(
        written.flat().every((key) => view?.keys.includes(key) ?? true),
        `split brain: ${written.flat()} were written, and a member has ${view?.keys}`,
      );
  }
}
