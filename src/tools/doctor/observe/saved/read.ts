// `--from`: reads archives, logs and metrics pages, which it tells apart by their content. Each archive is one machine.
// It must never add a fact of the machine on which it runs.

import { ExitError } from "../../../../cli/exit.ts";
import { ApiMetrics } from "../../facts/api-metrics.ts";
import { savedLogView, WINDOW_MILLIS } from "../../facts/logs/log-view.ts";
import { reportsOf } from "../../facts/logs/reports.ts";
import { keptSeries } from "../../facts/metrics-view.ts";
import { nodesOf } from "../../facts/node-facts.ts";
import { DoctorExit } from "../../model/exit.ts";
import {
  type Gap,
  type LogView,
  type MemberView,
  type MetricsView,
  OBSERVATION_FORMAT,
  type Observation,
  type Target,
} from "../../model/observation.ts";
import { withoutSecrets } from "../../model/secrets.ts";
import { SIGNATURES } from "../../model/signatures.ts";
import { parseArchive } from "../archive.ts";
import { eachFile, type SavedFile } from "./files.ts";
import { isLogOfEtcd, type PastedLog, pastedLogs } from "./pasted-log.ts";

type Page = {
  readonly name: string;
  readonly id: string;
  readonly isApi: boolean;
  readonly millis: number;
  readonly metrics: MetricsView;
};

const ADVICE =
  "--from takes logs and metrics pages of etcd or the API server, and files of cairn doctor collect";
const SERIES = /^[ \t]*(etcd|apiserver)_\w+(\{.*\})? [\d.e+-]+( \d+)?\s*$/m;
const LOG_CHARACTERS_MAX = 8 << 20;
/** A log of at most this many lines is a hand-picked excerpt, so all of its lines count, however far apart in time. */
const EXCERPT_LINES_MAX = 300;
/** A placeholder for the endpoint, which a saved file does not contain. */
const ENDPOINT = "CLIENT_URL";
const TARGET: Target = {
  kind: "etcd",
  foundBy: "--from",
  endpoints: [ENDPOINT],
  etcdctlFlags: [],
  supervisor: { kind: "unknown", logs: "" },
};

/** Rejects only if no file could be used. */
export async function readSaved(paths: readonly string[]): Promise<Observation[]> {
  const archives: Observation[] = [];
  const pages: Page[] = [];
  const logs: PastedLog[] = [];
  const gaps: Gap[] = [];
  const use = (file: SavedFile): void => {
    if (/^\s*\{\s*"(format|takenAt|target|members)"/.test(file.text)) archives.push(parseArchive(file.text));
    else {
      const isPage = SERIES.test(file.text);
      if (isPage) pages.push(pageOf(file));
      const found = logsOf(
        isPage ? { ...file, text: file.text.replace(/^[ \t]*(# |[a-z]+_\w+[{ ]).*/gm, "") } : file,
      );
      if (!isPage && found.length === 0)
        throw new Error("it is not a log or a metrics page of etcd or Kubernetes");
      logs.push(...found);
    }
  };
  await eachFile(paths, use, (what, why) =>
    gaps.push({ what, why, advice: ADVICE, isNeeded: paths.includes(what) || what.endsWith(".json.gz") }),
  );
  if (archives.length + pages.length + logs.length === 0) {
    const reasons = gaps.map(({ what, why }) => `cannot read ${what}: ${why}`);
    throw new ExitError(DoctorExit.CouldNotLook, [...reasons, ADVICE].join("\n"));
  }
  const machines = archives.length > 0 ? archives : [blank(pages.length > 0 ? pages : logs)];
  const homeOf = ({ name }: PastedLog): Observation =>
    machines.find((one) => nodesOf(one).some(({ memberName }) => memberName === safeName(name))) ??
    machines[0]!;
  return machines.map((machine) =>
    withoutSecrets({
      ...withLogs(
        withPages(machine, pages),
        logs.filter((log) => homeOf(log) === machine),
      ),
      gaps: [...gaps, ...machine.gaps],
    }),
  );
}

function blank(sources: readonly { readonly millis: number }[]): Observation {
  const takenAt = new Date(Math.max(...sources.map(({ millis }) => millis))).toISOString();
  const gap = {
    what: "the members as they are now",
    why: "only saved files were read",
    advice: "run cairn doctor on a member's node, or cairn doctor collect FILE on each",
  };
  return { format: OBSERVATION_FORMAT, takenAt, target: TARGET, members: [], gaps: [gap] };
}

/** Names go into printed commands, and the files are not trusted. */
function safeName(name: string): string {
  return name.replace(/[^\w.-]+/g, "_");
}

/** kubelet keeps the runs of one container as 0.log, 1.log and so on. */
function nameOf(path: string): string {
  return safeName(
    path
      .replace(/\/\w+\/\d+\.log[^/]*$/, "")
      .split("/")
      .slice(-2)
      .filter((part) => part !== ".")
      .join("-"),
  );
}

function logsOf({ path, text, savedAt }: SavedFile): PastedLog[] {
  const tail = text.slice(-LOG_CHARACTERS_MAX);
  const logs = pastedLogs(tail, nameOf(path), savedAt);
  if (isLogOfEtcd(tail)) return logs;
  return logs.filter((log) => hasFault(viewOf(log)));
}

function hasFault(log: LogView): boolean {
  return (
    reportsOf(log).length > 0 ||
    [log.endings, log.unknownError].some(Boolean) ||
    Object.keys(log.counts).some((id) => !SIGNATURES[id]!.report)
  );
}

/** The last minutes of a long log, unless they show nothing. */
function viewOf({ lines, millis }: PastedLog): LogView {
  const recent = lines.length > EXCERPT_LINES_MAX ? savedLogView(lines, millis - WINDOW_MILLIS) : undefined;
  return recent !== undefined && hasFault(recent) ? recent : savedLogView(lines, 0);
}

function withLogs(observation: Observation, logs: readonly PastedLog[]): Observation {
  if (logs.length === 0) return observation;
  const nodes = [...nodesOf(observation)];
  for (const name of new Set(logs.map((log) => log.name))) {
    const runs = logs.filter((log) => log.name === name).sort((a, b) => a.millis - b.millis);
    const log = viewOf({ ...runs.at(-1)!, lines: runs.flatMap(({ lines }) => lines) });
    const memberName = safeName(name);
    const at = nodes.findIndex((node) => node.memberName === memberName);
    if (at >= 0) nodes[at] = { log, ...nodes[at]! };
    else
      nodes.push({
        hostname: memberName,
        memberName,
        dataDirectory: "DATA_DIR",
        flags: {},
        certificates: [],
        log,
        isLogOnly: true,
      });
  }
  return { ...observation, node: nodes[0]!, otherNodes: nodes.slice(1) };
}

function pageOf({ path, text, savedAt }: SavedFile): Page {
  const lines = text.split("\n").map((line) => line.trim());
  const isApi = !lines.some((line) => /^etcd_(server|mvcc|disk|network|debugging)_/.test(line));
  const api = new ApiMetrics();
  if (isApi) lines.forEach(api.addLine);
  const last = isApi ? api.series : keptSeries(lines.join("\n"));
  // Go collects garbage at least every two minutes, which dates a page better than a copy's file time does.
  const collected = Number(/^\s?go_memstats_last_gc_time_seconds (\S+)/m.exec(text)?.[1]);
  const name = nameOf(path);
  const id = /etcd_server_id\{server_id="(\w+)"\} 1/.exec(text)?.[1] ?? name;
  const millis = Math.min(collected * 1000 || savedAt, savedAt);
  return { name, id, isApi, millis, metrics: { first: last, last, seconds: 0, isSaved: true } };
}

function withPages(observation: Observation, pages: readonly Page[]): Observation {
  const members: MemberView[] = [...observation.members];
  for (const { name, id, isApi, metrics } of pages.toSorted((a, b) => b.millis - a.millis)) {
    if (isApi) continue;
    const at = members.findIndex((member) => member.id === id);
    if (at < 0) members.push({ endpoint: ENDPOINT, name, id, reachable: true, metrics });
    else if (members[at]!.reachable) members[at] = { metrics, ...members[at]! };
  }
  const replicas = pages
    .filter(({ isApi }) => isApi)
    .map(({ metrics }) => ({ reached: true, http: {}, metrics }));
  return {
    ...(replicas.length === 0 ? {} : { kubernetes: { server: "API_SERVER", replicas } }),
    ...observation,
    members,
  };
}
