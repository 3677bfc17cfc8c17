// Goal: the lock of a data directory is exclusive within a process, between threads and between processes on every
// system, and the end of its holder frees it. Method: real files, threads and processes, on this system and on imitations.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { closeSync, mkdirSync, openSync, readdirSync, rmSync } from "node:fs";
import { Server } from "node:net";
import { dirname, join } from "node:path";
import { type TestContext, test } from "node:test";
import { Worker } from "node:worker_threads";
import { seesAllFlocks, tryLockDatabase } from "./database-lock.ts";
import { lockFile } from "./disk-lock.ts";
import { moduleUrl } from "./process/module-url.ts";
import { hasSocketLock } from "./socket-lock.ts";
import { errno, IMITATION, imitate, type System } from "./testing/other-systems.ts";
import { temporaryDirectory } from "./testing/temporary-directory.ts";

type Imitation = readonly [System, boolean];

const SYSTEMS: readonly (readonly [string, Imitation | undefined])[] = [
  ["this system", undefined],
  ["imitated macOS", ["darwin", true]],
  ["imitated macOS that ignores O_EXLOCK", ["darwin", false]],
  ["imitated Windows", ["win32", true]],
];
const HELD = { name: "DiskError", code: "EAGAIN" };

function lockPath(context: TestContext, imitation: Imitation | undefined): string {
  const path = join(temporaryDirectory(), "LOCK");
  if (imitation !== undefined) context.after(imitate(...imitation));
  return path;
}

/** The code of a process or thread that takes the lock, prints a line and keeps running. */
function holder(path: string, imitation: Imitation | undefined): string {
  const load = (name: `${string}.ts`): string => `await import("${moduleUrl(name, import.meta.url)}")`;
  return `void (async () => {
    const { lockFile } = ${load("./disk-lock.ts")};
    const { imitate } = ${load("./testing/other-systems.ts")};
    ${imitation === undefined ? "" : `imitate(...${JSON.stringify(imitation)});`}
    await lockFile(${JSON.stringify(path)});
    console.log("locked");
    setInterval(() => {}, 1000);
  })();`;
}

for (const [system, imitation] of SYSTEMS) {
  const options = imitation === undefined ? {} : IMITATION;

  test(`${system}: one of two callers in a process gets the lock`, options, async (context) => {
    const path = lockPath(context, imitation);
    const [first, second] = [lockFile(path), lockFile(path)];
    await assert.rejects(second, HELD);
    await (await first).unlock();
    await (await lockFile(path)).unlock();
  });

  test(`${system}: a thread holds the lock until it is terminated`, options, async (context) => {
    const path = lockPath(context, imitation);
    const thread = new Worker(holder(path, imitation), { eval: true, stdout: true });
    context.after(() => thread.terminate());
    await once(thread.stdout, "data");
    await assert.rejects(lockFile(path), HELD);
    await thread.terminate();
    await (await lockFile(path)).unlock();
  });

  test(`${system}: a process holds the lock until it is killed`, options, async (context) => {
    const path = join(temporaryDirectory(), "LOCK");
    const child = spawn(process.execPath, ["-e", holder(path, imitation)], {
      stdio: ["ignore", "pipe", "inherit"],
    });
    context.after(() => child.kill("SIGKILL"));
    if (imitation !== undefined) context.after(imitate(...imitation));
    await once(child.stdout, "data");
    await assert.rejects(lockFile(path), HELD);
    child.kill("SIGKILL");
    await once(child, "exit");
    await (await lockFile(path)).unlock();
  });
}

for (const system of ["darwin", "win32"] as const) {
  test(`imitated ${system}: a tool sees the lock of a member`, IMITATION, async (context) => {
    const path = lockPath(context, [system, true]);
    const lock = await lockFile(path);
    assert.equal(tryLockDatabase(path, "shared"), undefined);
    await lock.unlock();
    const free = tryLockDatabase(path, "shared");
    assert.equal(free?.state, system === "darwin" ? "locked" : "unknown");
    await free.unlock();
  });

  test(`imitated ${system}: a file that cannot be locked is refused`, IMITATION, async (context) => {
    const path = lockPath(context, [system, false]);
    context.mock.method(Server.prototype, "listen", function (this: Server) {
      this.emit("error", errno("EINVAL"));
    });
    await assert.rejects(lockFile(path), { name: "DiskError", code: "ENOLCK" });
  });
}

test(
  "imitated Windows: a member waits for a program that only reads the file",
  IMITATION,
  async (context) => {
    const path = lockPath(context, ["win32", true]);
    const reader = openSync(path, "w");
    const lock = lockFile(path);
    closeSync(reader);
    await (await lock).unlock();
  },
);

async function withoutFlock<T>(use: () => T): Promise<Awaited<T>> {
  const { PATH } = process.env;
  process.env["PATH"] = "/nonexistent";
  try {
    return await use();
  } finally {
    process.env["PATH"] = PATH;
  }
}

test("on Linux, a process without flock(1) and one with it exclude each other", IMITATION, async () => {
  const path = join(temporaryDirectory(), "LOCK");
  const ways = [() => withoutFlock(() => lockFile(path)), () => lockFile(path)];
  for (const first of ways)
    for (const second of ways) {
      const lock = await first();
      await assert.rejects(second(), HELD);
      await lock.unlock();
    }
  assert.deepEqual(readdirSync(dirname(path)), ["LOCK"]);
});

test("without flock(1), a directory that is held with a flock alone is refused", IMITATION, async () => {
  const path = join(temporaryDirectory(), "LOCK");
  const lock = await lockFile(path);
  await assert.rejects(
    withoutFlock(() => lockFile(path)),
    { code: /EAGAIN|ENOLCK/ },
  );
  // etcd holds the same kind of lock on its database.
  if (seesAllFlocks()) assert.equal(await withoutFlock(() => tryLockDatabase(path, "shared")), undefined);
  await lock.unlock();
});

test(
  "without flock(1), a crash frees a directory with a long path, for only one of many callers",
  IMITATION,
  async (context) => {
    const directory = join(temporaryDirectory(), "d".repeat(200));
    mkdirSync(directory);
    const path = join(directory, "LOCK");
    const child = spawn(process.execPath, ["-e", holder(path, undefined)], {
      env: { PATH: "/nonexistent" },
      stdio: ["ignore", "pipe", "inherit"],
    });
    context.after(() => child.kill("SIGKILL"));
    await once(child.stdout, "data");
    assert.ok(await hasSocketLock(directory));
    child.kill("SIGKILL");
    await once(child, "exit");
    const tries = await withoutFlock(() => Promise.allSettled([1, 2, 3].map(() => lockFile(path))));
    const locks = tries.flatMap((each) => (each.status === "fulfilled" ? [each.value] : []));
    assert.equal(locks.length, 1);
    await locks[0]!.unlock();
    assert.deepEqual(readdirSync(directory), ["LOCK"]);
  },
);

test("deleting the lock file does not admit a second holder", IMITATION, async () => {
  const path = join(temporaryDirectory(), "LOCK");
  const lock = await lockFile(path);
  rmSync(path);
  await assert.rejects(lockFile(path), HELD);
  await lock.unlock();
});

test("with flock(1), a directory that once had a socket needs none", IMITATION, async (context) => {
  const path = join(temporaryDirectory(), "LOCK");
  await (await withoutFlock(() => lockFile(path))).unlock();
  const listen = context.mock.method(Server.prototype, "listen", function (this: Server) {
    this.emit("error", errno("ENOSPC"));
  });
  const lock = await lockFile(path);
  listen.mock.restore();
  await assert.rejects(
    withoutFlock(() => lockFile(path)),
    { code: /EAGAIN|ENOLCK/ },
  );
  await lock.unlock();
});
