// The sources of load, summed over the members' request counts. The counts contain key and user names, so they are read
// with each viewer's permissions and never shared. Members without counts are listed, to show that the sum is partial.

import { Code } from "../../../base/errors.ts";
import type { Client } from "../../../client/client.ts";
import { RpcError } from "../../../client/errors.ts";
import { busiestRows, type LoadReport, type LoadRow, requestsOf } from "../../../wire/load.ts";
import { growthIn, loadViewOf } from "../../doctor/facts/load-facts.ts";
import type { LoadView } from "../../doctor/model/observation.ts";
import { keyText } from "../key-text.ts";
import { LOAD_ROWS, type Load, type MemberRow } from "../page/api.ts";
import { failureOf } from "./failure.ts";
import { PROBE_MILLIS } from "./source.ts";

type Reason = Load["missing"][number]["reason"];

export async function loadOf(
  viewer: Client,
  members: readonly MemberRow[],
): Promise<{ load: Load; busiest: LoadView }> {
  const read = async ({ endpoint, role }: MemberRow): Promise<LoadReport | Reason> =>
    role === "unreachable"
      ? "silent"
      : await viewer.maintenance.load({ endpoint, timeoutMillis: PROBE_MILLIS }).catch(reasonOf);
  const results = await Promise.all(members.map(read));
  const reports = results.filter((result) => typeof result !== "string");
  const prefixes = reports
    .flatMap((report) => report.prefixes)
    .map((row) => ({ ...row, name: keyText(Buffer.from(row.name, "latin1")) }));
  const callers = reports.flatMap((report) => report.callers);
  const sizes = (reports.find((report) => report.sizes)?.sizes ?? [])
    .slice(0, LOAD_ROWS)
    .map(({ prefix, bytes, keys }) => ({ name: keyText(Buffer.from(prefix, "latin1")), bytes, keys }));
  const missing = results.flatMap((reason, at) =>
    typeof reason === "string" ? [{ name: members[at]!.name, reason }] : [],
  );
  const growth = growthIn(reports, keyText);
  const grown = (growth?.prefixes ?? []).map(({ prefix, key, share }) => ({
    name: key || prefix,
    isKey: !!key,
    share,
  }));
  return {
    load: { prefixes: sharesOf(prefixes), callers: sharesOf(callers), sizes, grown, missing },
    busiest: { ...loadViewOf(prefixes, callers), growth },
  };
}

function sharesOf(rows: readonly LoadRow[]): Load["callers"] {
  return busiestRows(rows, LOAD_ROWS).map(({ name }) => {
    const share = (amount: (row: LoadRow) => number): number => {
      const sum = (some: readonly LoadRow[]): number => some.reduce((total, row) => total + amount(row), 0);
      return sum(rows.filter((row) => row.name === name)) / (sum(rows) || 1);
    };
    return {
      name,
      share: share(requestsOf),
      written: share(({ bytes }) => bytes),
      reads: share(({ reads }) => reads),
      lists: share(({ lists }) => lists),
    };
  });
}

function reasonOf(error: unknown): Reason {
  if (error instanceof RpcError && error.code === Code.Unimplemented) return "uncounted";
  return ["denied", "login"].includes(failureOf(error).kind) ? "denied" : "silent";
}
