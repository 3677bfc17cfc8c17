// `cairn cluster create`. All hosts are set up before any member starts, and the settings say when the cluster has formed.
// So a repeated command can tell an unfinished cluster from one that has lost a host's data, and never starts that empty.
import { randomUUID } from "node:crypto";
import { join } from "node:path";
import { Exit, fail } from "../../cli/exit.ts";
import { readText } from "../../node/read-text.ts";
import { storeIn } from "../backup/unit.ts";
import { type Driver, withDriver } from "../fleet/driver.ts";
import { argv } from "../host/command.ts";
import { type Plan, Refusal, runPlan, type Step } from "../host/procedure/plan.ts";
import type { Flags } from "../host/settings/member-settings.ts";
import { backupPlan, correctionsOf, settingsOn, variablesFrom } from "./backup.ts";
import { doctorStep, printAccess, recordSteps, servingStep } from "./ending.ts";
import { completeFolder, folderOf, isComplete, signerFor, trustedIn } from "./keys.ts";
import { FIRST_FLAGS, flagsOf, initialCluster, listedBy } from "./member-flags.ts";
import {
  addressesOf,
  checkHosts,
  memberNameOf,
  type Newcomer,
  requireBare,
  setUpSteps,
} from "./newcomers.ts";
import { PORTS } from "./node/layout.ts";
import {
  clusterOf,
  commandFor,
  type Node,
  namesOf,
  onAll,
  planning,
  requireAllNamed,
  surveyAll,
  task,
} from "./nodes.ts";

export const createCommand = withDriver(create);

const isStarted = ({ member }: Node): boolean =>
  member?.isOurs === true && (member.hasData || member.isRunning);
const hasFormed = ({ member }: Node): boolean =>
  member?.isOurs === true &&
  !member.isDisabled &&
  (member.flags["initial-cluster-state"] === "existing" || (member.revision ?? 0) > 1);

export async function create(driver: Driver): Promise<void> {
  const { flags } = driver.invocation;
  if ((flags.string("store") === "") !== flags.bool("no-backup"))
    fail(
      Exit.BadArgs,
      "name the store of the backup: --store /DIRECTORY on the hosts, or --store s3://BUCKET/PREFIX. Or else add --no-backup",
    );
  const variables = flags.bool("no-backup") ? undefined : variablesFrom(flags);
  const { plan, folder, endpoints } = await planning(() => planOf(driver, variables));
  await runPlan(plan, driver);
  if ((driver.applies || plan.steps.length === 0) && folder !== undefined)
    printAccess(driver, folder, endpoints);
}

async function planOf(
  driver: Driver,
  variables: Flags | undefined,
): Promise<{ plan: Plan; folder: string | undefined; endpoints: string[] }> {
  const nodes = await surveyAll(driver.hosts);
  const begun = nodes.find((node) => isStarted(node) || hasFormed(node));
  const isFormed = nodes.some(hasFormed);
  if (begun !== undefined) await requireOwnCluster(driver, nodes, begun, isFormed);
  const folder = folderOf(driver.invocation.flags, nodes.map(memberNameOf), begun?.member?.ports[0]?.trusted);
  const newcomers = begun === undefined ? await newcomersOf(driver, nodes) : [];
  const fresh = newcomers.map(({ node }) => node);
  const members =
    begun === undefined ? newcomers.map(({ flags }) => flags) : nodes.map(({ member }) => member!.flags);
  const endpoints = members.map((flags) => flags["advertise-client-urls"]!);
  const existing = begun && settingsOn(nodes);
  if (existing && variables && storeIn(existing.variables) !== storeIn(variables))
    throw new Refusal(
      `this cluster exists, and is backed up to ${storeIn(existing.variables)}. docs/backup.md says how to change that`,
    );
  const wantsKey = variables !== undefined && existing === undefined;
  const isOwnFolder =
    begun?.member?.ports[0]?.trusted.includes(readText(join(folder, "ca.crt")).trim()) ?? true;
  if (!isOwnFolder && (wantsKey || driver.invocation.flags.changed("keys")))
    throw new Refusal(`this cluster exists, and ${folder} does not have its CA. Name its folder in --keys`);
  const settings = existing ?? (variables && { variables, key: () => readText(join(folder, "backup.key")) });
  const backup = await backupPlan(driver, {
    ...{ settings, staying: nodes, fresh, endpoints, isNewCluster: !isFormed },
    wanted: existing && variables ? correctionsOf(variables, existing.variables) : {},
    mayBegin: variables !== undefined,
  });
  // As root, the backup and the commands go on working when logins are enabled.
  const trust = () => ({
    ports: PORTS.map(({ ca }) => ({
      trusted: trustedIn(folder, ca),
      signer: signerFor(trustedIn(folder, ca), [folder]),
    })),
    login: "root",
  });
  const keys: Step = {
    text: `Create the CAs and the clients' certificates in ${folder}.`,
    run: () => completeFolder(folder, wantsKey),
  };
  const start: Step = {
    text: "Start the members.",
    run: async () => void (await onAll(nodes, ({ host }) => task(host, "start", undefined))),
  };
  const needsKeys = begun === undefined || wantsKey;
  if (needsKeys && isComplete(folder, wantsKey))
    driver.print(`The CAs in ${folder} exist already, and are used.`);
  const steps = [
    ...(needsKeys && !isComplete(folder, wantsKey) ? [keys] : []),
    ...(await setUpSteps(newcomers, trust)),
    ...(isFormed ? [] : [start, servingStep(nodes[0]!)]),
    ...recordSteps(nodes, fresh, members.map(listedBy)),
    ...backup.early,
    ...backup.late,
  ];
  if (steps.length === 0) driver.print(`This cluster exists already, on ${namesOf(nodes)}.`);
  else if (nodes.length % 2 === 0 || nodes.length === 1)
    driver.print(
      `Warning: ${nodes.length === 1 ? "one member tolerates no failure" : `${nodes.length} members tolerate no more failures than ${nodes.length - 1}`}.`,
      "warning",
    );
  const store = settings && storeIn(settings.variables);
  const plan: Plan = backup.isTaken
    ? {
        steps,
        warning: `${store} has the backup of an earlier cluster, so this one is not backed up until it is restored from there.`,
        next: () => [commandFor(driver, argv`restore --store=${store}`, nodes)],
      }
    : { steps: steps.length === 0 ? [] : [...steps, doctorStep(driver, nodes)], next: () => [] };
  return { plan, folder: isOwnFolder ? folder : undefined, endpoints };
}

async function newcomersOf(driver: Driver, nodes: readonly Node[]): Promise<Newcomer[]> {
  // An interrupted run may have set a host up, which then has no member yet.
  await onAll(nodes, async (node) =>
    requireBare(node.member?.isOurs ? { ...node, member: undefined } : node),
  );
  const names = nodes.map(memberNameOf);
  if (new Set(names).size < names.length)
    throw new Refusal(
      `the members would be called ${names.join(", ")}: give the hosts different names, here or in ssh_config`,
    );
  const addresses = await addressesOf(driver, nodes);
  const own = nodes.map((_, at) => flagsOf(names[at]!, addresses[at]!, FIRST_FLAGS));
  // The token gives the cluster an id of its own, even on the hosts of an earlier one.
  const shared = {
    "initial-cluster": initialCluster(own.map(listedBy)),
    "initial-cluster-state": "new",
    "initial-cluster-token": randomUUID(),
  };
  const newcomers = nodes.map((node, at) => ({
    node,
    address: addresses[at]!,
    flags: { ...own[at], ...shared },
  }));
  await checkHosts(driver, newcomers);
  return newcomers;
}

/** Throws a Refusal unless all hosts belong to the cluster that `begun` has, and none has lost its data. */
async function requireOwnCluster(
  driver: Driver,
  nodes: readonly Node[],
  begun: Node,
  isFormed: boolean,
): Promise<void> {
  const [token, initial] = (["initial-cluster-token", "initial-cluster"] as const).map(
    (name) => begun.member!.flags[name] ?? "",
  );
  const isOwn = ({ member }: Node): boolean =>
    member?.isOurs === true && member.flags["initial-cluster-token"] === token;
  const odd = nodes.find((node) => !isOwn(node) || (isFormed && !node.member!.hasData));
  const others = nodes.filter((node) => isOwn(node) && node.member!.hasData);
  if (odd?.member?.hasData)
    throw new Refusal(`${begun.name} and ${odd.name} have the data of different clusters`);
  if (odd !== undefined && others.length === 0 && isFormed)
    throw new Refusal(
      `${begun.name} has had a member, whose data is gone. Restore the cluster. To begin an empty one, first run "systemctl disable --now etcd" on each host`,
      commandFor(driver, argv`restore --store=${storeIn(settingsOn(nodes)?.variables ?? {})}`, nodes),
    );
  if (odd !== undefined) {
    const verb = initial!.split(",").some((pair) => pair.startsWith(`${memberNameOf(odd)}=`))
      ? "replace"
      : "add";
    throw new Refusal(
      `${begun.name} has a cluster already, and ${odd.name} does not have its data`,
      commandFor(driver, argv`cluster ${verb} ${odd.host.name}`, others.length > 0 ? others : [begun]),
    );
  }
  if (isFormed) requireAllNamed(await clusterOf(driver, nodes), nodes);
  else if (initial!.split(",").length !== nodes.length)
    throw new Refusal(
      `${begun.name} has started to form a cluster of ${initial}. Name the hosts of all these members`,
    );
}
