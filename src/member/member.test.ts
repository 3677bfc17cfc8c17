// Goal: a member opens, applies proposals, and has the same state after a restart. Method: the real disk in a
// temporary directory, and recorded calls of the services.

import assert from "node:assert/strict";
import { test } from "node:test";
import type { EncodedRequest } from "../base/brand.ts";
import { nodeClock } from "../node/clock.ts";
import { nodeDigest } from "../node/digest.ts";
import { nodeDisk } from "../node/disk.ts";
import { nodeRandom } from "../node/random.ts";
import { temporaryDirectory } from "../node/testing/temporary-directory.ts";
import type { MethodTable } from "../ports/call.ts";
import { silentLogger } from "../ports/logger.ts";
import { HealthService } from "../service/health.ts";
import { LocalCall } from "../service/local-call.ts";
import { methodTable } from "../service/methods.ts";
import { SIM_MEMBER_OPTIONS } from "../sim/machine.ts";
import { simPasswords } from "../sim/passwords.ts";
import {
  createPutRequest,
  createRangeRequest,
  decodePutResponse,
  decodeRangeResponse,
  encodePutRequest,
  encodeRangeRequest,
} from "../wire/generated/etcdserverpb.ts";
import type { Member } from "./member.ts";
import { openMember } from "./open/open.ts";
import type { MemberOptions } from "./options.ts";

const options = (dataDirectory: string): MemberOptions => ({
  ...SIM_MEMBER_OPTIONS,
  dataDirectory,
  quotaBytes: 2 ** 31,
});

async function withMember(
  directory: string,
  use: (member: Member, methods: MethodTable) => Promise<void>,
): Promise<void> {
  const member = await openMember(options(directory), {
    disk: nodeDisk(),
    clock: nodeClock(),
    digest: nodeDigest(),
    random: nodeRandom(),
    passwords: simPasswords,
    logger: silentLogger,
    lockDatabase: async () => ({ unlock: async () => {} }),
    onFatal: (error) => {
      throw error;
    },
  });
  await use(member, methodTable(member, new HealthService()));
  await member.close();
}

async function call(methods: MethodTable, path: string, message: Uint8Array): Promise<Uint8Array> {
  const recorded = new LocalCall();
  const method = methods.get(path);
  assert.ok(method !== undefined && method.kind === "unary");
  method.handle(recorded, message);
  await recorded.ended;
  assert.equal(recorded.error, undefined);
  return recorded.messages[0]!;
}

const bytes = (text: string): Uint8Array => Buffer.from(text);

test("entries that etcd 3.5 wrote and a leader of 3.6 passes on are applied", async () => {
  const directory = temporaryDirectory();
  const old = (path: string, value: string): Uint8Array => {
    const field = (tag: number, text: string): number[] => [tag, text.length, ...bytes(text)];
    return Uint8Array.from([0x08, 7, ...field(0x12, "PUT"), ...field(0x1a, path), ...field(0x22, value)]);
  };
  await withMember(directory, async (member, methods) => {
    const { membership } = member.replica;
    const id = membership.localId.toString(16);
    const attributes = '{"name":"elder","clientURLs":["http://a:1"]}';
    assert.equal(
      member.replica.engine.propose(old(`/0/members/${id}/attributes`, attributes) as EncodedRequest),
      undefined,
    );
    assert.equal(member.replica.engine.propose(old("/0/version", "3.5.0") as EncodedRequest), undefined);
    await call(methods, "/etcdserverpb.KV/Put", encodePutRequest({ ...createPutRequest(), key: bytes("k") }));
    assert.equal(membership.version, "3.5.0");
    assert.deepEqual(membership.members()[0]?.clientUrls, ["http://a:1"]);
  });
});

test("keys are read back, also after a restart", async () => {
  const directory = temporaryDirectory();
  await withMember(directory, async (_member, methods) => {
    for (let n = 1; n <= 100; n++) {
      const put = { ...createPutRequest(), key: bytes(`key-${n % 10}`), value: bytes(`value-${n}`) };
      const response = decodePutResponse(await call(methods, "/etcdserverpb.KV/Put", encodePutRequest(put)));
      assert.equal(response.header?.revision, n + 1);
    }
  });
  await withMember(directory, async (_member, methods) => {
    const range = { ...createRangeRequest(), key: bytes("key-"), rangeEnd: bytes("key.") };
    const response = decodeRangeResponse(
      await call(methods, "/etcdserverpb.KV/Range", encodeRangeRequest(range)),
    );
    assert.equal(response.header?.revision, 101);
    assert.equal(response.count, 10);
    assert.deepEqual(
      response.kvs.map(
        (kv) => `${Buffer.from(kv.key)}=${Buffer.from(kv.value)}@${kv.modRevision}/${kv.version}`,
      ),
      Array.from(
        { length: 10 },
        (_, n) => `key-${n}=value-${90 + (n === 0 ? 10 : n)}@${91 + (n === 0 ? 10 : n)}/10`,
      ),
    );
  });
});
