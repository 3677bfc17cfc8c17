// A store in a directory is on one host of --ssh, and the operator need not remember which.
import { argv } from "../host/command.ts";
import type { Driver } from "./driver.ts";
import type { Host } from "./host.ts";

/** Returns the hosts with the first one that has the backup in front. Without --store, their order stays. */
export async function storeHostFirst({ hosts, invocation: { flags } }: Driver): Promise<readonly Host[]> {
  const text = (name: string): string => (flags.lookup(name) === undefined ? "" : flags.string(name));
  if (hosts.length === 1 || text("store") === "" || text("store").startsWith("s3://")) return hosts;
  const key =
    text("encryption-key-file") === "" ? [] : argv`--encryption-key-file=${text("encryption-key-file")}`;
  for (const host of hosts) {
    // The input keeps the login out, which this command does not have.
    const { newest } = await host.ask<{ newest: object | null }>(
      argv`backup status --store=${text("store")} ${key}`,
      undefined,
      "",
    );
    if (newest) return [host, ...hosts.filter((one) => one !== host)];
  }
  return hosts;
}
