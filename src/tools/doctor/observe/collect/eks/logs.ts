// Searches the control plane's logs in CloudWatch Logs Insights for the heaviest clients, refused requests and errors
// of etcd. AWS charges for every gigabyte that a search reads, so the time range is short, and the search runs only on
// request. Only counts are read, never a message or an object.
import { setTimeout as pause } from "node:timers/promises";
import type { EksLogs } from "../../../facts/eks-facts.ts";
import type { AwsReader } from "./aws-reader.ts";

export const LOG_MINUTES = 15;
const POLL_MILLIS = 500;
const ROWS_MAX = 10;

const AUDIT = `filter @logStream like /^kube-apiserver-audit-/ and stage = "ResponseComplete"`;
const API = "filter @logStream like /^kube-apiserver-/ and @logStream not like /^kube-apiserver-audit-/";
const TOP = `| limit ${ROWS_MAX}`;
const clock = (name: string, at: string): string =>
  `| parse ${name} /T(?<${at}Hour>\\d+):(?<${at}Minute>\\d+):(?<${at}Second>[\\d.]+)Z/`;
const seconds = (at: string): string => `${at}Hour * 3600 + ${at}Minute * 60 + ${at}Second`;

/** The searches, by the type of log that each needs. */
const SEARCHES = {
  clients: {
    log: "audit",
    query: [
      `${AUDIT} and verb != "watch"`,
      clock("requestReceivedTimestamp", "start"),
      clock("stageTimestamp", "end"),
      `| fields (${seconds("end")}) - (${seconds("start")}) as took`,
      "| filter took >= 0",
      "| stats sum(took) as seconds, count(*) as requests by userAgent, verb",
      "| sort seconds desc",
      TOP,
    ].join("\n"),
  },
  refused: {
    log: "audit",
    query: [
      `${AUDIT} and (responseStatus.code = 429 or responseStatus.code >= 500)`,
      "| stats count(*) as requests by responseStatus.code, userAgent, objectRef.resource",
      "| sort requests desc",
      TOP,
    ].join("\n"),
  },
  storage: {
    log: "api",
    query: [
      `${API} and @message like /etcdserver: /`,
      "| parse @message /etcdserver: (?<text>[a-zA-Z ,:-]+)/",
      "| stats count(*) as times by text",
      "| sort times desc",
      TOP,
    ].join("\n"),
  },
} as const;

type Row = readonly { readonly field?: string; readonly value?: string }[];
type Answer = { readonly status?: string; readonly results?: readonly Row[] };

/** `types`: the logs that the cluster writes. Rejects with AWS's error. */
export async function searchLogs(
  reader: AwsReader,
  cluster: string,
  types: readonly string[],
): Promise<EksLogs> {
  const end = Math.floor(Date.now() / 1000);
  const search = async (name: keyof typeof SEARCHES): Promise<readonly Record<string, string>[]> => {
    const { log, query } = SEARCHES[name];
    if (!types.includes(log)) return [];
    const { queryId } = await reader.ask<{ queryId?: string }>("logs", "StartQuery", {
      logGroupName: `/aws/eks/${cluster}/cluster`,
      startTime: end - LOG_MINUTES * 60,
      endTime: end,
      queryString: query,
    });
    return (await resultsOf(reader, queryId)).map((row) =>
      Object.fromEntries(row.map(({ field = "", value = "" }) => [field, value])),
    );
  };
  const [clients, refused, storage] = await Promise.all([
    search("clients"),
    search("refused"),
    search("storage"),
  ]);
  return {
    minutes: LOG_MINUTES,
    clients: clients.map(({ userAgent = "?", verb = "?", requests, seconds: took }) => ({
      client: `${userAgent} (${verb})`,
      verb,
      requests: Number(requests),
      seconds: Number(took),
    })),
    refused: refused.map((row) => ({
      client: `${row["userAgent"] ?? "?"} (${row["objectRef.resource"] ?? "?"})`,
      code: Number(row["responseStatus.code"]),
      requests: Number(row["requests"]),
    })),
    storage: storage.map(({ text = "?", times }) => ({ text: text.trim(), times: Number(times) })),
  };
}

async function resultsOf(reader: AwsReader, queryId: string | undefined): Promise<readonly Row[]> {
  for (;;) {
    const { status = "", results = [] } = await reader.ask<Answer>("logs", "GetQueryResults", { queryId });
    if (status === "Complete") return results;
    if (status !== "Scheduled" && status !== "Running")
      throw new Error(`the search ended as ${status || "unknown"}`);
    await pause(POLL_MILLIS);
  }
}
