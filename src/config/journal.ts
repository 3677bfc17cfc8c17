// Handles the flags for running on a PostgreSQL journal, and their interaction with the flags of a Raft cluster.

import { createHash } from "node:crypto";
import { resolve } from "node:path";
import { urlTexts } from "../node/net/urls.ts";
import { DURABILITIES, type Durability } from "../node/postgres/durability.ts";
import type { Config } from "./config.ts";
import type { FlagName } from "./flag-table.ts";
import type { FlagValues } from "./flag-values.ts";

/** Deployment tools always set these flags, so they are ignored instead of rejected. */
const BOOTSTRAP_FLAGS: readonly FlagName[] = ["initial-cluster", "discovery-srv", "discovery-endpoints"];

export function journalConfig(values: FlagValues): Config["journal"] {
  const url = values.text("journal-url");
  if (url === "") return undefined;
  return {
    url,
    schema: values.text("journal-schema"),
    durability: values.text("journal-durability") as Durability,
  };
}

export function mayChoosePeerPort(values: FlagValues): boolean {
  const isGiven = values.set.has("listen-peer-urls") || values.set.has("initial-advertise-peer-urls");
  return !isGiven && journalConfig(values) !== undefined;
}

/**
 * Replicas with the same name replace each other, so a replica without --name is named after its peer address. A
 * loopback address is the same in every pod, so the name then comes from the host name and the data directory. The
 * client URLs count too, because the containers of a pod share the host name and may each have the same path.
 */
export function replicaName(config: Config, hostName: () => string): string {
  if (config.journal === undefined || config.name !== "default") return config.name;
  const url = config.advertisePeerUrls[0]!;
  if (!/^(localhost|127\.[\d.]+|::1)$/.test(url.hostname)) return url.text.replace(/^\w+:\/\//, "");
  const place = [resolve(config.dataDir), ...urlTexts(config.listenClientUrls)].join("\n");
  return `${hostName()}-${createHash("sha256").update(place).digest("hex").slice(0, 8)}`;
}

export function checkJournal(values: FlagValues, warn: (message: string) => void): string | undefined {
  const journal = journalConfig(values);
  if (journal === undefined) {
    // An empty --journal-url (for example from an unset shell variable) still counts as set. Otherwise the server would
    // start a new, empty Raft cluster.
    const isMeant =
      values.text("journal-schema") !== "" ||
      values.set.has("journal-durability") ||
      values.set.has("journal-url");
    return isMeant
      ? "--journal-url is empty: set it, or remove all --journal flags to run on Raft"
      : undefined;
  }
  if (!DURABILITIES.includes(journal.durability))
    return `--journal-durability must be one of: ${DURABILITIES.join(", ")}`;
  if (values.bool("force-new-cluster"))
    return '--force-new-cluster cannot be used with --journal-url: a single replica can serve without this flag; if the database has lost data, run "cairn journal recover"';
  for (const name of BOOTSTRAP_FLAGS)
    if (values.set.has(name))
      warn(`--${name} is ignored with --journal-url: replicas find each other in the journal`);
  return undefined;
}
