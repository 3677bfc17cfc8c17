// Goal: a server learns the password only by a method that require_auth allows, even if it breaks the protocol, and a
// password file is sent as it is.
import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { errorText } from "../../base/error-text.ts";
import { Connection } from "./connection.ts";
import { driverFor } from "./open.ts";
import { type Environment, parseTarget } from "./url.ts";

function request(code: number, body = ""): string {
  return `R\0\0\0${String.fromCharCode(8 + body.length)}\0\0\0${String.fromCharCode(code)}${body}`;
}

const ACCEPT = `${request(0)}Z\0\0\0\x05I`;
const CLEARTEXT = request(3);
const MD5 = request(5, "salt");
const GSS = request(7);
const SCRAM = request(10, "SCRAM-SHA-256\0\0");

/** The server answers each message with the next reply. Returns the outcome, and all that followed the startup message. */
async function login(environment: Environment, replies: readonly string[]): Promise<[string, string]> {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  const messages: string[] = [];
  const closed = new Promise((resolve) =>
    server.on("connection", (socket) =>
      socket
        .on("data", (data) => socket.write(replies[messages.push(data.toString()) - 1] ?? ""))
        .on("error", () => undefined)
        .on("close", resolve),
    ),
  );
  const { pg, target } = await driverFor("postgres://u@h/d", { PGPASSWORD: "SECRET", ...environment });
  const connection = new Connection({ host: "127.0.0.1", port }, "h");
  const outcome = await connection
    .login(pg, { target, host: target.hosts[0]!, usesTls: false }, 60_000)
    .then(() => "accepted", errorText);
  await connection.close();
  await closed;
  server.close();
  return [outcome, messages.slice(1).join("")];
}

test("require_auth decides which requests are answered", async () => {
  for (const [list, replies, outcome, sent] of [
    ["password", [CLEARTEXT, ACCEPT], /accepted/, /SECRET/],
    ["!password,!none", [MD5, ACCEPT], /accepted/, /md5/],
    ["!password", [ACCEPT], /accepted/, /^X/],
    ["md5,none", [ACCEPT], /accepted/, /^X/],
    ["scram-sha-256", [CLEARTEXT], /requested the method "password"/, /^$/],
    ["!md5", [MD5], /requested the method "md5"/, /^$/],
    ["none", [SCRAM], /requested the method "scram-sha-256"/, /^$/],
    ["!none", [ACCEPT], /did not complete/, /^$/],
    ["scram-sha-256", [SCRAM, ACCEPT], /did not complete/, /r=.{24}$/],
    ["scram-sha-256", [SCRAM, CLEARTEXT], /requested the method "password"/, /r=.{24}$/],
    ["scram-sha-256", [SCRAM + CLEARTEXT], /requested the method "password"/, /^$/],
    ["", [CLEARTEXT], /no certificate proves which server/, /^$/],
    ["", [GSS], /GSSAPI/, /^$/],
  ] as const) {
    const found = await login({ PGREQUIREAUTH: list }, replies);
    assert.match(found[0], outcome, list);
    assert.match(found[1], sent, list);
  }
});

test("a CA turns verification on, unless sslmode is set", () => {
  const modeOf = (query: string, environment = {}) =>
    parseTarget(`postgres://u@h/d${query}`, environment).parameters["sslmode"];
  assert.deepEqual(
    [modeOf(""), modeOf("", { PGSSLROOTCERT: "ca.crt" }), modeOf("?sslrootcert=ca.crt&sslmode=verify-ca")],
    ["prefer", "verify-full", "verify-ca"],
  );
});

test("an invalid require_auth is rejected", () => {
  for (const list of ["scram", "md5,md5", "md5,!none", "!md5,none", "md5,", ",", "!", "MD5", "md5, none"])
    assert.throws(() => parseTarget("postgres://u@h/d", { PGREQUIREAUTH: list }), /must list each/, list);
});

test("a password file is read at each login, and needs no escaping", async (context) => {
  const dir = mkdtempSync(join(tmpdir(), "cairn-password-"));
  context.after(() => rmSync(dir, { recursive: true }));
  const environment = { PGPASSWORD_FILE: join(dir, "token"), PGREQUIREAUTH: "password" };
  assert.match((await login(environment, [CLEARTEXT]))[0], /missing or empty/);
  for (const ending of ["", "\n", "\r\n"]) {
    const token = ` db:5432/?a=%2F&b=\\:${ending.length}`;
    writeFileSync(environment.PGPASSWORD_FILE, token + ending);
    assert.equal((await login(environment, [CLEARTEXT, ACCEPT]))[1].slice(5).split("\0")[0], token);
  }
  assert.equal(parseTarget("postgres://u:p@h/d", environment).parameters["password_file"], "");
});
