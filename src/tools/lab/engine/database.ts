// The lab's PostgreSQL: a primary and its synchronous standby, owned by a helper process. They trust every caller,
// so they must run only in the network of an isolated lab.
import { existsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { ownCommand } from "../../../node/process/own-files.ts";
import { paths, ROUTER } from "../../lab-state/layout.ts";
import { PostgresPair } from "../postgres.ts";
import { ask, type DatabaseVerb, serveControl } from "./control.ts";

const PORTS = [5432, 5433] as const;
/**
 * PostgreSQL refuses to run as root, so it runs as `nobody`. It gets its own PID and IPC namespaces, so that nothing is
 * left behind when the helper is killed.
 */
const AS_NOBODY = ["unshare", "--map-user=65534", "--map-group=65534", "--ipc", "--pid", "--kill-child"];

export const JOURNAL_URL: string = `postgres://postgres@${PORTS.map((port) => `${ROUTER}:${port}`).join(",")}/postgres`;

export function databaseCommand(directory: string): string[] {
  return [...AS_NOBODY, ...ownCommand("cairn"), "lab", "database", "serve", `--dir=${directory}`];
}

/** Returns the state of both servers after the change. */
export async function controlDatabase(directory: string, verb: DatabaseVerb): Promise<string> {
  const socket = paths(directory).database;
  if (!existsSync(socket)) throw new Error("this lab has no database; the lesson database-failover has one");
  return (await ask(socket, { op: "database", verb })).text ?? "";
}

export async function serveDatabase(directory: string): Promise<void> {
  const rules = join(directory, "pg_hba.conf");
  writeFileSync(rules, "host all,replication all all trust\n");
  const pair = new PostgresPair(PORTS, {
    parent: directory,
    settings: { listen_addresses: "0.0.0.0", hba_file: rules },
  });
  await pair.create();
  const server = await serveControl(paths(directory).database, async (request) => {
    if (request.op === "database") await change(pair, request.verb);
    const lines = (["primary", "standby"] as const).map(
      (role) =>
        `${role}  ${ROUTER}:${pair[role].port}  ${pair[role].pid === undefined ? "is down" : "is running"}\n`,
    );
    return { text: lines.join("") };
  });
  await new Promise((resolve) => server.once("close", resolve));
}

async function change(pair: PostgresPair, verb: DatabaseVerb): Promise<void> {
  const hasPrimary = pair.primary.pid !== undefined;
  switch (verb) {
    case "status":
      return;
    case "crash":
      if (pair.standby.pid === undefined)
        throw new Error("no server would be left running: attach a standby first");
      return await pair.primary.crash();
    case "promote":
      if (hasPrimary) throw new Error("the primary is still running, and there must never be two primaries");
      return await pair.promote();
    case "attach":
      if (!hasPrimary) throw new Error("there is no primary to copy: promote the standby first");
      return await pair.rebuildStandby();
  }
}
