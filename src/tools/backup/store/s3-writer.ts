// Creates objects in a bucket: small ones with one request, large ones in parts that are retried individually. It must
// never replace an object, even on a server that ignores or rejects If-None-Match.
import { createHash, randomBytes, randomInt } from "node:crypto";
import type { Readable } from "node:stream";
import { setTimeout as delay } from "node:timers/promises";
import type { CompletedPart } from "@aws-sdk/client-s3";
import type { Request } from "./s3-attempts.ts";
import { type Bucket, type ObjectLocation, urlOf } from "./s3-bucket.ts";
import { codeOf, ignoreGone, isNotImplemented, statusOf } from "./s3-errors.ts";
import { type Body, StoreError } from "./store.ts";

/** One part is in memory at a time. S3 demands at least 5 MiB, and at most 10,000 parts. */
export const PART_BYTES = 8 * 2 ** 20;
/** An empty object with which a writer finds out whether the server enforces If-None-Match. */
export const PROBE_NAME = ".conditional-write";
const PARTS_MAX = 10_000;
/** A proxy can hide an upload's progress. The first attempt then assumes 2 MB/s, and the last a sixteenth of that. */
const BYTES_PER_MILLI = 2000;
/** Some servers copy the parts when they join them. */
const JOIN_MILLIS_PER_PART = 200;
/** If the abort takes longer than this, the unfinished upload is left to `sweep`. */
const ABORT_MILLIS_MAX = 3000;
/** Writers that have aborted each other's uploads start again after a random pause, whose maximum doubles. */
const UPLOADS_MAX = 8;
const PAUSE_MILLIS = 50;
const ONE_WRITER = "Check that only one backup writes to this store.";
const IF_ABSENT = { IfNoneMatch: "*" } as const;
const NO_BODY: Body = { size: 0, read: () => new Uint8Array(0) };

type Write = {
  readonly location: ObjectLocation;
  readonly body: Body;
  readonly request: Request;
  /** Stored with the object, so that a retry recognizes the result of an attempt whose response was lost. */
  readonly metadata: { readonly writer: string };
};

/** Another writer has aborted the upload, or an earlier attempt has completed it. */
class UploadGone extends StoreError {}

export class S3Writer {
  readonly #bucket: Bucket;
  #enforcesCondition: boolean | undefined;

  constructor(bucket: Bucket) {
    this.#bucket = bucket;
  }

  async create(location: ObjectLocation, body: Body, signal?: AbortSignal): Promise<void> {
    const request = { action: `write ${urlOf(location)}`, signal };
    const write = { location, body, request, metadata: { writer: randomBytes(16).toString("hex") } };
    this.#enforcesCondition ??= await this.#probe(request);
    if (this.#enforcesCondition && body.size <= PART_BYTES) return await this.#put(write);
    for (let uploads = 1; !(await this.#isWritten(write)); uploads++) {
      try {
        return await this.#upload(write);
      } catch (error) {
        if (!(error instanceof UploadGone) || uploads === UPLOADS_MAX) throw error;
      }
      await delay(randomInt(PAUSE_MILLIS << uploads));
    }
  }

  /** The first write may create the probe, so only a second success shows that the condition is ignored. */
  async #probe(request: Request): Promise<boolean> {
    const { client, attempts, name, prefix } = this.#bucket;
    const input = { Bucket: name, Key: prefix + PROBE_NAME, ...contentOf(NO_BODY, 0, 0), ...IF_ABSENT };
    return await attempts.run(request, async (abortSignal) => {
      try {
        for (let writes = 0; writes < 2; writes++) await client.putObject(input, { abortSignal });
        return false;
      } catch (error) {
        if (statusOf(error) !== 412 && !refusesCondition(error)) throw error;
        return statusOf(error) === 412;
      }
    });
  }

  async #put(write: Write): Promise<void> {
    const { location, body, request, metadata } = write;
    const input = { ...location, ...contentOf(body, 0, body.size), Metadata: metadata, ...IF_ABSENT };
    await this.#publish(write, { ...request, extraMillis: body.size / BYTES_PER_MILLI }, (abortSignal) =>
      this.#bucket.client.putObject(input, { abortSignal }),
    );
  }

  async #upload(write: Write): Promise<void> {
    const { location, body, request, metadata } = write;
    const { client, attempts } = this.#bucket;
    const { UploadId } = await attempts.run(request, (abortSignal) =>
      client.createMultipartUpload({ ...location, Metadata: metadata }, { abortSignal }),
    );
    const upload = { ...location, UploadId };
    const gone = (error: unknown): never => {
      if (!/^(NoSuchUpload|InvalidPart)$/.test(codeOf(error))) throw error;
      throw new UploadGone("failed", `cannot ${request.action}: the upload was aborted. ${ONE_WRITER}`);
    };
    const partBytes = Math.max(PART_BYTES, Math.ceil(body.size / PARTS_MAX));
    const parts: CompletedPart[] = [];
    try {
      await this.#abortOthers(write, UploadId);
      for (let offset = 0; offset < body.size || parts.length === 0; offset += partBytes) {
        const length = Math.min(partBytes, body.size - offset);
        const part = { ...upload, ...contentOf(body, offset, length), PartNumber: parts.length + 1 };
        const { ETag } = await attempts.run(
          { ...request, extraMillis: length / BYTES_PER_MILLI },
          (abortSignal) => client.uploadPart(part, { abortSignal }).catch(gone),
        );
        parts.push({ ETag, PartNumber: part.PartNumber });
      }
      await this.#isWritten(write);
      const whole = { ...upload, MultipartUpload: { Parts: parts } };
      const complete = async (abortSignal: AbortSignal): Promise<unknown> => {
        try {
          if (this.#enforcesCondition)
            return await client.completeMultipartUpload({ ...whole, ...IF_ABSENT }, { abortSignal });
        } catch (error) {
          if (!refusesCondition(error)) throw error;
        }
        return await client.completeMultipartUpload(whole, { abortSignal });
      };
      const extraMillis = parts.length * JOIN_MILLIS_PER_PART;
      await this.#publish(write, { ...request, extraMillis }, (signal) => complete(signal).catch(gone));
    } catch (error) {
      const briefly = { ...request, signal: AbortSignal.timeout(ABORT_MILLIS_MAX) };
      await attempts
        .run(briefly, (abortSignal) => client.abortMultipartUpload(upload, { abortSignal }))
        .catch(() => undefined);
      throw error;
    }
  }

  /**
   * Excludes other writers without a condition. Of two writers, the one whose upload began later sees the other upload.
   * It either aborts it, or finds the completed object afterwards.
   */
  async #abortOthers({ location, request }: Write, own: string | undefined): Promise<void> {
    const { client, attempts } = this.#bucket;
    await attempts.run(request, async (abortSignal) => {
      try {
        const input = { Bucket: location.Bucket, Prefix: location.Key };
        const { Uploads = [] } = await client.listMultipartUploads(input, { abortSignal }).catch(noUploads);
        const listed = Uploads.filter(({ Key }) => Key === location.Key).map(({ UploadId }) => UploadId);
        // Cloudflare R2 lists an upload under an alias, so one of these is this writer's own. If nothing else excludes the
        // others, all are aborted, and this writer begins again.
        if (!listed.includes(own) && (listed.length === 1 || this.#enforcesCondition)) return;
        for (const UploadId of listed)
          if (UploadId !== own)
            await client.abortMultipartUpload({ ...location, UploadId }, { abortSignal }).catch(ignoreGone);
      } catch (error) {
        // With the condition, this step only guards against a server that ignores it for uploads in parts.
        const isOptional = this.#enforcesCondition === true && statusOf(error) === 403;
        if (!isOptional && !isNotImplemented(error)) throw error;
      }
    });
  }

  /** Sends the request that makes the object visible. */
  async #publish(
    write: Write,
    request: Request,
    send: (abortSignal: AbortSignal) => Promise<unknown>,
  ): Promise<void> {
    const isAccepted = await this.#bucket.attempts.run(request, async (abortSignal) => {
      try {
        await send(abortSignal);
        return true;
      } catch (error) {
        if (statusOf(error) !== 412) throw error;
        return false;
      }
    });
    if (!isAccepted && !(await this.#isWritten(write))) throw taken(write.location);
  }

  /**
   * Whether this write has created the object. Rejects if another one has. Uses GET, because the response to HEAD does
   * not include the reason for a failure.
   */
  #isWritten({ location, request, metadata }: Write): Promise<boolean> {
    const { client, attempts } = this.#bucket;
    return attempts.run(request, async (abortSignal) => {
      let stored: Record<string, string> | undefined;
      try {
        const found = await client.getObject({ ...location, Range: "bytes=0-0" }, { abortSignal });
        (found.Body as Readable).destroy();
        stored = found.Metadata;
      } catch (error) {
        if (statusOf(error) === 404) return false;
        // Status 416 means that the object exists but is empty.
        if (statusOf(error) !== 416) throw error;
        stored = (await client.headObject(location, { abortSignal })).Metadata;
      }
      if (stored?.["writer"] !== metadata.writer) throw taken(location);
      return true;
    });
  }
}

function noUploads(error: unknown): { Uploads: [] } {
  ignoreGone(error);
  return { Uploads: [] };
}

/** Buckets with Object Lock require a checksum, and only MD5 is supported by every server. */
function contentOf(body: Body, offset: number, length: number): { Body: Uint8Array; ContentMD5: string } {
  const bytes = body.read(offset, length);
  return { Body: bytes, ContentMD5: createHash("md5").update(bytes).digest("base64") };
}

function refusesCondition(error: unknown): boolean {
  return (
    isNotImplemented(error) || /^(InvalidArgument|InvalidRequest|UnsupportedArgument)$/.test(codeOf(error))
  );
}

function taken(location: ObjectLocation): StoreError {
  return new StoreError("exists", `${urlOf(location)} already exists. ${ONE_WRITER}`);
}
