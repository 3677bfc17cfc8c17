// Drives a real Chromium by keyboard only. A console error or a request to another host fails the case.
import { join } from "node:path";
import type { Page } from "playwright-core";
import { check, equal } from "../case.ts";
import { CHROMIUM_NAMES, findProgram } from "../needs.ts";
import { outputDir } from "../paths.ts";

const DESKTOP = { width: 1280, height: 860 };
const PHONE = { width: 390, height: 844 };
export const VIEWPORTS = [
  ["phone", PHONE],
  ["desktop", DESKTOP],
] as const;

export async function withPage(url: string, body: (page: Page) => Promise<void>): Promise<void> {
  const { chromium } = await import("playwright-core");
  const browser = await chromium.launch({
    executablePath: findProgram(...CHROMIUM_NAMES)!,
    args: ["--disable-gpu", "--disable-quic"],
  });
  try {
    const page = await browser.newPage({ viewport: DESKTOP });
    const wrong: string[] = [];
    page.on("console", (message) => message.type() === "error" && wrong.push(message.text()));
    page.on("pageerror", (error) => wrong.push(`${error.stack}`));
    page.on(
      "request",
      (request) => new URL(request.url()).origin !== new URL(url).origin && wrong.push(request.url()),
    );
    await page.goto(url);
    await body(page).catch(async (error: Error) => {
      throw new Error([error.message, ...wrong, (await page.textContent("body"))!.slice(0, 1500)].join("\n"));
    });
    equal(wrong, [], "errors in the browser");
  } finally {
    await browser.close();
  }
}

/** Presses the keys, which are separated by spaces, and waits for a text. */
export async function press(
  page: Page,
  keys: string,
  text: string | RegExp,
  timeout = 30_000,
): Promise<void> {
  for (const key of keys.split(" ").filter(Boolean)) await page.keyboard.press(key);
  await page.getByText(text).filter({ visible: true }).first().waitFor({ timeout });
}

/** Saves screenshots at both viewport sizes in .cache/screenshots, and checks that the page is not too wide. */
export async function screenshot(page: Page, name: string): Promise<void> {
  for (const [kind, size] of VIEWPORTS) {
    await page.setViewportSize(size);
    await page.screenshot({ path: join(outputDir, "screenshots", `${name}-${kind}.png`), caret: "initial" });
    check(
      await page.evaluate("document.documentElement.scrollWidth <= innerWidth"),
      `${name} is wider than a ${kind}`,
    );
  }
}
