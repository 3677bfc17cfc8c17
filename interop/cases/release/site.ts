// Tests the documentation site in Chromium, below a path as GitHub Pages serves it. `withPage` fails on any request to
// another host, so everything that passes here works without the internet.
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import type { Page } from "playwright-core";
import { type Case, check, equal, type Suite } from "../../../test/framework/case.ts";
import { serveFolder } from "../../../test/framework/folder-server.ts";
import { CHROMIUM } from "../../../test/framework/needs.ts";
import { makeRunDir, outputDir, projectRoot, removeRunDir } from "../../../test/framework/paths.ts";
import { screenshot, VIEWPORTS, withPage } from "../../../test/framework/peers/browser.ts";
import { mustRun } from "../../../test/framework/process/command.ts";

const BASE = "/cairn/";
const LIMIT_MILLIS = 1_200_000;
/** What an operator types, and the section with the repair. */
const SEARCHES = [
  ["database space exceeded", "docs/space.html#database-space-exceeded-compaction-defrag-and-the-quota"],
  ["lost quorum", "docs/kubernetes-api-is-down.html#the-quorum-is-lost"],
  ["certificate has expired", "docs/kubernetes-api-is-down.html#certificates-have-expired"],
] as const;
/** Tasks and whole questions, and the page that must be among the first three results. */
const QUESTIONS = [
  ["add a member", "add-member"],
  ["rollback", "upgrading"],
  ["defragmentation", "space"],
  ["encryption at rest", "security"],
  ["How do I back up my etcd cluster?", "backup"],
  ["Is there a way to show all the keys in etcd v3.5?", "keys"],
  ["Why does the db keep growing although we deleted keys?", "space"],
  ["How can I get rid of a dead node?", "remove-member"],
  ["How do I renew my certs?", "certificates"],
  [
    "Could somebody please tell me what I should do about this, and why: tls: bad certificate",
    "certificates",
  ],
  ['Error from server (InternalError): failed calling webhook "a.example.com"', "errors"],
] as const;

/** Checks the file and the anchor of every link within the site, including those of the API reference. */
function checkLinks(root: string): void {
  const pages = new Map(
    readdirSync(root, { recursive: true, encoding: "utf8" })
      .filter((name) => name.endsWith(".html"))
      .map((name) => [`/${name}`, readFileSync(join(root, name), "utf8")]),
  );
  const dead: string[] = [];
  let links = 0;
  for (const [path, html] of pages) {
    for (const [, link] of html.matchAll(/<(?:a|img|link|script)\b[^>]* (?:href|src)="([^"]*)"/g)) {
      const { protocol, pathname, hash } = new URL(link!, `file://${path}`);
      if (protocol !== "file:") continue;
      links++;
      const target = decodeURIComponent(pathname).replace(/\/$/, "/index.html");
      const id = ` id="${decodeURIComponent(hash.slice(1))}"`;
      const exists = hash === "" ? existsSync(join(root, target)) : pages.get(target)?.includes(id);
      if (!exists) dead.push(`${path}: ${link}`);
    }
  }
  check(links > pages.size, "the links were not recognized");
  equal(dead, [], "dead links");
  console.log(`${links} links on ${pages.size} pages`);
}

/** Searches from the front page, and returns the links of the first three results. */
async function search(page: Page, home: string, words: string): Promise<string[]> {
  // The search box remembers its last query, whose results could be taken for the new ones.
  await page.evaluate("sessionStorage.clear()");
  await page.goto(home);
  await page.waitForFunction("document.querySelector('#app').__vue_app__ !== undefined");
  await page.getByRole("button", { name: "Search" }).click();
  await page.locator("#localsearch-input").fill(words);
  const results = page.locator("a.result");
  return Promise.all([0, 1, 2].map(async (n) => (await results.nth(n).getAttribute("href"))!));
}

async function checkSearches(page: Page, home: string): Promise<void> {
  for (const [kind, size] of VIEWPORTS) {
    await page.setViewportSize(size);
    for (const [words, section] of SEARCHES) {
      const first = await search(page, home, words);
      const name = `site-${words.replaceAll(" ", "-")}-${kind}.png`;
      await page.screenshot({ path: join(outputDir, "screenshots", name) });
      const rank = first.indexOf(BASE + section);
      check(rank >= 0, `"${words}" on a ${kind} does not find ${section}, but ${first.join(", ")}`);
      console.log(`"${words}" on a ${kind}: result ${rank + 1}`);
      await page.locator("a.result").nth(rank).click();
      await page.locator(new URL(section, home).hash).waitFor();
    }
  }
  for (const [words, name] of QUESTIONS) {
    const first = await search(page, home, words);
    const isFound = first.some((link) => link.startsWith(`${BASE}docs/${name}.html`));
    check(isFound, `"${words}" does not find ${name}, but ${first.join(", ")}`);
  }
  // These words are in the title of a decision, which would otherwise come first.
  const first = await search(page, home, "leader steps down");
  check(!first[0]!.includes("/decisions/"), `a decision comes first: ${first.join(", ")}`);
}

async function checkPages(page: Page, home: string): Promise<void> {
  await page.goto(home);
  check(await page.evaluate("[...document.images].every((i) => i.naturalWidth > 0)"), "a picture is broken");
  await screenshot(page, "site-home");
  for (const name of ["first-day", "postgres"]) {
    await page.goto(`${home}docs/${name}.html`);
    await page.locator(".diagram svg").scrollIntoViewIfNeeded();
    await screenshot(page, `site-${name}`);
  }
  await page.locator(".VPSidebar").getByRole("link", { name: "API reference" }).click();
  await page.locator(".tsd-page-title").waitFor();
}

/** A reader on a phone does not notice a column that is off the screen. */
async function checkTables(page: Page, home: string, folder: string): Promise<void> {
  await page.setViewportSize({ width: 390, height: 844 });
  const names = readdirSync(join(folder, "docs")).filter((name) => name.endsWith(".html"));
  const cutOff: string[] = [];
  for (const path of ["index.html", ...names.map((name) => `docs/${name}`)]) {
    await page.goto(home + path);
    const headings = await page.evaluate<string[]>(`[...document.querySelectorAll(".vp-doc table")]
      .filter((table) => table.scrollWidth > table.clientWidth).map((table) => table.rows[0].textContent)`);
    cutOff.push(...headings.map((heading) => `${path}: ${heading}`));
  }
  equal(cutOff, [], "tables that are wider than a phone");
}

export const suite: Suite = {
  schedule: "weekly/release",
  needs: [CHROMIUM],
  covers: ["scripts/site/", "scripts/build/docs.ts", "docs/README.md"],
};
export const cases: readonly Case[] = [
  {
    name: "site: the search finds each repair on a desktop and a phone, and no link is dead",
    longOnly: true,
    limitMs: LIMIT_MILLIS,
    async run() {
      const root = makeRunDir("site");
      const argv = [join(projectRoot, "dist/scripts/build/docs.js"), "--base", BASE, join(root, BASE)];
      await mustRun([process.execPath, ...argv], { timeoutMs: LIMIT_MILLIS });
      checkLinks(root);
      const again = await mustRun([process.execPath, ...argv], { timeoutMs: LIMIT_MILLIS });
      check(!again.includes("building"), `an unchanged site was built again: ${again}`);
      const server = await serveFolder(root);
      const home = new URL(BASE, server.url).href;
      try {
        await withPage(home, async (page) => {
          page.setDefaultTimeout(120_000);
          // Otherwise a screenshot shows the sidebar while it slides.
          await page.emulateMedia({ reducedMotion: "reduce" });
          await checkPages(page, home);
          await checkSearches(page, home);
          await checkTables(page, home, join(root, BASE));
        });
      } finally {
        await server.close();
        removeRunDir(root);
      }
    },
  },
];
