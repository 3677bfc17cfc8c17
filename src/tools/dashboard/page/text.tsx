// Values and differences on the screen. Long ones are shown in parts, because a browser stalls on megabytes of text.
import { useMemo, useState } from "preact/hooks";
import type { Value } from "./api.ts";
import { diffLines } from "./diff.ts";
import { count, shownText } from "./format.ts";
import { Button } from "./parts.tsx";

const PART_CHARACTERS = 50_000;
const PART_LINES = 500;
const CONTEXT_LINES = 3;
const TOKENS = /("[^"\\\n]*(?:\\.[^"\\\n]*)*":?|^ *\w+:)/m;

export function Code({ value }: { value: Value }) {
  const [shown, setShown] = useState(PART_CHARACTERS);
  const text = useMemo(() => shownText(value), [value]);
  const part = text.slice(0, shown);
  const tokens = value.format === "json" || value.format === "protobuf" ? part.split(TOKENS) : [part];
  if (value.format === "hidden")
    return <p class="empty">This is a Secret. Its content stays on the server until you ask for it.</p>;
  if (text === "") return <p class="empty">The value is empty.</p>;
  return (
    <>
      <pre class={`code ${value.format}`}>
        {tokens.map((token, at) =>
          at % 2 === 0 ? (
            token
          ) : (
            <span key={at} class={token.endsWith(":") ? "field" : "string"}>
              {token}
            </span>
          ),
        )}
      </pre>
      <More left={text.length - shown} unit="characters" press={() => setShown(4 * shown)} />
    </>
  );
}

/** An absent value is that of a key that does not exist. */
export function Diff({ before, after }: { before: Value | undefined; after: Value | undefined }) {
  const [shown, setShown] = useState(PART_LINES);
  const lines = useMemo(() => {
    const all = diffLines(before ? shownText(before) : "", after ? shownText(after) : "");
    const isNear = (at: number): boolean =>
      all.slice(Math.max(0, at - CONTEXT_LINES), at + CONTEXT_LINES + 1).some(({ mark }) => mark !== " ");
    return all.flatMap((line, at) =>
      isNear(at) ? [line] : isNear(at - 1) || isNear(at + 1) ? [{ mark: " ", text: "⋯" }] : [],
    );
  }, [before, after]);
  if (before?.format === "hidden" || after?.format === "hidden")
    return <p class="empty">The content of this Secret is hidden.</p>;
  const isSame = (before?.text ?? "") === (after?.text ?? "") && before?.base64 === after?.base64;
  if (lines.length === 0)
    return (
      <p class="empty">
        {isSame
          ? "The content is the same."
          : "The values differ in spacing, or in bytes that are not shown."}
      </p>
    );
  return (
    <>
      <pre class="code diff">
        {lines.slice(0, shown).map(({ mark, text }, at) => {
          const Tag = mark === "+" ? "ins" : mark === "-" ? "del" : "span";
          const left = text.length - PART_CHARACTERS;
          return (
            <Tag key={at}>
              {mark} {text.slice(0, PART_CHARACTERS)}
              {left > 0 && ` … ${count(left)} more characters`}
            </Tag>
          );
        })}
      </pre>
      <More left={lines.length - shown} unit="lines" press={() => setShown(4 * shown)} />
    </>
  );
}

function More({ left, unit, press }: { left: number; unit: string; press(): void }) {
  if (left <= 0) return null;
  return (
    <footer class="line">
      <span class="quiet grow">
        {count(left)} more {unit}
      </span>
      <Button press={press}>Show more</Button>
    </footer>
  );
}
