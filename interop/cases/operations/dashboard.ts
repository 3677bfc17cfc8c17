// Tests `cairn dashboard` in a real browser: under load, during a leader failure, and for a real etcd. Prints latencies
// and CPU usage.

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import type { Page } from "playwright-core";
import { Client } from "../../../src/client/client.ts";
import { leafInPem } from "../../../src/node/x509/certificate.ts";
import { caller } from "../../../src/tools/dashboard/testing/caller.ts";
import { storedObject } from "../../../src/tools/dashboard/testing/objects.ts";
import { enableUsers } from "../../../src/tools/dashboard/testing/users.ts";
import { type BackupProcess, withBackup } from "../../../test/framework/backup.ts";
import {
  type Case,
  check,
  equal,
  match,
  type Settings,
  type Suite,
  withBoth,
  withServer,
} from "../../../test/framework/case.ts";
import { makeCertificates } from "../../../test/framework/certificates.ts";
import type { Cluster } from "../../../test/framework/cluster.ts";
import { times, underLoad, withCluster } from "../../../test/framework/cluster-case.ts";
import { withDashboard } from "../../../test/framework/dashboard.ts";
import { CHROMIUM } from "../../../test/framework/needs.ts";
import { makeRunDir, projectRoot } from "../../../test/framework/paths.ts";
import { press, screenshot, withPage } from "../../../test/framework/peers/browser.ts";
import { Kubernetes } from "../../../test/framework/peers/kubernetes.ts";
import { freePort } from "../../../test/framework/ports.ts";
import { runCommand } from "../../../test/framework/process/command.ts";
import { readTls, type Server } from "../../../test/framework/server.ts";
import { compareWithCodecs, compareWithKubectl, writeObjects } from "./dashboard-objects.ts";
import {
  fillForTour,
  tourOfForbiddenSecret,
  tourOfScans,
  tourOfValues,
  tourOfWrites,
} from "./dashboard-tour.ts";

const CAIRN = { label: "cairn", argv: [join(projectRoot, "bin", "cairn")] };
type Call = ReturnType<typeof caller>;

const MEASURE_MILLIS = 30_000;
/** By default only objects of 1 KiB or more are compressed, so both forms are stored. */
const COMPRESSION = `apiVersion: apiserver.config.k8s.io/v1alpha1
kind: StorageCompressionConfiguration
compressionResources:
- { resources: [secrets], algorithm: Deflate, minSize: 64 }
- { resources: ["*.*"], algorithm: Deflate }
`;

const command = (...flags: string[]): string[] => [
  ...CAIRN.argv,
  "dashboard",
  "--listen=127.0.0.1:0",
  ...flags,
];

async function throughLossOfLeader({ quick }: Settings, cluster: Cluster, link: URL): Promise<void> {
  const client = new Client({ endpoints: cluster.endpoints, timeoutMillis: 60_000 });
  await fillForTour(client, quick ? 5000 : 1_000_000);
  const { server } = cluster.members[0]!;
  await underLoad(cluster, ["-think", "20ms"], (load) =>
    withPage(link.href, async (page) => {
      await press(page, "", /^leader$/);
      const painted =
        "new Promise((done) => new PerformanceObserver((list) => list.getEntriesByName('first-contentful-paint').forEach((paint) => done(paint.startTime))).observe({ type: 'paint', buffered: true }))";
      console.log(`        first paint: ${await page.evaluate(painted)} ms`);
      await press(page, "", /^Cairn, API 3\.7/);
      await page.locator(".busy", { hasText: /^127\.0\.0\.1.*written bytes/ }).waitFor();
      if (!quick) {
        await measureCost(page, server, "under load");
        await screenshot(page, "overview");
        await load.pause();
        await measureCost(page, server, "without load");
        await load.resume();
      }
      await tourOfValues(page);
      await tourOfScans(page);
      await press(page, "t 1", "Members");
      await (await cluster.leader()).server.kill();
      await press(page, "", /^unreachable$/);
      await press(page, "", /^leader$/);
      await press(page, "j Enter", /needs attention|critical problem/);
      await screenshot(page, "lost-leader");
      await tourOfWrites(page, client);
    }),
  );
  await client.close();
}

/**
 * Measures the member's CPU usage with the overview page hidden and then visible. A hidden page must send no requests.
 */
async function measureCost(page: Page, server: Server, when: string): Promise<void> {
  const seconds = async () => (await server.metrics())["process_cpu_seconds_total"]!;
  for (const hidden of [true, false]) {
    await page.evaluate(
      `Object.defineProperty(document, "hidden", { value: ${hidden}, configurable: true }).dispatchEvent(new Event("visibilitychange"))`,
    );
    const before = await seconds();
    let requests = 0;
    page.on("request", () => requests++);
    await delay(MEASURE_MILLIS);
    equal(requests === 0, hidden, "the page sends no requests if and only if it is hidden");
    const percent = (((await seconds()) - before) * 100_000) / MEASURE_MILLIS;
    check(percent >= 0, "the member reports its CPU time");
    console.log(
      `        member ${when}, page ${hidden ? "hidden" : "visible"}: ${percent.toFixed(2)} % of one CPU`,
    );
  }
}

async function behindTls(): Promise<void> {
  const directory = makeRunDir("dashboard");
  const tls = await makeCertificates(directory);
  const audit = join(directory, "audit.log");
  // The usual client certificate is root's.
  const files = readTls({ ...tls, clientCert: tls.serverCert, clientKey: tls.serverKey });
  const user = leafInPem(files.cert).commonName;
  /** The dashboard serves its page over TLS, and has the given client certificate. */
  const using = (cluster: Cluster, cert: string, key: string, body: (call: Call) => Promise<void>) =>
    withDashboard(
      command(
        `--cluster=c=${cluster.endpoints},cacert=${tls.ca},cert=${cert},key=${key}`,
        ...[`--listen-cert=${tls.serverCert}`, `--listen-key=${tls.serverKey}`],
        ...["--allow-writes", "--forbid-secrets"],
      ),
      async ({ origin, hash }) => {
        await assert.rejects(caller(origin, {}, { ca: files.ca })("setup"), { kind: "token" });
        const headers = { "x-cairn-token": hash.replace("#token=", "") };
        await body(caller(origin, { cluster: "c" }, { ca: files.ca, headers }));
      },
    );
  const body = async (cluster: Cluster): Promise<void> => {
    const member = cluster.members[0]!;
    const client = new Client({ endpoints: member.server.clientUrl, tls: files });
    await client.put("app/a", "1");
    await client.put("app/db", storedObject("Secret", "db", "hunter2"));
    await enableUsers(client, user);
    await client.close();
    await using(cluster, tls.serverCert, tls.serverKey, asUser);
    await using(cluster, tls.proxyCert, tls.proxyKey, (nameless) =>
      assert.rejects(nameless("list"), { kind: "denied" }),
    );
    const denied = await runCommand([...CAIRN.argv, "audit", audit]);
    match(denied.stdout, /PermissionDenied.*\n.* from 127\.0\.0\.1:\d+.*\n.*put "app\/b"/, "the denial");
  };
  const asUser = async (call: Call): Promise<void> => {
    const overview = await call("overview");
    equal(
      [overview.user, overview.members.map(({ role }) => role).sort()],
      [user, ["follower", "follower", "leader"]],
      "overview",
    );
    assert.notEqual(overview.verdict.status, "critical", overview.verdict.text);
    equal((await call("value", { key: "app/a" })).text, "1", "a permitted key");
    equal((await call("value", { key: "app/db", reveal: true })).format, "hidden", "a forbidden Secret");
    await assert.rejects(call("list"), { kind: "denied" });
    equal(overview.load.callers, [], "the callers that a user sees");
    await assert.rejects(call("write", { action: "put", key: "app/b" }), { kind: "denied" });
    const root = await call("login", { user: "root", password: "root" });
    equal((await call("list", root)).rows.length, 1, "root's folders");
    const { load } = await call("overview", root);
    equal(load.missing, [], "members whose load is not read");
    check(
      load.callers.some(({ name }) => name === `${user}@127.0.0.1`),
      JSON.stringify(load),
    );
  };
  // The members share the file, because the dashboard may send its write to any of them.
  await withCluster(times(3, CAIRN), body, { extra: [`--audit-log-path=${audit}`], tls });
}

async function twoClusters(
  { quick }: Settings,
  real: Server,
  ours: Server,
  backup: BackupProcess,
): Promise<void> {
  const [open, closed] = [real, ours].map(
    (server) => new Client({ endpoints: server.clientUrl, tls: readTls(server.options.tls!) }),
  ) as [Client, Client];
  await fillForTour(open, 3000);
  await closed.put("app/only-here", "1");
  await enableUsers(closed, "ada");
  const [a, b] = [real.options.tls!, ours.options.tls!];
  const backupUrl = `127.0.0.1:${await freePort()}`;
  backup.start([...real.clientFlags, `--listen-metrics=${backupUrl}`]);
  const argv = command(
    ...["--allow-writes", "--forbid-secrets"],
    `--cluster=etcd=${real.clientUrl},cacert=${a.ca},cert=${a.clientCert},key=${a.clientKey},backup=${backupUrl}`,
    `--cluster=cairn=${ours.clientUrl},cacert=${b.ca},cert=${b.proxyCert},key=${b.proxyKey}`,
  );
  const tour = async (page: Page): Promise<void> => {
    await press(page, "", /^leader$/);
    await press(page, "", /^etcd 3\.7/);
    await press(page, "", "etcd does not track requests");
    await press(page, "", /^healthy$/, 120_000);
    await screenshot(page, "etcd");
    await backup.stop();
    await press(page, "", "backup unreachable");
    await tourOfForbiddenSecret(page);
    await tourOfScans(page);
    if (!quick) await tourOfWrites(page, open);
    await press(page, "g ArrowDown", "Members");
    await press(page, "Escape 2", "Sign in to cairn");
    await screenshot(page, "login");
    await press(page, "a d a Tab a d a Enter", "app/*");
    await press(page, "j Enter", "only-here");
    equal(await page.locator(".row").count(), 1, "keys of the second cluster");
  };
  await withDashboard(argv, (link) => withPage(match(link.href, /.*#token=.+/, "the link")[0], tour));
  await Promise.all([open.close(), closed.close()]);
}

async function kubernetesObjects(server: Server, dir: string): Promise<void> {
  const config = join(dir, "compression.yaml");
  writeFileSync(config, COMPRESSION);
  const kubernetes = await Kubernetes.start([server], dir, [
    `--storage-compression-config=${config}`,
    "--min-compatibility-version=1.38",
  ]);
  try {
    const resources = await writeObjects(kubernetes);
    await withDashboard(command(`--cluster=c=${server.clientUrl}`), ({ origin }) =>
      compareWithKubectl(kubernetes, resources, caller(origin, { cluster: "c" })),
    );
  } finally {
    await kubernetes.stop();
  }
}

export const suite: Suite = { schedule: "weekly/doctor", covers: ["src/tools/dashboard/"] };
export const cases: readonly Case[] = [
  {
    name: "dashboard: the command serves etcd and Cairn side by side",
    needs: [CHROMIUM],
    run: (settings) =>
      withBoth(CAIRN, { tls: true }, (real, ours) =>
        withBackup([], (backup) => twoClusters(settings, real, ours, backup)),
      ),
  },
  {
    name: "dashboard: objects of a real kube-apiserver are displayed as by kubectl",
    longOnly: true,
    limitMs: 600_000,
    run: () => withServer(CAIRN, {}, kubernetesObjects),
  },
  {
    name: "dashboard: random objects of every kind are displayed as by Kubernetes' codecs",
    run: compareWithCodecs,
  },
  { name: "dashboard: each certificate and user has only its own permissions", run: behindTls },
  {
    name: "dashboard: works by keyboard under load and through the loss of the leader",
    longOnly: true,
    limitMs: 1_200_000,
    needs: [CHROMIUM],
    run: (settings) =>
      withCluster(times(3, CAIRN), (cluster) =>
        withDashboard(command(`--endpoints=${cluster.endpoints}`, "--allow-writes"), (link) =>
          throughLossOfLeader(settings, cluster, link),
        ),
      ),
  },
];
