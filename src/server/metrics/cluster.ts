// Metrics whose labels change with the cluster: version, members and alarms.

import { alarmName } from "../../core/cluster/alarms.ts";
import { hexId } from "../../core/cluster/ids.ts";
import { shortVersion } from "../../core/cluster/versions.ts";
import { shownAlarms } from "../../member/health/problems.ts";
import type { Member } from "../../member/member.ts";
import { ETCD_METRICS } from "../../node/metrics/catalog.ts";
import { type Labels, labelList } from "../../node/metrics/format.ts";
import type { MetricDefinition, MetricsRegistry } from "../../node/metrics/registry.ts";

export function registerCluster(metrics: MetricsRegistry, member: Member): void {
  const { membership } = member.replica;
  remembered(metrics, "etcd_cluster_version", () => {
    const { version } = membership;
    return version === undefined ? [] : [{ cluster_version: shortVersion(version) }];
  });
  const local = hexId(member.replica.localId);
  // etcd counts this member too.
  const known = () => membership.members().map(({ id }) => ({ Local: local, Remote: hexId(id) }));
  remembered(metrics, "etcd_network_known_peers", known, () => false);
  remembered(
    metrics,
    "etcd_debugging_server_alarms",
    () =>
      shownAlarms(member.replica).map(({ memberId, alarm }) => ({
        server_id: hexId(memberId),
        alarm_type: alarmName(alarm),
      })),
    (labels) => membership.members().some(({ id }) => hexId(id) === labels["server_id"]),
  );
}

/**
 * Registers a gauge that is 1 for each label set that `current` returns. Label sets seen only in earlier scrapes are 0
 * while `isKept` returns true, and are then deleted.
 */
function remembered(
  metrics: MetricsRegistry,
  name: string,
  current: () => readonly Labels[],
  isKept: (labels: Labels) => boolean = () => true,
): void {
  let shown = new Map<string, Labels>();
  metrics.rendered(definitionOf(name), () => {
    const now = new Map(current().map((labels) => [labelList(labels), labels]));
    shown = new Map([...[...shown].filter(([, labels]) => isKept(labels)), ...now]);
    return [...shown.keys()]
      .sort()
      .map((labels) => `${name}{${labels}} ${now.has(labels) ? 1 : 0}\n`)
      .join("");
  });
}

function definitionOf(name: string): MetricDefinition {
  return ETCD_METRICS.find((one) => one.name === name) ?? { name, type: "gauge", help: "" };
}
