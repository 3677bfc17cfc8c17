// Decides what is wrong with a program on a request's path, and whether that is its own fault. An API server also exits
// when its datastore is down, and a static pod cannot run without the kubelet.

import { secondsText } from "../model/evidence.ts";
import type { Exit, Observation, ProcessView } from "../model/observation.ts";
import { daysLeft, daysText } from "./certificate-facts.ts";
import { isApiReached, localResponse } from "./route-facts.ts";

export type ProcessFault = {
  /** Follows the program's name: "exits at each start". */
  readonly says: string;
  /** The error in the words of the program, its supervisor or the kernel. */
  readonly quote?: string | undefined;
  readonly kind: Exit["kind"] | "settings" | "credentials" | "frozen" | "unresponsive";
  /** Where the quoted error points, if that is not the program itself. "unclear": it may be an effect of any fault. */
  readonly blames?: "datastore" | "membership" | "disk" | "unclear" | undefined;
};

const DATASTORE =
  /etcd|:23(79|80)\b|storage (factory|backend)|creating leases|context deadline exceeded|leader ?election lost|kine|sql|database|datastore|bootstrap (cluster )?data/i;
/** Errors about a flag or a file. They count as the program's own fault, even if the setting concerns the datastore. */
const SETTINGS =
  /unknown flag|not defined|invalid argument|must be specified|no such file|yaml: |newer than datastore/;
/** The warning with which an API server begins to shut down. */
const SHUTDOWN = /^Resetting endpoints for master service .* to \[/;
/** Without a valid client certificate, the kubelet looks for the kubeconfig with which it first joined, and exits. */
const NO_CREDENTIALS = /bootstrap (kubeconfig|client certificate)/;
const FULL_DISK = /no space left|disk is full|read-only file system/i;
/** A process that has run for longer than this has got past the error of its previous run. */
const STARTING_SECONDS = 90;

const EXITS: Readonly<Record<Exit["kind"], string>> = {
  error: "exits with an error",
  memory: "was killed by the kernel, because it ran out of memory (OOM)",
  killed: "was killed with SIGKILL, as happens when it runs out of memory (OOM) or does not stop in time",
  stopped: "was stopped",
  "not-started": "cannot be started",
  unknown: "has exited without an error",
};

export function faultOf(observation: Observation, process: ProcessView): ProcessFault | undefined {
  const { role, state, defects, exit, lastError, uptimeSeconds = 0 } = process;
  if (state === "frozen") return { kind: "frozen", says: "is suspended by a signal (SIGSTOP) or a debugger" };
  const direct = role === "apiserver" ? localResponse(observation) : undefined;
  const isServing = state === "running" && (direct === undefined || direct.state === "responds");
  // The program's own error describes an unusable file better than a defect does, and a duplicate may be harmless.
  const defect = defects.find(({ reason }) =>
    reason === "probe"
      ? exit?.kind !== "error" && exit?.kind !== "memory"
      : reason !== "manifest-twice" && !(exit && (reason === "volume" || reason === "certificate")),
  );
  const says = defect?.reason === "probe" ? "is stopped by the kubelet" : "cannot be started";
  if (defect !== undefined && (!isServing || defect.reason.startsWith("manifest")))
    return { kind: "settings", says, quote: defect.text };
  if (isServing) return undefined;
  const isLooping = uptimeSeconds < STARTING_SECONDS && exit?.kind !== "stopped" && exit?.kind !== "unknown";
  if (exit !== undefined && (state === "absent" || isLooping)) {
    const text = exit.after === undefined ? exit.text : `${exit.text}; just before that: ${exit.after}`;
    const quote = exit.kind === "stopped" ? undefined : text;
    if (role === "kubelet" && NO_CREDENTIALS.test(text)) {
      const { client } = process.certificates ?? {};
      const left = client === undefined ? 0 : daysLeft(observation, client);
      const expired = left < 0 ? `its client certificate ${client!.from} ${daysText(left)}` : text;
      return { kind: "credentials", says: "has no valid certificate and exits", quote: expired };
    }
    // The kubelet kills a pod whose health check fails, for example because etcd does. systemd has no such check.
    const mayBeEffect = exit.kind === "unknown" || (exit.kind === "killed" && process.unit === undefined);
    const blames =
      exit.kind === "error"
        ? blameOf(role, exit.text)
        : mayBeEffect
          ? (blameOf(role, lastError?.text) ?? "unclear")
          : undefined;
    return { kind: exit.kind, says: EXITS[exit.kind], quote, blames };
  }
  if (state === "absent")
    return { kind: "stopped", says: "is not running", blames: process.unit ? undefined : "unclear" };
  // A busy server that has served other requests is not reported for one late response.
  if (
    direct?.state === "silent" &&
    isApiReached(observation) &&
    !observation.route?.servers?.some(({ by }) => by === "node")
  )
    return undefined;
  if (direct?.state === "refuses" && SHUTDOWN.test(lastError?.text ?? ""))
    return {
      kind: "unresponsive",
      says: "is shutting down, as it does after its manifest has changed",
      blames: "unclear",
    };
  const logged = lastError?.text ?? process.startError;
  return {
    kind: "unresponsive",
    says: `has run for ${secondsText(uptimeSeconds)}, but does not serve`,
    quote: logged ?? direct?.error,
    blames: blameOf(role, logged) ?? "unclear",
  };
}

function blameOf(role: ProcessView["role"], text = ""): ProcessFault["blames"] {
  if (FULL_DISK.test(text)) return "disk";
  if (text.includes("not a member of the etcd cluster")) return "membership";
  return role === "apiserver" && DATASTORE.test(text) && !SETTINGS.test(text) ? "datastore" : undefined;
}

/** The first of the runtime and the kubelet that does not work. */
export function failedSupervisor(observation: Observation): ProcessView | undefined {
  return observation.processes?.find(
    (one) => (one.role === "runtime" || one.role === "kubelet") && faultOf(observation, one) !== undefined,
  );
}

/** True if this machine's member is down because k3s, which contains it, or its pod's supervisor has a fault of its own. */
export function isMemberHostDown(observation: Observation): boolean {
  const k3s = observation.processes?.find(({ name }) => name === "k3s");
  if (k3s === undefined || observation.node?.distribution !== "k3s")
    return failedSupervisor(observation) !== undefined;
  const fault = faultOf(observation, k3s);
  return fault !== undefined && fault.blames === undefined;
}
