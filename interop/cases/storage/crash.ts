// Sends kill -9 at random moments under a put load, repeatedly on the same data directory. Every acknowledged write
// must keep its revision, and no revision may be used twice. After some kills the unsynced tail of the log is torn, as
// by a power loss.
import { readdirSync, readFileSync, statSync, truncateSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { errorText } from "../../../src/base/error-text.ts";
import { FLUSH_MARK_NAME } from "../../../src/storage/log/files/paths.ts";
import { MARK_BYTES } from "../../../src/storage/log/write/flush-mark.ts";
import { type Case, check, type Settings, type Suite, withServer } from "../../../test/framework/case.ts";
import { callOnce } from "../../../test/framework/load/closed-loop.ts";
import type { Target } from "../../../test/framework/load/connection.ts";
import { Ledger, load, prefix, readAll, verify } from "../../../test/framework/load/ledger.ts";
import { compact, paths } from "../../../test/framework/load/requests.ts";
import { random } from "../../../test/framework/random.ts";
import type { Server } from "../../../test/framework/server.ts";
import { until } from "../../../test/framework/until.ts";

/**
 * How a power loss damages data that was not fsynced. "none": no damage. "cut": everything after some sector is lost.
 * "holes": sectors of the last record are missing, because a disk writes sectors in any order. Earlier records are
 * safe, because their fsync completed.
 */
type Tear = "none" | "cut" | "holes";

const sectorBytes = 512;
/**
 * Only some kills leave an unacknowledged write in the log, so the rounds continue until each kind of tear has
 * occurred.
 */
const extraRoundsMax = 300;

/**
 * Damages only bytes that no acknowledged write depends on. The damage starts no earlier than the first unacknowledged
 * write that follows the newest acknowledged value in the same log file.
 */
function tearTail(
  dataDir: string,
  ledger: Ledger,
  unanswered: ReadonlySet<string>,
  kind: Tear,
  next: () => number,
): string {
  const value = ledger.last?.value;
  if (kind === "none" || value === undefined) return "";
  const files = readdirSync(dataDir, { recursive: true, encoding: "utf8" })
    .map((name) => join(dataDir, name))
    .filter((path) => statSync(path).isFile())
    .sort((a, b) => statSync(b).mtimeMs - statSync(a).mtimeMs);
  for (const path of files) {
    const content = readFileSync(path);
    const answered = content.lastIndexOf(value);
    if (answered < 0) continue;
    let first = Number.POSITIVE_INFINITY;
    let last = -1;
    let lastBegins = -1;
    for (const sent of unanswered) {
      const offset = content.indexOf(sent, answered + 1);
      if (offset < 0) continue;
      first = Math.min(first, offset);
      if (offset + sent.length <= last) continue;
      last = offset + sent.length;
      lastBegins = offset;
    }
    if (last < 0) return "";
    const firstSector = Math.ceil((kind === "cut" ? first : lastBegins) / sectorBytes);
    const sectors = Math.ceil(last / sectorBytes) - firstSector;
    if (sectors < 1) return "";
    const start = (firstSector + Math.floor(next() * sectors)) * sectorBytes;
    // A preallocated segment keeps its length through a power loss: the torn part becomes zeros, and the file
    // is not truncated.
    const laidOut = content.length > last + 65_536;
    if (kind === "cut" && !laidOut) {
      truncateSync(path, start);
    } else {
      for (
        let sector = start;
        sector < content.length && (kind === "cut" || sector < last);
        sector += sectorBytes
      ) {
        if (kind === "cut" || sector === start || next() < 0.3) content.fill(0, sector, sector + sectorBytes);
      }
      writeFileSync(path, content);
    }
    // A flush that a power loss tears has not ended, so it has not written its mark either.
    const marks = join(dirname(path), FLUSH_MARK_NAME);
    writeFileSync(marks, readFileSync(marks).fill(0, MARK_BYTES));
    return `${kind} at ${start} of ${path}`;
  }
  return "";
}

async function crash(settings: Settings, server: Server): Promise<void> {
  const target: Target = { host: "127.0.0.1", port: server.clientPort };
  const next = random(settings.seed);
  const ledger = new Ledger();
  // A real etcd is tested only with a plain kill, because its database could be newer than the torn log.
  const kinds: Tear[] = settings.subject.label.startsWith("etcd") ? ["none"] : ["none", "cut", "holes"];
  let tears = 0;
  const missing = kinds.filter((kind) => kind !== "none");
  let round = 0;
  for (; round < settings.rounds || missing.length > 0; round++) {
    check(round < settings.rounds + extraRoundsMax, `${round} kills left nothing to tear: ${missing}`);
    const before = ledger.acknowledged;
    const unanswered = new Set<string>();
    const broken: { error?: Error } = {};
    const close = await load(target, round, ledger, unanswered, broken);
    await until(
      async () => ledger.acknowledged > before || broken.error !== undefined,
      "the first acknowledged write",
    );
    await delay(20 + Math.floor(next() * 250));
    await server.kill();
    close();
    if (broken.error !== undefined) throw broken.error;
    const kind = missing[0] ?? kinds[Math.floor(next() * kinds.length)]!;
    const torn = tearTail(server.options.dataDir, ledger, unanswered, kind, next);
    if (torn !== "") {
      tears++;
      missing.shift();
    }
    const where = `round ${round}, seed ${settings.seed}${torn === "" ? "" : `, ${torn}`}`;
    try {
      await server.restart();
      const own = await readAll(target, `${prefix}${round}/`, `${prefix}${round}0`);
      verify(ledger, own, (key) => key.startsWith(`${prefix}${round}/`));
      verify(ledger, await readAll(target, `${prefix}hot/`, `${prefix}hot0`), (key) =>
        key.startsWith(`${prefix}hot/`),
      );
      if (round % 10 === 9) await callOnce(target, paths.compact, compact(ledger.highest - 1, false));
      if (round % 25 === 24) verify(ledger, await readAll(target, prefix, "crash0"), () => true);
      if (round % 50 === 49)
        console.log(
          `        ${round + 1} kills, ${ledger.acknowledged} acknowledged writes, none lost so far`,
        );
    } catch (error) {
      throw new Error(`${where}: ${errorText(error)}`);
    }
  }
  verify(ledger, await readAll(target, prefix, "crash0"), () => true);
  console.log(
    `        ${round} kills, ${tears} torn tails, ${ledger.acknowledged} acknowledged writes, none lost, seed ${settings.seed}`,
  );
}

export const suite: Suite = { schedule: "weekly/storage", covers: ["src/storage/", "src/member/open/"] };
export const cases: readonly Case[] = [
  {
    name: "storage crash: kill -9 with torn log ends loses no acknowledged write and repeats no revision",
    limitMs: 3_600_000,
    run: (settings) => withServer(settings.subject, {}, (server) => crash(settings, server)),
  },
];
