// Recognizes Kubernetes objects and formats them like `kubectl get -o yaml`.
import { Document, isScalar, visit } from "yaml";
import { scalarValue } from "../../../config/yaml-scalar.ts";
import { parseExactly } from "../limited-json.ts";
import type { KubernetesObject } from "../page/api.ts";
import { decodeObject } from "./decode.ts";
import { Budget, DEPTH_MAX, TooLarge, type Tree } from "./tree.ts";
import { bytesOf, type WireFields, wireFields } from "./wire.ts";

/** Limits on decoded fields and on output lines. All browsers wait while an object is formatted. */
const FIELDS_MAX = 50_000;
const LINES_MAX = 50_000;
/** A lower limit for the envelope and the metadata, because a search decodes them for every value. */
const HEAD_FIELDS_MAX = 2000;
const LABELS_MAX = 100;
/** Strings whose blank edges would be lost to the eye, and the two that have a meaning only in YAML 1.1. */
const QUOTED = /^\s| \n|\n\n$|^(?:<<|=)$/;
/** Characters that a reader cannot see, or that YAML 1.1 takes for a line break. */
const INVISIBLE = /[^\n -~\p{L}\p{M}\p{N}\p{P}\p{S}]/gu;

/** runtime.Unknown, in which the API server wraps every object in protobuf. */
export type Envelope = { readonly apiVersion: string; readonly kind: string; readonly body: Buffer };

/** Undefined if the value is not in Kubernetes' protobuf format. */
export function envelopeOf(value: Buffer): Envelope | undefined {
  if (value.toString("latin1", 0, 4) !== "k8s\0") return undefined;
  const fields = headFields(value.subarray(4));
  const type = headFields(bytesOf(fields, 1));
  const kind = `${bytesOf(type, 2)}`;
  return kind === "" ? undefined : { apiVersion: `${bytesOf(type, 1)}`, kind, body: bytesOf(fields, 2) };
}

/** Reads no more than the metadata, so it also works for an object that is too large to show. */
export function protobufHead({ apiVersion, kind, body }: Envelope): KubernetesObject {
  const metadata = headFields(bytesOf(headFields(body), 1));
  const labels = (metadata?.get(11) ?? []).slice(0, LABELS_MAX).map((label) => {
    const pair = typeof label === "object" ? withinLimits(() => wireFields(label, new Budget(2))) : undefined;
    return `${bytesOf(pair, 1)}=${bytesOf(pair, 2)}`;
  });
  return { apiVersion, kind, name: `${bytesOf(metadata, 1)}`, namespace: `${bytesOf(metadata, 3)}`, labels };
}

export function jsonHead(json: unknown): KubernetesObject | undefined {
  const { apiVersion, kind, metadata } = Object(json);
  if (typeof apiVersion !== "string" || typeof kind !== "string") return undefined;
  const { name, namespace, labels } = Object(metadata);
  const text = (value: unknown): string => (typeof value === "string" ? value : "");
  const pairs = Object.entries(typeof labels === "object" ? Object(labels) : {}).slice(0, LABELS_MAX);
  return {
    apiVersion,
    kind,
    name: text(name),
    namespace: text(namespace),
    labels: pairs.map(([key, value]) => `${key}=${text(value)}`),
  };
}

/** Undefined if the object is damaged or beyond the limits. */
export function protobufYaml({ apiVersion, kind, body }: Envelope): string | undefined {
  const object = withinLimits(() => decodeObject(apiVersion, kind, body, new Budget(FIELDS_MAX)));
  return object && withinLimits(() => yamlText(object, new Budget(LINES_MAX)));
}

/** The JSON must have passed `countParts`. Returns undefined if it exceeds the limits. */
export function jsonYaml(text: string): string | undefined {
  return withinLimits(() => yamlText(parseExactly(text) as Tree, new Budget(LINES_MAX)));
}

/** Writes kubectl's layout, and quotes what YAML 1.1, which kubectl reads, would not take for a string. Throws TooLarge. */
export function yamlText(tree: Tree, budget: Budget): string {
  const options = { compat: "yaml-1.1", sortMapEntries: true, aliasDuplicateObjects: false };
  const document = new Document(tree, options);
  visit(document, (key, node, path) => {
    // The path has a mapping and a pair for each level.
    if (path.length > 2 * DEPTH_MAX) throw new TooLarge();
    if (key !== "key" && key !== "value") budget.spend(1);
    if (!isScalar(node) || typeof node.value !== "string") return;
    const breaks = node.value.split("\n").length - 1;
    const isAmbiguous = QUOTED.test(node.value) || scalarValue(node.value) !== node.value;
    if (breaks > budget.left / 2 || isAmbiguous || node.value.search(INVISIBLE) >= 0)
      node.type = "QUOTE_DOUBLE";
    else budget.spend(breaks);
  });
  return document
    .toString({ indentSeq: false, lineWidth: 0, doubleQuotedAsJSON: true, singleQuote: false })
    .replace(INVISIBLE, (character) => {
      const code = character.codePointAt(0)!.toString(16);
      return code.length > 4 ? `\\U${code.padStart(8, "0")}` : `\\u${code.padStart(4, "0")}`;
    });
}

function headFields(bytes: Buffer): WireFields | undefined {
  return withinLimits(() => wireFields(bytes, new Budget(HEAD_FIELDS_MAX)));
}

/** JSON that is nested too deeply for the stack also causes a RangeError. */
function withinLimits<T>(work: () => T): T | undefined {
  try {
    return work();
  } catch (error) {
    if (error instanceof RangeError) return undefined;
    throw error;
  }
}
