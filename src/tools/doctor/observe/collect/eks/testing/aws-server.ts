// A test server that responds like AWS, in the wire format of the pinned clients: REST with JSON for EKS, and
// JSON to a single path with the operation in a header for the other services. Times are seconds since 1970.
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import { listenOnLoopback } from "../../../../../../node/testing/listen.ts";
import type { EksAnswers, EksLogs } from "../../../../facts/eks-facts.ts";

/** "hang" = never responds. */
export type Fault = { readonly code: number; readonly type: string; readonly message?: string } | "hang";

export type AwsServer = {
  readonly endpoint: string;
  /** Operations in the order of the calls. */
  readonly calls: readonly string[];
  close(): void;
};

const ROUTES: readonly (readonly [RegExp, string])[] = [
  [/^GET \/clusters$/, "ListClusters"],
  [/^GET \/clusters\/[^/]+$/, "DescribeCluster"],
  [/^GET \/clusters\/[^/]+\/updates$/, "ListUpdates"],
  [/^GET \/clusters\/[^/]+\/updates\/./, "DescribeUpdate"],
  [/^GET \/cluster-versions$/, "DescribeClusterVersions"],
  [/^GET \/(readyz|livez)$/, "readyz"],
];

const PAGE = 2;

export async function serveAws(
  answers: EksAnswers,
  faults: Readonly<Record<string, Fault>> = {},
): Promise<AwsServer> {
  const calls: string[] = [];
  let endpoint = "";
  const server = createServer((request, response) => {
    const { pathname, searchParams } = new URL(request.url!, "http://aws");
    const operation = operationOf(request, pathname);
    calls.push(operation);
    let body = "";
    request.on("data", (chunk) => {
      body += chunk;
    });
    request.on("end", () => {
      const fault = faults[operation];
      if (fault === "hang") return;
      if (fault !== undefined) return refuse(response, fault);
      const id = decodeURIComponent(pathname.split("/").at(-1)!);
      const input = body === "" ? {} : (JSON.parse(body) as Record<string, unknown>);
      const page = Number(searchParams.get("nextToken") ?? 0);
      const nth = calls.filter((call) => call === operation).length;
      const answer = answerOf(operation, answers, { id, page, input, endpoint, nth });
      response.setHeader("content-type", "application/json").end(JSON.stringify(answer, asSeconds));
    });
  });
  endpoint = `http://127.0.0.1:${await listenOnLoopback(server)}`;
  const close = (): void => {
    server.close();
    server.closeAllConnections();
  };
  return { endpoint, calls, close };
}

function operationOf({ method, headers }: IncomingMessage, path: string): string {
  const target = headers["x-amz-target"];
  if (typeof target === "string") return target.split(".")[1]!;
  return ROUTES.find(([route]) => route.test(`${method} ${path}`))?.[1] ?? `${method} ${path}`;
}

function refuse(response: ServerResponse, { code, type, message = type }: Exclude<Fault, "hang">): void {
  response.writeHead(code, { "content-type": "application/json", "x-amzn-errortype": type });
  response.end(JSON.stringify({ __type: type, message }));
}

type Ask = {
  readonly id: string;
  readonly page: number;
  readonly input: Readonly<Record<string, unknown>>;
  readonly endpoint: string;
  /** Counts the calls of this operation from 1. */
  readonly nth: number;
};

function answerOf(operation: string, answers: EksAnswers, ask: Ask): unknown {
  const { id, page, input, endpoint } = ask;
  const find = <T extends { readonly id?: string }>(list: readonly T[] = []): T | undefined =>
    list.find((one) => one.id === id);
  const updates = answers.DescribeUpdate ?? [];
  const next = (page + 1) * PAGE < updates.length ? { nextToken: String(page + 1) } : {};
  // Only a test of identity keeps an endpoint of its own, and never connects to it.
  const isRemote = answers.DescribeCluster?.endpoint?.includes("KEPT");
  switch (operation) {
    case "ListClusters":
      return { clusters: [answers.DescribeCluster?.name] };
    case "DescribeCluster":
      return {
        cluster: {
          ...answers.DescribeCluster,
          ...(!isRemote && { endpoint }),
          tags: { owner: "planted-secret" },
        },
      };
    case "ListUpdates":
      return { updateIds: updates.slice(page * PAGE, (page + 1) * PAGE).map((one) => one.id), ...next };
    case "DescribeUpdate":
      return { update: find(updates) };
    case "DescribeClusterVersions":
      return { clusterVersions: answers.DescribeClusterVersions };
    case "StartQuery":
      return { queryId: searchOf(String(input["queryString"])) };
    case "GetQueryResults":
      // The first two polls find the search still running.
      return ask.nth < 3
        ? { status: "Running", results: [] }
        : { status: "Complete", results: rowsOf(answers.GetQueryResults, String(input["queryId"])) };
    case "DescribeEvents":
      return { events: answers.DescribeEvents };
    case "DescribeAffectedEntities": {
      // The ARN of a test's event ends with its entity.
      const { eventArns } = input["filter"] as { readonly eventArns: readonly string[] };
      return { entities: eventArns.map((eventArn) => ({ eventArn, entityValue: eventArn.split(" ")[1] })) };
    }
    case "DescribeSeverityLevels":
      return { severityLevels: answers.DescribeSeverityLevels };
    case "DescribeServices":
      return {
        services: [{ code: "ec2", name: "EC2", categories: [] }, ...(answers.DescribeServices ?? [])],
      };
    default:
      return cloudWatch(operation, answers, input);
  }
}

function cloudWatch(operation: string, { GetMetricData = {} }: EksAnswers, input: Ask["input"]): unknown {
  const dimensions = (cluster: string): unknown => [{ Name: "ClusterName", Value: cluster }];
  if (operation === "ListMetrics")
    return {
      Metrics: Object.keys(GetMetricData).flatMap((MetricName) =>
        ["another", "shop"].map((name) => ({
          Namespace: "AWS/EKS",
          MetricName,
          Dimensions: dimensions(name),
        })),
      ),
    };
  if (operation !== "GetMetricData") return {};
  type Query = {
    readonly Id: string;
    readonly MetricStat: { readonly Metric: { readonly MetricName: string } };
  };
  return {
    MetricDataResults: (input["MetricDataQueries"] as readonly Query[]).map(({ Id, MetricStat }) => {
      const points = GetMetricData[MetricStat.Metric.MetricName] ?? [];
      return { Id, Timestamps: points.map(([time]) => time), Values: points.map(([, value]) => value) };
    }),
  };
}

function searchOf(query: string): string {
  if (query.includes("responseStatus.code")) return "refused";
  return query.includes("etcdserver") ? "storage" : "clients";
}

/** Every value of a row is text. */
function rowsOf(logs: EksLogs | undefined, search: string): unknown {
  const split = (client: string): readonly string[] => /^(.*) \((.*)\)$/.exec(client)!.slice(1);
  const rows: Readonly<Record<string, readonly Readonly<Record<string, unknown>>[]>> = {
    clients: (logs?.clients ?? []).map(({ client, requests, seconds }) => {
      const [userAgent, verb] = split(client);
      return { userAgent, verb, seconds, requests };
    }),
    refused: (logs?.refused ?? []).map(({ client, code, requests }) => {
      const [userAgent, resource] = split(client);
      return { "responseStatus.code": code, userAgent, "objectRef.resource": resource, requests };
    }),
    storage: logs?.storage ?? [],
  };
  return rows[search]!.map((row) =>
    Object.entries(row).map(([field, value]) => ({ field, value: String(value) })),
  );
}

function asSeconds(_: string, value: unknown): unknown {
  const isTime = typeof value === "string" && /^\d{4}-\d\d-\d\dT[\d:.]+Z$/.test(value);
  return isTime ? Date.parse(value) / 1000 : value;
}
