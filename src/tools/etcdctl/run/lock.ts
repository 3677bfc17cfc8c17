// The commands lock and elect: hold a lock or the leadership until a signal, the exit of the child command, or the loss
// of the session.

import { goQuote } from "../../../base/go/quote.ts";
import { rawBytesOf } from "../../../base/raw-bytes.ts";
import { type Context, connect, openContext, orExit } from "../../../cli/connection/context.ts";
import { Exit, fail } from "../../../cli/exit.ts";
import { integer } from "../../../cli/format.ts";
import type { Run } from "../../../cli/specs.ts";
import { Queue } from "../../../client/concurrency/queue.ts";
import { Session } from "../../../client/concurrency/session.ts";
import { canceled, RpcError } from "../../../client/errors.ts";
import type { Bytes } from "../../../client/keys.ts";
import type { ServiceClient } from "../../../client/services/service-client.ts";
import { userEnvironment } from "../../../node/process/node-variables.ts";
import { spawnUserCommand } from "../../../node/process/user-command.ts";
import { show } from "../show.ts";
import { shownRange } from "./get.ts";

/** Returns a controller that aborts on SIGINT or SIGTERM. As in etcdctl, a second signal does not end a lock under its job. */
function onSignal(): AbortController {
  const abort = new AbortController();
  for (const name of ["SIGINT", "SIGTERM"] as const) process.on(name, () => abort.abort(canceled()));
  return abort;
}

function aborted(signal: AbortSignal): Promise<"signal"> {
  return new Promise((resolve) => {
    if (signal.aborted) resolve("signal");
    signal.addEventListener("abort", () => resolve("signal"), { once: true });
  });
}

type Ended = { readonly code: number; readonly text: string };

function runCommand(
  command: readonly string[],
  environment: Record<string, string>,
): Promise<Ended | undefined> {
  return new Promise((resolve) => {
    const child = spawnUserCommand(command, { ...environment, ...userEnvironment() });
    child.on("error", () =>
      resolve({
        code: Exit.Error,
        text: `exec: ${goQuote(command[0]!)}: executable file not found in $PATH`,
      }),
    );
    child.on("exit", (code, signal) => {
      if (code === 0) resolve(undefined);
      else if (signal !== null) resolve({ code: -1, text: `signal: ${signal}` });
      else resolve({ code: code ?? 1, text: `exit status ${code ?? 1}` });
    });
  });
}

type Turn = { readonly key: string; readonly revision: number; leave(): Promise<unknown> };

/**
 * Waits in the queue of a lock or an election. As in etcdctl, a release only deletes the key and lets the lease expire.
 */
async function takeTurn(
  client: ServiceClient,
  { name, value, lease }: { name: string; value: Bytes; lease: bigint },
  signal: AbortSignal,
): Promise<Turn> {
  const queue = new Queue(client, name);
  const ticket = await queue.join(lease, value, signal);
  const leave = (): Promise<unknown> => client.kv.delete(ticket.key, { timeoutMillis: 0 });
  try {
    return { key: ticket.key, revision: await queue.waitForTurn(ticket, signal), leave };
  } catch (error) {
    await leave().catch(() => {});
    throw error;
  }
}

export const lock: Run = async (invocation) => {
  const { args, flags } = invocation;
  if (args.length === 0) {
    fail(Exit.BadArgs, "lock takes a lock name argument and an optional command to execute");
  }
  const [name, ...command] = args as [string, ...string[]];
  const context = await openContext(invocation);
  const client = await connect(context);
  const session = await orExit(Session.open(client, { ttlSeconds: flags.number("ttl"), timeoutMillis: 0 }));
  const abort = onSignal();
  const turn = await orExit(takeTurn(client, { name, value: "", lease: session.lease }, abort.signal));
  if (command.length > 0) {
    const environment = { ETCD_LOCK_KEY: turn.key, ETCD_LOCK_REV: integer(turn.revision) };
    const ended = await runCommand(command, environment);
    const unlocked = turn.leave();
    if (ended !== undefined) {
      await unlocked.catch(() => {});
      fail(ended.code, ended.text);
    }
    await orExit(unlocked);
  } else {
    await holdKey(context, client, turn.key, "lock lost on init");
    const reason = await Promise.race([aborted(abort.signal), session.done]);
    if (reason !== "signal") fail(Exit.Error, "session expired");
    await orExit(turn.leave());
  }
  session.orphan();
  client.close();
};

async function holdKey(context: Context, client: ServiceClient, key: string, lost: string): Promise<void> {
  const response = await orExit(client.kv.get(key));
  if (response.kvs.length === 0) fail(Exit.Error, lost);
  await show(context, shownRange(context, response));
}

export const elect: Run = async (invocation) => {
  const { args, flags } = invocation;
  if (args.length !== 1 && args.length !== 2) {
    fail(Exit.BadArgs, "elect takes one election name argument and an optional proposal argument");
  }
  const context = await openContext(invocation);
  const client = await connect(context);
  const listen = flags.bool("listen");
  if (args.length === 1) {
    if (!listen) fail(Exit.BadArgs, "no proposal argument but -l not set");
    await observe(context, client, args[0]!);
  } else {
    if (listen) fail(Exit.BadArgs, "proposal given but -l is set");
    await campaign(context, client, args[0]!, args[1]!);
  }
  client.close();
};

async function observe(context: Context, client: ServiceClient, name: string): Promise<void> {
  const { header } = await orExit(client.kv.get(`${name}/`, { countOnly: true, timeoutMillis: 0 }));
  const abort = onSignal();
  try {
    for await (const { first, revision } of new Queue(client, name).firsts(abort.signal)) {
      if (first === undefined) continue;
      const kvs = [{ ...first, key: first.keyBytes }];
      const response = { header: { ...header!, revision }, kvs, more: false, count: 0 };
      await show(context, shownRange(context, response));
    }
  } catch (error) {
    if (!(error instanceof RpcError)) throw error;
  }
  if (!abort.signal.aborted) fail(Exit.Error, "elect: observer lost");
}

async function campaign(
  context: Context,
  client: ServiceClient,
  name: string,
  proposal: string,
): Promise<void> {
  const session = await orExit(Session.open(client, { timeoutMillis: 0 }));
  const abort = onSignal();
  const turn = await orExit(
    takeTurn(client, { name, value: rawBytesOf(proposal), lease: session.lease }, abort.signal),
  );
  await show(context, shownRange(context, await orExit(client.kv.get(turn.key))));
  const reason = await Promise.race([aborted(abort.signal), session.done]);
  if (reason !== "signal") fail(Exit.Error, "elect: session expired");
  await orExit(turn.leave());
  session.orphan();
}
