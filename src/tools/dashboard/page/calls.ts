// Calls to the server, and hooks that repeat them. A hidden page sends no requests. Tokens are stored per tab, because
// cookies would also be sent to every other port of the host.
import { createContext } from "preact";
import { useContext, useEffect, useMemo, useState } from "preact/hooks";
import type { FailureKind, Responses } from "./api.ts";

export type Problem = { kind: FailureKind; error: string };
export const Scope = createContext({
  cluster: "",
  writable: false,
  forbidsSecrets: false,
  needsLogin: () => {},
});
const LIVE_MILLIS = 5000;
const TIMEOUT_MILLIS = 30_000;
/** Slow calls are repeated less often. */
const REST_FACTOR = 30;

export const sessionKey = (cluster: string): string => `session:${cluster}`;

/** The returned function rejects with a Problem. */
export function useCall() {
  const { cluster, needsLogin } = useContext(Scope);
  return async <N extends keyof Responses>(
    name: N,
    query: object,
    signal?: AbortSignal,
  ): Promise<Responses[N]> => {
    const response = await fetch(`api/${name}`, {
      method: "POST",
      headers: { "content-type": "application/json", "x-cairn-token": sessionStorage.getItem("token") ?? "" },
      body: JSON.stringify({ ...query, cluster, session: sessionStorage.getItem(sessionKey(cluster)) }),
      signal: AbortSignal.any([AbortSignal.timeout(TIMEOUT_MILLIS), ...(signal ? [signal] : [])]),
    })
      .then((response) => response.json())
      .catch(() => ({
        kind: "unavailable",
        error: "The dashboard server is not responding. Check that it is running.",
      }));
    if (response.kind === "login") needsLogin();
    if ("error" in response) throw response;
    return response;
  };
}

async function visible(): Promise<void> {
  while (document.hidden)
    await new Promise((resolve) => document.addEventListener("visibilitychange", resolve, { once: true }));
}

/** State that is reset when `id` changes, so that one key's data never shows under another's name. */
function useStateOf<T extends object>(id: string, initial: T): [T, (change: Partial<T>) => void] {
  const state = useMemo(() => initial, [id]);
  const [, redraw] = useState({});
  return [state, (change) => redraw({ ...Object.assign(state, change) })];
}

/**
 * Fetches once, or repeatedly if `live`. The last response is kept while calls fail. Does nothing without a `query`.
 */
export function useResponse<N extends keyof Responses>(name: N, query: object | undefined, live = false) {
  const call = useCall();
  const id = name + JSON.stringify(query);
  const [round, setRound] = useState(0);
  const [state, update] = useStateOf<{ response?: Responses[N]; problem?: Problem | undefined }>(id, {});
  useEffect(() => {
    const stop = new AbortController();
    const ask = async (): Promise<void> => {
      await visible();
      if (stop.signal.aborted || query === undefined) return;
      const started = performance.now();
      const change = await call(name, query, stop.signal).then(
        (response) => ({ response, problem: undefined }),
        (problem: Problem) => ({ problem }),
      );
      if (stop.signal.aborted) return;
      update(change);
      const mayPass = change.problem?.kind === "unavailable" || change.problem?.kind === "busy";
      const rest =
        !mayPass && ["list", "leases", "lease"].includes(name)
          ? REST_FACTOR * (performance.now() - started)
          : 0;
      if (live || mayPass) setTimeout(() => void ask(), Math.max(LIVE_MILLIS, rest));
    };
    void ask();
    return () => stop.abort();
  }, [id, round]);
  return { ...state, refresh: () => setRound(round + 1) };
}

export type Progress = {
  state: "running" | "paused" | "done";
  scanned: number;
  remaining: number;
  revision: number;
  from: string;
  /** True if the scan continued at a newer revision after a compaction. */
  isMixed: boolean;
  problem: Problem | undefined;
};
export type Scan<T> = Progress & { result: T; toggle(): void };
export type Collector<T, Step> = { empty: T; add(result: T, step: Step): T; pauses?(result: T): boolean };

/** Runs a scan step by step. After a pause or an error, the scan resumes where it stopped. */
export function useScan<N extends "search" | "usage", T>(
  name: N,
  query: object,
  collector: Collector<T, Responses[N]>,
): Scan<T> {
  const call = useCall();
  const id = JSON.stringify(query);
  const [scan, update] = useStateOf<Progress & { result: T }>(id, {
    state: "running",
    scanned: 0,
    remaining: 0,
    revision: 0,
    from: "",
    isMixed: false,
    problem: undefined,
    result: collector.empty,
  });
  useEffect(() => {
    const stop = new AbortController();
    const run = async (): Promise<void> => {
      while (scan.state === "running") {
        await visible();
        const step = await call(
          name,
          {
            ...query,
            from: scan.from,
            ...(scan.revision > 0 || scan.isMixed ? { revision: scan.revision } : {}),
          },
          stop.signal,
        );
        if (stop.signal.aborted) return;
        const { next, remaining, revision } = step;
        const result = collector.add(scan.result, step);
        const state = next === null ? "done" : collector.pauses?.(result) ? "paused" : scan.state;
        update({
          result,
          state,
          remaining,
          revision,
          from: next ?? "",
          scanned: scan.scanned + step.scanned,
        });
      }
    };
    run().catch((problem: Problem) => stop.signal.aborted || update({ problem, state: "paused" }));
    return () => stop.abort();
  }, [id, scan.state]);
  const toggle = (): void => {
    if (scan.problem?.kind === "compacted") update({ revision: 0, isMixed: true });
    update({ state: scan.state === "running" ? "paused" : "running", problem: undefined });
  };
  return { ...scan, toggle };
}
