// Goal: of several writers of one name exactly one wins, and the stored object is the winner's. Method: the real AWS SDK
// against a small S3 server in memory, which treats If-None-Match in each of three ways and may lose responses.
import assert from "node:assert/strict";
import { createServer, type IncomingMessage } from "node:http";
import { text } from "node:stream/consumers";
import { type TestContext, test } from "node:test";
import { listenOnLoopback } from "../../../node/testing/listen.ts";
import { openS3Store } from "./s3.ts";
import { PART_BYTES } from "./s3-writer.ts";
import type { Store, StoreError } from "./store.ts";

Object.assign(process.env, { AWS_ACCESS_KEY_ID: "id", AWS_SECRET_ACCESS_KEY: "secret", AWS_PROFILE: "" });

const WRITERS = [0, 1, 2];

type Stored = { readonly key: string; readonly writer: string; content: string };
type Reply = readonly [status: number, body: string, writer?: string];

const refusal = (status: number, code: string): Reply => [status, `<Error><Code>${code}</Code></Error>`];

class MemoryS3 {
  readonly objects = new Map<string, Stored>();
  /** The content of every write to the name "race". */
  readonly written: string[] = [];
  readonly #uploads = new Map<string, Stored>();
  readonly #condition: string;
  #lastId = 0;
  /** Is appended to the id of an upload in a listing, as Cloudflare R2 does. */
  alias = "";
  aborts = 0;

  constructor(condition: string) {
    this.#condition = condition;
  }

  handle({ method, url, headers }: IncomingMessage, content: string): Reply {
    const { pathname, searchParams } = new URL(url!, "http://s3");
    const sent = {
      key: pathname.slice("/bucket/".length),
      writer: `${headers["x-amz-meta-writer"]}`,
      content,
    };
    const found = this.objects.get(sent.key);
    if (headers["if-none-match"] !== undefined) {
      if (this.#condition === "rejects") return refusal(501, "NotImplemented");
      if (this.#condition === "enforces" && found !== undefined) return refusal(412, "PreconditionFailed");
    }
    const id = searchParams.get("uploadId");
    if (id !== null) return this.#continueUpload(method!, `${Number.parseInt(id, 10)}`, content);
    if (searchParams.has("uploads")) return method === "POST" ? this.#beginUpload(sent) : this.#listUploads();
    if (method === "PUT") return this.#write(sent);
    return found === undefined ? refusal(404, "NoSuchKey") : [200, found.content, found.writer];
  }

  #write(object: Stored): Reply {
    this.objects.set(object.key, object);
    if (object.key === "race") this.written.push(object.content);
    return [200, "<R></R>"];
  }

  #beginUpload(upload: Stored): Reply {
    this.#uploads.set(`${++this.#lastId}`, upload);
    return [200, `<R><UploadId>${this.#lastId}</UploadId></R>`];
  }

  #listUploads(): Reply {
    const all = [...this.#uploads].map(
      ([id, { key }]) => `<Upload><Key>${key}</Key><UploadId>${id}${this.alias}</UploadId></Upload>`,
    );
    return [200, `<R>${all.join("")}</R>`];
  }

  #continueUpload(method: string, id: string, content: string): Reply {
    const upload = this.#uploads.get(id);
    if (upload === undefined) return refusal(404, "NoSuchUpload");
    if (method === "DELETE") this.aborts++;
    if (method === "PUT") upload.content = content;
    else this.#uploads.delete(id);
    return method === "POST" ? this.#write(upload) : [200, ""];
  }
}

/** Holds the responses to the first request of each writer until all have arrived, so that the writers do race. */
async function serve(t: TestContext, s3: MemoryS3, losesResponse: boolean): Promise<Store> {
  let held: (() => void)[] | undefined = [];
  const server = createServer(async (request, response) => {
    const content = await text(request);
    const writes = s3.written.length;
    const [status, body, writer = ""] = s3.handle(request, content);
    const respond = (): unknown =>
      losesResponse && s3.written.length === 1 && writes === 0 && request.method !== "GET" && status === 200
        ? response.destroy()
        : response.writeHead(status, { "x-amz-meta-writer": writer }).end(body);
    if (held === undefined || !request.url!.includes("race")) return void respond();
    if (held.push(respond) < WRITERS.length) return;
    for (const each of held) each();
    held = undefined;
  });
  const options = { endpoint: `http://127.0.0.1:${await listenOnLoopback(server)}`, region: "r", caFile: "" };
  const store = await openS3Store("s3://bucket", options);
  t.after(() => {
    store.close();
    server.close().closeAllConnections();
  });
  return store;
}

for (const condition of ["enforces", "ignores", "rejects"])
  for (const [losesResponse, alias] of [
    [false, ""],
    [true, ""],
    [false, "-alias"],
  ] as const)
    test(`a race has one winner on a server that ${condition} the condition${losesResponse ? ", and loses its response" : alias && ", and lists aliases"}`, async (t) => {
      const s3 = Object.assign(new MemoryS3(condition), { alias });
      const store = await serve(t, s3, losesResponse);
      const outcomes = await Promise.all(
        WRITERS.map((n) =>
          store.create("race", { size: 1, read: () => Buffer.from(`${n}`) }).then(
            () => `${n}`,
            (error: StoreError) => error.kind,
          ),
        ),
      );
      assert.equal(s3.written.length, 1, `written: ${s3.written}; outcomes: ${outcomes}`);
      assert.deepEqual(outcomes.toSorted(), [s3.written[0], "exists", "exists"]);
    });

for (const condition of ["enforces", "ignores"])
  test(`the only writer aborts no upload on a server that ${condition} the condition, and lists aliases`, async (t) => {
    const s3 = Object.assign(new MemoryS3(condition), { alias: "-alias" });
    const store = await serve(t, s3, false);
    await store.create("large", { size: PART_BYTES + 1, read: (_, length) => Buffer.alloc(length) });
    assert.deepEqual([s3.objects.has("large"), s3.aborts], [true, 0]);
  });
