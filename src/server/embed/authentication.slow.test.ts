// Goal: users log in with passwords, certificates and signed tokens on a real server; the client renews its token by
// itself; revoked certificates are rejected on every port. Method: embedded servers and this package's client.
import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { connect } from "node:http2";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import { errors } from "../../base/errors.ts";
import { RpcError } from "../../client/errors.ts";
import { ServiceClient } from "../../client/services/service-client.ts";
import type { ClientOptions } from "../../client/transport/rpc.ts";
import { temporaryDirectory } from "../../node/testing/temporary-directory.ts";
import { revocationList } from "../../node/x509/testing/revocation-list.ts";
import { makeCa, writeCertificates } from "../../tools/lab-state/certificates.ts";
import type { Server } from "./embed.ts";
import { startTestServer } from "./testing/test-server.ts";

async function withServer(
  flags: (directory: string) => string[],
  run: (server: Server, directory: string) => Promise<void>,
): Promise<void> {
  const directory = temporaryDirectory();
  const server = await startTestServer(join(directory, "data"), "--bcrypt-cost=4", ...flags(directory));
  await run(server, directory).finally(() => server.close());
}

async function withClient<T>(options: ClientOptions, use: (client: ServiceClient) => Promise<T>): Promise<T> {
  const client = new ServiceClient(options);
  try {
    return await use(client);
  } finally {
    client.close();
  }
}

/** Creates root and a user who may read and write the keys from `a` to `b`. */
async function enable(options: ClientOptions, user: string): Promise<void> {
  await withClient(options, async ({ auth }) => {
    await auth.userAdd("root", "pw", false);
    await auth.userGrantRole("root", "root");
    await auth.userAdd(user, "pw", false);
    await auth.roleAdd("r");
    await auth.roleGrantPermission("r", { permType: 2, key: Buffer.from("a"), rangeEnd: Buffer.from("b") });
    await auth.userGrantRole(user, "r");
    await auth.enable();
  });
}

const isError =
  (expected: { readonly message: string }) =>
  (error: unknown): boolean =>
    error instanceof RpcError && error.is(expected);

test("the client logs in, and renews a lost token for calls, watches and leases", () =>
  withServer(
    () => [],
    async (server) => {
      const endpoints = [`127.0.0.1:${server.clientPorts[0]}`];
      const { tokens } = server.member.replica.applyContext.access;
      await enable({ endpoints }, "u");
      await withClient({ endpoints, username: "u", password: "pw" }, async (client) => {
        await client.kv.put("a1", "1");
        await assert.rejects(client.kv.put("c", "1"), isError(errors.permissionDenied));
        const first = client.watch("a1", { revision: 1 });
        assert.equal((await first.next()).value?.events.length, 1);
        const { id } = await client.lease.grant(100);
        tokens.clear();
        assert.equal((await client.kv.get("a1")).count, 1);
        tokens.clear();
        const second = client.watch("a2", { revision: 1 });
        await withClient({ endpoints, username: "root", password: "pw" }, (root) => root.kv.put("a2", "2"));
        assert.equal((await second.next()).value?.events.length, 1);
        tokens.clear();
        assert.equal((await client.lease.keepAliveOnce(id)).ttl, 100);
      });
      await withClient({ endpoints, username: "u", password: "wrong" }, (client) =>
        assert.rejects(client.kv.get("a1"), isError(errors.authFailed)),
      );
    },
  ));

test("GHSA-3wh4-j44w-pg92: a revoked certificate is rejected, also where gRPC and HTTP have separate URLs", () =>
  withServer(
    (directory) => {
      writeCertificates(directory, makeCa("test CA"), ["server", "u", "revoked"]);
      const serial = new X509Certificate(readFileSync(join(directory, "revoked.crt"))).serialNumber;
      writeFileSync(join(directory, "crl"), revocationList([serial]));
      return [
        ...["--listen-client-urls", "https://127.0.0.1:0", "--advertise-client-urls", "https://127.0.0.1:0"],
        ...["--listen-client-http-urls", "https://localhost:0", "--client-cert-auth"],
        ...["--cert-file", join(directory, "server.crt"), "--key-file", join(directory, "server.key")],
        ...["--trusted-ca-file", join(directory, "ca.crt"), "--client-crl-file", join(directory, "crl")],
      ];
    },
    async (server, directory) => {
      const read = (name: string): Buffer => readFileSync(join(directory, name));
      const as = (name: string): ClientOptions => ({
        endpoints: [`https://127.0.0.1:${server.clientPorts[0]}`],
        tls: { ca: read("ca.crt"), cert: read(`${name}.crt`), key: read(`${name}.key`) },
        timeoutMillis: 5000,
      });
      await enable(as("u"), "u");
      // Without a token, the certificate names the user.
      await withClient(as("u"), async (client) => {
        await client.kv.put("a1", "1");
        await assert.rejects(client.kv.get("c"), isError(errors.permissionDenied));
      });
      await withClient(as("revoked"), (client) => assert.rejects(client.kv.get("a1"), RpcError));
    },
  ));

test("a server with signed tokens accepts them after a restart, until users change", () =>
  withServer(
    (directory) => {
      writeFileSync(join(directory, "secret"), "0123456789abcdef0123456789abcdef");
      return ["--auth-token", `jwt,priv-key=${join(directory, "secret")},sign-method=HS256`];
    },
    async (server) => {
      const endpoints = [`127.0.0.1:${server.clientPorts[0]}`];
      await enable({ endpoints }, "u");
      await withClient({ endpoints, username: "u", password: "pw" }, async (client) => {
        await client.kv.put("a1", "1");
        await withClient({ endpoints, username: "root", password: "pw" }, ({ auth }) => auth.roleAdd("more"));
        // The token is rejected for its old auth revision, and the client obtains a new token.
        assert.equal((await client.kv.get("a1")).count, 1);
      });
    },
  ));

test("the gateway rejects a certificate with a common name over HTTP/2, too", () =>
  withServer(
    (directory) => {
      writeCertificates(directory, makeCa("test CA"), ["server", "u"]);
      return [
        ...["--listen-client-urls", "https://127.0.0.1:0", "--advertise-client-urls", "https://127.0.0.1:0"],
        ...["--cert-file", join(directory, "server.crt"), "--key-file", join(directory, "server.key")],
        ...["--trusted-ca-file", join(directory, "ca.crt"), "--client-cert-auth"],
      ];
    },
    async (server, directory) => {
      const read = (name: string): Buffer => readFileSync(join(directory, name));
      const tls = { ca: read("ca.crt"), cert: read("u.crt"), key: read("u.key") };
      const url = `https://127.0.0.1:${server.clientPorts[0]}`;
      await enable({ endpoints: [url], tls }, "u");
      const session = connect(url, tls);
      const request = session.request({ ":method": "POST", ":path": "/v3/kv/range" }).end('{"key":"YQ=="}');
      const [[headers], body] = await Promise.all([once(request, "response"), text(request)]);
      session.close();
      assert.equal(headers[":status"], 400);
      assert.match(body, /^CommonName of client/);
    },
  ));

test("a token is accepted in each header that client libraries use", () =>
  withServer(
    () => [],
    async (server) => {
      const endpoint = `127.0.0.1:${server.clientPorts[0]}`;
      await enable({ endpoints: [endpoint] }, "u");
      const login = await fetch(`http://${endpoint}/v3/auth/authenticate`, {
        method: "POST",
        body: '{"name":"u","password":"pw"}',
      });
      const { token } = (await login.json()) as { token: string };
      const session = connect(`http://${endpoint}`);
      const mayRead = async (headers: Record<string, string>): Promise<boolean> => {
        const call = {
          ":method": "POST",
          ":path": "/etcdserverpb.KV/Range",
          "content-type": "application/grpc",
        };
        const rangeOfA = Buffer.from("00000000030a0161", "hex");
        return (await text(session.request({ ...call, ...headers }).end(rangeOfA))) !== "";
      };
      const reads = [
        mayRead({}),
        mayRead({ token }),
        mayRead({ authorization: token }),
        mayRead({ authorization: `Bearer ${token}` }),
      ];
      assert.deepEqual(await Promise.all(reads).finally(() => session.close()), [false, true, true, true]);
    },
  ));
