// The entry point of the hash thread (see hash-thread.ts). It hashes chunks of shared memory in the order of the
// commands and must never write to them. A thread that is started with a FileToHash reads that file instead.
import { createHash, type Hash } from "node:crypto";
import { parentPort, workerData } from "node:worker_threads";
import { checksumsOf } from "./snapshot-file.ts";

/**
 * `memory` is set only if the chunk is in a different buffer than the previous chunk. No command follows finish or
 * cancel.
 */
export type HashCommand =
  | { readonly kind: "open"; readonly stream: number; readonly counter: Int32Array }
  | {
      readonly kind: "update";
      readonly stream: number;
      readonly memory: ArrayBufferLike | undefined;
      readonly at: number;
      readonly length: number;
    }
  | { readonly kind: "finish" | "cancel"; readonly stream: number };

export type HashResult = { readonly stream: number; readonly digest: Uint8Array };

export type FileToHash = { readonly fd: number; readonly size: number };

type Stream = { readonly hash: Hash; readonly counter: Int32Array; memory: ArrayBufferLike };

const streams = new Map<number, Stream>();

function execute(command: HashCommand): void {
  const { kind, stream } = command;
  if (kind === "open") {
    const { counter } = command;
    streams.set(stream, { hash: createHash("sha256"), counter, memory: counter.buffer });
    return;
  }
  const state = streams.get(stream);
  // The stream was canceled while its digest was being sent.
  if (state === undefined) return;
  if (kind === "update") {
    state.memory = command.memory ?? state.memory;
    state.hash.update(new Uint8Array(state.memory, command.at, command.length));
    Atomics.add(state.counter, 0, 1);
    return;
  }
  streams.delete(stream);
  if (kind === "finish")
    parentPort!.postMessage({ stream, digest: state.hash.digest() } satisfies HashResult);
}

const file = workerData as FileToHash | undefined;
if (file === undefined) parentPort!.on("message", execute);
else parentPort!.postMessage(checksumsOf(file.fd, file.size));
