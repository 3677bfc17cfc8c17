// Single faults of a disk, each of which runs in a sandbox. interop/cases/storage/real-disks.ts says what each must show.

import { existsSync, readFileSync, rmSync, truncateSync, writeFileSync } from "node:fs";
import { open } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { rewriteCommand } from "../../src/member/directory/layout.ts";
import { nodeDisk } from "../../src/node/disk.ts";
import { check, equal, match } from "../../test/framework/case.ts";
import { mustRun, runCommand } from "../../test/framework/process/command.ts";
import { ownProgram } from "../../test/framework/process/own-programs.ts";
import { Server, type ServerCommand } from "../../test/framework/server.ts";
import { until } from "../../test/framework/until.ts";
import { FileSystem, type FileSystemKind } from "./file-system.ts";
import { markOf, write } from "./history.ts";
import { judgeAll, killAll, planMembers, startAll, succeeds, withClient, writeRange } from "./members.ts";
import { Operator } from "./operator.ts";
import { filesOf, findText, PAGE_BYTES } from "./saved-copy.ts";

export type Scenario = {
  readonly dir: string;
  readonly command: ServerCommand;
  readonly kind: FileSystemKind;
};

/** Long enough for an idle member to record how far its log is flushed. */
const IDLE_MILLIS = 5000;

async function boot(scenario: Scenario, members: number) {
  const volumes = await FileSystem.forMembers(scenario.kind, scenario.dir, members);
  const servers = planMembers({ ...scenario, members });
  await startAll(servers);
  await writeRange(servers[0]!, 0, 50);
  const operator = new Operator(scenario.dir, servers);
  /** Everything that was not flushed is lost. */
  const cutPower = async (): Promise<void> => {
    for (const { device } of volumes) await device.send({ verb: "power-off" });
    await killAll(servers);
    for (const volume of volumes) equal(await volume.powerOn(0, 0), "clean", "the file system");
  };
  return { servers, server: servers[0]!, volume: volumes[0]!, operator, cutPower };
}

function isAcknowledged(server: Server, number: number): Promise<boolean> {
  return succeeds(withClient(server, (client) => write(client, number), 10_000));
}

function zeroPages({ options }: Server, number: number, pages: number): void {
  const { path, at } = findText(options.dataDir, markOf(number))!;
  const start = at - (at % PAGE_BYTES);
  writeFileSync(path, readFileSync(path).fill(0, start, start + pages * PAGE_BYTES));
}

function truncateAt({ options }: Server, number: number): void {
  const { path, at } = findText(options.dataDir, markOf(number))!;
  truncateSync(path, at);
}

/** After a failed fsync, Linux keeps the pages in its cache and marks them clean, so a restart reads what the disk lacks. */
async function failedFsync(scenario: Scenario): Promise<void> {
  const { servers, server, volume, cutPower } = await boot(scenario, 1);
  await volume.device.send({ verb: "fail-one-write", containing: "<fails>" });
  // The value fills whole pages, which no later record writes again.
  const put = withClient(server, ({ kv }) => kv.put("/failed", "<fails>".repeat(2000)));
  check(!(await succeeds(put)), "the failed write was acknowledged");
  await server.ended();
  await server.restart();
  await writeRange(server, 50, 100);
  await cutPower();
  await server.restart();
  await judgeAll(servers, { durable: 100, attempted: 100 });
  await withClient(server, ({ kv }) => kv.get("/failed"));
}

/** The control of the rig: if a power cut lost nothing here, the other cases would show nothing. */
async function ignoredFlush({ kind, dir }: Scenario): Promise<void> {
  const volume = (await FileSystem.forMembers(kind, dir, 1))[0]!;
  for (const name of ["flushed", "ignored"]) {
    writeFileSync(join(volume.path, name), name);
    await volume.sync();
    await volume.device.send({ verb: "delay-flushes", millis: 3_600_000 });
  }
  await volume.device.send({ verb: "power-off" });
  equal(await volume.powerOn(0, 0), "clean", "the file system");
  equal(filesOf(volume.path), ["flushed"], "the files");
}

async function badChecksum({ kind, dir }: Scenario): Promise<void> {
  const volume = (await FileSystem.forMembers(kind, dir, 1))[0]!;
  // This page is the last of its unit in the page cache, for every size up to 64 pages.
  const [path, badAt] = [join(volume.path, "file"), 1087 * PAGE_BYTES];
  const content = Buffer.alloc(6 << 20, "content");
  content.write("<bad page>", badAt);
  writeFileSync(path, content);
  await volume.unmount();
  const device = await open(volume.device.path, "r+");
  const { buffer } = await device.read({ buffer: Buffer.alloc(32 << 20) });
  await device.write("!", buffer.indexOf("<bad page>"));
  await device.close();
  await volume.mount();
  const file = await nodeDisk().open(path, "read");
  check(!(await succeeds(file.read(Buffer.alloc(content.length), 0))), "the bad page was read");
  for (const method of ["read", "readSync"] as const) {
    const before = Buffer.alloc(badAt - 1);
    await file[method](before, 1);
    check(before.equals(content.subarray(1, badAt)), `${method} has returned wrong bytes`);
  }
}

/** Prints a line, and then writes until it is killed. */
async function busyMember(scenario: Scenario): Promise<void> {
  const { server } = await boot(scenario, 1);
  console.log("writing");
  await writeRange(server, 50, 50_000);
}

/** The member is on another disk, because its own fsyncs would commit the journal. */
async function savedSnapshot({ kind, dir, command }: Scenario): Promise<void> {
  const volume = (await FileSystem.forMembers(kind, dir, 1))[0]!;
  const server = Server.plan(command, { dataDir: join(dir, "data") }, 2379, 2380);
  await server.restart();
  await volume.sync();
  const path = join(volume.path, "saved.db");
  await mustRun([ownProgram("etcdctl"), ...server.clientFlags, "snapshot", "save", path]);
  await volume.device.send({ verb: "power-off" });
  const saved = readFileSync(path);
  await volume.powerOn(0, 0);
  check(readFileSync(path).equals(saved), "the snapshot has changed");
}

async function deletedDirectory(scenario: Scenario): Promise<void> {
  const { servers, server, volume, cutPower } = await boot(scenario, 1);
  // Otherwise the member could create files while they are being deleted.
  server.signal("SIGSTOP");
  rmSync(join(volume.path, "member"), { recursive: true, maxRetries: 3 });
  await volume.sync();
  server.signal("SIGCONT");
  await until(() => server.log().includes(rewriteCommand(volume.path)), "the member's advice");
  await mustRun([ownProgram("cairn"), ...rewriteCommand(volume.path).split(" ").slice(1)]);
  await writeRange(server, 50, 51);
  await cutPower();
  await server.restart();
  await judgeAll(servers, { durable: 51, attempted: 51 });
}

/** XFS shuts down after a failed write to its journal, and then even stat returns EIO. */
async function failedDevice(scenario: Scenario): Promise<void> {
  const { server, volume, operator } = await boot(scenario, 1);
  await volume.device.send({ verb: "fail-writes" });
  await runCommand(["sh", "-c", 'touch "$0/other"; sync --file-system "$0"', volume.path]);
  await volume.device.send({ verb: "accept-writes" });
  check(!(await isAcknowledged(server, 50)), "a write was acknowledged");
  await server.ended();
  match(await operator.doctor(server), /disk\.read-only/, "the doctor's finding");
}

async function differentPages(scenario: Scenario): Promise<void> {
  const { servers, server, operator, cutPower } = await boot(scenario, 3);
  const expected = { durable: 110, attempted: 110 };
  await writeRange(server, 50, 110);
  await judgeAll(servers, expected);
  await cutPower();
  for (const [index, each] of servers.entries()) zeroPages(each, 60 + 16 * index, 1);
  await operator.bringBack();
  equal(operator.commands, [], "the commands that were needed");
  await judgeAll(servers, expected);
}

async function singleMember(scenario: Scenario): Promise<void> {
  const { servers, server, volume, operator, cutPower } = await boot(scenario, 1);
  await server.stop();
  await server.restart();
  await writeRange(server, 50, 120);
  await delay(IDLE_MILLIS);
  await cutPower();
  const [member, intact] = [join(volume.path, "member"), join(scenario.dir, "intact")];
  await mustRun(["cp", "--archive", member, intact]);
  const recoverFrom = async (damage: () => void, durable: number): Promise<void> => {
    await mustRun(["sh", "-ec", 'rm -r "$0"/*; cp --archive "$1" "$0/member"', volume.path, intact]);
    damage();
    await operator.bringBack();
    await judgeAll(servers, { durable, attempted: 120 });
    await server.kill();
  };
  const image = filesOf(member).findLast((name) => name.endsWith(".image"))!;
  await recoverFrom(() => truncateSync(join(member, image)), 120);
  equal(operator.commands, [], "the commands that an empty checkpoint has needed");
  await recoverFrom(() => zeroPages(server, 108, 1), 100);
  await recoverFrom(() => zeroPages(server, 108, 16), 100);
  await recoverFrom(() => truncateAt(server, 108), 108);
}

async function truncatedLog(scenario: Scenario): Promise<void> {
  const { servers, operator, cutPower } = await boot(scenario, 3);
  const [sound, behind, damaged] = servers as [Server, Server, Server];
  await behind.stop();
  await writeRange(sound, 50, 70);
  await delay(IDLE_MILLIS);
  await cutPower();
  truncateAt(damaged, 50);
  damaged.spawn();
  behind.spawn();
  await until(() => /damage|corrupt|shorter/.test(damaged.log()), "the report of the truncated file");
  const put = withClient(behind, ({ kv }) => kv.put("/later", ""), 10_000);
  check(!(await succeeds(put)), "two members that lack acknowledged writes have elected a leader");
  await operator.bringBack();
  equal(operator.commands, [], "the commands that were needed");
  await judgeAll(servers, { durable: 70, attempted: 70 });
}

/** Btrfs needs new space even for an overwrite, and with compression a reserve of zeros would hold none. */
async function fullVolume(scenario: Scenario): Promise<void> {
  const volume = (await FileSystem.forMembers(scenario.kind, scenario.dir, 1))[0]!;
  await mustRun(["mount", "-o", "remount,compress-force=zstd", volume.path]);
  const servers = planMembers({ ...scenario, members: 1 });
  const server = servers[0]!;
  await server.restart();
  await writeRange(server, 0, 20);
  await server.stop();
  const filler = await volume.fill();
  for (const end of [() => server.kill(), () => server.stop()]) {
    server.spawn();
    const isServing = () => succeeds(withClient(server, ({ kv }) => kv.get("/"), 1000));
    await until(async () => !server.running || (await isServing()), "a read", 90_000);
    check(server.running, server.log());
    await judgeAll(servers, { durable: 20, attempted: 20 });
    await end();
  }
  server.spawn();
  rmSync(filler);
  await volume.sync();
  await writeRange(server, 20, 30);
  await until(() => existsSync(join(volume.path, "member/cairn/RESERVE")), "the new reserve");
  await judgeAll(servers, { durable: 30, attempted: 30 });
}

export const SCENARIOS = {
  fullVolume,
  failedFsync,
  ignoredFlush,
  badChecksum,
  busyMember,
  savedSnapshot,
  deletedDirectory,
  failedDevice,
  differentPages,
  singleMember,
  truncatedLog,
};
