// Flips one bit in any file of a stopped member's data directory. The member must then name the file, and refuse to
// start or to read the damaged value, or else serve exactly the same data. It must never return wrong data.
import { cpSync, readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { errorText } from "../../../src/base/error-text.ts";
import { makeDirectory } from "../../../src/sim/disk-errors.ts";
import { fileKind } from "../../../src/sim/file-kind.ts";
import { type Case, check, type Settings, type Suite, withServer } from "../../../test/framework/case.ts";
import { callOnce } from "../../../test/framework/load/closed-loop.ts";
import type { Target } from "../../../test/framework/load/connection.ts";
import { fillMixed, hashKv } from "../../../test/framework/load/fill.ts";
import { fieldsOf } from "../../../test/framework/load/protobuf.ts";
import { paths, range } from "../../../test/framework/load/requests.ts";
import { makeRunDir, removeRunDir } from "../../../test/framework/paths.ts";
import { random } from "../../../test/framework/random.ts";
import { Server } from "../../../test/framework/server.ts";
import { until } from "../../../test/framework/until.ts";
import { simulation } from "./campaign.ts";
import { flipEachKind } from "./flip-campaign.ts";

/** All key-values as bytes. The header is left out: a restart may change its ids and term. */
async function contents(server: Server): Promise<string> {
  const target: Target = { host: "127.0.0.1", port: server.clientPort };
  const zero = Buffer.from([0]);
  const reply = await callOnce(target, paths.range, range(zero, { end: zero }));
  const parts: string[] = [];
  for (const { field, bytes, number } of fieldsOf(reply))
    if (field !== 1) parts.push(field === 2 ? bytes.toString("latin1") : `${number}`);
  return parts.join("\n");
}

/** Flips a random bit of a random file, nine times out of ten outside the preallocated zeros at its end. */
function flipOne(dir: string, next: () => number): { file: string; at: number } {
  const files = readdirSync(dir, { recursive: true, encoding: "utf8" })
    .filter((name) => statSync(join(dir, name)).isFile() && statSync(join(dir, name)).size > 0)
    .sort();
  const file = files[Math.floor(next() * files.length)]!;
  const content = readFileSync(join(dir, file));
  let used = content.length;
  while (used > 1 && content[used - 1] === 0) used--;
  const at = Math.floor(next() * (next() < 0.9 ? used : content.length));
  content[at]! ^= 1 << Math.floor(next() * 8);
  writeFileSync(join(dir, file), content);
  return { file, at };
}

async function flips(settings: Settings): Promise<void> {
  const next = random(settings.seed);
  const rounds = settings.quick ? 5 : settings.rounds;
  let [refused, lost] = [0, 0];
  await withServer(settings.subject, {}, async (server) => {
    await fillMixed(server);
    const before = { contents: await contents(server), hash: JSON.stringify(await hashKv(server)) };
    await server.stop();
    const advertise = { client: server.clientUrl, peer: `http://127.0.0.1:${server.peerPort}` };
    for (let round = 0; round < rounds; round++) {
      const copy = makeRunDir("flip");
      cpSync(server.options.dataDir, join(copy, "data"), { recursive: true });
      const { file, at } = flipOne(join(copy, "data"), next);
      const where = `round ${round}, seed ${settings.seed}: bit flipped in ${file} at ${at}`;
      try {
        const started = await start(settings, join(copy, "data"), advertise);
        if (typeof started === "string") {
          refused++;
          const base = file.split("/").pop()!;
          check(started.includes(base), `${where}: refused to start, but did not name the file\n${started}`);
          continue;
        }
        try {
          const after = { contents: await contents(started), hash: JSON.stringify(await hashKv(started)) };
          check(after.contents === before.contents, `${where}: the contents differ`);
          check(after.hash === before.hash, `${where}: the hash differs: ${after.hash}, was ${before.hash}`);
        } catch (error) {
          if (!errorText(error).includes("corrupt cluster")) throw error;
          lost++;
          const isLoss = (line: string): boolean => line.includes("no sound copy") && line.includes(file);
          await until(() => started.log().split("\n").some(isLoss), `${where}: the file's name in the log`);
        } finally {
          await started.kill();
        }
      } finally {
        removeRunDir(copy);
      }
    }
  });
  console.log(
    `        ${rounds} flipped bits: ${refused} starts refused, ${lost} reads refused, ${rounds - refused - lost} harmless, seed ${settings.seed}`,
  );
}

/**
 * Flips `rounds` bits in each kind of file, using simulated members for speed. After each flip the member reads,
 * hashes, watches, makes a backup, compacts, reclaims and restarts.
 */
async function everyKind({ rounds, seed }: Settings): Promise<void> {
  const files = await makeDirectory(simulation(seed));
  const segments = [...files.keys()].filter((path) => path.endsWith(".segment"));
  const kindOf = (path: string): string =>
    path === segments[0] ? "oldest segment" : path === segments.at(-1) ? "newest segment" : fileKind(path);
  await flipEachKind({
    title: "one flipped bit each in simulated members",
    ...{ files, kindOf, rounds, seed },
  });
}

/** Returns the running server, or the reason why it did not start. */
async function start(
  settings: Settings,
  dataDir: string,
  advertise: { client: string; peer: string },
): Promise<Server | string> {
  try {
    return await Server.start(settings.subject, { dataDir, advertise });
  } catch (error) {
    return errorText(error);
  }
}

export const suite: Suite = {
  schedule: "weekly/storage",
  covers: ["src/storage/", "src/member/checkpoint/"],
};
export const cases: readonly Case[] = [
  {
    name: "storage corruption: a flipped bit in each kind of file is harmless or reported with the file's name",
    limitMs: 1_800_000,
    run: everyKind,
  },
  {
    name: "storage corruption: a flipped bit never causes a wrong read",
    limitMs: 1_800_000,
    run: flips,
  },
];
