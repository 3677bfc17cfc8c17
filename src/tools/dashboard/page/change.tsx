// The dialog for every write: shows the diff, asks for confirmation, and sends the revision on which the diff is based.
// It keeps the value that it has read, because a compaction may remove that version. Only "Discard" drops a typed text.
import { useContext, useLayoutEffect, useState } from "preact/hooks";
import type { Responses, Value } from "./api.ts";
import { type Problem, Scope, useCall, useResponse } from "./calls.ts";
import { type Change, draftsOf } from "./drafts.ts";
import { count, duration } from "./format.ts";
import { Button, Dialog, Form, Notice, Pending } from "./parts.tsx";
import { Code, Diff } from "./text.tsx";

type Current = Responses["current"];
type Props = { change: Change; done(key: string): void; close(): void };
type Step = Props & { base: Current; update(fields: Partial<Change>): void; discard(): void };

const VERBS = { create: "Create", edit: "Change", restore: "Restore", delete: "Delete" };
const ABSENT: Current = { version: null };

export function ChangeDialog(props: Props) {
  const { change, close } = props;
  const { action, key, reveal } = change;
  const { cluster } = useContext(Scope);
  const isTyped = action === "create" || action === "edit";
  const [isEditing, setEditing] = useState(isTyped);
  const [, redraw] = useState({});
  const fetched = useResponse("current", change.base || action === "create" ? undefined : { key, reveal });
  const base = change.base ?? (action === "create" ? ABSENT : fetched.response);
  const { changes } = draftsOf(cluster);
  const update = (fields: Partial<Change>): void => {
    redraw({ ...Object.assign(change, { base }, fields) });
    if (change.text !== undefined) changes.add(change);
  };
  const discard = (): void => {
    changes.delete(change);
    close();
  };
  const step = base && { ...props, base, update, discard };
  return (
    <Dialog title={`${VERBS[action]} a key in ${cluster}`} close={close}>
      {step === undefined ? (
        <Pending of={fetched} />
      ) : isEditing ? (
        <Editor {...step} review={() => setEditing(false)} />
      ) : (
        <Review {...step} back={isTyped ? () => setEditing(true) : undefined} />
      )}
    </Dialog>
  );
}

/** Focuses the first match whenever one of `steps` changes. The confirmation button never gets the focus automatically. */
function useFocus(selector: string, steps: unknown[]): void {
  useLayoutEffect(() => document.querySelector<HTMLElement>(`dialog ${selector}`)?.focus(), steps);
}

function Editor({ change, base, update, discard, review }: Step & { review(): void }) {
  useFocus(":read-write", []);
  const text = change.text ?? base.value?.text ?? "";
  return (
    <Form
      kind="stack"
      submit={() => {
        update({ text });
        review();
      }}
    >
      <label>
        Key
        <input
          name="key"
          required
          readOnly={change.action === "edit"}
          value={change.key}
          onInput={({ currentTarget }) =>
            update({ key: currentTarget.value, base: ABSENT, wasRebased: false })
          }
        />
      </label>
      <label>
        Value
        <textarea
          name="text"
          rows={change.wasRebased ? 9 : 14}
          spellcheck={false}
          value={text}
          onInput={({ currentTarget }) => update({ text: currentTarget.value })}
        />
      </label>
      {change.wasRebased && base.value && (
        <div class="card">
          <header>
            <h2>The stored value, as of revision {count(base.version?.revision)}</h2>
          </header>
          <Code value={base.value} />
        </div>
      )}
      <footer class="line">
        <Button press={discard}>{change.text === undefined ? "Cancel" : "Discard"}</Button>
        <button type="submit" class="primary">
          Review
        </button>
      </footer>
    </Form>
  );
}

/** A restored version gets its own lease back if that is alive. Otherwise the key keeps the lease that it has. */
function useLease({ source, action }: Change, { version }: Current) {
  const [own, kept] = [source?.lease ?? "", version?.lease ?? ""];
  const fetched = useResponse("lease", own === "" ? undefined : { id: own, withoutKeys: true }, true);
  const ttl = fetched.response?.ttl ?? -1;
  if (ttl >= 0)
    return {
      fetched,
      isReady: true,
      lease: own,
      text: `The key gets this version's lease, ${own}, and is deleted in ${duration(ttl)} unless that is renewed.`,
    };
  const ended = own === "" ? "" : `This version's lease, ${own}, has ended. `;
  const after =
    kept === ""
      ? ended && "The restored key has no lease, and never expires."
      : `The key keeps its lease, ${kept}.`;
  const isReady = own === "" || fetched.response !== undefined;
  return { fetched, isReady, lease: "", text: action === "delete" || !isReady ? "" : ended + after };
}

function useWrite({ change, base, update, discard, done }: Step, lease: string) {
  const call = useCall();
  const { key, reveal, text, source, action } = change;
  const [problem, setProblem] = useState<Problem>();
  const [isSending, setSending] = useState(false);
  const [theirs, setTheirs] = useState<Current>();
  const fail = async (failure: Problem): Promise<void> => {
    if (failure.kind === "conflict") setTheirs(await call("current", { key, reveal }));
    setProblem(failure);
  };
  const send = async (): Promise<void> => {
    setSending(true);
    const expected = base.version?.revision ?? 0;
    await call("write", {
      ...source,
      key,
      expected,
      lease,
      text,
      action: text === undefined ? action : "put",
    })
      .then(() => {
        discard();
        done(key);
      }, fail)
      .catch(setProblem);
    setSending(false);
  };
  const compareAgain = (): void => {
    update({ base: theirs!, wasRebased: true });
    setTheirs(undefined);
    setProblem(undefined);
  };
  return { problem, isSending, send, compareAgain, theirs };
}

function Review(props: Step & { back: (() => void) | undefined }) {
  const { change, base, back, discard } = props;
  const { key, reveal, text, action } = change;
  const lease = useLease(change, base);
  const { problem, isSending, send, compareAgain, theirs } = useWrite(props, lease.lease);
  const source = useResponse("value", change.source && { ...change.source, key, reveal });
  const [before, after] = [base.value, text === undefined ? source.response : draftValue(text)];
  const isReady = lease.isReady && (!change.source || after !== undefined);
  const merge = (): void => {
    if (theirs) compareAgain();
    back!();
  };
  useFocus(".stack > footer button", [isReady, isSending, theirs]);
  return (
    <div class="stack">
      <code>{key}</code>
      <div class="card">
        {isReady ? (
          <Diff before={before} after={after} />
        ) : (
          <Pending of={lease.isReady ? source : lease.fetched} />
        )}
      </div>
      {before?.format === "json" && after?.format === "text" && (
        <p class="notice warning">The old value is JSON, and the new one is not.</p>
      )}
      {before?.object && (
        <p class="notice warning">This bypasses the checks of the Kubernetes API server. Prefer kubectl.</p>
      )}
      {lease.text && <p class={change.source ? "notice warning" : "quiet"}>{lease.text}</p>}
      <p class="quiet">
        The change is applied only if the key{" "}
        {base.version ? `is still at revision ${count(base.version.revision)}` : "does not exist"}.
      </p>
      <Notice problem={problem} />
      {theirs && (
        <div class="card">
          <header>
            <h2>
              {theirs.version === null ? "The key was deleted meanwhile" : "What has changed meanwhile"}
            </h2>
          </header>
          <Diff before={before} after={theirs.value} />
        </div>
      )}
      <footer class="line">
        <Button press={back ? merge : discard}>{back ? "Back" : "Cancel"}</Button>
        {theirs ? (
          <Button press={compareAgain}>Compare again</Button>
        ) : (
          <Button
            kind={action === "delete" ? "primary critical" : "primary"}
            disabled={!isReady || isSending}
            press={send}
          >
            {VERBS[action]} the key
          </Button>
        )}
      </footer>
    </div>
  );
}

function draftValue(text: string): Value {
  const bytes = new Blob([text]).size;
  try {
    return { format: typeof JSON.parse(text) === "object" ? "json" : "text", text, bytes };
  } catch {
    return { format: "text", text, bytes };
  }
}
