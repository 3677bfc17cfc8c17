// The history view of a key: its versions, one page at a time, and the diff of the selected version.
import { useContext, useEffect, useState } from "preact/hooks";
import type { Responses } from "./api.ts";
import { Scope, useResponse } from "./calls.ts";
import { count, size } from "./format.ts";
import { Button, Pending } from "./parts.tsx";
import { Code, Diff } from "./text.tsx";

type Entry = Responses["history"]["versions"][number];
type Props = { name: string; from: number; current: number; reveal: boolean; restore(source: Entry): void };

const ENDS = {
  more: "",
  created: "The history goes back to the key's creation.",
  compacted: "Older versions have been compacted.",
};

export function History(props: Props) {
  const { name, from, current } = props;
  const [starts, setStarts] = useState<number[]>([]);
  const [chosen, choose] = useState<Entry>();
  const fetched = useResponse("history", { key: name, revision: starts.at(-1) ?? from });
  useEffect(() => fetched.response && fetched.refresh(), [current]);
  if (fetched.response === undefined) return <Pending of={fetched} />;
  const { versions, end } = fetched.response;
  const shown = chosen ?? versions[0];
  return (
    <>
      <div class="rows versions">
        {versions.map((entry) => (
          <button
            type="button"
            class="row"
            key={entry.revision}
            aria-current={entry.revision === shown?.revision}
            onClick={() => choose(entry)}
          >
            <b>Version {count(entry.version)}</b>
            <span class="quiet name">rev {count(entry.revision)}</span>
            {entry.revision === current && <span class="pill healthy">current</span>}
            <span class="quiet">{size(entry.bytes)}</span>
          </button>
        ))}
      </div>
      <footer class="line">
        <span class="quiet grow">{ENDS[end]}</span>
        {starts.length > 0 && <Button press={() => setStarts(starts.slice(0, -1))}>Newer</Button>}
        {end === "more" && (
          <Button press={() => setStarts([...starts, versions.at(-1)!.revision - 1])}>Older</Button>
        )}
      </footer>
      {shown && <Changes {...props} entry={shown} />}
    </>
  );
}

function Changes({ name: key, current, reveal, restore, entry }: Props & { entry: Entry }) {
  const { writable, forbidsSecrets } = useContext(Scope);
  const { revision, seenAt, version } = entry;
  const after = useResponse("value", { key, reveal, revision, seenAt });
  const before = useResponse("value", version > 1 ? { key, reveal, seenAt: revision - 1 } : undefined);
  const isOldest = version === 1 || before.problem?.kind === "compacted";
  return (
    <>
      <footer class="line">
        <h2 class="grow">
          {isOldest ? "Content of" : "Changes in"} version {count(version)}
        </h2>
        {writable && revision !== current && !(forbidsSecrets && after.response?.format === "hidden") && (
          <Button shortcut="r" press={() => restore(entry)}>
            Restore this version
          </Button>
        )}
      </footer>
      <Pending of={after.response && !isOldest ? before : after} />
      {after.response &&
        (isOldest ? (
          <Code value={after.response} />
        ) : (
          before.response && <Diff before={before.response} after={after.response} />
        ))}
    </>
  );
}
