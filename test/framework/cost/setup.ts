// Starts members with every listener that the cost fuzzer needs, and gives them users and keys. The fuzzer's
// user can write only below its own prefix, so the members can serve other clients at the same time.

import { join } from "node:path";
import { decodeAuthenticateResponse } from "../../../src/wire/generated/etcdserverpb.ts";
import type { Certificates } from "../certificates.ts";
import { bytesField, message, numberField } from "../load/protobuf.ts";
import { freePort } from "../ports.ts";
import { RawClient } from "../raw-client.ts";
import { readTls, Server, type ServerCommand } from "../server.ts";
import {
  type Caller,
  endOf,
  list,
  numbered,
  SCRATCH_PREFIX,
  STORE_KEYS,
  STORE_PREFIX,
  type Target,
} from "./input.ts";

const PASSWORD = "password";
const NO_TOKENS = { anonymous: "", user: "", root: "" };
const PUTS_PER_TXN = 128;
const TXNS_AT_ONCE = 16;
/** Generous, so that a busy host does not fail the run. */
const START_MILLIS_MAX = 120_000;
const Permission = { Read: 0, ReadWrite: 2 } as const;

export type Member = { readonly server: Server; readonly ports: Target["ports"] };
type Reachable = Pick<Target, "ports" | "tokens">;

export async function startMembers(
  command: ServerCommand,
  dir: string,
  tls: Certificates,
  count: number,
): Promise<Member[]> {
  const members: Member[] = [];
  for (let index = 0; index < count; index++) {
    const ports = {
      client: await freePort(),
      tls: await freePort(),
      metrics: await freePort(),
      peer: await freePort(),
    };
    const extra = [
      `--listen-client-urls=http://127.0.0.1:${ports.client},https://127.0.0.1:${ports.tls}`,
      `--quota-backend-bytes=${8 * 2 ** 30}`,
      `--listen-metrics-urls=http://127.0.0.1:${ports.metrics}`,
      ...["--cert-file", tls.serverCert, "--key-file", tls.serverKey, "--trusted-ca-file", tls.ca],
      ...["--client-cert-auth", "--bcrypt-cost=4", "--auth-token-ttl=86400"],
    ];
    const name = `m${index + 1}`;
    const server = Server.plan(command, { name, dataDir: join(dir, name), extra }, ports.client, ports.peer);
    members.push({ server, ports });
  }
  const initial = members.map(({ server }) => `${server.options.name}=${server.peerUrl}`).join(",");
  for (const { server } of members) {
    server.cluster = { state: "new", initial };
    server.spawn();
  }
  for (const { server } of members) await server.waitReady(START_MILLIS_MAX);
  return members;
}

/** Makes calls on one connection, a few concurrently, and returns the last response. Throws if one fails. */
export async function callAs(
  target: Reachable,
  caller: Caller,
  path: string,
  ...requests: Buffer[]
): Promise<Uint8Array> {
  const client = new RawClient(`127.0.0.1:${target.ports.client}`, target.tokens[caller] || undefined);
  let last: Uint8Array = Buffer.alloc(0);
  const work = async (): Promise<void> => {
    for (let request = requests.pop(); request !== undefined; request = requests.pop()) {
      const { status, messages } = await client.unary(path, request);
      if (status !== undefined) throw new Error(`${path} as ${caller}: ${status.message}`);
      last = messages[0]!;
    }
  };
  await Promise.all(list(TXNS_AT_ONCE, work)).finally(() => client.close());
  return last;
}

const texts = (...values: string[]): Buffer =>
  message(...values.map((value, index) => bytesField(index + 1, Buffer.from(value))));

export async function putKeys(
  target: Reachable,
  prefix: string,
  count: number,
  lease = 0,
  caller: Caller = "user",
): Promise<void> {
  // Value order differs from key order, so that sorting by value has to reorder the results.
  const put = (index: number): Buffer =>
    bytesField(
      2,
      bytesField(
        2,
        message(
          texts(numbered(prefix, index), `${(index * 7919) % 10_007}`.padEnd(64)),
          numberField(3, lease),
        ),
      ),
    );
  const transactions = list(Math.ceil(count / PUTS_PER_TXN), (txn) =>
    message(
      ...list(Math.min(PUTS_PER_TXN, count - txn * PUTS_PER_TXN), (index) => put(txn * PUTS_PER_TXN + index)),
    ),
  );
  await callAs(target, caller, "/etcdserverpb.KV/Txn", ...transactions);
}

/** Deletes what the inputs have written. */
export async function clearScratch(target: Target): Promise<void> {
  await callAs(target, "user", "/etcdserverpb.KV/DeleteRange", texts(SCRATCH_PREFIX, endOf(SCRATCH_PREFIX)));
}

/** Fills the store and enables authentication. */
export async function prepareTarget({ ports }: Member, tls: Certificates): Promise<Target> {
  const open = { ports, tokens: NO_TOKENS };
  const auth = (method: string, ...fields: Buffer[]) =>
    callAs(open, "anonymous", `/etcdserverpb.Auth/${method}`, message(...fields));
  await putKeys(open, STORE_PREFIX, STORE_KEYS, 0, "anonymous");
  for (const role of ["root", "user"]) await auth("RoleAdd", texts(role));
  for (const name of ["root", "user"]) {
    await auth("UserAdd", texts(name, PASSWORD));
    await auth("UserGrantRole", texts(name, name));
  }
  for (const [prefix, type] of [
    [STORE_PREFIX, Permission.Read],
    [SCRATCH_PREFIX, Permission.ReadWrite],
  ] as const) {
    const range = [bytesField(2, Buffer.from(prefix)), bytesField(3, Buffer.from(endOf(prefix)))];
    await auth("RoleGrantPermission", texts("user"), bytesField(2, message(numberField(1, type), ...range)));
  }
  await auth("AuthEnable");
  return logIn({ ports }, tls);
}

/** Logs in to a member of a cluster on which prepareTarget has run. */
export async function logIn({ ports }: Pick<Member, "ports">, tls: Certificates): Promise<Target> {
  const authenticate = async (name: string) =>
    decodeAuthenticateResponse(
      await callAs(
        { ports, tokens: NO_TOKENS },
        "anonymous",
        "/etcdserverpb.Auth/Authenticate",
        texts(name, PASSWORD),
      ),
    );
  const user = await authenticate("user");
  const root = await authenticate("root");
  return {
    ports,
    tokens: { anonymous: "", user: user.token, root: root.token },
    tls: readTls(tls),
    clusterId: root.header!.clusterId,
  };
}
