// Tells the operator how to bring back values of which no member has a sound copy. Clients choose the keys, so a
// printed command never contains one: the restore finds them by itself.
import { sh } from "../../../base/shell.ts";

export function lostValueSteps(clientUrls: readonly string[]): string[] {
  // The flag --endpoints would be refused in a shell that has this variable.
  const endpoints = clientUrls[0] === undefined ? "" : sh`ETCDCTL_ENDPOINTS=${clientUrls[0]} `;
  return [
    `replace BACKUP by a snapshot file or by --store STORE, add etcdctl's flags for TLS and login, and run: ${endpoints}cairn restore-keys BACKUP --lost-values --apply`,
    "if there is no backup, overwrite or delete those of the keys that cannot be read",
    "compact the history, so that snapshots and hashes work again; the restore prints the command",
  ];
}
