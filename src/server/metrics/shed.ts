// Counts the requests that are rejected under overload, by client and flow. A flow contains a key prefix, so its label is
// chosen at each scrape.
import { OTHER, type Shed } from "../../base/limits.ts";
import { labelList } from "../../node/metrics/format.ts";
import type { MetricsRegistry } from "../../node/metrics/registry.ts";
import { printableLabel } from "../../node/net/limit-reporter.ts";
import { HIDDEN, type PublicName } from "./key-labels.ts";

const NAME = "cairn_requests_shed_total";
const HELP = "Requests that were rejected under overload, by client and flow.";
/**
 * Clients choose the label values. The number of flows is limited per client, so that one client cannot use up all
 * series.
 */
const CLIENTS_MAX = 32;
const FLOWS_MAX = 8;

export class ShedCounts {
  readonly #clients = new Map<string, Map<string, number>>();

  add(shed: Shed): void {
    const clients = this.#clients;
    const client = clients.size < CLIENTS_MAX || clients.has(shed.client) ? shed.client : OTHER;
    const flows = clients.get(client) ?? new Map<string, number>();
    const flow = flows.size < FLOWS_MAX || flows.has(shed.flow) ? shed.flow : OTHER;
    clients.set(client, flows.set(flow, (flows.get(flow) ?? 0) + 1));
  }

  register(metrics: MetricsRegistry, publicName: PublicName): void {
    metrics.rendered({ name: NAME, type: "counter", help: HELP }, () => {
      const series = new Map<string, number>();
      for (const [client, flows] of this.#clients)
        for (const [flow, count] of flows) {
          const shown = publicFlow(flow, publicName);
          const labels = labelList({ client: printableLabel(client), flow: printableLabel(shown) });
          series.set(labels, (series.get(labels) ?? 0) + count);
        }
      return Array.from(series, ([labels, count]) => `${NAME}{${labels}} ${count}\n`)
        .sort()
        .join("");
    });
  }
}

/** A flow is an operation and a prefix without its last slash. Grants and revocations of leases have no key. */
function publicFlow(flow: string, publicName: PublicName): string {
  const [, operation, prefix] = /^(?!grant |revoke )(\w+) (.*)$/s.exec(flow) ?? [];
  return operation === undefined ? flow : `${operation} ${publicName(`${prefix}/`)?.slice(0, -1) ?? HIDDEN}`;
}
