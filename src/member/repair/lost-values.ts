// Tells the operator how to bring back values of which no member has a sound copy. Clients choose the keys, so no key is
// ever a part of a command: the restore finds them by itself.
import { shellQuote } from "../../base/shell-quote.ts";

export function lostValueSteps(clientUrls: readonly string[]): string[] {
  const endpoints = clientUrls[0] === undefined ? "" : ` --endpoints ${shellQuote(clientUrls[0])}`;
  return [
    `with a snapshot file or --store STORE as BACKUP, and etcdctl's flags for TLS and login, run: cairn restore BACKUP --lost-values${endpoints} --apply`,
    "if there is no backup, overwrite or delete those of the keys that cannot be read",
    "compact the history, so that snapshots and hashes work again; the restore prints the command",
  ];
}
