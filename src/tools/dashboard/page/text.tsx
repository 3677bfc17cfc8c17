// Values and differences on the screen. Long ones are shown in parts, because a browser stalls on megabytes of text.
import { useContext, useMemo, useState } from "preact/hooks";
import type { Value } from "./api.ts";
import { Scope } from "./calls.ts";
import { diffLines } from "./diff.ts";
import { foldManagedFields, yamlOf } from "./fold.ts";
import { count, shownText } from "./format.ts";
import { Button } from "./parts.tsx";

const PART_CHARACTERS = 50_000;
const PART_LINES = 500;
const CONTEXT_LINES = 3;
const JSON_TOKENS = /((?<!\\)"[^"\\\n]*(?:\\.[^"\\\n]*)*":?)/;
const YAML_TOKENS = /((?=\w)(?<=^[ -]*)\S+:(?= |$)|(?<!\\)"[^"\\\n]*(?:\\.[^"\\\n]*)*":?)/m;

function Hidden() {
  return (
    <p class="empty">
      This is a Secret, or contains one.{" "}
      {useContext(Scope).forbidsSecrets
        ? "This dashboard is configured never to show its content."
        : "Its content stays on the server until you choose to show it."}
    </p>
  );
}

/** Returns the texts to show, and a toggle that expands `metadata.managedFields` if it is present. */
function useTexts(before: Value | undefined, after: Value | undefined) {
  const [isFolded, setFolded] = useState(true);
  const { parts, isYaml } = useMemo(() => {
    // Compare as YAML only if both sides have a YAML form. A draft is JSON, so it is compared as JSON.
    const isYaml = [before, after].every((value) => value === undefined || yamlOf(value) !== undefined);
    const partsOf = (value: Value | undefined) => {
      const whole = value === undefined ? "" : isYaml ? yamlOf(value)! : shownText(value);
      return { whole, ...(isYaml ? foldManagedFields(whole) : { folded: whole, managed: "" }) };
    };
    return { parts: [partsOf(before), partsOf(after)] as const, isYaml };
  }, [before, after]);
  const [first, second] = parts;
  const areChanged = before && after && first.managed !== second.managed;
  const toggle = first.managed + second.managed !== "" && (
    <footer class="line">
      <span class="quiet grow">
        {isFolded &&
          (areChanged ? "Managed fields have changed, but are hidden." : "Managed fields are hidden.")}
      </span>
      <Button shortcut="m" press={() => setFolded(!isFolded)}>
        {isFolded ? "Show" : "Hide"} managed fields
      </Button>
    </footer>
  );
  const texts = parts.map(({ whole, folded }) => (isFolded ? folded : whole)) as [string, string];
  return { texts, isYaml, toggle, areChanged };
}

export function Code({ value }: { value: Value }) {
  const [shown, setShown] = useState(PART_CHARACTERS);
  const {
    texts: [, text],
    isYaml,
    toggle,
  } = useTexts(undefined, value);
  const part = text.slice(0, shown);
  const tokens = isYaml
    ? part.split(YAML_TOKENS)
    : value.format === "json"
      ? part.split(JSON_TOKENS)
      : [part];
  if (value.format === "hidden") return <Hidden />;
  if (text === "") return <p class="empty">The value is empty.</p>;
  return (
    <>
      {value.object && value.format === "binary" && (
        <p class="notice warning">This object is damaged, or too large to decode. Read it with kubectl.</p>
      )}
      <pre class={`code ${isYaml ? "yaml" : value.format}`}>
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
      {toggle}
    </>
  );
}

/** A value is undefined if the key does not exist. */
export function Diff({ before, after }: { before: Value | undefined; after: Value | undefined }) {
  const [shown, setShown] = useState(PART_LINES);
  const { texts, toggle, areChanged } = useTexts(before, after);
  const lines = useMemo(() => {
    const all = diffLines(...texts);
    const isNear = (at: number): boolean =>
      all.slice(Math.max(0, at - CONTEXT_LINES), at + CONTEXT_LINES + 1).some(({ mark }) => mark !== " ");
    return all.flatMap((line, at) =>
      isNear(at) ? [line] : isNear(at - 1) || isNear(at + 1) ? [{ mark: " ", text: "⋯" }] : [],
    );
  }, texts);
  if (before?.format === "hidden" || after?.format === "hidden") return <Hidden />;
  const isSame = (before?.text ?? "") === (after?.text ?? "") && before?.base64 === after?.base64;
  if (lines.length === 0 && areChanged)
    return (
      <>
        <p class="empty">Only the managed fields differ.</p>
        {toggle}
      </>
    );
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
      {toggle}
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
