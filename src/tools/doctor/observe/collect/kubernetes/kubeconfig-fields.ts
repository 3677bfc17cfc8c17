// The fields of a kubeconfig and their types, from tools/clientcmd/api/v1/types.go of client-go v0.38.

export type FieldPath = readonly (string | number)[];
/** A field that is not in the table has no `expected`. */
export type Oddity = { readonly path: FieldPath; readonly expected?: string };

/** A list has the shape of its items. The key "*" stands for any key. */
type Shape =
  "text" | "base64" | "true or false" | "any" | readonly [Shape] | { readonly [key: string]: Shape };

const CLUSTER: Shape = {
  server: "text",
  "tls-server-name": "text",
  "insecure-skip-tls-verify": "true or false",
  "certificate-authority": "text",
  "certificate-authority-data": "base64",
  "proxy-url": "text",
  "disable-compression": "true or false",
  "min-connection-pool-size": "any",
  extensions: ["any"],
};
const USER: Shape = {
  "client-certificate": "text",
  "client-certificate-data": "base64",
  "client-key": "text",
  "client-key-data": "base64",
  token: "text",
  tokenFile: "text",
  as: "text",
  "as-uid": "text",
  "as-groups": ["text"],
  "as-user-extra": { "*": ["text"] },
  username: "text",
  password: "text",
  "auth-provider": { name: "text", config: { "*": "text" } },
  exec: {
    command: "text",
    args: ["text"],
    env: [{ name: "text", value: "text" }],
    apiVersion: "text",
    installHint: "text",
    provideClusterInfo: "true or false",
    interactiveMode: "text",
  },
  extensions: ["any"],
};
const CONFIG: Shape = {
  kind: "text",
  apiVersion: "text",
  preferences: { "*": "any" },
  clusters: [{ name: "text", cluster: CLUSTER }],
  users: [{ name: "text", user: USER }],
  contexts: [
    { name: "text", context: { cluster: "text", user: "text", namespace: "text", extensions: ["any"] } },
  ],
  "current-context": "text",
  extensions: ["any"],
};

/** Yields each value of the wrong type, and each unknown field. Null stands for an absent value. */
export function* odditiesIn(value: unknown, shape: Shape = CONFIG, path: FieldPath = []): Generator<Oddity> {
  if (value === null || value === undefined || shape === "any") return;
  if (typeof shape === "string") {
    if (!hasType(value, shape)) yield { path, expected: shape };
  } else if (isList(shape)) {
    if (!Array.isArray(value)) yield { path, expected: "a list" };
    else for (const [at, item] of value.entries()) yield* odditiesIn(item, shape[0], [...path, at]);
  } else if (typeof value !== "object" || Array.isArray(value)) yield { path, expected: "a map" };
  else
    for (const [key, item] of Object.entries(value)) {
      const inner = Object.hasOwn(shape, key) ? shape[key] : shape["*"];
      if (inner === undefined) yield { path: [...path, key] };
      else yield* odditiesIn(item, inner, [...path, key]);
    }
}

const isList = (shape: Shape): shape is readonly [Shape] => Array.isArray(shape);

function hasType(value: unknown, type: "text" | "base64" | "true or false"): boolean {
  if (typeof value !== "string") return typeof value === "boolean" && type === "true or false";
  if (type !== "base64") return type === "text";
  // Go skips line breaks, and demands the padding.
  const digits = value.replace(/[\r\n]/g, "");
  return digits.length % 4 === 0 && /^[A-Za-z0-9+/]*={0,2}$/.test(digits);
}
