// Reads the state of `cairn backup run` from its --listen-metrics address. The cluster has no information about its
// backup, and the dashboard never gets the store's credentials or key. Never rejects: an unresponsive backup is
// reported in the result.
import { httpGet } from "../../../client/transport/http-get.ts";
import { parseMetrics } from "../../doctor/facts/metrics-view.ts";
import { baseOf } from "../../doctor/observe/collect/member-pages.ts";
import type { Backup, Figure } from "../page/api.ts";
import { PROBE_MILLIS } from "./source.ts";

const PROBLEMS_LENGTH_MAX = 4096;

export async function backupAt(url: string): Promise<Backup> {
  const base = baseOf(url, false).replace(/\/(metrics|health)$/, "");
  const [page, health] = await Promise.all([
    httpGet(`${base}/metrics`, PROBE_MILLIS),
    httpGet(`${base}/health`, PROBE_MILLIS),
  ]);
  const series = parseMetrics(page.ok ? page.body : "");
  const figure = (name: string): Figure => {
    const value = series[`cairn_backup_${name}`];
    return Number.isFinite(value) ? value! : null;
  };
  const age = (name: string): Figure => {
    const time = figure(`${name}_timestamp_seconds`);
    return time ? Math.max(0, Date.now() / 1000 - time) : null;
  };
  const figures = {
    revision: figure("recovery_point_revision") || null,
    lagSeconds: figure("recovery_point_age_seconds"),
    snapshotSeconds: age("last_full_snapshot"),
    verifiedSeconds: age("last_verified"),
  };
  if (!health.ok || figure("timeline") === null) {
    const why = !page.ok ? page.error : !health.ok ? health.error : "a different service is listening there";
    const problem = `The backup process is not responding at ${base.replace(/^([^/]*\/\/).*@/, "$1")}: ${why}. Check that cairn backup runs with this --listen-metrics.`;
    return { ...figures, state: "unreachable", problems: [problem] };
  }
  if (health.code === 200) return { ...figures, state: "healthy", problems: [] };
  const problems = health.body.slice(0, PROBLEMS_LENGTH_MAX).split("\n").filter(Boolean);
  return { ...figures, state: "failing", problems };
}
