// The command watch: prints events, or runs a command for each. With -i it reads watch requests from stdin.

import { goQuote, goQuoteBytes } from "../../../base/go/quote.ts";
import { rawBytesOf } from "../../../base/raw-bytes.ts";
import { type Context, connect, openContext } from "../../../cli/connection/context.ts";
import { Exit, fail } from "../../../cli/exit.ts";
import { FlagSet } from "../../../cli/flag-set.ts";
import { integer } from "../../../cli/format.ts";
import { type Run, watchFlags } from "../../../cli/specs.ts";
import { readLine } from "../../../cli/terminal.ts";
import type { ServiceClient } from "../../../client/services/service-client.ts";
import { type Watcher, watchError } from "../../../client/services/watch.ts";
import { byteProblem, givenVariable } from "../../../node/process/given-bytes.ts";
import { userEnvironment } from "../../../node/process/node-variables.ts";
import { spawnUserCommand } from "../../../node/process/user-command.ts";
import { createWatchResponse, type WatchResponse } from "../../../wire/generated/etcdserverpb.ts";
import { EventType } from "../../../wire/generated/mvccpb.ts";
import { fieldsHeader, fieldsKv, show, simpleKv } from "../show.ts";
import { splitArgs } from "../split-args.ts";
import { parseWatchArguments, type WatchArguments } from "./watch-arguments.ts";

function startWatch(client: ServiceClient, parsed: WatchArguments, flags: FlagSet): Watcher | string {
  const [key, rangeEnd] = parsed.keys;
  if (key === undefined) return "bad number of arguments";
  const prefix = flags.bool("prefix");
  if (parsed.keys.length === 2 && prefix) return "`range_end` and `--prefix` are mutually exclusive";
  return client.watch(rawBytesOf(key), {
    prefix,
    ...(parsed.keys.length === 2 ? { rangeEnd: rawBytesOf(rangeEnd!) } : {}),
    revision: flags.number("rev"),
    prevKv: flags.bool("prev-kv"),
    progressNotify: flags.bool("progress-notify"),
    requireLeader: true,
  });
}

const eventName = (type: number): string => (type === EventType.DELETE ? "DELETE" : "PUT");

function isProgress(response: WatchResponse): boolean {
  const { events, canceled, created, compactRevision, header } = response;
  return (
    events.length === 0 && !canceled && !created && compactRevision === 0 && (header?.revision ?? 0) !== 0
  );
}

async function jsonWatch(response: WatchResponse, reason: string): Promise<string> {
  const { jsonArray, jsonMessage, jsonNumber, jsonObject, jsonString } = await import("../json.ts");
  const { events } = response;
  return jsonObject([
    [
      "Header",
      response.header === undefined ? "{}" : jsonMessage("etcdserverpb.ResponseHeader", response.header),
    ],
    [
      "Events",
      events.length === 0 ? "null" : jsonArray(events.map((event) => jsonMessage("mvccpb.Event", event))),
    ],
    ["CompactRevision", jsonNumber(response.compactRevision)],
    ["Canceled", String(response.canceled)],
    ["Created", String(response.created)],
    ["CancelReason", jsonString(reason)],
  ]);
}

async function showResponse(context: Context, response: WatchResponse): Promise<void> {
  // When a watch ends, the client itself creates the last response. That response has no header, and the JSON output
  // omits its cancel reason.
  const reason = response.header === undefined ? "" : response.cancelReason;
  await show(context, {
    type: "etcdserverpb.WatchResponse",
    message: response,
    simple: () =>
      response.events.flatMap((event) => [
        `${eventName(event.type)}\n`,
        ...(event.prevKv === undefined ? [] : simpleKv(context, event.prevKv)),
        ...(event.kv === undefined ? ["\n\n"] : simpleKv(context, event.kv)),
      ]),
    fields: () =>
      fieldsHeader(context, response.header) +
      response.events
        .map(
          (event) =>
            `"Type" : ${eventName(event.type)}\n` +
            (event.prevKv === undefined ? "" : fieldsKv(context, "Prev", event.prevKv)) +
            (event.kv === undefined ? "" : fieldsKv(context, "", event.kv)),
        )
        .join(""),
    json: () => jsonWatch(response, reason),
    protobuf: () => ({
      type: "etcdserverpb.WatchResponse",
      message: {
        ...response,
        watchId: 0n,
        cancelReason: "",
        fragment: false,
        header: response.header ?? createWatchHeader(),
      },
    }),
  });
}

function createWatchHeader(): object {
  return { ...createWatchResponse().header, clusterId: 0n, memberId: 0n, revision: 0, raftTerm: 0 };
}

async function runCommand(command: readonly string[], environment: Record<string, string>): Promise<void> {
  const error = await new Promise<string | undefined>((resolve) => {
    const child = spawnUserCommand(command, { ...userEnvironment(), ...environment });
    child.on("error", () => resolve(`exec: ${goQuote(command[0]!)}: executable file not found in $PATH`));
    child.on("exit", (code, signal) => {
      if (code === 0) resolve(undefined);
      else resolve(signal === null ? `exit status ${code ?? 1}` : `signal: ${signal}`);
    });
  });
  if (error === undefined) return;
  process.stderr.write(`command [${command.map(goQuote).join(" ")}] error (${error})\n`);
  process.exit(1);
}

async function printWatch(context: Context, watcher: Watcher, command: readonly string[]): Promise<void> {
  for await (const response of watcher) {
    if (response.canceled) {
      process.stderr.write(`watch was canceled (${(watchErrorOf(watcher, response) ?? "").toString()})\n`);
    }
    if (isProgress(response)) {
      context.invocation.output.out(`progress notify: ${integer(response.header!.revision)}\n`);
    }
    await showResponse(context, response);
    if (command.length === 0) continue;
    // The command shares a pipe that may still be taking the events.
    if (process.stdout.writableLength > 0) await new Promise((resolve) => process.stdout.write("", resolve));
    for (const event of response.events) {
      await runCommand(command, {
        ETCD_WATCH_REVISION: integer(response.header?.revision ?? 0),
        ETCD_WATCH_EVENT_TYPE: goQuote(eventName(event.type)),
        ETCD_WATCH_KEY: goQuoteBytes(event.kv?.key ?? new Uint8Array(0)),
        ETCD_WATCH_VALUE: goQuoteBytes(event.kv?.value ?? new Uint8Array(0)),
      });
    }
  }
}

function watchErrorOf(watcher: Watcher, response: WatchResponse): string | undefined {
  return watcher.error?.message ?? watchError(response)?.message;
}

const interactiveFlags = (): FlagSet => {
  const flags = new FlagSet();
  for (const spec of watchFlags) flags.add(spec);
  return flags;
};

async function interactive(
  context: Context,
  client: ServiceClient,
  envKey: string,
  envRange: string,
): Promise<never> {
  for (;;) {
    const line = await readLine();
    if (line === undefined) return fail(Exit.InvalidInput, "error reading watch request line: EOF");
    const args = splitArgs(line);
    if (args.length < 1) {
      process.stderr.write(`Invalid command: ${line} (watch and progress supported)\n`);
    } else if (args[0] === "progress") {
      client.requestProgress({ requireLeader: true });
    } else if (args[0] !== "watch") {
      process.stderr.write(`Invalid command ${line} (only support watch)\n`);
    } else if (args.length < 2 && envKey === "") {
      process.stderr.write(`Invalid command ${line} (command type or key is not provided)\n`);
    } else {
      const flags = interactiveFlags();
      const parsed = parseWatchArguments({
        raw: args.slice(1),
        args: [],
        envKey,
        envRange,
        interactive: flags,
      });
      if (typeof parsed === "string") return fail(Exit.BadArgs, parsed);
      const watcher = startWatch(client, parsed, flags);
      if (typeof watcher === "string") process.stderr.write(`Invalid command ${line} (${watcher})\n`);
      else void printWatch(context, watcher, parsed.command);
    }
  }
}

function keyVariable(name: string): string {
  const value = givenVariable(name);
  const problem = byteProblem(name, value, true);
  return problem === undefined ? value : fail(Exit.BadArgs, problem);
}

export const run: Run = async (invocation) => {
  const { args, flags } = invocation;
  const envKey = keyVariable("ETCDCTL_WATCH_KEY");
  const envRange = keyVariable("ETCDCTL_WATCH_RANGE_END");
  if (envKey === "" && envRange !== "") {
    fail(Exit.BadArgs, `ETCDCTL_WATCH_KEY is empty but got ETCDCTL_WATCH_RANGE_END=${goQuote(envRange)}`);
  }
  if (flags.bool("interactive")) {
    const context = await openContext(invocation);
    return await interactive(context, await connect(context), envKey, envRange);
  }
  const argv = process.argv.slice(1);
  const raw = argv.includes("watch") ? argv.slice(argv.indexOf("watch") + 1) : argv;
  const parsed = parseWatchArguments({ raw, args, envKey, envRange, interactive: undefined });
  if (typeof parsed === "string") return fail(Exit.BadArgs, parsed);
  const context = await openContext(invocation);
  const client = await connect(context);
  const watcher = startWatch(client, parsed, flags);
  if (typeof watcher === "string") return fail(Exit.BadArgs, watcher);
  await printWatch(context, watcher, parsed.command);
  client.close();
  fail(Exit.Interrupted, "watch is canceled by the server");
};
