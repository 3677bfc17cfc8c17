// Compares authorization with a real etcd, for callers with different permissions, every RPC and every position of a
// key. Also tests users and roles in clusters and data directories that Cairn and etcd share.
import { createHmac } from "node:crypto";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { errors } from "../../../src/base/errors.ts";
import { RpcError } from "../../../src/client/errors.ts";
import { ServiceClient } from "../../../src/client/services/service-client.ts";
import {
  createWatchResponse,
  decodeAuthenticateResponse,
  decodeAuthStatusResponse,
  decodeWatchResponse,
  encodeAuthenticateRequest,
} from "../../../src/wire/generated/etcdserverpb.ts";
import {
  type Case,
  check,
  equal,
  type Settings,
  type Suite,
  withBoth,
} from "../../../test/framework/case.ts";
import type { Cluster } from "../../../test/framework/cluster.ts";
import { withCluster } from "../../../test/framework/cluster-case.ts";
import { makeRunDir, removeRunDir } from "../../../test/framework/paths.ts";
import { peer } from "../../../test/framework/peers/go-programs.ts";
import { mustRun } from "../../../test/framework/process/command.ts";
import { ownProgram } from "../../../test/framework/process/own-programs.ts";
import { RawClient } from "../../../test/framework/raw-client.ts";
import { realEtcd, Server, type ServerCommand } from "../../../test/framework/server.ts";
import { until } from "../../../test/framework/until.ts";
import { type AuthRequest, authRequests, EMPTY_LEASE, USED_LEASE } from "./auth-requests.ts";

const [READ, WRITE, READWRITE] = [0, 1, 2];
const PASSWORD = "pw";
const ROOT = { username: "root", password: PASSWORD };
/** A low bcrypt cost keeps logins fast. */
const CHEAP = ["--bcrypt-cost", "4", "--auth-token-ttl", "3600"];

type Grant = readonly [type: number, key: string, end?: string];
/** One user for each kind of permission. */
const USERS: Readonly<Record<string, readonly Grant[]>> = {
  none: [],
  key: [
    [READ, "a1"],
    [WRITE, "c1"],
    [READWRITE, "d1"],
  ],
  reader: [[READ, "a", "b"]],
  writer: [[WRITE, "a", "b"]],
  both: [[READWRITE, "a", "b"]],
  open: [[READWRITE, "c", "\0"]],
  union: [
    [READWRITE, "a", "b"],
    [READWRITE, "b", "d"],
  ],
  all: [[READWRITE, "\0", "\0"]],
};

async function createUsers(endpoint: string): Promise<void> {
  const client = new ServiceClient({ endpoints: [endpoint] });
  try {
    for (const key of ["a1", "a2", "b1", "c1", "d1"]) await client.kv.put(key, `of ${key}`);
    await client.lease.grant(1000, { id: EMPTY_LEASE });
    await client.lease.grant(1000, { id: USED_LEASE });
    for (const key of ["a1", "c1"]) await client.kv.put(key, "leased", { lease: USED_LEASE });
    for (const name of ["root", "admin"]) {
      await client.auth.userAdd(name, PASSWORD, false);
      await client.auth.userGrantRole(name, "root");
    }
    for (const [name, grants] of Object.entries(USERS)) {
      await client.auth.userAdd(name, PASSWORD, false);
      await client.auth.roleAdd(`r-${name}`);
      for (const [permType, key, end = ""] of grants)
        await client.auth.roleGrantPermission(`r-${name}`, {
          permType,
          key: Buffer.from(key, "latin1"),
          rangeEnd: Buffer.from(end, "latin1"),
        });
      await client.auth.userGrantRole(name, `r-${name}`);
    }
    await client.auth.userAdd("unhashed", "", true);
    await client.auth.enable();
  } finally {
    client.close();
  }
}

const AUTHENTICATE = "/etcdserverpb.Auth/Authenticate";

async function send(client: RawClient, { path, body, responses }: AuthRequest): Promise<string> {
  const { status, messages } =
    responses === 0 ? await client.unary(path, body) : await client.stream(path, body, responses);
  if (status !== undefined) return `${status.code} ${status.message}`;
  if (!path.endsWith("/Watch")) return "OK";
  const { canceled, cancelReason } =
    messages[0] === undefined ? createWatchResponse() : decodeWatchResponse(messages[0]);
  return `canceled ${canceled} ${cancelReason}`;
}

/** Sends the same requests to both servers, one after the other, and returns the differences. */
async function differences(
  clients: readonly [RawClient, RawClient],
  who: string,
  follows: boolean,
): Promise<string[]> {
  const found: string[] = [];
  for (const request of authRequests()) {
    const [expected, got] = await Promise.all([send(clients[0], request), send(clients[1], request)]);
    // The reference etcd is the leader and validates the transfer target. A follower rejects the call before that
    // check.
    const wanted = follows ? expected.replace("bad leader transferee", "not leader") : expected;
    if (wanted !== got) found.push(`${who}: ${request.name}: etcd "${expected}", subject "${got}"`);
  }
  return found;
}

/** Compares the results for callers with these tokens. An undefined token means an unauthenticated caller. */
async function compareCallers(
  servers: readonly [Server, Server],
  callers: ReadonlyMap<string, readonly [string | undefined, string | undefined]>,
  follows: boolean,
): Promise<void> {
  const found: string[] = [];
  for (const [who, [first, second]] of callers) {
    const clients = [
      new RawClient(servers[0].endpoint, first),
      new RawClient(servers[1].endpoint, second),
    ] as const;
    found.push(...(await differences(clients, who, follows)));
    for (const client of clients) client.close();
  }
  const calls = callers.size * authRequests().length;
  check(
    found.length === 0,
    `${found.length} differences in ${calls} calls:\n${found.slice(0, 40).join("\n")}`,
  );
  console.log(`        ${calls} calls, no difference`);
}

async function logIn(endpoint: string, user: string): Promise<string> {
  const output = await tokenOf(endpoint, user, PASSWORD);
  check(!/^\d+ /.test(output), `${user} logs in: ${output}`);
  return output;
}

/** Returns the token, or the error message. */
async function tokenOf(endpoint: string, name: string, password: string): Promise<string> {
  const client = new RawClient(endpoint);
  const { status, messages } = await client.unary(
    AUTHENTICATE,
    encodeAuthenticateRequest({ name, password }),
  );
  client.close();
  return status === undefined
    ? decodeAuthenticateResponse(messages[0]!).token
    : `${status.code} ${status.message}`;
}

async function compareSimple({ subject, replica }: Settings): Promise<void> {
  await withBoth(subject, { extra: CHEAP }, async (real, server) => {
    const both = [real, server] as const;
    await Promise.all(both.map(({ endpoint }) => createUsers(endpoint)));
    for (const [user, password] of [
      ["root", "wrong"],
      ["nobody", PASSWORD],
      ["", ""],
      ["unhashed", ""],
    ] as const) {
      const [expected, got] = await Promise.all(
        both.map(({ endpoint }) => tokenOf(endpoint, user, password)),
      );
      equal(got, expected, `login of "${user}" with "${password}"`);
    }
    const callers = new Map<string, readonly [string | undefined, string | undefined]>([
      ["nobody", [undefined, undefined]],
      ["wrong token", ["abcdefghijklmnop.5", "abcdefghijklmnop.5"]],
      ["malformed token", ["x", "x"]],
    ]);
    for (const user of [...Object.keys(USERS), "admin", "root"])
      callers.set(user, [await logIn(real.endpoint, user), await logIn(server.endpoint, user)]);
    await compareCallers(both, callers, replica === "follower");
  });
}

const part = (value: unknown): string => Buffer.from(JSON.stringify(value)).toString("base64url");

function jwt(secret: string, alg: string, claims: object): string {
  const signed = `${part({ alg, typ: "JWT" })}.${part(claims)}`;
  const hash = alg === "HS512" ? "sha512" : "sha256";
  const signature = alg === "none" ? "" : createHmac(hash, secret).update(signed).digest("base64url");
  return `${signed}.${signature}`;
}

async function compareSigned({ subject, replica }: Settings): Promise<void> {
  const dir = makeRunDir("jwt");
  const secret = "0123456789abcdef0123456789abcdef";
  const file = join(dir, "key");
  writeFileSync(file, secret);
  const extra = [...CHEAP, "--auth-token", `jwt,priv-key=${file},sign-method=HS256,ttl=5m`];
  try {
    await withBoth(subject, { extra }, async (real, server) => {
      const both = [real, server] as const;
      await Promise.all(both.map(({ endpoint }) => createUsers(endpoint)));
      const client = new RawClient(real.endpoint);
      const status = await client.unary("/etcdserverpb.Auth/AuthStatus", new Uint8Array(0));
      client.close();
      const revision = decodeAuthStatusResponse(status.messages[0]!).authRevision;
      const exp = Math.floor(Date.now() / 1000) + 3600;
      const claims = { username: "root", revision, exp };
      const callers = new Map<string, readonly [string, string]>();
      const add = (who: string, token: string): void => void callers.set(who, [token, token]);
      for (const user of ["root", "reader", "nobody"])
        add(user, jwt(secret, "HS256", { ...claims, username: user }));
      add(
        "old revision of a reader",
        jwt(secret, "HS256", { ...claims, username: "reader", revision: revision - 1 }),
      );
      add("old revision of root", jwt(secret, "HS256", { ...claims, revision: revision - 1 }));
      add("later revision of root", jwt(secret, "HS256", { ...claims, revision: revision + 1 }));
      add("revision 0 of root", jwt(secret, "HS256", { ...claims, revision: 0 }));
      add("expired", jwt(secret, "HS256", { ...claims, exp: 1 }));
      add("algorithm none", jwt(secret, "none", claims));
      add("another algorithm", jwt(secret, "HS512", claims));
      add("another key", jwt("other", "HS256", claims));
      add("no claims", jwt(secret, "HS256", {}));
      await compareCallers(both, callers, replica === "follower");
      // A token signed by one server must be valid on the other.
      for (const [signer, other] of [both, [server, real]] as const) {
        const reader = new ServiceClient({
          endpoints: [other.endpoint],
          token: await logIn(signer.endpoint, "reader"),
        });
        await reader.kv.get("a1");
        reader.close();
      }
    });
  } finally {
    removeRunDir(dir);
  }
}

/** The users and roles that a member lists, and its hash of all keys. */
async function accountsOf(server: Server): Promise<string> {
  const client = new ServiceClient({ endpoints: [server.endpoint], ...ROOT });
  try {
    const { users } = await client.auth.userList();
    const { roles } = await client.auth.roleList();
    const { authRevision, enabled } = await client.auth.status();
    const permissions = await Promise.all(roles.map(async (role) => (await client.auth.roleGet(role)).perm));
    const { hash } = await client.maintenance.hashKv(0);
    return JSON.stringify({ enabled, authRevision, users, roles, permissions, hash });
  } finally {
    client.close();
  }
}

async function equalAccounts({ members }: Cluster): Promise<void> {
  const [first, ...others] = members;
  await until(async () => {
    const expected = await accountsOf(first!.server);
    for (const { server } of others) if ((await accountsOf(server)) !== expected) return false;
    return true;
  }, "all members have the same users, roles and keys");
}

/** Retries the changes, which fail while the cluster elects a leader. */
async function addLateUser(endpoint: string): Promise<void> {
  const client = new ServiceClient({ endpoints: [endpoint], ...ROOT });
  const changed = async (change: () => Promise<unknown>): Promise<boolean> => {
    try {
      await change();
      return true;
    } catch (error) {
      if (!(error instanceof RpcError)) throw error;
      return error.is(errors.userAlreadyExist);
    }
  };
  await until(() => changed(() => client.auth.userAdd("late", PASSWORD, false)), "a user is added");
  await until(() => changed(() => client.auth.userGrantRole("late", "r-union")), "the user has a role");
  client.close();
}

/** Cairn and etcd members apply the same requests, permitted or not, and must stay consistent. */
export async function mixedCluster(commands: readonly ServerCommand[]): Promise<void> {
  await withCluster(
    commands,
    async (cluster) => {
      await createUsers(cluster.members[0]!.server.endpoint);
      for (const [at, { server }] of cluster.members.entries()) {
        // Passwords are hashed by the first member. A token issued by one member is valid on all members.
        const granter = cluster.members[(at + 1) % cluster.members.length]!.server;
        for (const user of ["union", "writer", "root"]) {
          const client = new RawClient(server.endpoint, await logIn(granter.endpoint, user));
          // etcd does not wait for the entry of a token, but this login comes after it.
          await logIn(server.endpoint, user);
          if (user === "root") {
            const { messages } = await client.unary("/etcdserverpb.Auth/UserList", new Uint8Array(0));
            equal(messages.length, 1, "responses to a call with the token of another member");
          }
          for (const request of authRequests())
            if (/\.KV\/|\.Lease\//.test(request.path)) await send(client, request);
          client.close();
        }
      }
      await equalAccounts(cluster);
      const restarted = cluster.members[1]!.server;
      await restarted.kill();
      await addLateUser(cluster.members[0]!.server.endpoint);
      await restarted.restart();
      await equalAccounts(cluster);
    },
    { extra: CHEAP },
  );
}

/** Moves the same data from etcd to the server under test and back, both as a data directory and as a snapshot. */
async function thereAndBack(subject: ServerCommand): Promise<void> {
  const dir = makeRunDir("auth-import");
  const real = await realEtcd();
  const dataDir = join(dir, "data");
  const [etcdctl, etcdutl] = [await peer("etcdctl"), await peer("etcdutl")];
  try {
    const server = await Server.start(real, { dataDir, extra: CHEAP });
    await createUsers(server.endpoint);
    const before = await accountsOf(server);
    await server.stop();
    server.command = subject;
    await server.restart();
    equal(await accountsOf(server), before, "users and roles after the import");
    const client = new ServiceClient({
      endpoints: [server.endpoint],
      username: "reader",
      password: PASSWORD,
    });
    equal((await client.kv.get("a1")).kvs.length, 1, "a reader of the imported data");
    client.close();
    const file = join(dir, "backup");
    await mustRun([etcdctl, ...server.clientFlags, "--user", `root:${PASSWORD}`, "snapshot", "save", file]);
    await server.stop();
    const own = [ownProgram("etcdutl")];
    for (const [command, restore] of [
      [real, [etcdutl]],
      [real, own],
      [subject, own],
    ] as const) {
      const restored = join(dir, `restored-${restore === own ? "own" : "real"}-${command.label}`);
      await mustRun([...restore, "snapshot", "restore", file, "--data-dir", restored]);
      const again = await Server.start(command, { dataDir: restored, extra: CHEAP });
      equal(await accountsOf(again), before, `users and roles in ${command.label} after the export`);
      await again.stop();
    }
  } finally {
    removeRunDir(dir);
  }
}

export const suite: Suite = {
  schedule: "weekly/api",
  covers: ["src/core/", "src/service/", "src/node/auth/", "src/member/requests/"],
};
export const cases: readonly Case[] = [
  {
    name: "auth: every call of every kind of user has the same result as in etcd",
    limitMs: 900_000,
    run: compareSimple,
  },
  {
    name: "auth: every call with a signed token has the same result as in etcd",
    longOnly: true,
    limitMs: 900_000,
    run: compareSigned,
  },
  {
    name: "auth: two members under test and one etcd member keep equal users, roles and keys",
    longOnly: true,
    limitMs: 300_000,
    run: async ({ subject }) => mixedCluster([subject, await realEtcd(), subject]),
  },
  {
    name: "auth: two etcd members and one member under test keep equal users, roles and keys",
    longOnly: true,
    limitMs: 300_000,
    run: async ({ subject }) => mixedCluster([await realEtcd(), subject, await realEtcd()]),
  },
  {
    name: "auth: users and roles of etcd are imported, served and exported again",
    run: ({ subject }) => thereAndBack(subject),
  },
];
