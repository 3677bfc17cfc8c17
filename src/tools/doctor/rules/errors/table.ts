// Finds the row of an error in all that a client has printed. It must never mistake a warning for the error, nor blame
// the client for a network error that the API server only quotes.

import { stripVTControlCharacters } from "node:util";
import { recordedWords, replaceWords, sh } from "../../../../base/shell.ts";
import { etcdctl } from "../../facts/cluster-facts.ts";
import type { Attempt } from "../../model/attempt.ts";
import type { Step } from "../../model/finding.ts";
import type { Observation } from "../../model/observation.ts";
import { CLIENT_ERRORS, LOCAL_ERRORS } from "./client-errors.ts";
import { ETCD_ERRORS, ETCDCTL_ERRORS } from "./etcd-errors.ts";
import { NETWORK_ERRORS, RESPONDER_ERRORS } from "./network-errors.ts";
import type { Captures, Cause, ErrorRow } from "./row.ts";
import { SERVER_ERRORS } from "./server-errors.ts";

const RESPONSES = [...RESPONDER_ERRORS, ...ETCD_ERRORS, ...SERVER_ERRORS];
/** The first match wins, so an error comes before those that it may quote. */
export const ERROR_ROWS: readonly ErrorRow[] = [
  ...LOCAL_ERRORS,
  ...ETCDCTL_ERRORS,
  ...RESPONSES,
  ...NETWORK_ERRORS,
  ...CLIENT_ERRORS,
];

/** Longer output is searched from its end, where clients print their error. */
const CHARACTERS_MAX = 64_000;
const QUOTE_CHARACTERS_MAX = 600;
const LOGGED = /^(?:[IWE]\d{4} |warning: |\{"level":)/i;
/** These log lines have the reason that the last line omits, such as a proxy's refusal or a failed TLS handshake. */
const REASON = /get current server API group list|retrying of unary invoker|^\{"level":"fatal"/;
const FROM_SERVER = /Error from server|Internal error occurred|failed calling webhook|denied the request/;
const ADDRESS =
  /(?:(?:Get|Post|Put|Patch|Delete) "https?:\/\/|connection to the server |etcd-endpoints:\/\/\w{1,20}\/)([\w[][\w.:[\]-]{0,260})/;
const CLUSTER_FLAGS =
  / --(?:kubeconfig|context)[= ](?:'[^']{0,999}'|\\'|[^\s'\\]){1,999}| '--(?:kubeconfig|context)=[^']{0,999}'(?= |$)/g;

export type KnownError = {
  readonly row: ErrorRow;
  /** With `dialed`, the host and port to which the client has connected, if the text names them. */
  readonly captures: Captures;
  /** The line that has selected the row, without the fields of its logger. */
  readonly line: string;
};

/** The row of an attempt's error, also if only the row was stored. */
export function knownErrorOf({ error = "", row: stored }: Attempt): KnownError | undefined {
  const row = stored && ERROR_ROWS.find(({ meaning }) => meaning === stored.meaning);
  return row ? { row, captures: stored.fields, line: error } : lookUpError(error);
}

export function lookUpError(output: string): KnownError | undefined {
  const lines = stripVTControlCharacters(output.slice(-CHARACTERS_MAX))
    .replace(/\\{1,7}"/g, '"')
    .split(/\n(?!See ')/)
    .map((line) => line.replaceAll("\n", ". ").trim());
  const printed = lines.filter((line) => !LOGGED.test(line));
  const logged = lines.filter((line) => LOGGED.test(line));
  const known = firstRow([...printed, logged.findLast((line) => REASON.test(line)) ?? ""].join("\n").trim());
  if (known !== undefined || printed.some((line) => /^error|^unable/i.test(line))) return known;
  // A controller prints its errors only as log lines.
  return firstRow(logged.reverse().join("\n"));
}

function firstRow(text: string): KnownError | undefined {
  for (const row of FROM_SERVER.test(text) ? RESPONSES : ERROR_ROWS) {
    const match = row.pattern.exec(text);
    if (match === null) continue;
    const line = text
      .slice(text.lastIndexOf("\n", match.index) + 1)
      .split("\n", 1)[0]!
      .replace(/^[IWEF]\d{4} [^\]]{1,80}\] |^\{.{1,999}"(?:error|msg)":"|,"stacktrace":.{0,9999}|"\}$/g, "");
    const half = QUOTE_CHARACTERS_MAX / 2;
    return {
      row,
      captures: { dialed: ADDRESS.exec(text)?.[1], ...match.groups },
      line: line.length > 2 * half ? `${line.slice(0, half)} … ${line.slice(-half)}` : line,
    };
  }
  return undefined;
}

/** Returns a row's measurement, and its cause if that is proven, with commands that reach the user's cluster. */
export function adviceFor(
  { row, captures }: Pick<KnownError, "row" | "captures">,
  observation: Observation,
): { measurement: Step; cause: Cause | undefined } {
  const { attempt, kubernetes, target } = observation;
  const kubectl =
    attempt?.command === undefined
      ? (kubernetes?.kubectl ?? "kubectl")
      : `kubectl${attempt.command.match(CLUSTER_FLAGS)?.join("") ?? ""}`;
  const withFlags = (step: Step): Step => {
    if (step.command === undefined) return step;
    const command = replaceWords(
      step.command,
      /(?<=^|[|;&] |\$\()kubectl(?= (?!--kubeconfig|--context))/g,
      () => recordedWords(kubectl),
    );
    if (target.endpoints.length === 0) return { ...step, command };
    return { ...step, command: replaceWords(command, /^etcdctl(?= \w)/g, () => etcdctl(observation, sh``)) };
  };
  const server = attempt?.program === "etcdctl" ? target.endpoints[0] : kubernetes?.server;
  const all = { ...captures, dialed: captures["dialed"] ?? server?.replace(/^\w+:\/\//, "").split("/")[0] };
  const cause = row.cause?.(all, observation);
  return {
    measurement: withFlags(row.measurement(all)),
    cause: cause && { ...cause, fix: cause.fix.map(withFlags) },
  };
}
