// `npm run pictures [-- doctor | dashboard]`: writes docs/doctor.svg and docs/dashboard.webp from runs of real clusters.
// It must never edit their output. It needs the lab's isolated nodes, util-linux's `script`,
// Go and Chromium, and an idle machine, because the pictures show latencies.

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { stripVTControlCharacters } from "node:util";
import type { Page } from "playwright-core";
import { writeToSlowDisk } from "../../src/tools/lab/engine/disk-faults.ts";
import { Lab } from "../../src/tools/lab/engine/lab.ts";
import { whyNoNodes } from "../../src/tools/lab/engine/namespaces.ts";
import { diskSlow } from "../../src/tools/lab/lessons/disk-slow.ts";
import { prepare } from "../../src/tools/lab/play.ts";
import { type BackupProcess, withBackup } from "../../test/framework/backup.ts";
import { check, equal } from "../../test/framework/case.ts";
import type { Cluster } from "../../test/framework/cluster.ts";
import { times, withCluster } from "../../test/framework/cluster-case.ts";
import { readCommandLine, refuse } from "../../test/framework/command-line.ts";
import { withDashboard } from "../../test/framework/dashboard.ts";
import { CHROMIUM, requireNeeds } from "../../test/framework/needs.ts";
import { makeRunDir, projectRoot } from "../../test/framework/paths.ts";
import { press, withPage } from "../../test/framework/peers/browser.ts";
import { peer } from "../../test/framework/peers/go-programs.ts";
import { freePort } from "../../test/framework/ports.ts";
import { withOwnChildren } from "../../test/framework/process/children.ts";
import { mustRun, runCommand } from "../../test/framework/process/command.ts";
import { runProgram } from "../../test/framework/process/run-program.ts";
import { until } from "../../test/framework/until.ts";
import { terminalSvg } from "./terminal-svg.ts";

const CAIRN = { label: "cairn", argv: [join(projectRoot, "bin", "cairn")] };
const TERMINAL = { columns: 100, rows: 30 };
/** The same fault as in the README's walk. */
const SLOW = { member: "m1", millis: 150 };
/** Requests per second, each for 10 s. The last one continues while the picture is taken. */
const RATES = [150, 180, 240, 330, 420, 380, 290, 250, 280, 300];
const LOAD_MILLIS = 300_000;
/** The whole overview fits. */
const PAGE = { width: 1280, height: 1292 };

async function doctor(): Promise<void> {
  const whyShared = whyNoNodes();
  check(whyShared === undefined, `the report would show this machine's files: ${whyShared}`);
  const directory = join(makeRunDir("lab"), "lab");
  const options = { directory, seed: 1, etcd: "", apiServer: "", owner: process.pid, whyShared };
  const lab = await prepare(diskSlow, options);
  try {
    await writeToSlowDisk(lab, SLOW.member, { millis: SLOW.millis, every: 1 });
    await lab.makeLeader(SLOW.member);
    await lab.moreWrites();
    const command = "cairn doctor";
    const report = await runInTerminal(directory, command);
    const text = stripVTControlCharacters(report.join("\n"));
    const heading = text.split("\n").find((line) => /^[✖▲•] /.test(line)) ?? "";
    check(
      diskSlow.expected.some((id) => heading.endsWith(` on ${SLOW.member}  ${id}`)),
      `the doctor does not name the slow disk first:\n${text}`,
    );
    const lines = [`\u001b[2m${SLOW.member}#\u001b[0m \u001b[1m${command}\u001b[0m`, ...report];
    check(lines.length <= TERMINAL.rows, `the report does not fit:\n${text}`);
    const title = `Three members. Every fsync of member ${SLOW.member} is delayed by ${SLOW.millis} ms.`;
    writeFileSync(join(projectRoot, "docs/doctor.svg"), terminalSvg({ ...TERMINAL, title, lines }));
  } finally {
    await Lab.stop(directory);
  }
}

/** Runs the command on the slow member's node in a pseudo-terminal, because the doctor prints colours only there. */
async function runInTerminal(directory: string, command: string): Promise<string[]> {
  const script = `stty cols ${TERMINAL.columns}; "$CAIRN" lab --dir "$LAB" shell ${SLOW.member} ${command}`;
  const { stdout, stderr } = await runCommand(["script", "--quiet", "--command", script, "/dev/null"], {
    env: { CAIRN: CAIRN.argv[0]!, LAB: directory, SHELL: "/bin/sh" },
    timeoutMs: 90_000,
  });
  equal(stderr, "", "the errors of script");
  return stdout.trimEnd().split("\r\n");
}

/** The load is that of the benchmark's `day`: a control plane's pods, node leases and events. */
async function dashboard(cluster: Cluster, backup: BackupProcess): Promise<void> {
  const backupUrl = `127.0.0.1:${await freePort()}`;
  const flags = ["--pods=2000", `--rates=${RATES.join(",")}`, "--warm-up=1s", "--duration=9s"];
  let started = 0;
  const reach = (count: number): Promise<unknown> =>
    until(async () => started >= count, `rate number ${count} of the load`, LOAD_MILLIS);
  const load = mustRun([await peer("dayload"), ...cluster.clientFlags, ...flags], {
    timeoutMs: LOAD_MILLIS,
    onLine: (line) => line === "start" && started++,
  });
  const observe = async (): Promise<void> => {
    // The dashboard starts after the initial fill, which would set the scale of the plots.
    await reach(1);
    backup.start([...cluster.clientFlags, `--listen-metrics=${backupUrl}`]);
    const target = `--cluster=example=${cluster.endpoints},backup=${backupUrl}`;
    await withDashboard([...CAIRN.argv, "dashboard", "--listen=127.0.0.1:0", target], (link) =>
      withPage(link.href, async (page) => {
        await page.setViewportSize(PAGE);
        await reach(RATES.length);
        writeFileSync(join(projectRoot, "docs/dashboard.webp"), await overview(page));
      }),
    );
  };
  await Promise.all([load, observe()]);
}

async function overview(page: Page): Promise<Buffer> {
  for (const text of ["The cluster is healthy", "/registry/pods", /^healthy$/]) await press(page, "", text);
  // Playwright's own screenshots are PNG or JPEG only.
  const session = await page.context().newCDPSession(page);
  const { data } = await session.send("Page.captureScreenshot", { format: "webp", quality: 90 });
  return Buffer.from(data, "base64");
}

async function dashboardOfNewCluster(): Promise<void> {
  await requireNeeds([CHROMIUM]);
  await withCluster(times(3, CAIRN), (cluster) => withBackup([], (backup) => dashboard(cluster, backup)));
}

const PICTURES = new Map([
  ["doctor", doctor],
  ["dashboard", dashboardOfNewCluster],
]);

const USAGE = `npm run pictures -- [doctor] [dashboard]   redraws these pictures of the README, or both`;

const { positionals } = readCommandLine(USAGE, { allowPositionals: true });

await runProgram(async () => {
  for (const name of positionals.length > 0 ? positionals : PICTURES.keys()) {
    const make = PICTURES.get(name);
    if (make === undefined) refuse(USAGE, `there is no picture ${name}`);
    await withOwnChildren(make);
    console.log(`wrote the picture of the ${name}`);
  }
});
