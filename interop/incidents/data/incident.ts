// Plays one accident on machines of its own, with etcd or Cairn under a systemd unit, and has it repaired.
import { renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { shellWords } from "../../../src/base/shell.ts";
import type { Terminal } from "../../../test/framework/literal-operator.ts";
import { until } from "../../../test/framework/until.ts";
import { ACCIDENTS } from "../../operator-errors/accidents.ts";
import { withInstallation } from "../../operator-errors/installation/build.ts";
import { pickInstallation } from "../../operator-errors/installation/choice.ts";
import type { Installation } from "../../operator-errors/installation/installation.ts";
import { EXTERNAL } from "../../operator-errors/installation/layouts.ts";
import { CAIRN, V3_7 } from "../../operator-errors/installation/versions.ts";
import { LIMIT_MS, type Machine } from "../../operator-errors/machine.ts";
import { type Site, succeed } from "../../operator-errors/site.ts";
import { type Repair, repairAndJudge } from "../repair/outcome.ts";
import type { DataFault } from "./faults.ts";

const JOURNAL = "/run/etcd.log";
/** This covers several elections. */
const SETTLE_MILLIS = 10_000;

/** The first choice of each dimension is the plain one. */
function plainInstallation(size: number, server: string): Installation {
  // TLS has no part in these accidents, and its handshakes would take most of the CPU time.
  const { tls: _, ...layout } = EXTERNAL;
  return {
    ...pickInstallation((choices) => choices[0]!, ACCIDENTS[0]!, size, [{ on: 0, command: "" }]),
    layout: { ...layout, names: (at) => ({ member: `cp${at + 1}`, host: `cp${at + 1}` }) },
    versions: Array.from({ length: size }, () => (server === "etcd" ? V3_7 : CAIRN)),
  };
}

export function runDataIncident(fault: DataFault, server: string): Promise<Repair> {
  return withInstallation(plainInstallation(fault.size, server), async (site) => {
    writeFileSync(
      join(site.directory, "journalctl"),
      `#!/bin/sh\ncase "$*" in *etcd*) cat ${JOURNAL};; esac\n`,
      { mode: 0o755 },
    );
    for (const at of site.machines.keys()) await succeed(site, at, "mount -n -t tmpfs backups /var/backups");
    site.values.set("backup.db", "/var/backups/backup.db");
    await fault.inject(site);
    const left = site.machines.filter(({ isGone }) => !isGone);
    const { isBypassed } = fault;
    return await repairAndJudge({
      terminals: left.map((machine) => terminalOf(site, machine)),
      remedy: fault.remedy?.(site),
      ...(isBypassed && { isBypassed: isBypassed === "never" ? isBypassed : async () => isBypassed(site) }),
      settleMillis: SETTLE_MILLIS,
      works: () => isOneCluster(left),
      async missingKeys() {
        const views = await Promise.all(
          left.map((machine) => until(() => machine.view(), "a read", LIMIT_MS)),
        );
        return [...site.acknowledged]
          .filter(([key]) => views.some(({ keys }) => !keys.includes(key)))
          .map(([key, revision]) => ({
            key,
            destroyedAt: fault.destroyed?.includes(key) ? revision : undefined,
          }));
      },
    });
  });
}

function terminalOf({ runs }: Site, machine: Machine): Terminal {
  const journal = machine.home + JOURNAL;
  const writeJournal = (): void => {
    const starts = runs.filter(
      ({ what }) => what.startsWith(`${machine.name}: /`) && what.endsWith("installed)"),
    );
    writeFileSync(`${journal}.part`, starts.map(({ output }) => output).join(""));
    renameSync(`${journal}.part`, journal);
  };
  return {
    names: [machine.name, machine.peerUrl],
    run(line) {
      writeJournal();
      // The doctor reads the log last, and takes old lines for a fault that is over.
      const timer = setInterval(writeJournal, 3000);
      const command = shellWords(["env", "-C", "/mnt", "timeout", "200", "bash", "--norc", "-c", line]);
      return machine.run({ command }).finally(() => clearInterval(timer));
    },
  };
}

/**
 * Writes through every member, and reads that through all. Nothing is written while the members visibly differ, because
 * a write would change the copies between which the doctor has to choose.
 */
async function isOneCluster(machines: readonly Machine[]): Promise<boolean> {
  const agree = async (): Promise<boolean> => {
    const views = await Promise.all(machines.map((machine) => machine.view()));
    return views.every((view) => view !== undefined && JSON.stringify(view) === JSON.stringify(views[0]));
  };
  if (!(await agree())) return false;
  for (const [at, machine] of machines.entries())
    if ((await machine.call("kv/put", { key: btoa(String(at)) })) === undefined) return false;
  return await agree();
}
