// Reads the status and the metrics of one endpoint. Never rejects: an unresponsive member is reported in the result.
import { errorText } from "../../../base/error-text.ts";
import { hexId } from "../../../core/cluster/ids.ts";
import type { StatusResponse } from "../../../wire/generated/etcdserverpb.ts";
import { keptSeries } from "../../doctor/facts/metrics-view.ts";
import type { MemberView } from "../../doctor/model/observation.ts";
import { alarmsIn, statusView } from "../../doctor/observe/collect/member-calls.ts";
import type { Source } from "./source.ts";

/** Other errors, such as a rejected certificate, show that the member is running. */
const SILENT = /ECONNREFUSED|UNREACH|ETIMEDOUT|ENOTFOUND|ENOENT|EAI_AGAIN|no response within/;
/** These counters make up half of the metrics page: there is one for each status that a method has never returned. */
const UNUSED_COUNTERS = /^(?:grpc_server_handled_total.* 0|#.*)\n/gm;

/** `started` is the time at which the request was sent. */
export function statusPart(response: StatusResponse, started: number) {
  return {
    id: hexId(response.header?.memberId ?? 0n),
    status: statusView(response, Math.round(performance.now() - started)),
    alarms: alarmsIn(response.errors),
  };
}

/** With `isPeek`, reads only the metrics, and does not reset the per-scrape values (see source.ts). */
export async function probe(source: Source, endpoint: string, isPeek: boolean): Promise<MemberView> {
  const started = performance.now();
  const errors = { status: "", metrics: "" };
  const note =
    (part: keyof typeof errors) =>
    (error: unknown): undefined => {
      errors[part] = errorText(error);
    };
  const [status, text] = await Promise.all([
    isPeek
      ? undefined
      : source.status(endpoint).then((response) => statusPart(response, started), note("status")),
    source.metrics(endpoint, isPeek).catch(note("metrics")),
  ]);
  const view = { endpoint, id: "", name: "", reachable: true, ...status };
  if (text === undefined) {
    const reachable = status !== undefined || !SILENT.test(errors.status + errors.metrics);
    return { ...view, reachable, error: reachable ? `No metrics: ${errors.metrics}` : errors.metrics };
  }
  const id = /^etcd_server_id\{server_id="([0-9a-f]+)"\} 1$/m.exec(text)?.[1] ?? view.id;
  if (view.id !== "" && id !== view.id)
    return { ...view, error: "The metrics at this URL belong to another member." };
  const last = keptSeries(text.replace(UNUSED_COUNTERS, ""));
  return { ...view, id, metrics: { first: last, last, seconds: 0 } };
}
