// Copies a busy single member with the real cp, tar and rsync, adds a fault and a change of metadata, and starts the result.
// The judge is that of the simulation, which draws many more races, but has no inodes or owners.
import { existsSync, mkdirSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { SeededRandom } from "../../../src/sim/random.ts";
import { FAULTS, type Files, injectFault } from "../../../src/sim/testing/copies/faults.ts";
import { judge, KEYS, keyOf, type Start, Tally, valueFor } from "../../../src/sim/testing/copies/verdict.ts";
import {
  type Case,
  check,
  equal,
  match,
  type Settings,
  type Suite,
  withServer,
} from "../../../test/framework/case.ts";
import { doctor } from "../../../test/framework/doctor.ts";
import { noResponse, request } from "../../../test/framework/http.ts";
import { programs } from "../../../test/framework/needs.ts";
import { mustRun, runCommand } from "../../../test/framework/process/command.ts";
import { ownProgram } from "../../../test/framework/process/own-programs.ts";
import { etcdctl, type Server } from "../../../test/framework/server.ts";
import { until } from "../../../test/framework/until.ts";

/** Each copies the directory $1 into $2. */
const COPIES = {
  cp: 'cp -a "$1/." "$2"',
  tar: 'tar -C "$1" -cf - . | tar -C "$2" -xf -',
  "a slow rsync": 'rsync -a --ignore-times --bwlimit=40m "$1/" "$2"',
  "no copy": undefined,
};
const METADATA = {
  none: "true",
  owner: 'chown -R "$(id -u):$(id -g)" "$1"',
  mode: 'chmod -R g+rw "$1"',
  times: 'find "$1" -exec touch {} +',
  links: 'cp -al "$1" "$1.links" && rm -r "$1.links"',
  name: 'mv "$1/member/cairn/LOCK" "$1/LOCK"; mv "$1/LOCK" "$1/member/cairn/LOCK"; true',
};
const STARTS_PER_COPY = 5;

const shell = (script: string, ...args: string[]) =>
  runCommand(["sh", "-c", script, "sh", ...args], { env: { LC_ALL: "C" } });
const base64 = (text: string): string => Buffer.from(text).toString("base64");

/** Undefined if the call has failed. */
async function call(server: Server, method: string, message: object) {
  const options = { method: "POST", body: JSON.stringify(message), timeout: 60_000 };
  const { status, text } = await request(`${server.clientUrl}/v3/${method}`, options).catch(noResponse);
  return status === 200 ? JSON.parse(text) : undefined;
}

class Writer {
  written = -1;
  revision = 0;
  readonly #server: Server;
  readonly #random: SeededRandom;

  constructor(server: Server, random: SeededRandom) {
    this.#server = server;
    this.#random = random;
  }

  async write(goesOn: () => boolean): Promise<void> {
    const [server, random] = [this.#server, this.#random];
    while (goesOn()) {
      const value = valueFor(this.written + 1, random.pick([100, 100, 3000, 3000, 200_000]));
      const put = await call(server, "kv/put", {
        key: base64(keyOf(this.written + 1)),
        value: base64(value),
      });
      this.revision = Number(put.header.revision);
      this.written++;
      if (!random.once(100)) continue;
      await call(server, "kv/compaction", { revision: this.revision, physical: true });
      await call(server, "maintenance/defragment", {});
    }
  }

  writeMore(count: number): Promise<void> {
    const last = this.written + count;
    return this.write(() => this.written < last);
  }

  /** Returns the names of the files with data that the program has missed. */
  async copy(script: string, folder: string): Promise<string[]> {
    let isCopying = true;
    const copying = shell(script, this.#server.options.dataDir, folder).finally(() => {
      isCopying = false;
    });
    await this.write(() => isCopying);
    const failures = (await copying).stderr
      .split("\n")
      .filter((line) => /No such file|removed before|vanished/.test(line));
    return failures.flatMap((line) => /\d{10}\.(segment|run|image|manifest)(?!\.tmp)/.exec(line)?.[0] ?? []);
  }
}

function filesIn(folder: string): Files {
  const entries = readdirSync(folder, { recursive: true, withFileTypes: true }).filter((each) =>
    each.isFile(),
  );
  const paths = entries
    .map(({ parentPath, name }) => join(parentPath, name))
    .filter((path) => !path.endsWith("RESERVE"));
  // A running member deletes files.
  return new Map(
    paths.flatMap((path) => (existsSync(path) ? [[path.slice(folder.length), readFileSync(path)]] : [])),
  );
}

/** Writes only what differs, and in place, so that an original keeps its inodes. */
function putFiles(folder: string, files: Files): void {
  const found = filesIn(folder);
  for (const path of found.keys()) if (!files.has(path)) rmSync(folder + path);
  for (const [path, bytes] of files) {
    if (found.has(path) && Buffer.compare(found.get(path)!, bytes) === 0) continue;
    mkdirSync(dirname(folder + path), { recursive: true });
    writeFileSync(folder + path, bytes);
  }
}

async function served(server: Server): Promise<Start["served"]> {
  const values: (string | null | undefined)[] = [];
  for (let key = 0; key < KEYS; key++) {
    const found = await call(server, "kv/range", { key: base64(keyOf(key)) });
    values.push(
      found === undefined ? null : found.kvs && Buffer.from(found.kvs[0].value, "base64").toString(),
    );
  }
  const status = await call(server, "maintenance/status", {});
  if (status === undefined) return undefined;
  const revision = Number(status.header.revision);
  const isCompacted = (await call(server, "kv/range", { key: "AA==", revision: revision - 1 })) === undefined;
  return {
    values,
    revision,
    isAnnounced: isCompacted && /without some acknowledged writes/.test(`${status.errors}`),
  };
}

async function start(server: Server): Promise<Start> {
  const isServing = await server.restart().then(
    () => true,
    () => false,
  );
  const found = isServing ? await served(server) : undefined;
  await server.kill();
  return { files: filesIn(server.options.dataDir), ...(found && { served: found }) };
}

async function judgeCopy(server: Server, folder: string, seed: number, tally: Tally): Promise<void> {
  const [random, data] = [new SeededRandom(seed), server.options.dataDir];
  const writer = new Writer(server, random.fork());
  const [program, script] = random.pick(Object.entries(COPIES));
  const isOverOlder = script !== undefined && random.once(2);
  mkdirSync(folder);
  await writer.writeMore(KEYS + random.below(60));
  if (isOverOlder) await writer.copy(script, folder);
  await writer.writeMore(random.below(100));
  await server.stop();
  const [earlier, older] = [filesIn(data), filesIn(folder)];
  await server.restart();
  await writer.writeMore(random.between(1, 20));
  const before = writer.written;
  const missed = script === undefined ? [] : await writer.copy(script, folder);
  await server.kill();
  if (script !== undefined) {
    rmSync(data, { recursive: true });
    renameSync(folder, data);
  }
  const copy = filesIn(data);
  const hasStaleFile = missed.some((name) => name.endsWith(".segment") && older.has(`/member/cairn/${name}`));
  for (let count = 0; count < STARTS_PER_COPY; count++) {
    const files = new Map(copy);
    const fault = injectFault(count === 0 ? "none" : random.pick(FAULTS), files, earlier, random);
    const [change, command] = random.pick(Object.entries(METADATA));
    putFiles(data, files);
    equal((await shell(command, data)).code, 0, command);
    const draw = {
      fault,
      files,
      before,
      marked: before,
      revision: writer.revision,
      hasFailed: missed.length > 0,
      hasStaleFile,
    };
    const what = `--seed ${seed}: ${program}${isOverOlder ? " over an older copy" : ""}, ${fault.kind} ${fault.path} ${fault.offset}, ${change}`;
    tally.add(judge(draw, await start(server)), what);
  }
}

async function drawCopies({ subject, seed, quick, rounds }: Settings): Promise<void> {
  const tally = new Tally();
  const copies = quick ? 3 : rounds;
  for (let at = 0; at < copies; at++) {
    await withServer(subject, {}, (server, dir) => judgeCopy(server, `${dir}/copy`, seed + at, tally));
    if (at % 20 === 19 || at === copies - 1)
      console.log(`        ${(at + 1) * STARTS_PER_COPY} starts: ${tally}`);
  }
  equal(tally.wrong, [], "the wrong starts");
}

/** The copy has the segment of one moment, but for its end, and the flush mark of a later one. */
async function reportsRestore(server: Server, dir: string): Promise<void> {
  const data = server.options.dataDir;
  const segment = "/member/cairn/0000000001.segment";
  await etcdctl(server, "put", "before", "v");
  const early = readFileSync(data + segment);
  await etcdctl(server, "put", "lost", "v".repeat(20_000));
  await etcdctl(server, "put", "later", "kept");
  await server.kill();
  writeFileSync(data + segment, early.subarray(0, 16_384), { flag: "r+" });
  await server.restart();
  equal(await etcdctl(server, "get", "", "--prefix", "--keys-only"), "before\n\n", "the keys");
  const watch = await runCommand([ownProgram("etcdctl"), ...server.clientFlags, "watch", "lost", "--rev=5"]);
  match(watch.stderr, /required revision has been compacted/, "a watcher's error");
  const condition = async () => (await server.metrics())['cairn_member_condition{name="restored"}'];
  equal(await condition(), 1, "the metric");
  equal(await server.httpStatus("/readyz"), 200, "/readyz");
  const report = await doctor([...server.clientFlags, "--data-dir", data, "-o", "json"]);
  const ids = JSON.parse(report.stdout).findings.map(({ id }: { id: string }) => id);
  check(ids.includes("data.writes-dropped"), `the doctor finds only ${ids}`);
  const cairn = (...args: string[]) => mustRun([ownProgram("cairn"), ...args]);
  const cut = join(data, "set-aside", readdirSync(join(data, "set-aside"))[0]!);
  match(
    (await runCommand([ownProgram("cairn"), "inspect", cut])).stdout,
    /1 key.*: cairn export /,
    "its salvage",
  );
  await cairn("export", "--data-dir", cut, `${dir}/later.db`, "--accept-loss");
  await cairn(
    "restore-keys",
    `${dir}/later.db`,
    "--exact-key=later",
    "--adopt",
    ...server.clientFlags,
    "--apply",
  );
  equal(await etcdctl(server, "get", "later", "--print-value-only"), "kept\n", "the salvaged key");
  await cairn("member", "clean", "--data-dir", data, "--accept-loss", "--apply");
  equal(existsSync(cut), false, "the cut records");
  await until(async () => (await condition()) === 0, "the end of the condition");
}

export const suite: Suite = {
  schedule: "weekly/storage",
  needs: programs("rsync"),
  covers: ["src/storage/log/", "src/member/open/", "src/sim/testing/copies/"],
};
export const cases: readonly Case[] = [
  {
    name: "starts: no sound copy of a single member is refused, and no start hides a loss",
    limitMs: 3_600_000,
    run: drawCopies,
  },
  {
    name: "starts: a start that lacks writes tells watchers and the doctor, and keeps what it cuts until member clean",
    run: ({ subject }) => withServer(subject, {}, reportsRestore),
  },
];
