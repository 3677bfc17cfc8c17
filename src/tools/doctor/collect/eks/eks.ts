// Collects data about an EKS cluster from AWS's APIs: health, updates, limits, metrics and AWS's
// own events. Only reads, ends within the deadline, and never throws: a refused call becomes a gap that names
// the missing permission.
import { sh } from "../../../../base/shell.ts";

import type { ServiceName } from "../../facts/aws-services.ts";
import type { EksAnswers, EksCluster, EksUpdate } from "../../facts/eks-facts.ts";
import type { EksView, Gap } from "../../observation.ts";
import type { Deadline } from "../deadline.ts";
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
const PAGES_MAX = 10;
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

type Answers = { -readonly [Operation in keyof EksAnswers]: EksAnswers[Operation] };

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
    if (Object.keys(this.#answers).length === 0) return { gaps: this.#gaps };
    return {
      eks: { name, region: this.#reader.region, answers: this.#answers },
      gaps: this.#gaps,
    };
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
    const updates = await this.#details<EksUpdate>(
      ["eks", "DescribeUpdate", "details of updates"],
      ids,
      (updateId) => ({ name, updateId }),
      "update",
    );
    if (updates !== undefined)
      this.#answers.DescribeUpdate = updates.toSorted((a, b) =>
        (b.createdAt ?? "").localeCompare(a.createdAt ?? ""),
      );
  }

  async #versions(): Promise<void> {
    const { version } = this.#answers.DescribeCluster ?? {};
    const input = version === undefined ? {} : { clusterVersions: [version] };
    const question: Question = ["eks", "DescribeClusterVersions", "limits"];
    const versions = await this.#pages<NonNullable<EksAnswers["DescribeClusterVersions"]>[number]>(
      question,
      input,
      "clusterVersions",
    );
    if (versions !== undefined) this.#answers.DescribeClusterVersions = versions;
  }

  async #metrics(): Promise<void> {
    let operation: ReadOperation = "ListMetrics";
    try {
      this.#answers.GetMetricData = await readMetrics(this.#reader, this.#asked.name, (next) => {
        operation = next;
      });
    } catch (error) {
      this.#addGap(["cloudwatch", operation, "metrics in CloudWatch"], error);
    }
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
    let operation: ReadOperation = "StartQuery";
    try {
      this.#answers.GetQueryResults = await searchLogs(this.#reader, name, types, (next) => {
        operation = next;
      });
    } catch (error) {
      this.#addGap(["logs", operation, what], error);
    }
  }

  async #events(): Promise<void> {
    const filter = {
      services: ["EKS"],
      regions: [this.#reader.region, "global"],
      eventStatusCodes: ["open", "upcoming"],
    };
    const question: Question = ["health", "DescribeEvents", "AWS's own events"];
    const events = await this.#pages<NonNullable<EksAnswers["DescribeEvents"]>[number]>(
      question,
      { filter },
      "events",
    );
    if (events !== undefined) this.#answers.DescribeEvents = events;
  }

  async #support(): Promise<void> {
    const language = "en";
    const levels = await this.#one<Pick<EksAnswers, "DescribeSeverityLevels"> & { severityLevels?: [] }>(
      ["support", "DescribeSeverityLevels", "the severities of support cases"],
      { language },
    );
    if (levels === undefined) return;
    this.#answers.DescribeSeverityLevels = levels.severityLevels ?? [];
    const answer = await this.#one<{ services?: NonNullable<EksAnswers["DescribeServices"]> }>(
      ["support", "DescribeServices", "the categories of support cases"],
      { language },
    );
    if (answer === undefined) return;
    this.#answers.DescribeServices = (answer.services ?? []).filter(({ code = "", name = "" }) =>
      /\beks\b|elastic-kubernetes|Kubernetes/i.test(`${code} ${name}`),
    );
  }

  async #one<T>(question: Question, input: object): Promise<T | undefined> {
    const [service, operation] = question;
    try {
      return await this.#reader.ask<T>(service, operation, input);
    } catch (error) {
      this.#addGap(question, error);
      return undefined;
    }
  }

  /** Returns all pages of a list, or the pages before the first failure. */
  async #pages<T>(question: Question, input: object, field: string): Promise<readonly T[] | undefined> {
    const items: T[] = [];
    let nextToken: string | undefined;
    for (let page = 0; page < PAGES_MAX; page++) {
      const answer = await this.#one<Record<string, unknown> & { nextToken?: string }>(
        question,
        nextToken === undefined ? input : { ...input, nextToken },
      );
      if (answer === undefined) return page === 0 ? undefined : items;
      items.push(...((answer[field] as readonly T[] | undefined) ?? []));
      nextToken = answer.nextToken;
      if (nextToken === undefined) break;
    }
    return items;
  }

  /** Undefined if all calls failed. All failures together become one gap. */
  async #details<T>(
    question: Question,
    ids: readonly string[],
    inputOf: (id: string) => object,
    field: string,
  ): Promise<readonly T[] | undefined> {
    const half = DETAILS_MAX / 2;
    const chosen = ids.length > DETAILS_MAX ? [...ids.slice(0, half), ...ids.slice(-half)] : ids;
    const [service, operation] = question;
    const details: T[] = [];
    for (let at = 0; at < chosen.length; at += AT_ONCE) {
      const asked = chosen
        .slice(at, at + AT_ONCE)
        .map((id) => this.#reader.ask<Record<string, T>>(service, operation, inputOf(id)));
      const answers = await Promise.allSettled(asked);
      for (const answer of answers)
        if (answer.status === "fulfilled")
          details.push(...(answer.value[field] === undefined ? [] : [answer.value[field]]));
      const failed = answers.find((answer) => answer.status === "rejected");
      if (failed === undefined) continue;
      this.#addGap(question, failed.reason);
      return details.length === 0 ? undefined : details;
    }
    return details;
  }

  #addGap([service, operation, what]: Question, error: unknown): void {
    const { name: cluster, profile } = this.#asked;
    const { region } = this.#reader;
    this.#gaps.push(awsGap(what, error, { service, operation, cluster, region, profile }));
  }
}
