// Goal: a store in S3 retries only what can pass, never replaces an object, and never returns a part of one. Method: a
// scripted client in place of the AWS SDK.
import assert from "node:assert/strict";
import { Readable } from "node:stream";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import type { PutObjectRequest } from "@aws-sdk/client-s3";
import { bytesSource } from "../../../storage/bbolt/reader.ts";
import { Attempts } from "./s3-attempts.ts";
import type { Bucket } from "./s3-bucket.ts";
import { Download } from "./s3-download.ts";
import { isTransient, storeErrorOf } from "./s3-errors.ts";
import { PART_BYTES, PROBE_NAME, S3Writer } from "./s3-writer.ts";

const LOCATION = { Bucket: "b", Key: "k" };
const failure = (name: string, httpStatusCode = 0, more = {}): Error =>
  Object.assign(new Error("text"), { name, $metadata: { httpStatusCode, ...more } });

/** Repeats a request at once after a transient error. */
function bucketOf(client: object): Bucket {
  const run = (request: object, attempt: (signal: AbortSignal) => Promise<unknown>): Promise<unknown> =>
    attempt(new AbortController().signal).catch((error) =>
      isTransient(error) ? run(request, attempt) : Promise.reject(error),
    );
  return { client, attempts: { run }, name: "b", prefix: "" } as unknown as Bucket;
}

test("only an error that can pass is retried, and only a missing key counts as a missing object", async () => {
  const passing = { ECONNREFUSED: 0, InternalError: 500, TooMany: 429, BadDigest: 400, ECONNRESET: 404 };
  const lasting = { NoSuchKey: 404, NoSuchBucket: 404, Denied: 403, Other: 501, Full: 507, CERT_EXPIRED: 0 };
  for (const [name, status] of Object.entries({ ...passing, ...lasting })) {
    const error = failure(name, status);
    assert.equal(isTransient(error), name in passing, name);
    assert.equal(storeErrorOf(error, "read").kind, name === "NoSuchKey" ? "missing" : "failed");
  }
  assert.ok(isTransient(failure("RequestTimeTooSkewed", 403, { clockSkewCorrected: true })));
});

test("a download resumes at the same byte of the same version, or fails", async () => {
  const read = (later: object) => {
    const getObject = async ({ Range = "bytes=0-" }) => {
      const at = Number(/\d+/.exec(Range));
      const Body = Readable.from([Buffer.from("abcde".slice(at, at + 2))]);
      const head = { ETag: "1", ContentLength: 5 - at, ContentRange: `bytes ${at}-4/5` };
      return { Body, ...head, ...(at > 0 && later) };
    };
    return text(new Download(bucketOf({ getObject }), LOCATION).chunks());
  };
  assert.equal(await read({}), "abcde");
  await assert.rejects(read({ ETag: "2" }), /was replaced/);
  await assert.rejects(read({ ContentRange: undefined }), /does not support resuming/);
});

test("an object is never replaced, whatever the server does with If-None-Match, and a lost response is harmless", async () => {
  type Input = PutObjectRequest & { Key: string; Body: Uint8Array; PartNumber: number; UploadId: string };
  for (const [condition, size, expected] of [
    ["enforced", 1, "put"],
    ["enforced", PART_BYTES + 1, `abort other,part 1 of ${PART_BYTES},part 2 of 1,join`],
    ["ignored", 0, "abort other,part 1 of 0,join"],
    ["rejected", 1, "abort other,part 1 of 1,join"],
  ] as const) {
    const [objects, calls] = [new Map<string, object | undefined>(), [] as string[]];
    let upload: Input["Metadata"];
    const publish = async ({ Key, IfNoneMatch, Metadata = upload }: Input, call: string) => {
      if (IfNoneMatch && condition === "rejected") throw failure("NotImplemented", 501);
      if (IfNoneMatch && condition === "enforced" && objects.has(Key)) throw failure("Precondition", 412);
      objects.set(Key, Metadata);
      if (Key !== PROBE_NAME && calls.push(call) > 0 && IfNoneMatch) throw failure("ECONNRESET");
    };
    const Uploads = Object.entries({ own: "k", other: "k", unrelated: "k2" }).map(([UploadId, Key]) => ({
      Key,
      UploadId,
    }));
    const writer = new S3Writer(
      bucketOf({
        putObject: (input: Input) => publish(input, "put"),
        completeMultipartUpload: (input: Input) => publish(input, "join"),
        getObject: async ({ Key }: Input) =>
          objects.has(Key)
            ? { Body: Readable.from([]), Metadata: objects.get(Key) }
            : Promise.reject(failure("NoSuchKey", 404)),
        async createMultipartUpload({ Metadata }: Input) {
          upload = Metadata;
          return { UploadId: "own" };
        },
        listMultipartUploads: async () => ({ Uploads }),
        abortMultipartUpload: async ({ UploadId }: Input) => calls.push(`abort ${UploadId}`),
        uploadPart: async ({ PartNumber, Body }: Input) => ({
          ETag: calls.push(`part ${PartNumber} of ${Body.length}`),
        }),
      }),
    );
    const create = () => writer.create(LOCATION, bytesSource(Buffer.alloc(size)));
    await create();
    await assert.rejects(create(), { kind: "exists" });
    assert.equal(calls.join(), expected);
  }
});

test("an upload joins exactly its parts, unless another writer has created the object meanwhile", async () => {
  for (const isRaced of [false, true]) {
    const calls: unknown[] = [];
    const writer = new S3Writer(
      bucketOf({
        putObject: async () => ({}),
        getObject: async () =>
          isRaced && calls.length > 0
            ? { Body: Readable.from([]), Metadata: { writer: "another" } }
            : Promise.reject(failure("NoSuchKey", 404)),
        createMultipartUpload: async () => ({ UploadId: "own" }),
        listMultipartUploads: async () => ({}),
        uploadPart: async ({ Body }: { Body: Uint8Array }) => ({ ETag: `${calls.push(`${Body}`)}` }),
        completeMultipartUpload: async (input: { MultipartUpload: object }) =>
          calls.push(input.MultipartUpload),
        abortMultipartUpload: async ({ UploadId }: { UploadId: string }) => calls.push(`abort ${UploadId}`),
      }),
    );
    const body = { size: PART_BYTES + 3, read: (...range: number[]) => Buffer.from(range.join("+")) };
    await writer.create(LOCATION, body).catch(({ kind }) => calls.push(kind));
    const Parts = [1, 2].map((PartNumber) => ({ ETag: `${PartNumber}`, PartNumber }));
    const end = isRaced ? ["abort own", "exists"] : [{ Parts }];
    assert.deepEqual(calls, [`0+${PART_BYTES}`, `${PART_BYTES}+3`, ...end]);
  }
});

test("a request ends at a lasting error, and when it is cancelled or its store is closed", async () => {
  const attempts = new Attempts();
  const signals: AbortSignal[] = [];
  const run = (outcome: () => Promise<unknown>, signal?: AbortSignal) =>
    attempts.run({ action: "read", signal }, (given) => {
      signals.push(given);
      return outcome();
    });
  const stop = new AbortController();
  assert.equal(await run(async () => 1, stop.signal), 1);
  stop.abort();
  await assert.rejects(
    run(() => Promise.reject(failure("NoSuchKey", 404))),
    { kind: "missing" },
  );
  await assert.rejects(
    run(async () => 1, stop.signal),
    /was cancelled/,
  );
  attempts.close();
  await assert.rejects(
    run(async () => 1),
    /was cancelled/,
  );
  assert.deepEqual(
    signals.map(({ aborted }) => aborted),
    [false, false],
  );
});
