// Runs one scenario of interop/cases/operations/fleet.ts in a network namespace of its own: `run.js SCENARIO SERVER COUNT`.

import { PRIVATE_NETWORK, runInPrivateNetwork } from "../../test/framework/namespaces.ts";
import { mustRun } from "../../test/framework/process/command.ts";
import { ansible } from "./ansible.ts";
import { changes, creation, recreation, upgrades } from "./cluster-life.ts";
import { diagnoses } from "./diagnoses.ts";
import { lostDisks } from "./lost-disks.ts";
import { moves, servingCluster } from "./moves.ts";
import { restoreTime } from "./restore-time.ts";
import type { Server } from "./site.ts";
import { onlyEtcd, refusals } from "./without-cairn.ts";

const SCENARIOS = {
  serving: servingCluster,
  moves,
  lostDisks,
  restoreTime,
  diagnoses,
  onlyEtcd,
  refusals,
  creation,
  recreation,
  changes,
  upgrades,
  ansible: (_, count) => ansible(count),
} satisfies Record<string, (server: Server, count: number) => Promise<void>>;

export type Scenario = keyof typeof SCENARIOS;

if (PRIVATE_NETWORK in process.env) {
  const [scenario, server, count] = process.argv.slice(2);
  await mustRun(["ip", "link", "set", "lo", "up"]);
  await SCENARIOS[scenario as Scenario](server as Server, Number(count));
} else await runInPrivateNetwork();
