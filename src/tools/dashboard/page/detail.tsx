// The live view of one key. Only the key's revision is polled; the value is fetched when the revision changes.
import { useContext, useEffect, useRef, useState } from "preact/hooks";
import type { KubernetesObject, Value } from "./api.ts";
import { Scope, useResponse } from "./calls.ts";
import type { Change } from "./drafts.ts";
import { count, size } from "./format.ts";
import { History } from "./history.tsx";
import { Button, Icon, Pending } from "./parts.tsx";
import { go, type Route } from "./route.ts";
import { Code } from "./text.tsx";

/** The number of revisions in which a key's deletion is looked for at first, and the factor for each further search. */
const SPAN = { first: 10_000, factor: 10 };

/** Shows the last version of a deleted key, so that it can be restored. */
function useKey({ key, at }: Route, reveal: boolean) {
  const head = useResponse("head", { key }, true);
  const last = useRef<{ revision: number; seenAt: number; value?: Value }>({
    revision: 0,
    seenAt: 0,
  }).current;
  const version = head.response?.version;
  if (version) Object.assign(last, { revision: version.revision, seenAt: head.response!.seenAt });
  const [span, setSpan] = useState(SPAN.first);
  const deletion = useResponse(
    "deletion",
    version === null && !at ? { key, span, after: last.seenAt } : undefined,
  );
  const deletedAt = deletion.response?.revision;
  const known = deletedAt ? deletedAt - 1 : last.revision;
  const revision = Number(at) || known;
  const fetched = useResponse("value", revision > 0 ? { key, revision, reveal } : undefined);
  if (fetched.response) last.value = fetched.response;
  return {
    head,
    fetched,
    version,
    revision,
    value: last.value,
    historyFrom: Number(at) || (version ? 0 : Math.max(known, last.seenAt)),
    deletion,
    searchFurther: () => setSpan(span * SPAN.factor),
  };
}

type Props = { route: Route; changes: number; begin(change: Change): void };

export function Detail({ route, changes, begin: open }: Props) {
  const [tab, setTab] = useState("Value");
  const [reveal, setReveal] = useState(false);
  const state = useKey(route, reveal);
  const { head, fetched, version, revision, value, historyFrom } = state;
  const key = route.key!;
  const begin = (change: Omit<Change, "key">): void => open({ ...change, key, reveal });
  useEffect(() => head.response && head.refresh(), [changes]);
  return (
    <section class="card detail">
      <Summary route={route} {...state} />
      <div class="line tabs">
        {["Value", "History"].map((name) => (
          <Button
            key={name}
            kind={name === tab ? "tab chosen" : "tab"}
            shortcut={name[0]!.toLowerCase()}
            press={() => setTab(name)}
          >
            {name}
          </Button>
        ))}
        <span class="grow" />
        {value && (
          <Actions
            name={key}
            value={value}
            isCurrent={!!version && !route.at}
            reveal={() => setReveal(true)}
            begin={begin}
          />
        )}
      </div>
      <Pending of={head.problem || revision === 0 ? head : { ...fetched, response: value }} />
      {tab === "History" && revision > 0 && (
        <History
          name={key}
          from={historyFrom}
          current={version?.revision ?? 0}
          reveal={reveal}
          restore={(source) => begin({ action: "restore", source })}
        />
      )}
      {tab === "Value" && value && <Code value={value} />}
    </section>
  );
}

function Absence({ deletion, searchFurther }: ReturnType<typeof useKey>) {
  const { response, problem } = deletion;
  if (response === undefined)
    return <>This key does not currently exist. {problem?.error ?? "Searching the history…"} </>;
  const { revision, since, end } = response;
  const none = {
    start: "It has never existed.",
    compacted: `It was not deleted since revision ${count(since)}, and older history has been compacted.`,
    more: `It was not deleted since revision ${count(since)}.`,
  };
  return (
    <>
      This key does not currently exist.{" "}
      {revision ? `It was deleted at revision ${count(revision)}.` : none[end]}{" "}
      {revision === null && end === "more" && <Button press={searchFurther}>Search further back</Button>}
    </>
  );
}

function Summary(props: { route: Route } & ReturnType<typeof useKey>) {
  const { route, version, revision, value } = props;
  const facts = {
    ...(value && { Size: size(value.bytes), Format: value.format }),
    ...(version &&
      !route.at && {
        Version: count(version.version),
        Changed: `rev ${count(version.revision)}`,
        Created: `rev ${count(version.created)}`,
        Lease: version.lease || "none",
      }),
  };
  return (
    <>
      <header>
        <h2>
          <code>{route.key}</code>
        </h2>
        <Button kind="plain" shortcut="Escape" label="Close" press={() => go({ ...route, key: "" })}>
          <Icon name="critical" />
        </Button>
      </header>
      {(version === null || route.at) && (
        <p class="notice warning">
          {version === null && (route.at ? "This key does not currently exist. " : <Absence {...props} />)}
          {revision > 0 && `You are viewing it as of revision ${count(revision)}.`}
        </p>
      )}
      {value?.object && <ObjectHead {...value.object} />}
      <dl class="facts">
        {Object.entries(facts).map(([name, text]) => (
          <div key={name}>
            <dt>{name}</dt>
            <dd>{text}</dd>
          </div>
        ))}
      </dl>
    </>
  );
}

function ObjectHead({ kind, apiVersion, name, namespace, labels }: KubernetesObject) {
  return (
    <div class="object">
      <p class="line">
        <span class="pill healthy">{kind}</span>
        <b>{name}</b>
        <span class="quiet">
          {namespace && `in ${namespace} · `}
          {apiVersion}
        </span>
      </p>
      {labels.length > 0 && (
        <p class="line">
          {labels.map((label) => (
            <code key={label} class="pill">
              {label}
            </code>
          ))}
        </p>
      )}
    </div>
  );
}

type ActionsProps = {
  name: string;
  value: Value;
  isCurrent: boolean;
  reveal(): void;
  begin(change: Pick<Change, "action">): void;
};

function Actions({ name, value, isCurrent, reveal, begin }: ActionsProps) {
  const { writable, forbidsSecrets } = useContext(Scope);
  if (value.format === "hidden" && forbidsSecrets) return null;
  const mayChange = writable && isCurrent;
  // A value with carriage returns is not editable, because a text field would drop them.
  const isEditable = (value.format === "text" || value.format === "json") && !value.text.includes("\r");
  return (
    <>
      {value.format === "hidden" ? (
        <Button shortcut="s" press={reveal}>
          Show Secret
        </Button>
      ) : (
        <Button press={() => download(name, value)}>Download</Button>
      )}
      {mayChange && isEditable && (
        <Button shortcut="e" press={() => begin({ action: "edit" })}>
          Edit
        </Button>
      )}
      {mayChange && (
        <Button shortcut="d" kind="danger" press={() => begin({ action: "delete" })}>
          Delete
        </Button>
      )}
    </>
  );
}

function download(key: string, { text, base64 }: Value): void {
  const bytes = base64 === undefined ? text : Uint8Array.from(atob(base64), (byte) => byte.charCodeAt(0));
  const href = URL.createObjectURL(new Blob([bytes], { type: "application/octet-stream" }));
  Object.assign(document.createElement("a"), { href, download: key.split("/").at(-1) || "value" }).click();
  URL.revokeObjectURL(href);
}
