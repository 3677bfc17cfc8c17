// Loads and merges kubeconfig files. kubectl reads them if it is installed. Otherwise they are parsed here, and whatever
// kubectl would refuse is refused with its file and line. No message quotes a value, which may be a token.
import { statSync } from "node:fs";
import { dirname, resolve } from "node:path";
import { errorText } from "../../../../../base/error-text.ts";
import { parseYaml, yamlLineOf } from "../../../../../config/yaml-text.ts";
import { decodeYaml } from "../../../../../node/decode-text.ts";
import type { Writer } from "../../../../../node/host/file-trust.ts";
import { unlessRefused } from "../../../../../node/host/unless-refused.ts";
import { readFileOrOwnPipe } from "../../../../../node/read-text.ts";
import { asFields, asList, type Fields, textOf, valueAt } from "./fields.ts";
import { type FieldPath, odditiesIn } from "./kubeconfig-fields.ts";
import { type Kubectl, viewConfig } from "./kubectl.ts";

const KINDS = ["cluster", "user", "context"] as const;
type Kind = (typeof KINDS)[number];

export type Entry = {
  readonly fields: Fields;
  /** The directory to which its paths are relative. */
  readonly folder: string;
  /** The less privileged user who can change its file. */
  readonly writer?: Writer | undefined;
  /** The fields that the doctor does not know. */
  readonly unknown: readonly FieldPath[];
  /** The file and the line of a field, as `FILE:LINE`. */
  where(...path: FieldPath): string;
};
export type Merged = Readonly<Record<`${Kind}s`, Map<string, Entry>>> & { current: string };

export class KubeconfigError extends Error {
  readonly advice: string;
  constructor(message: string, advice = "fix the file: kubectl refuses it, too") {
    super(message);
    this.advice = advice;
  }
}

type File = { readonly path: string; readonly bytes: Buffer };

/** One diagnosis needs a kubeconfig in several places, but should start kubectl only once, and can read a pipe only once. */
const loaded = new Map<string, { readonly stamp: string; readonly merged: Promise<Merged> }>();

/** `paths` must exist. The first entry with a name counts. */
export function loadKubeconfig(
  paths: readonly string[],
  writer: Writer | undefined,
  kubectl: Kubectl | undefined,
): Promise<Merged> {
  const statuses = paths.map((path) => statSync(path));
  const key = JSON.stringify([paths, writer?.path, kubectl?.program]);
  const stamp = statuses
    .map((one) => (one.isFile() ? `${one.ino} ${one.size} ${one.ctimeMs}` : "pipe"))
    .join();
  if (loaded.get(key)?.stamp !== stamp)
    loaded.set(key, { stamp, merged: merge(paths, writer, stamp.includes("pipe") ? undefined : kubectl) });
  return loaded.get(key)!.merged;
}

async function merge(
  paths: readonly string[],
  writer: Writer | undefined,
  kubectl: Kubectl | undefined,
): Promise<Merged> {
  const merged: Merged = { clusters: new Map(), users: new Map(), contexts: new Map(), current: "" };
  for (const files of byFolder(paths)) {
    const view =
      kubectl &&
      (await viewConfig(
        kubectl,
        files.map(({ path }) => path),
      ));
    // The parser runs even if kubectl has refused a file, because its refusal names the line.
    const documents = typeof view === "object" ? [view] : files.map(parse);
    if (typeof view === "string")
      throw new KubeconfigError(
        `kubectl cannot load ${files.map(({ path }) => path).join(", ")}: ${view}`,
        "fix the file",
      );
    for (const document of documents) {
      merged.current ||= textOf(document, "current-context");
      const unknown = [...odditiesIn(document)].map(({ path }) => path);
      for (const kind of KINDS)
        asList(document, `${kind}s`).forEach((item, at) => {
          const [entries, name] = [merged[`${kind}s`], textOf(item, "name")];
          if (entries.has(name)) return;
          entries.set(name, {
            fields: asFields(valueAt(item, kind)),
            folder: dirname(files[0]!.path),
            writer,
            unknown: unknown.flatMap(([list, index, ...path]) =>
              list === `${kind}s` && index === at ? [path] : [],
            ),
            where: (...path) => locate(files, kind, name, path),
          });
        });
    }
  }
  return merged;
}

/** kubectl does not say which file an entry is from, so it gets only neighbours in one directory at a time. */
function byFolder(paths: readonly string[]): File[][] {
  const groups: File[][] = [];
  for (const given of paths) {
    const file = { path: resolve(given), bytes: readFileOrOwnPipe(given) };
    const last = groups.at(-1);
    if (last !== undefined && dirname(last[0]!.path) === dirname(file.path)) last.push(file);
    else groups.push([file]);
  }
  return groups;
}

function parse(file: File): unknown {
  let document: unknown;
  try {
    document = parseYaml(decodeYaml(file.bytes));
  } catch (error) {
    throw new KubeconfigError(`${file.path} is not valid YAML: ${errorText(error).replace(/^yaml: /, "")}`);
  }
  const refuse = (path: FieldPath, why: string): never => {
    throw new KubeconfigError(
      `${place(file, path)}: ${path.findLast((key) => typeof key === "string") ?? "a kubeconfig"} ${why}`,
    );
  };
  for (const { path, expected } of odditiesIn(document)) if (expected) refuse(path, `must be ${expected}`);
  for (const [field, value] of Object.entries({ kind: "Config", apiVersion: "v1" }))
    if (![value, ""].includes(textOf(document, field))) refuse([field], `must be ${value}`);
  for (const kind of KINDS) {
    const names = new Set<string>();
    asList(document, `${kind}s`).forEach((item, at) => {
      if (names.size === names.add(textOf(item, "name")).size)
        refuse([`${kind}s`, at, "name"], "is used twice");
    });
  }
  return document;
}

function locate(files: readonly File[], kind: Kind, name: string, path: FieldPath): string {
  for (const file of files) {
    const items = asList(
      unlessRefused(() => parseYaml(decodeYaml(file.bytes))),
      `${kind}s`,
    );
    const at = items.findIndex((item) => textOf(item, "name") === name);
    if (at >= 0) return place(file, [`${kind}s`, at, ...path]);
  }
  return files[0]!.path;
}

function place({ path, bytes }: File, field: FieldPath): string {
  return `${path}:${yamlLineOf(decodeYaml(bytes), field)}`;
}
