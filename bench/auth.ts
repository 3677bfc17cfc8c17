// Measures the cost of authentication on one Cairn member: the CPU time of small requests with and without the token
// of a non-root user, and the latency of puts with no logins, with 50 logins per second, and with a flood of wrong
// passwords.
import { readCommandLine } from "../interop/lib/command-line.ts";
import { keyOf, paths, put, range } from "../interop/lib/load/requests.ts";
import { runProgram } from "../interop/lib/process/run-program.ts";
import { subject } from "../interop/lib/server.ts";
import { ServiceClient } from "../src/client/services/service-client.ts";
import { Rpc } from "../src/client/transport/rpc.ts";
import { decodeAuthenticateResponse, encodeAuthenticateRequest } from "../src/wire/generated/etcdserverpb.ts";
import { type LoadMeasures, ownLoad, type Session, withSession } from "./session.ts";

const USERS = 20;
const LOGINS_PER_SECOND = 50;
const ROUNDS = 3;
const value = Buffer.alloc(256, 1);

const USAGE = `node dist/bench/auth.js [--seconds N]   measures the cost of authentication`;

const { values } = readCommandLine(USAGE, { options: { seconds: { type: "string", default: "5" } } });
const runMs = Number(values.seconds) * 1000;

async function createUsers(endpoint: string): Promise<void> {
  const client = new ServiceClient({ endpoints: [endpoint] });
  const { auth } = client;
  await auth.userAdd("root", "pw", false);
  await auth.userGrantRole("root", "root");
  await auth.roleAdd("r");
  await auth.roleGrantPermission("r", { permType: 2, key: Buffer.from("/"), rangeEnd: Buffer.from("0") });
  for (let i = 0; i < USERS; i++) {
    await auth.userAdd(`u${i}`, "pw", false);
    await auth.userGrantRole(`u${i}`, "r");
  }
  client.close();
}

async function setAuthentication(endpoint: string, enabled: boolean): Promise<void> {
  const client = new ServiceClient({ endpoints: [endpoint], username: "root", password: "pw" });
  await (enabled ? client.auth.enable() : client.auth.disable());
  client.close();
}

async function tokenOf(endpoint: string): Promise<string> {
  const rpc = new Rpc({ endpoints: [endpoint] });
  const request = encodeAuthenticateRequest({ name: "u0", password: "pw" });
  const response = await rpc.unary("/etcdserverpb.Auth/Authenticate", request, decodeAuthenticateResponse);
  await rpc.close();
  return response.token;
}

function load(session: Session, path: string, token?: string): Promise<LoadMeasures> {
  const targets = session.targets.map((target) => (token === undefined ? target : { ...target, token }));
  const request = (n: number): Buffer =>
    path === paths.put ? put(keyOf(n % 1000), value) : range(keyOf(n % 1000));
  return ownLoad({ ...session, targets }, { connections: 4, clients: 32, path, request, runMs });
}

/** Logs in at a constant rate until the work is done. */
async function whileLoggingIn<T>(endpoint: string, password: string, work: () => Promise<T>): Promise<T> {
  let logins = 0;
  let refused = 0;
  const timer = setInterval(() => {
    const client = new ServiceClient({ endpoints: [endpoint], username: `u${logins++ % USERS}`, password });
    client
      .authenticate()
      .catch(() => refused++)
      .finally(() => client.close());
  }, 1000 / LOGINS_PER_SECOND);
  try {
    return await work();
  } finally {
    clearInterval(timer);
    console.log(`        ${logins} logins, ${refused} rejected`);
  }
}

const median = (all: readonly number[]): number => [...all].sort((a, b) => a - b)[all.length >> 1]!;

async function measure(session: Session): Promise<void> {
  const { endpoint } = session.server;
  await createUsers(endpoint);
  for (const path of [paths.range, paths.put]) {
    const ratios: number[] = [];
    for (let round = 0; round < ROUNDS; round++) {
      const plain = await load(session, path);
      await setAuthentication(endpoint, true);
      const checked = await load(session, path, await tokenOf(endpoint));
      await setAuthentication(endpoint, false);
      ratios.push(checked.cpu / plain.cpu);
      console.log(`${path}: ${plain.cpu.toFixed(1)} µs, with a token ${checked.cpu.toFixed(1)} µs`);
    }
    console.log(`${path}: ${median(ratios).toFixed(2)} times the CPU time with authentication`);
  }
  await setAuthentication(endpoint, true);
  const token = await tokenOf(endpoint);
  for (let round = 0; round < ROUNDS; round++) {
    const alone = await load(session, paths.put, token);
    const right = await whileLoggingIn(endpoint, "pw", () => load(session, paths.put, token));
    const wrong = await whileLoggingIn(endpoint, "guess", () => load(session, paths.put, token));
    const times = [alone, right, wrong].map(({ p99 }) => `${p99.toFixed(1)} ms`);
    console.log(`p99 of puts: ${times[0]}; with logins ${times[1]}; with wrong passwords ${times[2]}`);
  }
}

await runProgram(async () => {
  const command = await subject();
  await withSession(command, { members: 1, quick: false, log: console.log }, measure);
});
