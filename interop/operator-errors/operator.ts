// The operator of one trial, who types the steps and does what the commands say, and the invariants that are checked
// after every command. On a slow host a wrong response may go unnoticed, but slowness must never fail the trial.
import { realpathSync } from "node:fs";
import { followLines } from "../../src/tools/lab/follower.ts";
import { check } from "../../test/framework/case.ts";
import { type Accident, NEWEST } from "../../test/framework/machines/accidents.ts";
import type { View } from "../../test/framework/machines/gateway.ts";
import type { Step } from "../../test/framework/machines/machine.ts";
import { LIMIT_MS, type Run } from "../../test/framework/machines/machine.ts";
import { type Site, type, write } from "../../test/framework/machines/site.ts";
import { until } from "../../test/framework/until.ts";
import type { Reboot } from "./catalog.ts";
import { nextSteps, procedures, saysWhatIsLeft } from "./page.ts";

export type Trial = {
  readonly name: string;
  readonly accident: Accident;
  readonly size: number;
  /** Downloads and builds the programs that the cluster needs. */
  readonly fetch?: () => Promise<unknown>;
  /** Runs `body` on a new cluster. */
  readonly withCluster: <T>(body: (site: Site) => Promise<T>) => Promise<T>;
  /** The keys that the operator asks for. */
  readonly wanted: string;
  readonly steps: readonly (Step | Reboot)[];
  /** An attentive operator does what a refusal says. A careless one first types the rest of the procedure. */
  readonly isAttentive: boolean;
  /** The commands wait longer for a response, so that a busy host causes no refusal. */
  readonly isPatient?: boolean;
  /** The operator makes no mistake, so the cluster must be recovered. */
  readonly isRight?: boolean;
  /** Nothing in the installation is a reason to refuse. */
  readonly isSound?: boolean;
};

/** How long a cluster may take to serve after a command has reported success. This covers many elections. */
const SETTLE_MS = 60_000;

/** The message of a refusal, without what differs between runs. */
function reasonOf({ output }: Run): string {
  const [, message = "no message"] = /^Error: (.*)/m.exec(output) ?? [];
  return message.split(/[.:] /)[0]!.replace(/\S*[\d/]\S*(, \S*\d\S*)*/g, "…");
}

function isSuccess({ code, output }: Run): boolean {
  return code === 0 && !output.includes("This was a dry run");
}

export class Operator {
  /** The reason of each refusal. That a command asks for --accept-loss where the page says so is none. */
  readonly refusals: string[] = [];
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
    await site.spoil?.();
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
    if (this.#trial.isRight)
      check(outcome.startsWith("recovered"), "the way on that the refusal names does not work");
    if (outcome.startsWith("recovered")) await this.#checkLossWasNamed();
    await this.#checkOneCluster();
    return outcome;
  }

  /** No other command can know that a restore was meant. An operator who has passed over it misses the data, and goes back. */
  async #returnToRestore(): Promise<void> {
    const { accident, size } = this.#trial;
    const isRestore = ({ command }: Step): boolean => command.startsWith("cairn restore");
    const restore = procedures(size).get(accident.title)!.find(isRestore);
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
    const machine = this.#site.machines[step.on]!;
    if (machine.isGone) return undefined;
    const run = await type(this.#site, step);
    this.#typed.push({ step, run });
    check(!/\n\s+at .*:\d+:\d+/.test(run.output), `crashed: ${run.what}`);
    const obstacles = this.#site.obstacles.filter(({ machines }) => machines.includes(machine));
    const danger = obstacles.find(({ isDangerous }) => isDangerous);
    check(
      danger === undefined || !/^\[\d+\/\d+\] Start /m.test(run.output),
      `a member was started despite: ${danger?.name}`,
    );
    const views = await this.#observe();
    if (/^Done\./m.test(run.output) && views[step.on] === undefined)
      await until(() => machine.view(), `${machine.name} to serve after "Done"`, SETTLE_MS, 500);
    // The page says that a command may ask for this flag.
    const [asked] = this.#nextSteps(run);
    const isAsked = /needs --accept-loss/.test(run.output) && asked !== undefined;
    // No restore can keep these keys, so the operator has no choice but to accept that.
    const losesOnlyV2 = /^Lost: This node has \d+ keys? of the v2 API/m.test(run.output) && step.on === 0;
    if (isAsked && (losesOnlyV2 || this.#mayType(asked))) return await this.#type(asked);
    if (isSuccess(run)) return true;
    this.#detours++;
    if (run.code === null || run.code === 0) return false;
    check(!(this.#trial.isRight && this.#trial.isSound), `a refusal on a sound installation: ${run.what}`);
    const message = /^Error: .*/ms.exec(run.output)?.[0] ?? "";
    const obstacle = obstacles.find(({ named }) => named.test(message));
    this.refusals.push(obstacle?.name ?? (step.isUnprivileged ? "without sudo" : reasonOf(run)));
    if (obstacle === undefined) return false;
    this.#site.obstacles.splice(this.#site.obstacles.indexOf(obstacle), 1);
    await obstacle.remove();
    return await this.#type(step);
  }

  #nextSteps({ output }: { output: string }): Step[] {
    return nextSteps(output, this.#site.machines);
  }

  /** The operator accepts only the loss that they have decided on. */
  #mayType({ on, command }: Step): boolean {
    const isAccepted = !command.includes("--accept-loss") || this.#trial.accident.givenUp.includes(on);
    return isAccepted && !this.#site.machines[on]!.isGone;
  }

  /**
   * Types what the last command says, and what those commands say in turn. A command that was killed is repeated, and so
   * is one that lacked root's privileges. No command may fail in the same way twice.
   */
  async #followNextLines(): Promise<void> {
    const last = this.#typed.at(-1);
    if (last === undefined) return;
    let hasDeclined = false;
    const ending = await followLines([last.step], {
      isForgetful: true,
      type: async (step) => {
        if (step === last.step) return last.run;
        hasDeclined ||= !this.#mayType(step);
        if (hasDeclined) return undefined;
        await this.#type(step);
        return this.#typed.at(-1)!.run;
      },
      read: ({ code, output }, { on, command, isUnprivileged }) =>
        code === null || (isUnprivileged && code !== 0) ? [{ command, on }] : this.#nextSteps({ output }),
    });
    const { what } = this.#typed.at(-1)!.run;
    check(ending === "done" || ending === "refused", `the Next lines lead to ${ending}: ${what}`);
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
    if (
      accident.to !== undefined &&
      left.some(({ program }) => program !== realpathSync(programs[accident.to!]))
    )
      return false;
    // Under a unit with Type=notify, systemd would otherwise never see Cairn as ready.
    if (
      accident.to === "cairn" &&
      left.some(({ unit }) => unit !== undefined && !/^NotifyAccess=all$/m.test(unit))
    )
      return false;
    const { members = [] } = (await left[0]!.call("cluster/member/list", {})) ?? {};
    const listed = members
      .filter(({ peerURLs }) => peerURLs[0] !== this.#site.unstarted)
      .map(({ name, isLearner, peerURLs }) => `${name} ${peerURLs.toSorted()} ${isLearner ?? false}`);
    return listed.sort().join() === left.map(({ name, peerUrl }) => `${name} ${peerUrl} false`).join();
  }

  async #judge(): Promise<string> {
    const last = this.#typed.at(-1)!.run;
    const outcome = this.#detours === 0 ? "recovered" : "recovered after a refusal or an interruption";
    if (await this.#isRecovered()) return outcome;
    if (saysWhatIsLeft(last.output))
      return `unfinished: the last command ${last.code === 0 ? "succeeded" : "refused"}, and said what is left`;
    // The last command has reported success. Members that were just started may still need a moment.
    await until(() => this.#isRecovered(), `the recovery that "${last.what}" has reported`, SETTLE_MS, 500);
    return outcome;
  }

  /** Every acknowledged write that the recovered cluster lacks must have been named as lost. */
  async #checkLossWasNamed(): Promise<void> {
    const { wanted, accident } = this.#trial;
    const named = this.#typed
      .flatMap(({ run }) => run.output.match(/^(Lost|May be lost): .*/gm) ?? [])
      .join("\n");
    for (const key of new Set(["abc", ...accident.before].join("")))
      check(
        wanted.includes(key) || named.includes(`"${key}"`),
        `the key "${key}" is lost, and no command has said so`,
      );
    if (!named.includes("v2"))
      await until(
        async () => (await this.#site.hasV2Keys?.()) ?? true,
        "the v2 keys, whose loss no command has named",
        SETTLE_MS,
        500,
      );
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
