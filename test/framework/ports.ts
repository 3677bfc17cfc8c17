// Assigns loopback ports from one range. A port must be free, and is reserved by a file that contains the process ID,
// so that concurrent runs never use the same one. CAIRN_PORTS sets the first port of the range.
import { mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";

const first = Number(process.env["CAIRN_PORTS"] ?? "24400");
const count = 600;
const claims = join(tmpdir(), "cairn-interop-ports");
const mine: string[] = [];
/** Ports are assigned round-robin to delay reuse, because connections of a killed server may linger. */
let next = 0;

export async function freePort(): Promise<number> {
  mkdirSync(claims, { recursive: true });
  for (let tries = 0; tries < count; tries++) {
    const port = first + (next++ % count);
    if (claim(port) && (await isFree(port))) return port;
  }
  throw new Error(`no free port in ${first}..${first + count - 1}`);
}

function claim(port: number): boolean {
  const file = join(claims, `${port}`);
  try {
    const owner = Number(readFileSync(file, "utf8"));
    if (owner === process.pid) return true; // Reserved earlier by this process.
    if (!isAlive(owner)) rmSync(file, { force: true });
  } catch {
    // The port is not reserved.
  }
  try {
    writeFileSync(file, `${process.pid}`, { flag: "wx" });
  } catch {
    return false;
  }
  if (mine.length === 0) process.once("exit", releaseAll);
  mine.push(file);
  return true;
}

function releaseAll(): void {
  for (const file of mine) rmSync(file, { force: true });
}

function isAlive(pid: number): boolean {
  try {
    process.kill(pid, 0);
    return true;
  } catch {
    return false;
  }
}

function isFree(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const probe = createServer();
    probe.once("error", () => resolve(false));
    probe.listen(port, "127.0.0.1", () => probe.close(() => resolve(true)));
  });
}
