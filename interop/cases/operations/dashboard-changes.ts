// Uses the dashboard in a real browser just after something has changed: a list, the history, the quota or the quorum.

import type { Page } from "playwright-core";
import { Client } from "../../../src/client/client.ts";
import { enableUsers } from "../../../src/tools/dashboard/testing/users.ts";
import {
  type Case,
  check,
  equal,
  match,
  type Settings,
  type Suite,
  withServer,
} from "../../../test/framework/case.ts";
import { makeCertificates } from "../../../test/framework/certificates.ts";
import type { Cluster } from "../../../test/framework/cluster.ts";
import { times, withCluster } from "../../../test/framework/cluster-case.ts";
import { click, inBrowser, see, visit } from "../../../test/framework/dashboard.ts";
import { CHROMIUM } from "../../../test/framework/needs.ts";
import { makeRunDir } from "../../../test/framework/paths.ts";
import { subject as realServer } from "../../../test/framework/server.ts";
import { until } from "../../../test/framework/until.ts";

async function firstStep(page: Page): Promise<string> {
  await page.locator("summary.finding").first().click();
  return (await page.locator(".advice li").first().textContent())!;
}

async function historyIsCompacted(page: Page, client: Client): Promise<void> {
  for (const value of ["one", "two", "three"]) await client.put("app/config", value);
  await client.kv.compact((await client.put("other", "")).revision);
  await client.put("app/config", "four");
  await visit(page, { view: "keys", key: "app/config" });
  await click(page, "History");
  await page.locator("button.row", { hasText: "Version 3" }).click();
  await see(page, "Content of version 3");
  await see(page, /^three$/);
  equal(await page.locator(".detail .notice").count(), 0, "errors beside the history");
}

async function findIsRepeated(page: Page, client: Client): Promise<void> {
  await client.put("fruit/apple", "");
  await visit(page, { view: "keys", text: "fruit" });
  await see(page, "fruit/apple");
  await client.put("fruit/pear", "");
  await click(page, "Find");
  await see(page, "fruit/pear");
  // The first press may have completed the route, which also starts a search.
  await client.put("fruit/plum", "");
  await click(page, "Find");
  await see(page, "fruit/plum");
}

async function listShrinks(page: Page, client: Client): Promise<void> {
  const [, ...others] = await Promise.all(Array.from({ length: 60 }, () => client.lease.grant(3600)));
  await visit(page, { view: "leases" });
  await click(page, "Next");
  await see(page, "51 to 60 of 60");
  await Promise.all(others.map(({ id }) => client.lease.revoke(id)));
  await until(
    async () => (await page.locator("button.row").count()) === 1,
    "a page with the last lease",
    60_000,
    200,
  );
  equal(await page.getByText(/\d to \d+ of/).count(), 0, "pagers of a single lease");
}

async function quotaHasNoHistory(page: Page, client: Client): Promise<void> {
  for (let [at, isFull] = [0, false]; !isFull; at++)
    isFull = await client.put(`images/${at}`, Buffer.alloc(100_000, `${Math.random()}`)).then(
      () => false,
      (error: Error) => /space exceeded/.test(error.message) || Promise.reject(error),
    );
  await visit(page, { view: "overview" });
  await see(page, "The database is full");
  match(await firstStep(page), /--quota-backend-bytes/, "the first step");
}

async function onOneMember({ subject }: Settings): Promise<void> {
  for (const command of [subject, await realServer("etcd")])
    await withServer(command, { extra: [`--quota-backend-bytes=${8 << 20}`] }, async ({ clientUrl }) => {
      const client = new Client(clientUrl);
      await inBrowser(clientUrl, async (page) => {
        for (const step of [historyIsCompacted, findIsRepeated, listShrinks, quotaHasNoHistory])
          await step(page, client);
      }).finally(() => client.close());
    });
}

async function tlsFails({ subject }: Settings): Promise<void> {
  const other = await makeCertificates(makeRunDir("other-ca"));
  await withServer(subject, { tls: true }, async ({ clientUrl, options }) => {
    const { ca, clientCert, clientKey } = options.tls!;
    for (const files of [`cacert=${other.ca},cert=${clientCert},key=${clientKey}`, `cacert=${ca}`])
      await inBrowser(`${clientUrl},${files}`, async (page) => {
        await see(page, /TLS has failed: .*certificate/);
        equal(await page.getByText("no leader").count(), 0, "claims about the leader");
      });
  });
}

/** The long election timeout keeps the survivor's leader, so the page sees the moment just after the second kill. */
function quorumHasJustGone({ subject }: Settings): Promise<void> {
  const run = async (cluster: Cluster): Promise<void> => {
    const leader = await cluster.leader();
    const others = cluster.members.filter((one) => one !== leader).map(({ server }) => server);
    await inBrowser(cluster.endpoints, async (page) => {
      await see(page, /^leader$/);
      for (const [at, server] of others.entries()) {
        await server.kill();
        await page
          .getByText(/^unreachable$/)
          .nth(at)
          .waitFor();
      }
      await see(page, "The quorum is lost");
      match(
        await firstStep(page),
        new RegExp(`^\\W*start (${others.map(({ options }) => options.name).join("|")})`, "i"),
        "the first step",
      );
    });
  };
  return withCluster(times(3, subject), run, {
    extra: ["--election-timeout=8000", "--heartbeat-interval=500"],
  });
}

function visitorWithoutQuorum({ subject }: Settings): Promise<void> {
  return withCluster(times(3, subject), async (cluster) => {
    const client = new Client(cluster.endpoints.split(","));
    await enableUsers(client, "ada").finally(() => client.close());
    const [survivor, ...others] = cluster.members.map(({ server }) => server);
    await Promise.all(others.map((server) => server.kill()));
    await until(
      async () => /^etcd_server_has_leader 0/m.test(await survivor!.httpText("/metrics")),
      "no leader",
    );
    await inBrowser(cluster.endpoints, async (page) => {
      await see(page, "nobody can sign in");
      await see(page, /^no leader$/);
      const step = await firstStep(page);
      for (const { endpoint } of others) check(step.includes(endpoint), `the first step: ${step}`);
      await Promise.all(others.map((server) => server.restart()));
      await see(page, "Sign in to c");
    });
  });
}

export const suite: Suite = {
  schedule: "weekly/doctor",
  needs: [CHROMIUM],
  covers: ["src/tools/dashboard/"],
};
export const cases: readonly Case[] = [
  {
    name: "dashboard: a compacted history, a repeated search, a shrunken list and a full quota, on both servers",
    run: onOneMember,
  },
  { name: "dashboard: a wrong CA or a missing certificate is shown as such", run: tlsFails },
  {
    name: "dashboard: just after the quorum has gone, the first step starts a member",
    run: quorumHasJustGone,
  },
  {
    name: "dashboard: without a quorum, a visitor who cannot sign in sees the overview",
    run: visitorWithoutQuorum,
  },
];
