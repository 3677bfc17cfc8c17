// The key browser: folders or a flat list, and search. It shows one page of rows at a time.
import { useContext, useState } from "preact/hooks";
import type { Row } from "./api.ts";
import { Scope, useResponse, useScan } from "./calls.ts";
import { ChangeDialog } from "./change.tsx";
import { Detail } from "./detail.tsx";
import { type Change, draftsOf } from "./drafts.ts";
import { count, counted } from "./format.ts";
import { Permitted } from "./inventory.tsx";
import { Button, Crumbs, Form, Icon, Pager, Pending, ScanStatus } from "./parts.tsx";
import { go, link, type Route } from "./route.ts";

const MATCHES_PER_PAGE = 100;

export function KeysView({ route }: { route: Route }) {
  const { key, ...listed } = route;
  const [changes, setChanges] = useState(0);
  // The same search must run again, although the route stays the same.
  const [finds, setFinds] = useState(0);
  const { cluster } = useContext(Scope);
  const drafts = draftsOf(cluster);
  // The dialog that was open when the session ended opens again, if it had a draft.
  const [change, setChange] = useState(drafts.changes.has(drafts.open!) ? drafts.open : undefined);
  drafts.open = change;
  const begin = (wanted: Change): void => {
    const isSame = ({ action, key }: Change): boolean =>
      action === "edit" && action === wanted.action && key === wanted.key;
    setChange([...drafts.changes].find(isSame) ?? wanted);
  };
  const done = (written: string): void => {
    setChanges(changes + 1);
    if (change!.action === "create") go({ ...listed, key: written, at: "" });
  };
  return (
    <div class={key ? "stack browser with-key" : "stack browser"}>
      <Toolbar key={link(listed)} route={listed} begin={begin} onFind={() => setFinds(finds + 1)} />
      {[...drafts.changes]
        .filter((draft) => draft !== change)
        .map((draft, at) => (
          <p key={`${at} ${draft.key}`} class="notice warning line">
            <span class="grow">
              Your draft for <code>{draft.key}</code> has not been written.
            </span>
            <Button press={() => setChange(draft)}>Open the draft</Button>
          </p>
        ))}
      {change && <ChangeDialog change={change} done={done} close={() => setChange(undefined)} />}
      <div class="split">
        <section class="card listing" key={`${link(listed)} ${finds}`}>
          <header>
            <Crumbs route={route} />
            {!route.text && (
              <Button kind="plain" shortcut="f" press={() => go({ ...route, flat: route.flat ? "" : "on" })}>
                {route.flat ? "Folders" : "Flat list"}
              </Button>
            )}
          </header>
          {route.text ? <Matches key={changes} route={route} /> : <Folder route={route} changes={changes} />}
        </section>
        {key ? (
          <Detail key={`${key} ${route.at}`} route={route} changes={changes} begin={begin} />
        ) : (
          <p class="card empty wide-only">
            Choose a key to see its value and history.
            <br />
            <br />
            <kbd>j</kbd> <kbd>k</kbd> move · <kbd>Enter</kbd> opens · <kbd>u</kbd> goes up · <kbd>/</kbd>{" "}
            searches
          </p>
        )}
      </div>
    </div>
  );
}

function Toolbar({ route, begin, onFind }: { route: Route; begin(change: Change): void; onFind(): void }) {
  const { writable, forbidsSecrets } = useContext(Scope);
  return (
    <Form
      kind="line toolbar"
      submit={(fields) => {
        go({ ...route, values: "", ...fields, at: (fields["at"] ?? "").replaceAll(",", "") });
        onFind();
      }}
    >
      <input
        name="text"
        type="search"
        aria-label="Search"
        placeholder="Search keys"
        aria-keyshortcuts="/"
        defaultValue={route.text}
      />
      <label class="line">
        <input name="values" type="checkbox" defaultChecked={!!route.values} />
        and values{forbidsSecrets && ", except Secrets"}
      </label>
      <input
        name="prefix"
        aria-label="Prefix"
        placeholder="Prefix"
        aria-keyshortcuts="p"
        defaultValue={route.prefix}
      />
      <input
        name="at"
        aria-label="Revision"
        placeholder="At revision"
        inputMode="numeric"
        pattern="[0-9][0-9,]{0,18}"
        defaultValue={route.at}
      />
      <button type="submit" class="primary">
        Find
      </button>
      {writable && (
        <Button shortcut="n" press={() => begin({ action: "create", key: route.prefix ?? "" })}>
          New key
        </Button>
      )}
    </Form>
  );
}

function Folder({ route, changes }: { route: Route; changes: number }) {
  const [starts, setStarts] = useState<string[]>([]);
  const { prefix, start, end, flat, at } = route;
  const fetched = useResponse(
    "list",
    { prefix, start, end, flat: !!flat, from: starts.at(-1), revision: Number(at ?? 0), changes },
    !at,
  );
  const { rows, next, remaining = 0 } = fetched.response ?? {};
  if (rows?.length === 0 && starts.length > 0) setStarts(starts.slice(0, -1));
  if (fetched.problem?.kind === "denied") return <Permitted view="keys" />;
  return (
    <>
      <Pending of={fetched} />
      {rows?.length === 0 && <p class="empty">There are no keys here.</p>}
      <Rows rows={rows ?? []} route={route} />
      <Pager
        note={counted(remaining, "more key")}
        back={starts.length > 0 && (() => setStarts(starts.slice(0, -1)))}
        forward={!!next && (() => setStarts([...starts, next]))}
      />
    </>
  );
}

/** The search pauses once it has enough matches for the next page, and resumes when the user opens that page. */
function Matches({ route }: { route: Route }) {
  const { prefix, text, values, at } = route;
  const [start, setStart] = useState(0);
  const end = start + MATCHES_PER_PAGE;
  const scan = useScan(
    "search",
    { prefix, start: route.start, end: route.end, text, values: !!values, revision: Number(at ?? 0) },
    {
      empty: [] as Row[],
      add: (found, { rows }) => [...found, ...rows],
      pauses: (found) => found.length > end,
    },
  );
  const { result, state } = scan;
  const forward = (): void => {
    setStart(end);
    if (state === "paused") scan.toggle();
  };
  if (scan.problem?.kind === "denied") return <Permitted view="keys" />;
  return (
    <>
      <ScanStatus scan={scan} />
      {state === "done" && result.length === 0 && (
        <p class="empty">No key {values && "or value "}contains this text.</p>
      )}
      <Rows rows={result.slice(start, end)} route={route} />
      <Pager
        note={`${count(result.length)} found${state === "done" ? "" : " so far"}`}
        back={start > 0 && (() => setStart(start - MATCHES_PER_PAGE))}
        forward={result.length > end && forward}
      />
    </>
  );
}

function Rows({ rows, route }: { rows: readonly Row[]; route: Route }) {
  const folder = (route.prefix ?? "").replace(/(?<![^/])[^/]*$/, "");
  return (
    <div class="rows">
      {rows.map(({ key, keys, revision }) => (
        <a
          key={key}
          class="row"
          title={key}
          aria-current={!keys && key === route.key}
          href={link({ ...route, ...(keys ? { prefix: key, key: "" } : { key }) })}
        >
          <Icon name={keys ? "folder" : "file"} />
          <code class="name">{(key.startsWith(folder) && key.slice(folder.length)) || key}</code>
          <span class="quiet">{keys ? counted(keys, "key") : `rev ${count(revision)}`}</span>
        </a>
      ))}
    </div>
  );
}
