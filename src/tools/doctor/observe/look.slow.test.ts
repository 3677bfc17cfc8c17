// Goal: the doctor changes nothing, stores no secrets, ends within its deadline, and gives the same diagnosis
// from an archive as from the cluster. Method: a real member that contains secrets, and open ports
// that are no member.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { createServer, type Socket } from "node:net";
import { join } from "node:path";
import { test } from "node:test";
import { gunzipSync } from "node:zlib";
import { ServiceClient } from "../../../client/services/service-client.ts";
import { listenOnLoopback } from "../../../node/testing/listen.ts";
import { temporaryDirectory } from "../../../node/testing/temporary-directory.ts";
import { startTestServer } from "../../../server/embed/testing/test-server.ts";
import { diagnose } from "../causes/diagnose.ts";
import type { Observation } from "../model/observation.ts";
import { allFindings } from "../rules/findings/all.ts";
import { asking, lookOptions } from "../testing/defaults.ts";
import { writeArchive } from "./archive.ts";
import { Cutoff } from "./collect/deadline.ts";
import { look } from "./look.ts";
import { readSaved } from "./saved/read.ts";
import { type Found, findTarget } from "./target.ts";

const PLANTED = ["planted-key", "planted-value", "planted-password", "PRIVATE KEY"];
const OPTIONS = lookOptions(4000);

function target(endpoint: string, auth: Found["auth"] = {}): Found {
  return findTarget(asking([endpoint], auth));
}

test("nothing is written, and no secret is kept", async () => {
  const directory = temporaryDirectory();
  const server = await startTestServer(join(directory, "data"));
  const endpoint = server.endpoint;
  const client = new ServiceClient({ endpoints: [endpoint] });
  const state = async (): Promise<unknown> => {
    const { header, hash } = await client.maintenance.hashKv(0);
    return [header?.revision, hash];
  };
  let observation: Observation;
  try {
    await client.kv.put("planted-key", "planted-value");
    const before = await state();
    observation = await look(target(endpoint, { username: "reader", password: "planted-password" }), OPTIONS);
    assert.deepEqual(await state(), before);
  } finally {
    client.close();
    await server.close();
  }

  const [member] = observation.members;
  assert.equal(member?.reachable, true);
  assert.ok(member.status !== undefined && member.readMillis !== undefined);
  assert.ok(member.metrics !== undefined && member.metrics.seconds > 0);

  const path = join(directory, "seen.json.gz");
  writeArchive(path, observation);
  const text = gunzipSync(readFileSync(path)).toString();
  for (const secret of PLANTED) assert.equal(text.includes(secret), false, secret);
  const findings = allFindings();
  assert.deepEqual(diagnose(await readSaved([path]), findings), diagnose(observation, findings));
  assert.throws(() => writeArchive(path, observation), /exists already/);
});

/** Ports that are open but are not a healthy member, and what each does with a connection. */
const STRANGE: Readonly<Record<string, (socket: Socket) => void>> = {
  "never answers": () => undefined,
  "speaks another protocol": (socket) => void socket.write("SSH-2.0-OpenSSH_9.9\r\n"),
  "closes the connection": (socket) => void socket.once("data", () => socket.end()),
  "resets the connection": (socket) => void socket.once("data", () => socket.resetAndDestroy()),
  "answers half": (socket) =>
    void socket.once("data", () =>
      socket.write("HTTP/1.1 200 OK\r\nContent-Length: 100\r\n\r\netcd_server_"),
    ),
};

for (const [what, handle] of Object.entries(STRANGE))
  test(`a port that ${what} is a member that is down, with advice`, async () => {
    const sockets: Socket[] = [];
    const server = createServer((socket) => {
      sockets.push(socket.on("error", () => {}));
      handle(socket);
    });
    const port = await listenOnLoopback(server);
    const observation = await look(target(`127.0.0.1:${port}`), { ...OPTIONS, timeoutMillis: 1000 });
    assert.equal(observation.members[0]?.reachable, false);
    assert.notEqual(observation.members[0].error ?? "", "");
    assert.deepEqual(
      observation.gaps.flatMap(({ advice, isSkipped }) => (isSkipped ? [] : advice === "")),
      [false],
    );
    for (const socket of sockets) socket.destroy();
    server.close();
  });

test("a full quota is found if the time ends just after the first response", async (t) => {
  const server = await startTestServer(temporaryDirectory(), "--quota-backend-bytes=100000");
  const client = new ServiceClient({ endpoints: [server.endpoint] });
  t.after(() => server.close());
  await assert.rejects(client.kv.put("a", "x".repeat(100_000)).finally(() => client.close()));
  const cutoff = new Cutoff(0);
  cutoff.run = (_, what, work) =>
    new Promise((keep) => (what === "the members" ? work(keep) : keep(undefined)));
  const seen = await look(target(server.endpoint), { ...OPTIONS, cutoff });
  assert.match(
    diagnose({ ...seen, isCutShort: true }, allFindings()).verdict,
    /^This report is incomplete.*database is full/,
  );
});

for (const hasTime of [true, false])
  test(`a member that exits during the run has no wrong address, ${hasTime ? "and is down" : "even without time for a second look"}`, async () => {
    const server = await startTestServer(temporaryDirectory());
    const cutoff = new Cutoff(0);
    let closing: Promise<unknown> | undefined;
    cutoff.run = async (_, what, work) => {
      if (what === "the network paths") closing ??= server.close();
      await closing;
      return hasTime || !what.includes("exited") ? await work(() => {}) : undefined;
    };
    const seen = await look(target(server.endpoint), { ...OPTIONS, timeoutMillis: 120_000, cutoff });
    assert.equal(seen.members[0]?.reachable, !hasTime);
    assert.equal(
      seen.paths?.some(({ failure }) => failure !== undefined),
      hasTime,
    );
    assert.ok(seen.gaps.some(({ why }) => why.includes("exited while")));
    const ids = diagnose(seen, allFindings()).problems.map(({ finding }) => finding.id);
    assert.ok(!ids.includes("member.advertise") && !ids.includes("net.client-path"), ids.join());
  });
