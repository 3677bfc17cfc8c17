// `cairn cluster` on a site, with the lines of docs/cluster.md, and what must hold after each of them.

import { basename } from "node:path";
import { CAIRN_RELEASE } from "../../src/base/version.ts";
import { check, equal } from "../../test/framework/case.ts";
import { documented } from "../../test/framework/documented.ts";
import { until } from "../../test/framework/until.ts";
import { NAMES, requireAllRun, type Site } from "./site.ts";

const applied = (heading: string): string =>
  documented("cluster.md", heading, "bash")
    .split("\n")
    .find((line) => line.includes("--apply"))!
    .replace(/ #.*/, "");

/** The hosts share the test's /mnt, but each has its own /srv. */
export const STORE = "/srv/backup";
export const CREATE: string = applied("Create a cluster").replace("/mnt/backup", STORE);
export const UPGRADE: string = applied("Upgrade");
export const ADD: string = applied("Add hosts");
export const REMOVE: string = applied("Remove hosts");
export const REPLACE_DEAD: string = applied("Replace a dead host");
export const REPLACE_WIPED: string = applied("Replace a host that was wiped");
export const FOLDER = `/root/.config/cairn/clusters/${NAMES.join("-")}`;

/** After `create`, the site's clients use the certificate that it has made for the operator. */
export function useCreated(site: Site): void {
  const [ca, cert, key] = ["ca.crt", "client.crt", "client.key"].map((name) =>
    site.operator.read(`${FOLDER}/${name}`),
  );
  site.useMembers(NAMES, { ca: ca!, cert: cert!, key: key! });
}

export async function requireNoChange(site: Site, command: string): Promise<void> {
  const output = await site.run(`${command} -o json`);
  const { changed, plan } = JSON.parse(output.slice(output.search(/^\{$/m), output.search(/^\}$/m) + 1));
  equal({ changed, plan }, { changed: false, plan: [] }, `a second ${command}`);
}

/** The site's nodes are the cluster. Exactly one runs the backup, which has all endpoints and stores a new write. */
export async function requireSound(site: Site, others: readonly string[] = []): Promise<void> {
  await requireAllRun(site, "cairn");
  const backups = [];
  for (const machine of [...site.nodes.map(({ name }) => name), ...others].map((name) => site.host(name)))
    if (
      !machine.isOff &&
      (await machine.shell("systemctl is-active cairn-backup || true")).trim() === "active"
    )
      backups.push(machine);
  equal(backups.length, 1, "the number of backups");
  const [machine] = backups;
  const endpoints = site.nodes
    .map(({ url }) => url)
    .sort()
    .join(",");
  const variables = await machine!.shell(
    "tr '\\0' '\\n' </proc/$(systemctl show -P MainPID cairn-backup)/environ",
  );
  check(
    variables.split("\n").includes(`ETCDCTL_ENDPOINTS=${endpoints}`),
    `the backup on ${machine!.name} has other endpoints`,
  );
  const { revision } = (await site.nodes[0]!.client.kv.put("backed-up", "")).header!;
  const status = `cairn backup status --store ${STORE} -o json 2>/dev/null || true`;
  const isStored = async () => JSON.parse(await machine!.shell(status)).newest?.revision >= revision;
  await until(
    isStored,
    `the backup of revision ${revision} in ${basename(STORE)} on ${machine!.name}`,
    60_000,
    1000,
  );
}

/** Fails if `body` leaves a file on a host, or changes one. */
export async function leavingNothing<T>(
  site: Site,
  names: readonly string[],
  body: () => Promise<T>,
): Promise<T> {
  const list = async () =>
    (
      await Promise.all(
        names.map(async (name) => (await site.host(name).files()).map((line) => `${name} ${line}`)),
      )
    ).flat();
  const before = new Set(await list());
  const result = await body();
  equal([...before.symmetricDifference(new Set(await list()))], [], "the files that have changed");
  return result;
}

/** It answers like this release, but its server exits. */
export const BROKEN = `#!/bin/sh
case \${0##*/} in etcd) echo "no server in here" >&2; exit 3 ;; esac
echo "Cairn Version: ${CAIRN_RELEASE.replace(/\+.*/, "+broken")}"\n`;
