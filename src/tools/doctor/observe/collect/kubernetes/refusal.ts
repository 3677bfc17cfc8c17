// Explains to the operator why an API server refused a request.
import type { Gap } from "../../../model/observation.ts";

export function refusal(what: string, code: number, message = ""): Gap {
  const why = message === "" ? `HTTP ${code}` : `HTTP ${code}, ${message}`;
  const advice = /initializing/.test(message) ? NO_CACHE : ADVICE[code];
  return { what, why, advice: advice ?? "run the doctor again when the API server is ready" };
}

/** The text of a Status object; "" for any other body. */
export function messageOf(body: string): string {
  const quoted = /"message": ?"((?:[^"\\]|\\.)*)"/.exec(body)?.[1] ?? "";
  return quoted.slice(0, MESSAGE_CHARACTERS_MAX).replaceAll('\\"', '"');
}

const MESSAGE_CHARACTERS_MAX = 600;
/** The API server also responds with 429 while its cache has no data. */
const NO_CACHE = "run the doctor again when the API server has read its objects from etcd";

const ADVICE: Readonly<Record<number, string>> = {
  401: "log in again: the token or certificate of the kubeconfig is expired or belongs to another cluster",
  403: "use a user that may read it: the cluster roles view and system:monitoring allow it",
  404: "this API server does not serve it",
  429: "run the doctor again later: the API server refuses requests because it has too many",
};
