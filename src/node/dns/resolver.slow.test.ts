// Tests the resolver against a name server on loopback, and its sharing of lookups against a source that the test controls.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { createSocket } from "node:dgram";
import { once } from "node:events";
import { mkdtemp, rm, stat, writeFile } from "node:fs/promises";
import { type AddressInfo, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { promisify } from "node:util";
import { moduleUrl } from "../process/module-url.ts";
import { decodeResponse, encodeQuery, RECORD_TYPES } from "./message.ts";
import { type RecordType, reverseName } from "./question.ts";
import { NAMES_MAX, NameResolver } from "./resolver.ts";
import { followSettings, parseSettings, searchedNames } from "./settings.ts";
import { lookupError, stubSource } from "./sources.ts";

/** The data of the records by "name type", or by name what the server does instead. Other names do not exist. */
type Zone = Record<string, number[][] | "silent" | "fails">;

const NO_FILES = { hosts: "", resolv: "", nsswitch: "" };
/** The name "m", followed by a pointer to the name in the question. */
const COMPRESSED = [1, 109, 0xc0, 12];

function respond(query: Buffer, zone: Zone): Buffer | undefined {
  const end = query.indexOf(0, 12);
  const name = query.toString("latin1", 13, end).replace(/[^!-~]/g, ".");
  const code = query[end + 2]!;
  const type = Object.entries(RECORD_TYPES).find((entry) => entry[1] === code)![0];
  const found = zone[`${name} ${type}`] ?? zone[name];
  if (found === "silent") return undefined;
  const record = (kind: number, data: number[]) => [
    0xc0,
    12,
    0,
    kind,
    0,
    1,
    0,
    0,
    0,
    5,
    0,
    data.length,
    ...data,
  ];
  // Each answer begins with a CNAME record.
  const records = Array.isArray(found)
    ? [record(5, COMPRESSED), ...found.map((data) => record(code, data))]
    : [];
  const status = found === undefined ? 3 : found === "fails" ? 2 : 0;
  const header = [...query.subarray(0, 2), 0x81, 0x80 | status, 0, 1, 0, records.length, 0, 0, 0, 0];
  return Buffer.from([...header, ...query.subarray(12, end + 5), ...records.flat()]);
}

async function serve(t: TestContext, zone: Zone) {
  const socket = createSocket("udp4").bind(0, "127.0.0.1");
  t.after(() => void socket.close());
  socket.on("message", (query, { port, address }) => {
    const response = respond(query, zone);
    if (response !== undefined) socket.send(response, port, address);
  });
  await once(socket, "listening");
  return { host: "127.0.0.1", port: socket.address().port };
}

async function resolverOf(t: TestContext, zones: Zone[], files: Partial<typeof NO_FILES> = {}) {
  const servers = await Promise.all(zones.map((zone) => serve(t, zone)));
  const settings = { ...parseSettings({ ...NO_FILES, ...files }, "host"), servers, timeoutMillis: 600_000 };
  return new NameResolver(stubSource(() => settings));
}

function controlled() {
  const asked: { resolve(found: string[]): void; reject(error: Error): void }[] = [];
  const addresses = () => new Promise<string[]>((resolve, reject) => void asked.push({ resolve, reject }));
  return { asked, resolver: new NameResolver({ addresses, names: addresses, services: async () => [] }) };
}

test("names that hang delay neither another name nor the disk, and are asked for again", async (t) => {
  const dead = Array.from({ length: 8 }, (_, n) => `dead${n}.test`);
  const zone: Zone = { "live.test A": [[10, 0, 0, 1]] };
  for (const name of dead) zone[name] = "silent";
  const resolver = await resolverOf(t, [zone]);
  const hanging = dead.map((name) => assert.rejects(resolver.addresses(name), { code: "ENOTFOUND" }));
  assert.deepEqual(await resolver.addresses("live.test"), ["10.0.0.1"]);
  await stat(tmpdir());
  for (const name of dead) delete zone[name];
  await Promise.all(hanging);
});

test("a lookup keeps the process alive only while somebody waits for it", async (t) => {
  const servers = [await serve(t, { "dead.test": "silent", "live.test A": [[10, 0, 0, 1]] })];
  const url = (name: string) => JSON.stringify(moduleUrl(`./${name}.ts`, import.meta.url));
  const program = `
    const { NameResolver } = await import(${url("resolver")});
    const { stubSource } = await import(${url("sources")});
    const { parseSettings } = await import(${url("settings")});
    const settings = parseSettings({ hosts: "", resolv: "options timeout:600", nsswitch: "" }, "host");
    const resolver = new NameResolver(stubSource(() => ({ ...settings, servers: ${JSON.stringify(servers)} })));
    await resolver.addresses("dead.test", { signal: AbortSignal.timeout(1) }).catch(() => {});
    console.log(...(await resolver.addresses("live.test")));`;
  const { stdout } = await promisify(execFile)(process.execPath, ["--input-type=module", "-e", program], {
    timeout: 120_000,
  });
  assert.equal(stdout, "10.0.0.1\n");
});

test("callers share a lookup, whose answer serves while later ones hang or fail, until the name is gone", async () => {
  const { asked, resolver } = controlled();
  const [hasty, patient] = [{ staleAfterMillis: 0 }, { staleAfterMillis: 600_000 }];
  const both = Promise.all([resolver.addresses("m", hasty), resolver.addresses("m")]);
  assert.equal(asked.length, 1);
  asked[0]!.resolve(["old"]);
  assert.deepEqual(await both, [["old"], ["old"]]);

  const waiting = [patient, {}, { ...hasty, isUseful: () => false }].map((how) =>
    resolver.addresses("m", how),
  );
  assert.deepEqual(await resolver.addresses("m", hasty), ["old"]);
  asked[1]!.resolve(["new"]);
  assert.deepEqual(await Promise.all(waiting), [["new"], ["new"], ["new"]]);

  const failing = (problem?: string) => {
    const result = resolver.addresses("m", patient);
    asked.at(-1)!.reject(lookupError("m", problem));
    return result;
  };
  assert.deepEqual(await failing("i/o timeout"), ["new"]);
  await assert.rejects(failing(), { code: "ENOTFOUND" });
  await assert.rejects(failing("i/o timeout"), { code: "EAI_AGAIN" });
});

test("the number of running lookups is limited", async () => {
  const { asked, resolver } = controlled();
  const running = Array.from({ length: NAMES_MAX }, (_, n) => resolver.addresses(`m${n}`));
  await assert.rejects(resolver.addresses("more"), /too many lookups/);
  for (const { resolve } of asked) resolve(["10.0.0.1"]);
  await Promise.all(running);
});

test("the hosts file and DNS are consulted in the order of nsswitch.conf", async (t) => {
  const hosts = "10.0.0.1 other M.test # n.test\n10.0.0.2 m.test.\nnonsense m.test";
  const zone: Zone = { "m.test A": [[10, 0, 0, 9]] };
  const usual = await resolverOf(t, [zone], { hosts });
  assert.deepEqual(await usual.addresses("m.TEST."), ["10.0.0.1", "10.0.0.2"]);
  assert.deepEqual(await usual.names("10.0.0.1"), ["other", "M.test"]);
  const reversed = await resolverOf(t, [zone], { hosts, nsswitch: "hosts: dns files" });
  assert.deepEqual(await reversed.addresses("m.test"), ["10.0.0.9"]);
  assert.deepEqual(await reversed.addresses("other"), ["10.0.0.1"]);
  const local = await resolverOf(t, [zone], { nsswitch: "hosts: files" });
  await assert.rejects(local.addresses("m.test"), { code: "ENOTFOUND" });
});

test("a change of the hosts file is seen at once", async (t) => {
  const dir = await mkdtemp(join(tmpdir(), "cairn-hosts-"));
  t.after(() => rm(dir, { recursive: true }));
  const current = followSettings([join(dir, "hosts")]);
  assert.equal(current().addresses.get("m"), undefined);
  await writeFile(join(dir, "hosts"), "fd00:0::1 m");
  assert.deepEqual(current().addresses.get("m"), ["fd00::1"]);
});

test("search domains come first for a name with fewer dots than ndots", () => {
  const names = (name: string, resolv = "domain x\nsearch a b.\noptions ndots:2") =>
    searchedNames(name, parseSettings({ ...NO_FILES, resolv }, "host.own")).join(" ");
  assert.equal(names("m.s"), "m.s.a m.s.b m.s");
  assert.equal(names("m.s.t"), "m.s.t m.s.t.a m.s.t.b");
  assert.equal(names("m."), "m");
  assert.equal(names("m", ""), "m.own m");
  for (const invalid of ["", "a..b", "a b", "127.1", "a".repeat(64)]) assert.equal(names(invalid), "");
});

test("a server's failure leads to the next server, and never means that the name is missing", async (t) => {
  const zones: Zone[] = [
    { "m.b": "fails", "n.a": "fails" },
    { "m.b A": [[10, 0, 0, 1]], "n.a": "fails" },
  ];
  const resolver = await resolverOf(t, zones, { resolv: "search a b" });
  assert.deepEqual(await resolver.addresses("m"), ["10.0.0.1"]);
  await assert.rejects(resolver.addresses("n"), { code: "EAI_AGAIN" });
});

test("AAAA, PTR and SRV records are read", async (t) => {
  const resolver = await resolverOf(t, [
    {
      "m.test AAAA": [[0xfd, ...new Array(14).fill(0), 1]],
      "m.test A": [[127, 0, 0, 1]],
      "4.3.2.1.in-addr.arpa PTR": [[1, 109, 0]],
      "_s.test SRV": [[0, 1, 0, 2, 9, 76, ...COMPRESSED]],
    },
  ]);
  assert.deepEqual(await resolver.addresses("m.test"), ["127.0.0.1", "fd00::1"]);
  assert.deepEqual(await resolver.names("1.2.3.4"), ["m"]);
  assert.deepEqual(await resolver.services("_s.test"), [
    { name: "m._s.test", priority: 1, weight: 2, port: 2380 },
  ]);
  assert.equal(reverseName("fd00::1a"), `a.1.${"0.".repeat(28)}d.f.ip6.arpa`);
});

/** A source whose name server answers only over TCP. `setsTc` makes it set the TC bit there too. */
async function tcpSource(t: TestContext, zone: Zone, options: string, setsTc: boolean) {
  const server = createServer((socket) =>
    socket
      .on("error", () => {})
      .once("data", (query: Buffer) => {
        const response = respond(query.subarray(2), zone)!;
        if (setsTc) response[2] = 0x83;
        socket.end(Buffer.from([response.length >> 8, response.length & 0xff, ...response]));
      }),
  );
  t.after(() => void server.close());
  await once(server.listen(0, "127.0.0.1"), "listening");
  const { port } = server.address() as AddressInfo;
  const udp = createSocket("udp4").bind(port, "127.0.0.1");
  t.after(() => void udp.close());
  udp.on("message", (query, from) => {
    const response =
      options === "use-vc" ? respond(query, {})! : respond(query, { "m.test": [] })!.fill(0x83, 2, 3);
    udp.send(response, from.port, from.address);
  });
  try {
    await once(udp, "listening");
  } catch (error) {
    // A port that is free for TCP may be taken for UDP.
    if ((error as NodeJS.ErrnoException).code === "EADDRINUSE") return tcpSource(t, zone, options, setsTc);
    throw error;
  }
  const settings = parseSettings({ ...NO_FILES, resolv: `options ${options} timeout:600` }, "host");
  return stubSource(() => ({ ...settings, servers: [{ host: "127.0.0.1", port }] }));
}

for (const [when, options, setsTc] of [
  ["if resolv.conf says so", "use-vc", false],
  ["after a truncated one over UDP", "", false],
  ["even with the TC bit", "", true],
] as const)
  test(`a large response arrives over TCP ${when}`, async (t) => {
    const zone: Zone = { "m.test A": Array.from({ length: 200 }, (_, n) => [10, 0, 0, n]) };
    const source = await tcpSource(t, zone, options, setsTc);
    assert.equal((await source.addresses("m.test")).length, 200);
  });

test("an empty response over TCP with the TC bit does not mean that the name is missing", async (t) => {
  const source = await tcpSource(t, { "m.test": [] }, "", true);
  await assert.rejects(source.addresses("m.test"), { code: "EAI_AGAIN" });
});

test("the addresses before a malformed record are used, but a part of the SRV records is not", () => {
  const decode = (type: RecordType, records: number[][], announced: number) => {
    const question = { name: "m", type };
    const bytes = respond(encodeQuery(7, question), { m: records })!.fill(1 + announced, 7, 8);
    return decodeResponse(bytes, 7, question);
  };
  const good = [{ name: "1.2.3.4", priority: 0, weight: 0, port: 0 }];
  assert.deepEqual(decode("A", [[1, 2, 3, 4], [1]], 2), good);
  assert.deepEqual(decode("A", [[1, 2, 3, 4]], 2), good);
  assert.equal(decode("A", [[1]], 1), "failed");
  assert.equal(decode("SRV", [[0, 0, 0, 0, 0, 1, ...COMPRESSED]], 2), "failed");
});

test("a foreign response is ignored, an incomplete one fails, and no changed byte makes the decoder throw", () => {
  const data = {
    A: [1, 2, 3, 4],
    AAAA: new Array(16).fill(1),
    PTR: COMPRESSED,
    SRV: [0, 0, 0, 0, 0, 1, ...COMPRESSED],
  };
  for (const [type, bytes] of Object.entries(data)) {
    const question = { name: "m", type: type as RecordType };
    const good = respond(encodeQuery(7, question), { m: [bytes] })!;
    assert.equal(decodeResponse(good, 7, question)?.length, 1);
    assert.equal(decodeResponse(good, 8, question), undefined);
    assert.equal(decodeResponse(good, 7, { ...question, name: "n" }), undefined);
    assert.equal(decodeResponse(Buffer.from(good).fill(0x83, 2, 3), 7, question), "truncated");
    for (let at = 0; at < good.length; at++) {
      const hasQuestion = at >= good.indexOf(0, 12) + 5;
      assert.equal(decodeResponse(good.subarray(0, at), 7, question), hasQuestion ? "failed" : undefined);
      // After a pointer's first byte, `at - 1` makes it point at itself.
      for (const byte of [0, 1, 46, 63, 64, 0xc0, 0xff, at - 1])
        decodeResponse(Buffer.from(good).fill(byte, at, at + 1), 7, question);
    }
  }
});
