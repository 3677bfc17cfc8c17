// Whole-cluster procedures through real systemd, sshd, sudo and Ansible, on the machines of interop/fleet.

import { join } from "node:path";
import { type Case, equal, type Suite, say } from "../../../test/framework/case.ts";
import { programs } from "../../../test/framework/needs.ts";
import { projectRoot } from "../../../test/framework/paths.ts";
import { runCommand } from "../../../test/framework/process/command.ts";
import { executableDir } from "../../../test/framework/process/own-programs.ts";
import { LAST_RELEASE } from "../../fleet/cluster-life.ts";
import { executableOf } from "../../fleet/executable.ts";
import type { Scenario } from "../../fleet/run.ts";
import { type Server, SITE } from "../../fleet/site.ts";

const HOUR_MILLIS = 3_600_000;
const ANSIBLE_ROUNDS = 10;

/** `count` is given the number of --rounds. */
function caseOf(
  name: string,
  scenario: Scenario,
  server: Server = "cairn",
  count = (rounds: number) => rounds,
): Case {
  return {
    name: `fleet: ${name}`,
    longOnly: true,
    limitMs: HOUR_MILLIS,
    async run({ rounds }) {
      await executableDir();
      if (scenario === "upgrades") await executableOf(LAST_RELEASE);
      const argv = [
        process.execPath,
        join(projectRoot, "dist/interop/fleet/run.js"),
        scenario,
        server,
        String(count(rounds)),
      ];
      const { code, stderr } = await runCommand(argv, { timeoutMs: HOUR_MILLIS, onLine: say });
      equal(code, 0, stderr);
    },
  };
}

export const suite: Suite = {
  schedule: "weekly/fleet",
  longOptions: "--rounds 10",
  needs: SITE,
  covers: [
    "src/tools/fleet/",
    "src/tools/cluster/",
    "docs/cluster.md",
    "src/tools/host/procedure/turn.ts",
    "src/tools/doctor/causes/",
    "interop/fleet/",
    "docs/automation.md",
    "docs/migration.md",
    "docs/restart.md",
    "docs/restore.md",
  ],
};
export const cases: readonly Case[] = [
  {
    ...caseOf("a serving cluster is examined and restarted, and a silent host stops the driver", "serving"),
    isSample: true,
  },
  caseOf("one command moves three members to Cairn under load, and one moves them back", "moves"),
  caseOf("--ssh brings its executable to hosts that have only etcd", "onlyEtcd"),
  caseOf("cluster create gives a cluster for Kubernetes, whose backup restores", "creation"),
  caseOf("cluster create and a restore bring a cluster back on new systems", "recreation"),
  caseOf("cluster create refuses an unfit host, and changes none", "refusals"),
  caseOf("cluster add, remove and replace change the hosts under load", "changes"),
  caseOf("cluster upgrade goes from the last release and back, and survives a broken executable", "upgrades"),
  ...(["cairn", "etcd"] as const).flatMap((server) => [
    caseOf(
      `one command brings Kubernetes back after the loss of all disks, on ${server}`,
      "lostDisks",
      server,
    ),
    caseOf(`the time of a restore of 200 MB, on ${server}`, "restoreTime", server),
    caseOf(`doctor --ssh names ten faults of one node, on ${server}`, "diagnoses", server),
  ]),
  {
    ...caseOf(
      "Ansible upgrades, restarts, switches and joins without losing the quorum",
      "ansible",
      "cairn",
      (rounds) => Math.min(rounds, ANSIBLE_ROUNDS),
    ),
    needs: programs("ansible-playbook"),
  },
];
