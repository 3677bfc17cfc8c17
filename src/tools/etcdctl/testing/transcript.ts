// Runs etcdctl in this process against the fake cluster. It replaces the transport, the clocks, stdin and the start of
// child processes, so a test that uses it needs its own process.
import childProcess from "node:child_process";
import { EventEmitter } from "node:events";
import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { Readable } from "node:stream";
import timers from "node:timers/promises";
import tty from "node:tty";
import { commandTree, exitCodeOf } from "../../../cli/execute.ts";
import { readAllInput } from "../../../cli/terminal.ts";
import { systemClock } from "../../../client/clock.ts";
import { RpcError } from "../../../client/errors.ts";
import type { CallListener } from "../../../client/transport/call.ts";
import { type CallOptions, Rpc } from "../../../client/transport/rpc.ts";
import { etcdctl } from "../commands.ts";
import { splitArgs } from "../split-args.ts";
import { requestText, responsesOf } from "./fake-cluster.ts";

type Decode = (bytes: Uint8Array) => unknown;

/** Only shorter timers fire, such as the renewal of a lease of one second. */
const TIMER_MILLIS_MAX = 400;

/**
 * `line` is `ARGUMENTS [< STDIN]`. Returns `REQUESTS => OUTPUT [EXIT CODE]`, with ⏎ for a line break, and stderr in «».
 * A request has its endpoint unless that is the default, and its timeout after @. It takes 7 ms, or 501 ms at the
 * endpoint `slow`. SIGINT follows the first output at the endpoint `queue`, and the first put of `check perf`.
 */
export async function transcript(line: string): Promise<string> {
  const [command, input = ""] = line.replaceAll("⏎", "\n").split(/ < (.*)/s) as [string, string?];
  const args = splitArgs(command);
  const [sent, counts, handlers] = [[] as string[], new Map<string, number>(), [] as (() => void)[]];
  let [printed, now] = ["", 0];
  const interrupt = (): void => handlers.shift()?.();
  const call = (rpc: Rpc, path: string, request: Uint8Array, options?: CallOptions) => {
    const endpoint = rpc.options.endpoints.join().replace("127.0.0.1:2379", "");
    const limits = `${options?.timeoutMillis ? `@${options.timeoutMillis}` : ""}${options?.requireLeader ? "+leader" : ""}`;
    sent.push(`${endpoint && `${endpoint}/`}${requestText(path, request)}${limits}`);
    const count = counts.get(endpoint + path) ?? 0;
    counts.set(endpoint + path, count + 1);
    if (path.endsWith("/Put")) interrupt();
    return responsesOf(endpoint, path, count);
  };
  const orThrow = (response: Uint8Array | RpcError): Uint8Array => {
    if (response instanceof RpcError) throw response;
    return response;
  };
  const out = (text: string | Uint8Array): void => {
    printed += Buffer.from(text).toString();
    if (command.includes("=queue")) setImmediate(interrupt);
  };
  const err = (text: string): void => {
    if (!/^(?:\{"level"|stty|\r)/.test(text)) printed += `«${text}»`;
  };
  const [{ readSync }, { write }] = [fs, process.stdout];
  const onSignal = (_: string, handler: () => void) => handlers.push(handler);
  const restore = [
    replace(Rpc.prototype, {
      async unary(this: Rpc, path: string, request: Uint8Array, decode: Decode, options?: CallOptions) {
        const [response] = await call(this, path, request, options);
        now += this.options.endpoints[0] === "slow" ? 501 : 7;
        return decode(orThrow(response!));
      },
      async *serverStream(
        this: Rpc,
        path: string,
        request: Uint8Array,
        decode: Decode,
        options?: CallOptions,
      ) {
        for (const response of call(this, path, request, options)) yield decode(orThrow(response));
      },
      async stream(this: Rpc, path: string, listener: CallListener, options?: CallOptions) {
        const send = (request: Uint8Array): void => {
          for (const response of call(this, path, request, options))
            response instanceof RpcError ? listener.onEnd(response) : listener.onMessage(response);
        };
        return { send, endRequests() {}, cancel() {}, trafficAhead: () => () => 0 };
      },
    }),
    replace(systemClock, {
      after(millis: number, callback: () => void) {
        const timer = millis > TIMER_MILLIS_MAX ? undefined : setImmediate(callback);
        return { cancel: () => clearImmediate(timer) };
      },
    }),
    replace(timers, { setTimeout: async (millis: number) => sent.push(`wait ${millis}`) }),
    replace(performance, { now: () => now }),
    replace(process.hrtime, { bigint: () => BigInt(now * 1e6) }),
    replace(childProcess, {
      // The command exits with its last argument.
      spawn(program: string, rest: string[], { env }: { env: object }) {
        const variables = Object.entries(env).filter(([name]) => /^ETCD_(?:WATCH|LOCK)_/.test(name));
        sent.push([...variables.map((pair) => pair.join("=")), program, ...rest].join(" "));
        const child = new EventEmitter();
        queueMicrotask(() => child.emit("exit", Number(rest.at(-1)), null));
        return child;
      },
    }),
    replace(process, { argv: ["node", "etcdctl", ...args], env: {}, on: onSignal, once: onSignal }),
    replace(process, { stdin: Readable.from([Buffer.from(input)]) }),
    replace(tty, { isatty: () => false }),
    // If a blocking read of stdin fails, the command reads the stream.
    replace(fs, { readSync: (fd: number, ...rest: [Buffer]) => readSync(fd || -1, ...rest) }),
    replace(process.stderr, { write: err }),
    // The test runner reports through stdout too.
    replace(process.stdout, {
      write: (text: string) =>
        /^(?:Password of|Type password|\n$)/.test(text) ? out(text) : write.call(process.stdout, text),
    }),
  ];
  if (needsBuiltins(command)) syncBuiltinESMExports();
  try {
    const code = await exitCodeOf(commandTree(etcdctl), args, { out, err });
    // Discards the input that the command has read ahead.
    if (input !== "") await readAllInput();
    const text = `${sent.join(" ")} => ${printed}${code === 0 ? "" : ` [${code}]`}`;
    return text.replaceAll("\n", "⏎").trim();
  } finally {
    for (const undo of restore) undo();
    if (needsBuiltins(command)) syncBuiltinESMExports();
  }
}

/** Updating the named exports of Node's modules is slow, and only these commands use the replaced ones. */
function needsBuiltins(command: string): boolean {
  return /^(?:put|del|user (?:add|passwd)|lock|watch|check)\b/.test(command);
}

/** Returns a function that puts the old properties back. */
function replace(target: object, values: Record<string, unknown>): () => void {
  const old = Object.keys(values).map(
    (name) => [name, Object.getOwnPropertyDescriptor(target, name)] as const,
  );
  for (const [name, value] of Object.entries(values))
    Object.defineProperty(target, name, { value, configurable: true, writable: true });
  return () => {
    for (const [name, descriptor] of old)
      descriptor ? Object.defineProperty(target, name, descriptor) : Reflect.deleteProperty(target, name);
  };
}
