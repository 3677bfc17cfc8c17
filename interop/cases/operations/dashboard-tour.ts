// Creates the test keys for the dashboard's cases, and visits each view by keyboard.
import type { Page } from "playwright-core";
import type { Client } from "../../../src/client/client.ts";
import { op } from "../../../src/client/services/kv.ts";
import { storedObject } from "../../../src/tools/dashboard/testing/objects.ts";
import { equal } from "../../../test/framework/case.ts";
import { press, screenshot } from "../../../test/framework/peers/browser.ts";

const MARKUP = "<img src=x onerror=alert(1)>";
const SCAN_MILLIS = 600_000;
const FOLDERS = ["events", "events", "events", "events", "configmaps", "configmaps", "leases", "services"];
const settings = (replicas: number): string =>
  JSON.stringify({ service: "checkout", replicas, regions: ["eu", "us"], limits: { memory: "512Mi" } });

export async function fillForTour(client: Client, keys: number): Promise<void> {
  await Promise.all(
    FOLDERS.map(async (folder, writer) => {
      for (let first = 125 * writer; first < keys; first += 125 * FOLDERS.length)
        await client.txn({
          success: Array.from({ length: 125 }, (_, at) =>
            op.put(`/registry/${folder}/shop/item-${first + at}`, "v".repeat(64)),
          ),
        });
    }),
  );
  for (const [image, manager] of [
    ["nginx:1.26", "helm"],
    ["nginx:1.27", "kubectl"],
  ] as const)
    await client.put("/registry/pods/shop/web-0", storedObject("Pod", "web-0", image, manager));
  await client.put("/registry/secrets/shop/db", storedObject("Secret", "db", "hunter2"));
  for (const replicas of [2, 3]) await client.put("app/settings", settings(replicas));
  await client.put(`odd/${MARKUP}`, MARKUP, { lease: (await client.lease.grant(3600)).id });
  await client.put("odd/large", `${"x".repeat(1_500_000)}needle`);
  await client.put(Buffer.from("odd/\xff\0", "latin1"), Buffer.of(0, 1, 254));
}

async function openPrefix(page: Page, prefix: string, first: string | RegExp): Promise<void> {
  await press(page, "2", "odd/");
  await page.locator(".row", { hasText: "odd/" }).waitFor();
  await page.keyboard.press("p");
  await page.keyboard.type(prefix);
  await press(page, "Enter", first);
}

export async function tourOfValues(page: Page): Promise<void> {
  await openPrefix(page, "/registry/pods/shop/", "web-0");
  await press(page, "j Enter", "image: nginx:1.27");
  equal(await page.getByText("manager").count(), 0, "managed fields in the value");
  await press(page, "m", "manager: kubectl");
  await press(page, "h", "Managed fields have changed");
  equal(
    await page.locator(".diff ins").allTextContents(),
    ["+   - image: nginx:1.27"],
    "the folded difference",
  );
  await press(page, "m", "manager: helm");
  await openPrefix(page, "/registry/secrets/shop/", /^db$/);
  await press(page, "j Enter", "This is a Secret");
  await press(page, "s", btoa("hunter2"));
  await openPrefix(page, "odd/", MARKUP);
  await press(page, "j Enter", "28 B");
  equal(await page.textContent(".code"), MARKUP, "markup is shown as text");
  await press(page, "j Enter", "more characters");
  await press(page, "j Enter", "00 01 fe");
  await press(page, "4", "left of 60 min");
  await press(page, "j Enter", MARKUP);
  await press(page, "5", "Authentication is disabled");
  await press(page, "?", "Go up one folder");
  await screenshot(page, "help");
  await page.keyboard.press("Escape");
}

export async function tourOfForbiddenSecret(page: Page): Promise<void> {
  await openPrefix(page, "/registry/secrets/shop/", /^db$/);
  await press(page, "j Enter", "never to show its content");
  equal(await page.getByText(/Show Secret|Download|Delete/).count(), 0, "buttons of a forbidden Secret");
  await screenshot(page, "secret");
}

export async function tourOfWrites(page: Page, client: Client): Promise<void> {
  await openPrefix(page, "app/", "settings");
  await press(page, "j Enter", "checkout");
  await press(page, "h", '+ "replicas": 3');
  await screenshot(page, "history");
  await press(page, "j j Enter", "Restore this version");
  await press(page, "r", '+ "replicas": 2');
  await client.put("app/settings", settings(9));
  await press(page, "Tab Enter", "nothing was written");
  await screenshot(page, "conflict");
  await press(page, "Tab Enter", '- "replicas": 9');
  await press(page, "Tab Enter", /^Version 4$/);
  equal(await client.get("app/settings").text(), settings(2), "the restored value");
  await press(page, "v e", /^Review$/);
  await press(page, "ControlOrMeta+a o k Tab Tab Enter", "+ ok");
  await press(page, "Tab Enter", /^2 B$/);
  await press(page, "d", "- ok");
  await press(page, "Tab Enter", "does not currently exist");
  await press(page, "h", "Changes in version 5");
  await page.keyboard.press("r");
  await page.locator("dialog ins").waitFor();
  await press(page, "Tab Enter", /^current$/);
  equal(await client.get("app/settings").text(), "ok", "the value after deletion and restore");
  await press(page, "n", /^Review$/);
  await press(page, "End z Tab n e w Tab Tab Enter", "+ new");
  await press(page, "Tab Enter", /^3 B$/);
  equal(await client.get("app/z").text(), "new", "the new key");
}

export async function tourOfScans(page: Page): Promise<void> {
  const timed = async (what: string, keys: string, text: string): Promise<void> => {
    const started = Date.now();
    await press(page, keys, text, SCAN_MILLIS);
    console.log(`        ${what}: ${Date.now() - started} ms`);
  };
  await press(page, "1", "Members");
  await timed("top folders", "2", "/registry/");
  await timed("search in all keys", "/ l a r g e Enter", "odd/large");
  await press(page, "2", "/registry/");
  await timed("search in all values", "/ n e e d l e Tab Space Enter", "odd/large");
  await press(page, "3", "/registry/");
  await page.locator(".share", { hasText: "/registry/" }).press("Enter");
  await timed("usage", "", "services/");
  await press(page, "", "Read all", SCAN_MILLIS);
  await screenshot(page, "usage");
}
