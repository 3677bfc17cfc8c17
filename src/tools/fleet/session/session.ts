// The driver's end of the one connection to a host. It matches the agent's replies with the requests.

import type { ChildProcessWithoutNullStreams } from "node:child_process";
import { createInterface } from "node:readline";
import { errorText } from "../../../base/error-text.ts";
import type { Line } from "../../host/procedure/lines.ts";
import {
  type Ending,
  encodeFrame,
  type Frame,
  type Greeting,
  HEARTBEAT_MILLIS,
  type Platform,
  REPLY_MARK,
  type Reply,
  type Request,
} from "./protocol.ts";

export interface Session {
  /** Resolves to how the connection has ended, if that happens first. */
  readonly greeted: Promise<Greeting | Ending>;
  readonly isOver: boolean;
  /** Resolves with the code CONNECTION_FAILED if the connection ends first. `data` is the content of a `file`. */
  call(request: Request, onLine?: (line: Line) => void, data?: AsyncIterable<Uint8Array>): Promise<Ending>;
  /** Resolves when the agent has cleaned up. */
  close(): Promise<void>;
  /** Does not wait for the agent, which cleans up by itself. */
  abandon(): void;
}

export const CONNECTION_FAILED = 255;

/** ssh follows the reason for a changed host key with a line that does not name it. */
const PROBLEM_LINES = 2;

/** Yields what a host without our release is sent. If it throws, the session ends with its message. */
export type Supply = (platform: Platform) => AsyncIterable<Uint8Array>;

/** `child` is the agent, or a program that leads to it. */
export function sessionOf(child: ChildProcessWithoutNullStreams, supply?: Supply): Session {
  const calls = new Map<
    number,
    { readonly onLine: ((line: Line) => void) | undefined; end(ending: Ending): void }
  >();
  const [greeting, ended] = [Promise.withResolvers<Greeting>(), Promise.withResolvers<Ending>()];
  let [stdout, last, count, isOver] = ["", [] as string[], 0, false];
  let [heartbeat, refusal]: [NodeJS.Timeout?, string?] = [];
  const write = (bytes: Uint8Array): Promise<unknown> =>
    new Promise((resolve) => child.stdin.write(bytes, resolve));
  const send = (frame: Frame): Promise<unknown> => write(encodeFrame(frame));
  const greeted = Promise.race([greeting.promise, ended.promise]);
  void greeted.then(() => {
    if (!isOver) heartbeat = setInterval(() => void send(new Uint8Array()), HEARTBEAT_MILLIS).unref();
  });
  const upload = async (platform: Platform): Promise<void> => {
    try {
      for await (const chunk of supply!(platform)) if (isOver || (await write(chunk))) break;
    } catch (error) {
      refusal = errorText(error);
      child.stdin.end();
    }
  };
  const end = (code: number, problem: string): void => {
    isOver = true;
    clearInterval(heartbeat);
    ended.resolve({ code, stdout, problem: refusal ?? problem });
  };
  // The exit code says why the input was not read.
  child.stdin.on("error", () => {});
  createInterface({ input: child.stdout }).on("line", (text: string) => {
    const reply = text.startsWith(REPLY_MARK) ? objectIn<Reply>(text.slice(REPLY_MARK.length)) : undefined;
    if (reply === undefined) stdout += text && `${text}\n`;
    else if ("cairn" in reply) greeting.resolve(reply);
    else if ("system" in reply) void upload(reply);
    else if ("line" in reply) calls.get(reply.id)?.onLine?.(reply.line);
    else calls.get(reply.id)?.end(reply.ending);
  });
  createInterface({ input: child.stderr }).on("line", (text: string) => {
    if (text !== "") last = [...last, text].slice(-PROBLEM_LINES);
  });
  child.on("error", ({ message }) => end(CONNECTION_FAILED, `ssh cannot be started (${message})`));
  child.on("close", (code, signal) =>
    end(code ?? CONNECTION_FAILED, last.join(" ") || `ssh has ended with ${code ?? signal}`),
  );
  return {
    greeted,
    get isOver() {
      return isOver;
    },
    async call(request, onLine, data) {
      await greeted;
      const [id, own] = [count++, Promise.withResolvers<Ending>()];
      let result: Ending | undefined;
      const lost = ended.promise.then(({ problem }) => ({ code: CONNECTION_FAILED, stdout: "", problem }));
      const answer = Promise.race([own.promise, lost]).then((ending) => (result = ending));
      calls.set(id, { onLine, end: own.resolve });
      void send({ ...request, id });
      for await (const chunk of data ?? []) {
        if (result !== undefined) break;
        await send(chunk);
      }
      return await answer.finally(() => calls.delete(id));
    },
    async close() {
      child.stdin.end();
      await ended.promise;
    },
    abandon() {
      child.kill();
      end(CONNECTION_FAILED, "this command was interrupted");
    },
  };
}

/** The JSON object that ends the output. A login shell may have printed a greeting before it. */
export function objectIn<T>(stdout: string): T | undefined {
  try {
    return JSON.parse(stdout.slice(stdout.lastIndexOf("\n{") + 1)) as T;
  } catch {
    return undefined;
  }
}
