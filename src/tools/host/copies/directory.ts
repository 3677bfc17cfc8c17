// A data directory of Cairn or etcd as a copy. It may be in use, damaged or absent, and is never changed.

import type { DirectoryFacts, MemberDirectories } from "../data-directory/facts.ts";
import { inspectDirectory } from "../data-directory/inspect.ts";
import { keptText, withSalvaged } from "../data-directory/salvage.ts";
import type { MemberSettings } from "../settings/member-settings.ts";
import { describeDirectory } from "./copy.ts";
import type { CopySource, OpenCopy } from "./sources.ts";
import { statesOf } from "./store-states.ts";

type Directories = MemberDirectories & {
  readonly settings?: MemberSettings | undefined;
  /** For tests: replaces the reading of the member's files. */
  readonly modelCopy?: CopySource;
};

/** A damaged directory of etcd with only the keys of its database. `facts` are from an earlier read. */
export function unsalvagedCopy(directories: Directories, facts: DirectoryFacts): CopySource {
  if (facts.revision === undefined) return async () => ({ copy: describeDirectory(facts) });
  return directoryCopy(directories, undefined, false);
}

export function directoryCopy(directories: Directories, name?: string, salvages = true): CopySource {
  if (directories.modelCopy !== undefined) return directories.modelCopy;
  return async () => {
    let open: ((copy: OpenCopy["copy"]) => OpenCopy) | undefined;
    const facts = await inspectDirectory(
      directories,
      ({ store, values, isComplete, leases, last, committed }) => {
        const stateFrom = statesOf(store, values);
        open = (copy) => {
          const { revision: committedRevision, ...auth } = copy.commitIndex === copy.index ? last : committed;
          // If every entry was applied, damage elsewhere hides no write.
          const condition = isComplete && copy.condition === "partial" ? "whole" : copy.condition;
          return {
            copy: {
              ...copy,
              condition,
              revision: last.revision,
              committedRevision,
              ...auth,
              leases: leases?.map(({ id }) => id),
            },
            stateFrom,
          };
        };
      },
    );
    // The operator who gives up a damaged copy must learn how much it still has.
    const left =
      salvages &&
      facts.isSalvageable &&
      (await withSalvaged({ ...directories, ...facts }, async ({ store, reader }, { contents, loss }) => {
        // The salvage's own deletions and guesses are not part of the history, and would look like a fork.
        if (open !== undefined || loss.gap?.isCrossed) return;
        const { revision } = loss;
        const isExact =
          store.currentRevision === revision && loss.unreadableKeys.length + loss.notes.length === 0;
        const stateFrom = isExact ? statesOf(store, reader) : undefined;
        open = (copy) => ({
          copy: {
            ...copy,
            condition: "partial",
            clusterId: copy.clusterId ?? contents.clusterId,
            revision,
            keys: contents.keys,
          },
          stateFrom,
        });
      }).catch(() => undefined));
    const problem = left
      ? `${facts.problem}; ${keptText(left.contents.keys, left.loss)} can be salvaged`
      : facts.problem;
    const copy = describeDirectory({ ...facts, problem }, name);
    return open?.(copy) ?? { copy };
  };
}
