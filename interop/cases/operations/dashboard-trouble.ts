// Uses the dashboard in a real browser while the cluster changes under the page: concurrent writes, compactions, ended
// sessions and leases, a full quota and a lost quorum.

import type { Page } from "playwright-core";
import { Client } from "../../../src/client/client.ts";
import { op } from "../../../src/client/services/kv.ts";
import type { Overview } from "../../../src/tools/dashboard/page/api.ts";
import { caller } from "../../../src/tools/dashboard/testing/caller.ts";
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
import { times, withCluster } from "../../../test/framework/cluster-case.ts";
import { click, inBrowser, see, visit } from "../../../test/framework/dashboard.ts";
import { CHROMIUM } from "../../../test/framework/needs.ts";
import { press, screenshot, VIEWPORTS } from "../../../test/framework/peers/browser.ts";

const QUOTA_BYTES = 8 << 20;
const ROOT = { username: "root", password: "root" };

async function signIn(page: Page, user: string): Promise<void> {
  await page.getByLabel("User").fill(user);
  await page.getByLabel("Password").fill(user);
  await click(page, "Sign in");
  await page.getByLabel("Password").waitFor({ state: "detached" });
}

async function endSession(page: Page): Promise<void> {
  const session = await page.evaluate("sessionStorage.getItem('session:c')");
  await caller(new URL(page.url()).origin, { cluster: "c" })("logout", { session });
}

async function draftSurvives(page: Page, client: Client): Promise<void> {
  const compact = async () => client.kv.compact((await client.put("other", "")).revision);
  const editor = page.locator("dialog textarea");
  await client.put("app/config", "a=1\nb=1");
  await compact();
  await visit(page, { view: "keys", key: "app/config" });
  await click(page, "Edit");
  await editor.fill("a=2\nb=1");
  await press(page, "Escape", "has not been written");
  await screenshot(page, "draft");
  await click(page, "Edit");
  equal(await editor.inputValue(), "a=2\nb=1", "the draft after Esc");
  await endSession(page);
  await signIn(page, "root");
  equal(await editor.inputValue(), "a=2\nb=1", "the draft after the session has ended");
  await client.put("app/config", "a=1\nb=2");
  await compact();
  await click(page, "Review");
  await click(page, "Change the key");
  await see(page, "+ b=2");
  await see(page, "+ a=2");
  await screenshot(page, "both-texts");
  await click(page, "Back");
  await see(page, "The stored value");
  await editor.fill("a=2\nb=2");
  await screenshot(page, "merge");
  await click(page, "Review");
  await see(page, "+ a=2");
  equal(
    await page.locator("dialog :is(ins, del)").allTextContents(),
    ["- a=1", "+ a=2"],
    "the merge against the new value",
  );
  await click(page, "Change the key");
  await page.locator("dialog").waitFor({ state: "detached" });
  equal(await client.get("app/config").text(), "a=2\nb=2", "the merged value");
  equal(await page.getByText("has not been written").count(), 0, "drafts after the write");
}

async function leaseEnds(page: Page, client: Client): Promise<void> {
  const { id } = await client.lease.grant(3600);
  await client.put("app/lock", "held", { lease: id });
  await visit(page, { view: "leases" });
  await page.locator("button.row", { hasText: id.toString(16) }).click();
  await see(page, "app/lock");
  await client.lease.revoke(id);
  await see(page, "its keys were deleted");
  equal(await page.getByText("app/lock").count(), 0, "keys of a lease that has ended");
}

/** `leaseEnds` has deleted app/lock. */
async function deletedKeysReturn(page: Page, client: Client): Promise<void> {
  const { id } = await client.lease.grant(3600);
  await client.put("app/session", "open", { lease: id });
  const { revision } = await client.delete("app/session");
  for (let at = 0; at < 20; at++) await client.put("other", "");
  for (const [key, notice, lease] of [
    ["app/session", "The key gets this version's lease", id],
    ["app/lock", "has no lease, and never expires", 0n],
  ] as const) {
    await visit(page, { view: "keys", key });
    await see(page, key === "app/lock" ? /^held$/ : `It was deleted at revision ${revision}.`);
    await click(page, "History");
    await click(page, "Restore this version");
    await see(page, notice);
    await screenshot(page, "restore-lease");
    await click(page, "Restore the key");
    await see(page, /^current$/);
    equal((await client.kv.get(key)).kvs[0]?.lease, lease, `the lease of ${key}`);
  }
  await visit(page, { view: "keys", key: "app/typo" });
  await see(page, "older history has been compacted");
}

async function podsDiffer(page: Page, client: Client): Promise<void> {
  const prefix = "/registry/pods/kube-system/";
  for (const end of ["2xk9p", "7qw4z"])
    await client.put(`${prefix}aws-load-balancer-controller-7d9c6b5f84-${end}`, "");
  await visit(page, { view: "keys", prefix });
  await see(page, "7qw4z");
  await screenshot(page, "pods");
  await page.setViewportSize(VIEWPORTS[0][1]);
  const isCut = "(name) => name.scrollWidth > name.clientWidth || name.scrollHeight > name.clientHeight + 1";
  equal(
    await page.evaluate(`[...document.querySelectorAll(".row .name")].map(${isCut})`),
    [false, false],
    "cut names",
  );
  await page.setViewportSize(VIEWPORTS[1][1]);
}

async function rangeIsListed(page: Page, client: Client): Promise<void> {
  await client.auth.roleGrantPermission("ada", {
    permType: 0,
    key: Buffer.from("shard/c"),
    rangeEnd: Buffer.from("shard/m/5"),
  });
  const many = Array.from({ length: 120 }, (_, at) => `m/1-${at}`);
  await client.txn({
    success: ["a", "d", "k", "m/7", "z", ...many].map((name) => op.put(`shard/${name}`, "")),
  });
  await visit(page, { view: "keys", key: "app/config" });
  await click(page, "Edit");
  await page.locator("dialog textarea").fill("root's text");
  await endSession(page);
  await signIn(page, "ada");
  await page.getByText("shard/c up to shard/m/5").click();
  await see(page, "120 keys");
  equal(await page.locator(".listing .name").allTextContents(), ["d", "k", "m/"], "the keys of a range");
  equal(await page.getByText("has not been written").count(), 0, "another user's drafts");
  await screenshot(page, "range");
  await visit(page, { view: "usage" });
  await page.getByText("shard/c up to shard/m/5").click();
  await see(page, "Read all 122 keys");
}

async function quotaFills(page: Page, client: Client): Promise<void> {
  const value = (bytes: number): Buffer => Buffer.alloc(bytes, `${Math.random()}`);
  await client.put("images/logo", value(600_000));
  // These versions are compacted, and must not count.
  for (let at = 0; at < 200; at++) await client.put("images/icon", "");
  await client.kv.compact((await client.put("images/icon", value(100_000))).revision);
  await client.put("images/icon", value(100_000));
  for (let isFull = false; !isFull;)
    isFull = await client.put("jobs/state", value(100_000)).then(
      () => false,
      (error: Error) => /space exceeded/.test(error.message) || Promise.reject(error),
    );
  await click(page, "Sign out");
  await signIn(page, "root");
  await visit(page, { view: "overview" });
  await page.locator(".totals .pill", { hasText: "NOSPACE" }).waitFor();
  equal(await page.getByText("nearly full").count(), 0, "a full database that is called nearly full");
  await screenshot(page, "full");
  await visit(page, { view: "usage" });
  await see(page, /^Read all/);
  await screenshot(page, "full-usage");
  const first = await page.locator("a.share").first().textContent();
  check(/^jobs\/.* MiB of history/.test(first!), `the largest folder: ${first}`);
  equal(await page.locator("a.row:not(.share) .name").first().textContent(), "jobs/state", "the largest key");
  equal(await page.locator(".database .bar.critical").count(), 1, "red bars");
}

function underThePage({ subject }: Settings): Promise<void> {
  return withServer(subject, { extra: [`--quota-backend-bytes=${QUOTA_BYTES}`] }, async ({ clientUrl }) => {
    const [first, client] = [new Client(clientUrl), new Client({ endpoints: clientUrl, ...ROOT })];
    await enableUsers(first, "ada").finally(() => first.close());
    await inBrowser(clientUrl, async (page) => {
      await signIn(page, "root");
      for (const step of [draftSurvives, leaseEnds, deletedKeysReturn, podsDiffer, rangeIsListed, quotaFills])
        await step(page, client);
    }).finally(() => client.close());
  });
}

/** The overview is judged from the responses that the page gets, so that no short-lived advice is missed. */
function quorumIsLost({ subject }: Settings): Promise<void> {
  return withCluster(times(3, subject), async (cluster) => {
    const client = new Client(cluster.endpoints.split(","));
    await enableUsers(client, "ada").finally(() => client.close());
    const [survivor, ...others] = cluster.members.map(({ server }) => server);
    await inBrowser(cluster.endpoints, async (page) => {
      const advice = new Set<string>();
      page.on("response", async (response) => {
        const { verdict }: Partial<Overview> = await response.json().catch(() => ({}));
        for (const { text } of verdict?.problems.flatMap(({ fix }) => fix) ?? []) advice.add(text);
      });
      await signIn(page, "root");
      await see(page, /^leader$/);
      await Promise.all(others.map((server) => server.kill()));
      await see(page, /^no leader$/);
      await page.locator("summary.finding").first().click();
      await screenshot(page, "no-quorum");
      const steps = (await page.locator(".advice li").allTextContents()).join("\n");
      for (const { options } of others)
        match(steps, new RegExp(`start.*\\b${options.name}\\b`, "i"), "the steps");
      await Promise.all(others.map((server) => server.restart()));
      await see(page, /^leader$/);
      await page
        .getByText(/^(unreachable|no leader)$/)
        .first()
        .waitFor({ state: "detached" });
      const wrong = new RegExp(`iptables -D|nft delete|--gone[ =][\\w,]*\\b${survivor!.options.name}\\b`);
      equal(
        [...advice].filter((text) => wrong.test(text)),
        [],
        "advice without a premise",
      );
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
    name: "dashboard: drafts, leases, deleted keys, ranges and a full quota are shown as they are",
    limitMs: 600_000,
    run: underThePage,
  },
  {
    name: "dashboard: without a quorum it advises starting the members, and invents no fault",
    longOnly: true,
    run: quorumIsLost,
  },
];
