// Tests the S3 backup store against a real server behind a fault-injecting proxy: first each fault on each kind of
// request, then a whole backup under random faults.
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { buffer } from "node:stream/consumers";
import { openS3Store } from "../../../src/tools/backup/store/s3.ts";
import { PART_BYTES } from "../../../src/tools/backup/store/s3-writer.ts";
import type { Body, Store } from "../../../src/tools/backup/store/store.ts";
import { cairn, makeKey, SHORT_INTERVALS, withBackup } from "../../../test/framework/backup.ts";
import {
  type Case,
  check,
  equal,
  match,
  type Settings,
  type Suite,
  withServer,
} from "../../../test/framework/case.ts";
import { withBackupLoad } from "../../../test/framework/load/backup-load.ts";
import { MICROMAMBA } from "../../../test/framework/needs.ts";
import { FAULTS, type S3Server, withS3 } from "../../../test/framework/peers/s3-server.ts";
import { random } from "../../../test/framework/random.ts";
import type { Server } from "../../../test/framework/server.ts";

function bodyOf(bytes: Uint8Array): Body {
  return { size: bytes.length, read: (offset, length) => bytes.subarray(offset, offset + length) };
}

async function roundTrip(store: Store, size: number): Promise<void> {
  const [name, bytes] = [`folder/${size}`, randomBytes(size)];
  await store.create(name, bodyOf(bytes));
  await assert.rejects(store.create(name, bodyOf(randomBytes(size))), { kind: "exists" });
  check(bytes.equals(await buffer(store.read(name))), `${store.url}/${name} has different contents`);
  equal(await store.list(), [{ name, size }], "the list");
  await store.delete(name);
  await store.delete(name);
  await assert.rejects(buffer(store.read(name)), { kind: "missing" });
}

/**
 * Each fault has its own prefix. Under that prefix the first attempt of each request fails, and identical retries pass.
 */
async function eachFault(s3: S3Server): Promise<void> {
  const seen = new Set<string>();
  s3.fault = ({ method, url, headers }) => {
    const request = `${method} ${url} ${headers.range === undefined}`;
    if (seen.has(request)) return undefined;
    seen.add(request);
    return FAULTS[Number(/fault-(\d)/.exec(url!)?.[1])];
  };
  const trips = FAULTS.flatMap((_fault, index) =>
    [0, 1000, PART_BYTES + 1000].map(async (size) => {
      const store = await openS3Store(`s3://locked/fault-${index}/a b+ü${size}`, s3.options);
      await roundTrip(store, size).finally(() => store.close());
    }),
  );
  await Promise.all(trips);
  check(s3.injected >= trips.length, `only ${s3.injected} faults happened`);
  console.log(`        ${s3.injected} faults injected`);
}

async function racesAndPages(s3: S3Server): Promise<void> {
  const store = await openS3Store("s3://plain/many", s3.options);
  for (const lost of [0, 4]) {
    // The first attempt of each writer loses its response, as after a timeout on a busy machine.
    let left = lost;
    s3.fault = ({ method }) => (method === "PUT" && left-- > 0 ? "lost response" : undefined);
    const name = `race-${lost}`;
    const race = await Promise.allSettled(
      [0, 1, 2, 3].map((n) => store.create(name, bodyOf(Uint8Array.of(n)))),
    );
    const winners = race.flatMap(({ status }, n) => (status === "fulfilled" ? [n] : []));
    equal(winners, [...(await buffer(store.read(name)))], "the only winner of a race");
  }
  await s3.direct.putObject({ Bucket: "plain", Key: "many-more", Body: "a neighbour" });
  for (let n = 0; n < 1100; n++) await s3.direct.putObject({ Bucket: "plain", Key: `many/${n}`, Body: "x" });
  equal((await store.list()).length, 1102, "objects on two pages");
  await store.sweep();
  store.close();
}

async function underFaults(
  s3: S3Server,
  server: Server,
  dir: string,
  { seed, quick, seconds }: Settings,
): Promise<void> {
  const next = random(seed);
  const faults = FAULTS.filter((fault) => !(quick && fault.includes("stall")));
  s3.fault = () => (next() < 0.08 ? faults[s3.injected % faults.length] : undefined);
  await withBackup(["--store", "s3://plain/cluster", ...s3.flags, ...makeKey(dir)], (backup) =>
    withBackupLoad(server.endpoint, seed, async (load) => {
      backup.start([...server.clientFlags, ...SHORT_INTERVALS, "--window", `${seconds / 3}s`]);
      await backup.prints(/cleaned up/);
      await backup.kill();
      backup.start();
      while (s3.injected < faults.length) await backup.reaches((await load.advance(1)).revision);
      await backup.reaches((await load.advance(seconds * 8)).revision);
      await load.stop();
      await backup.stop();
      await backup.must(["backup", "verify"]);
      await backup.checkPoints(load.points, quick ? 2 : 20, next);
      console.log(`        ${s3.injected} faults injected`);
    }),
  );
}

async function refusals(s3: S3Server, server: Server): Promise<void> {
  s3.fault = () => undefined;
  const store = ["--store", "s3://plain/cluster", ...s3.flags];
  for (const [flags, env, advice] of [
    [[], {}, /--encryption-key-file/],
    [["--store", "s3://absent/x"], {}, /Create the bucket/],
    [["--store", "s3://plain/new"], {}, /add --unencrypted/],
    [["--store", "s3://plain", "--unencrypted"], {}, /contains other files/],
    [["--s3-cacert", ""], {}, /--s3-cacert/],
    [[], { AWS_SECRET_ACCESS_KEY: "wrong" }, /SignatureDoesNotMatch.*AWS_SECRET_ACCESS_KEY/],
  ] as const) {
    const { code, stderr } = await cairn(["backup", "run", ...store, ...flags, ...server.clientFlags], {
      env,
    });
    match(stderr, advice, "the advice in the error");
    equal(code, 1, stderr);
  }
}

export const suite: Suite = { schedule: "weekly/backup", needs: [MICROMAMBA], covers: ["src/tools/backup/"] };
export const cases: readonly Case[] = [
  {
    name: "backup: to S3 over TLS under random faults; errors for invalid settings say what to do",
    longOnly: true,
    limitMs: 600_000,
    run: (settings) =>
      withS3((s3) =>
        withServer(settings.subject, {}, async (server, dir) => {
          await underFaults(s3, server, dir, settings);
          await refusals(s3, server);
        }),
      ),
  },
  {
    name: "backup: the S3 store survives each fault at each request, in a bucket with Object Lock",
    longOnly: true,
    run: () =>
      withS3(async (s3) => {
        await eachFault(s3);
        await racesAndPages(s3);
      }),
  },
];
