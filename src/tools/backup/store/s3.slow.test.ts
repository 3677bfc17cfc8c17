// Goal: the S3 store keeps its contract on servers that lack features or respond incorrectly. Method: the real AWS SDK
// against a local server with scripted responses. interop/cases/backup/backup-s3.ts has a real server.
import assert from "node:assert/strict";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import { text } from "node:stream/consumers";
import { type TestContext, test } from "node:test";
import { listenOnLoopback } from "../../../node/testing/listen.ts";
import { openS3Store } from "./s3.ts";
import { PART_BYTES } from "./s3-writer.ts";
import type { Body, Store } from "./store.ts";

Object.assign(process.env, { AWS_ACCESS_KEY_ID: "id", AWS_SECRET_ACCESS_KEY: "secret", AWS_PROFILE: "" });

type Reply = (response: ServerResponse) => unknown;

const ok =
  (body = ""): Reply =>
  (response) =>
    response.end(body);
const refuse =
  (status: number, code: string, headers = {}): Reply =>
  (response) =>
    response.writeHead(status, headers).end(`<Error><Code>${code}</Code><Message>no</Message></Error>`);
const reset: Reply = (response) => response.destroy();
const free = refuse(404, "NoSuchKey");
const enforces = refuse(412, "PreconditionFailed");
const begun = ok("<R><UploadId>u</UploadId></R>");
const zeros = (size: number): Body => ({ size, read: (_offset, length) => new Uint8Array(length) });

async function scripted(
  t: TestContext,
  answers: Reply[],
): Promise<{ store: Store; seen: IncomingMessage[] }> {
  const seen: IncomingMessage[] = [];
  const server = createServer((request, response) => {
    seen.push(request);
    request.resume().on("end", () => (answers.shift() ?? refuse(400, "Unexpected"))(response));
  });
  const endpoint = `http://127.0.0.1:${await listenOnLoopback(server)}`;
  const store = await openS3Store("s3://bucket//p/", { endpoint, region: "r", caFile: "" });
  t.after(() => {
    store.close();
    server.close().closeAllConnections();
    assert.equal(answers.length, 0, "answers that nobody asked for");
  });
  return { store, seen };
}

test("a small object takes one request, and one that exists is not overwritten", async (t) => {
  const { store, seen } = await scripted(t, [enforces, ok(), enforces, ok("x")]);
  await store.create("a", zeros(1));
  await assert.rejects(store.create("a", zeros(1)), { kind: "exists" });
  assert.deepEqual(
    seen.map(({ method }) => method),
    ["PUT", "PUT", "PUT", "GET"],
  );
  assert.deepEqual(
    Object.keys(seen[1]!.headers).filter((name) => /md5|checksum/.test(name)),
    ["content-md5"],
  );
});

test("only the failed part is repeated, and a cancelled upload is removed", async (t) => {
  const cancel = new AbortController();
  const parts = [ok(), reset, () => cancel.abort()];
  const { store, seen } = await scripted(t, [
    enforces,
    free,
    begun,
    refuse(403, "AccessDenied"),
    ...parts,
    ok(),
  ]);
  await assert.rejects(store.create("a", zeros(PART_BYTES + 1), cancel.signal), /cancelled/);
  const steps = seen.map(({ url, method }) => /partNumber=(\d)/.exec(url!)?.[1] ?? method);
  assert.deepEqual(steps, ["PUT", "GET", "POST", "GET", "1", "2", "2", "DELETE"]);
});

test("an error with status 200 is a failure, and an object without this writer's mark is reported as exists", async (t) => {
  const gone = refuse(404, "NoSuchUpload");
  const joining = [free, refuse(200, "InternalError"), reset, gone, gone, ok("x")];
  const { store } = await scripted(t, [enforces, free, begun, ok("<R></R>"), ok(), ok(), ...joining]);
  await assert.rejects(store.create("a", zeros(PART_BYTES + 1)), { kind: "exists" });
});

test("a read resumes only in the same object and at the right byte", async (t) => {
  const range = { "content-range": "bytes 2-3/4" };
  for (const [headers, expected] of [
    [{ etag: "1", ...range }, /^cd$/],
    [{ etag: "2", ...range }, /was replaced/],
    [{ etag: "1" }, /does not support resuming/],
  ] as const) {
    const { store, seen } = await scripted(t, [
      (response) => response.writeHead(200, { etag: "1", "content-length": 4 }).write("ab"),
      (response) => response.writeHead(206, headers).end("cd"),
    ]);
    const chunks = store.read("a")[Symbol.asyncIterator]();
    await chunks.next();
    seen[0]!.socket.destroy();
    assert.match(await text({ [Symbol.asyncIterator]: () => chunks }).catch(String), expected);
    assert.equal(seen[1]!.headers.range, "bytes=2-");
  }
});

test("a listing includes all pages, and an unexpected page is not mistaken for an empty store", async (t) => {
  const page = (key: string, token: string): Reply =>
    ok(`<R><Contents><Key>${key}</Key><Size>1</Size></Contents><IsTruncated>${token !== ""}</IsTruncated>
      <NextContinuationToken>${token}</NextContinuationToken></R>`);
  const { store, seen } = await scripted(t, [
    page("p/", "1"),
    page("p/a", "2"),
    page("p/b/c", ""),
    ok("<html></html>"),
  ]);
  assert.deepEqual(
    (await store.list()).map(({ name }) => name),
    ["a", "b/c"],
  );
  assert.match(seen[2]!.url!, /continuation-token=2.*prefix=p%2F/);
  await assert.rejects(store.list(), /not a complete listing/);
});

test("requests are signed, and uploads are aged, by the server's clock", async (t) => {
  const date = new Date("2020-01-10T12:00:00Z").toUTCString();
  const upload = (day: string): string =>
    `<Upload><Key>p/a</Key><UploadId>${day}</UploadId><Initiated>2020-01-${day}T00:00:00Z</Initiated></Upload>`;
  const { store, seen } = await scripted(t, [
    refuse(403, "RequestTimeTooSkewed", { date }),
    (response) => response.writeHead(200, { date }).end(`<R>${upload("10")}${upload("08")}</R>`),
    ok(),
  ]);
  await store.sweep();
  assert.match(String(seen[1]!.headers["x-amz-date"]), /^20200110/);
  assert.match(seen[2]!.url!, /uploadId=08/);
});

test("a permanent error is not retried and names the next step", async (t) => {
  for (const [status, code, next] of [
    [507, "XMinioStorageFull", /is full/],
    [403, "QuotaExceeded", /is full/],
    [403, "AccessDenied", /s3:PutObject/],
    [400, "AuthorizationHeaderMalformed", /--s3-region/],
  ] as const) {
    const { store } = await scripted(t, [enforces, refuse(status, code)]);
    await assert.rejects(store.create("a", zeros(1)), { kind: "failed", message: next });
  }
});

test("invalid options are rejected without printing a secret", async () => {
  const none = { endpoint: "", region: "r", caFile: "" };
  await assert.rejects(openS3Store("s3://id:hush@bucket", none), { message: /^(?!.*hush).*s3:\/\/BUCKET/ });
  await assert.rejects(openS3Store("s3://b", { ...none, endpoint: "host:9000" }), /https:\/\/HOST/);
  await assert.rejects(openS3Store("s3://b", { ...none, caFile: "missing.pem" }), /--s3-cacert/);
});
