// Collects data about an EKS cluster from AWS's APIs: health, updates, limits, metrics and AWS's
// own events. Only reads, ends within the deadline, and never throws: a refused call becomes a gap that names
// the missing permission.
import { sh } from "../../../../base/shell.ts";

import type { ServiceName } from "../../facts/aws-services.ts";
import type { EksAnswers, EksCluster, EksUpdate } from "../../facts/eks-facts.ts";
import type { EksView, Gap } from "../../observation.ts";
import type { Deadline } from "../deadline.ts";
import { known } from "../known.ts";
import { awsCause, awsGap, PERMANENT_CAUSES } from "./aws-gap.ts";
import { type AwsOptions, AwsReader, type ReadOperation } from "./aws-reader.ts";
import { searchLogs } from "./logs.ts";
import { readMetrics } from "./metrics.ts";

export type EksAsked = AwsOptions & {
  readonly name: string;
  /** Search the control plane's logs, which costs money. */
  readonly logs?: boolean;
};
export type EksSeen = { readonly eks?: EksView; readonly gaps: readonly Gap[] };

/**
 * Details need one call each, and AWS throttles. Only the first and last entries of a list are read, because
 * its order is undefined.
 */
const DETAILS_MAX = 20;
const AT_ONCE = 5;

export async function collectEks(asked: EksAsked, deadline: Deadline): Promise<EksSeen> {
  const reader = new AwsReader(asked, deadline);
  try {
    return await new EksLook(asked, reader).run();
  } finally {
    // Not awaited, because a client may still hang at its login.
    void reader.close();
  }
}

type Answers = { -readonly [Operation in keyof EksAnswers]: EksAnswers[Operation] | undefined };

/** Service, operation, and a description of its data for the report. */
type Question = readonly [service: ServiceName, operation: ReadOperation, what: string];

class EksLook {
  readonly #asked: EksAsked;
  readonly #reader: AwsReader;
  readonly #gaps: Gap[] = [];
  readonly #answers: Answers = {};

  constructor(asked: EksAsked, reader: AwsReader) {
    this.#asked = asked;
    this.#reader = reader;
  }

  async run(): Promise<EksSeen> {
    const { name } = this.#asked;
    const isOpen = await this.#cluster();
    if (isOpen)
      await Promise.all([
        this.#updates(),
        this.#versions(),
        this.#metrics(),
        this.#events(),
        this.#support(),
        this.#logs(),
      ]);
    const answers = known<EksAnswers>(this.#answers);
    if (Object.keys(answers).length === 0) return { gaps: this.#gaps };
    return { eks: { name, region: this.#reader.region, answers }, gaps: this.#gaps };
  }

  /** Returns false if further calls are pointless. */
  async #cluster(): Promise<boolean> {
    const { name } = this.#asked;
    try {
      await this.#reader.findRegion();
      const { cluster } = await this.#reader.ask<{ cluster: EksCluster & Record<string, unknown> }>(
        "eks",
        "DescribeCluster",
        { name },
      );
      // Tags are free text and may contain secrets.
      const { tags: _, clientRequestToken: __, ...rest } = cluster;
      this.#answers.DescribeCluster = rest;
      return true;
    } catch (error) {
      this.#addGap(["eks", "DescribeCluster", `cluster ${name}`], error);
      return !PERMANENT_CAUSES.has(awsCause(error));
    }
  }

  async #updates(): Promise<void> {
    const { name } = this.#asked;
    const question: Question = ["eks", "ListUpdates", "updates of the cluster"];
    const ids = await this.#pages<string>(question, { name }, "updateIds");
    if (ids === undefined) return;
    const updates = await this.#details(ids);
    this.#answers.DescribeUpdate = updates?.sort((a, b) =>
      (b.createdAt ?? "").localeCompare(a.createdAt ?? ""),
    );
  }

  async #versions(): Promise<void> {
    const { version } = this.#answers.DescribeCluster ?? {};
    const input = version === undefined ? {} : { clusterVersions: [version] };
    const question: Question = ["eks", "DescribeClusterVersions", "limits"];
    this.#answers.DescribeClusterVersions = await this.#pages(question, input, "clusterVersions");
  }

  async #metrics(): Promise<void> {
    this.#answers.GetMetricData = await readMetrics(this.#reader, this.#asked.name).catch((error) =>
      this.#addGap(["cloudwatch", "ListMetrics", "metrics in CloudWatch"], error),
    );
  }

  async #logs(): Promise<void> {
    const { name, logs } = this.#asked;
    if (logs !== true) return;
    const what = "logs of the control plane";
    const kinds = this.#answers.DescribeCluster?.logging?.clusterLogging ?? [];
    const types = kinds.flatMap((one) => (one.enabled === true ? (one.types ?? []) : []));
    const missing = ["api", "audit"].filter((type) => !types.includes(type));
    if (missing.length > 0)
      this.#gaps.push({
        what: `${what}: ${missing.join(" and ")}`,
        why: "EKS does not write them for this cluster",
        advice: `switch them on: ${sh`aws eks update-cluster-config --name ${name} --region ${this.#reader.region}`} --logging '{"clusterLogging":[{"types":["api","audit"],"enabled":true}]}'`,
      });
    if (missing.length === 2) return;
    this.#answers.GetQueryResults = await searchLogs(this.#reader, name, types).catch((error) =>
      this.#addGap(["logs", "StartQuery", what], error),
    );
  }

  async #events(): Promise<void> {
    const filter = {
      services: ["EKS"],
      regions: [this.#reader.region, "global"],
      eventStatusCodes: ["open", "upcoming"],
    };
    const question: Question = ["health", "DescribeEvents", "AWS's own events"];
    this.#answers.DescribeEvents = await this.#pages(question, { filter }, "events");
  }

  async #support(): Promise<void> {
    const input = { language: "en" };
    const levels: Question = ["support", "DescribeSeverityLevels", "the severities of support cases"];
    this.#answers.DescribeSeverityLevels = await this.#pages(levels, input, "severityLevels");
    if (this.#answers.DescribeSeverityLevels === undefined) return;
    const categories: Question = ["support", "DescribeServices", "the categories of support cases"];
    const services: EksAnswers["DescribeServices"] = await this.#pages(categories, input, "services");
    this.#answers.DescribeServices = services?.filter(({ code = "", name = "" }) =>
      /\beks\b|elastic-kubernetes|Kubernetes/i.test(`${code} ${name}`),
    );
  }

  /** Returns all pages of a list, or the pages before the first failure. */
  async #pages<T>(question: Question, input: object, field: string): Promise<readonly T[] | undefined> {
    const [service, operation] = question;
    const pages: (readonly T[])[] = [];
    try {
      for await (const page of this.#reader.pages<T>(service, operation, input, field)) pages.push(page);
    } catch (error) {
      this.#addGap(question, error);
    }
    return pages.length === 0 ? undefined : pages.flat();
  }

  /** Undefined if all calls failed. All failures together become one gap. */
  async #details(ids: readonly string[]): Promise<EksUpdate[] | undefined> {
    const half = DETAILS_MAX / 2;
    const chosen = ids.length > DETAILS_MAX ? [...ids.slice(0, half), ...ids.slice(-half)] : ids;
    const describe = (updateId: string) =>
      this.#reader.ask<{ update?: EksUpdate }>("eks", "DescribeUpdate", { name: this.#asked.name, updateId });
    const details: EksUpdate[] = [];
    for (let at = 0; at < chosen.length; at += AT_ONCE) {
      const answers = await Promise.allSettled(chosen.slice(at, at + AT_ONCE).map(describe));
      for (const answer of answers)
        if (answer.status === "fulfilled" && answer.value.update) details.push(answer.value.update);
      const failed = answers.find((answer) => answer.status === "rejected");
      if (failed === undefined) continue;
      this.#addGap(["eks", "DescribeUpdate", "details of updates"], failed.reason);
      return details.length === 0 ? undefined : details;
    }
    return details;
  }

  #addGap([service, first, what]: Question, error: unknown): undefined {
    const operation = this.#reader.failures.get(error) ?? first;
    const { name: cluster, profile } = this.#asked;
    const { region } = this.#reader;
    this.#gaps.push(awsGap(what, error, { service, operation, cluster, region, profile }));
  }
}
