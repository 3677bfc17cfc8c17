// One trial: a failure on some installation, and its recovery procedure with at most one mistake.
import { check } from "../../test/framework/case.ts";
import { ACCIDENTS, type Accident, NEWEST } from "../../test/framework/machines/accidents.ts";
import { programsOf, withInstallation } from "../../test/framework/machines/installation/build.ts";
import { describe, isSound, pickInstallation } from "../../test/framework/machines/installation/choice.ts";
import type { Step } from "../../test/framework/machines/machine.ts";
import {
  bePatient,
  dataFiles,
  type Layout,
  offsetOf,
  type Site,
  succeed,
  transcript,
  withSite,
} from "../../test/framework/machines/site.ts";
import { type Pick, random } from "../../test/framework/random.ts";
import { OPERATOR_ERRORS } from "./catalog.ts";
import { Operator, type Trial } from "./operator.ts";
import { procedures } from "./page.ts";

export const LAST_SECTION = "Check the result";

export type Outcome = { readonly ending: string; readonly refusals: readonly string[] };

function picker(seed: number): Pick {
  const next = random(seed);
  return (choices) => choices[Math.floor(next() * choices.length)]!;
}

/** Returns the procedure with one mistake. */
function mistaken(pick: Pick, right: readonly Step[], size: number, errors = OPERATOR_ERRORS) {
  const mistake = pick(errors.filter(({ appliesTo }) => right.some((step) => appliesTo(step, right, size))));
  const step = pick(right.filter((each) => mistake.appliesTo(each, right, size)));
  const at = right.indexOf(step);
  const steps = [...right.slice(0, at), ...mistake.apply(step, right.slice(at + 1), pick)];
  const what = /^cairn (member \S+|\S+)/.exec(step.command)![1];
  return { steps, wanted: mistake.wanted, text: `step ${at + 1}, ${what}, ${mistake.name}` };
}

/** A trial on a generated installation. Half of the operators make no mistake. */
export function generatedTrialOf(seed: number): Trial {
  const pick = picker(seed);
  const accident = pick(ACCIDENTS);
  const size = pick(accident.sizes);
  const right = procedures(size).get(accident.title)!;
  const installation = pickInstallation(pick, accident, size, right);
  // No command is involved when a machine boots with --force-new-cluster or without its volume.
  const errors = OPERATOR_ERRORS.filter(({ name }) => isSound(installation) || !name.includes("return of"));
  const mistake = pick([false, true]) ? mistaken(pick, right, size, errors) : undefined;
  const isAttentive = mistake === undefined || pick([false, true]);
  const conduct =
    mistake === undefined ? "no mistake" : `${isAttentive ? "attentive" : "careless"}, ${mistake.text}`;
  return {
    name: `${accident.name} (${describe(installation)}): ${conduct}`,
    accident,
    size,
    fetch: () => programsOf(installation),
    withCluster: (body) => withInstallation(installation, body),
    wanted: mistake?.wanted ?? accident.wanted,
    steps: mistake?.steps ?? right,
    isAttentive,
    isPatient: true,
    isRight: mistake === undefined,
    isSound: isSound(installation),
  };
}

/** A trial with one mistake on loopback, which needs neither root nor old versions of etcd. */
export function trialOf(seed: number): Trial {
  const pick = picker(seed);
  // Procedures with several commands have the most ways to go wrong, so they are chosen more often.
  const accident = pick([...ACCIDENTS, ...ACCIDENTS.slice(0, 4), ...ACCIDENTS.slice(0, 4)]);
  const coin = (): boolean => pick([false, true]);
  const [size, isEtcd] = [pick(accident.sizes), coin()];
  const beginsOnEtcd = accident.from === undefined ? isEtcd : accident.from === "etcd";
  const layout = { size, beginsOnEtcd, hasWal: coin() && coin(), hasKubeadmFlags: coin() };
  const {
    steps,
    wanted = accident.wanted,
    text,
  } = mistaken(pick, procedures(size).get(accident.title)!, size);
  const isAttentive = coin();
  const facts = [
    `${size} × ${beginsOnEtcd ? "etcd" : "Cairn"}`,
    layout.hasWal && "--wal-dir",
    layout.hasKubeadmFlags && "kubeadm's flags",
    isAttentive ? "attentive" : "careless",
  ];
  const name = `${accident.name} (${facts.filter(Boolean).join(", ")}): ${text}`;
  return { name, accident, size, withCluster: (body) => withSite(layout, body), wanted, steps, isAttentive };
}

/** Runs the procedure without a mistake. It must end with the wanted data. */
export async function runAsPrinted(accident: Accident, layout: Layout): Promise<void> {
  const steps = procedures(layout.size).get(accident.title)!;
  const { name, wanted } = accident;
  const withCluster: Trial["withCluster"] = (body) => withSite(layout, body);
  const trial = { name, accident, size: layout.size, withCluster, wanted, steps, isAttentive: false };
  await withCluster(async (site) => {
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
export function runTrial(trial: Trial, print?: (text: string) => void): Promise<Outcome> {
  return trial.withCluster(async (site) => {
    if (trial.isPatient) bePatient(site);
    const operator = await Operator.afterAccident(site, trial);
    const ending = await operator.work();
    await checkNewestCopy(site);
    print?.(transcript(site, 100));
    return { ending, refusals: operator.refusals };
  });
}

/** Stops the members, so that their files stay in place while they are searched. */
async function checkNewestCopy({ machines }: Site): Promise<void> {
  await Promise.all(machines.map((machine) => machine.stop("SIGKILL")));
  const hasNewest = dataFiles(machines[0]!).some((path) => offsetOf(path, NEWEST) >= 0);
  check(hasNewest, "the newest copy is destroyed");
}
