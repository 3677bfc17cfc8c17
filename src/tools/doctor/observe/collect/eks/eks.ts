// Collects data about an EKS cluster from AWS's APIs: health, updates, limits, metrics and AWS's
// own events. Only reads, ends within the deadline, and never throws: a refused call becomes a gap that names
// the missing permission.
import { sh } from "../../../../../base/shell.ts";

import type { ServiceName } from "../../../facts/aws-services.ts";
import type { AwsEvent, EksAnswers, EksUpdate } from "../../../facts/eks-facts.ts";
import type { EksView, Gap } from "../../../model/observation.ts";
import { known } from "../known.ts";
import type { EksAsked } from "../kubernetes/eks-cluster.ts";
import { awsGap, PERMANENT_CAUSES } from "./aws-gap.ts";
import { AwsReader, CutList, type ReadOperation } from "./aws-reader.ts";
import type { Identified } from "./identify.ts";
import { searchLogs } from "./logs.ts";
import { readMetrics } from "./metrics.ts";

export type EksSeen = { readonly eks?: EksView; readonly gaps: readonly Gap[] };

/** Each update needs its own call, and the list has no order, so any of them may be the newest. */
const UPDATES_MAX = 300;
const AT_ONCE = 5;
/** The limit of DescribeAffectedEntities. */
const EVENTS_PER_CALL = 10;

export async function collectEks(asked: EksAsked, identified: Identified): Promise<EksSeen> {
  const { login, deadline, cluster } = identified;
  // Metrics are found by the cluster's name alone, which proves nothing unless the operator has given it.
  const isOnlyName = asked.account === undefined && (asked.access === undefined || asked.isNamed);
  if (cluster === undefined && (PERMANENT_CAUSES.has(identified.cause) || !isOnlyName))
    return { gaps: [identified.gap] };
  const reader = new AwsReader(login, deadline);
  try {
    return await new EksLook({ ...asked, name: asked.name || cluster!.name! }, reader).run(identified);
  } finally {
    // Not awaited, because a client may still hang at its login.
    void reader.close();
  }
}

type Answers = { -readonly [Operation in keyof EksAnswers]: EksAnswers[Operation] | undefined };

/** Service, operation, and a description of its data for the report. */
type Question = readonly [service: ServiceName, operation: ReadOperation, what: string];

type Entity = { readonly eventArn?: string; readonly entityValue?: string; readonly statusCode?: string };

class EksLook {
  readonly #asked: EksAsked;
  readonly #reader: AwsReader;
  readonly #gaps: Gap[] = [];
  readonly #answers: Answers = {};

  constructor(asked: EksAsked, reader: AwsReader) {
    this.#asked = asked;
    this.#reader = reader;
  }

  async run(identified: Identified): Promise<EksSeen> {
    const { name, profile, env, command = [] } = this.#asked;
    this.#answers.DescribeCluster = identified.cluster;
    if (identified.cluster === undefined) this.#gaps.push(identified.gap);
    const { role } = identified.login;
    const login = role ? `the role ${role}` : command.length > 1 ? command[0] : undefined;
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
    const { region } = this.#reader;
    const chosen = profile || env?.["AWS_PROFILE"] || undefined;
    return { eks: known<EksView>({ name, region, profile: chosen, login, answers }), gaps: this.#gaps };
  }

  async #updates(): Promise<void> {
    const { name } = this.#asked;
    const question: Question = ["eks", "ListUpdates", "updates of the cluster"];
    const ids = await this.#pages<string>(question, { name }, "updateIds", "DescribeUpdate");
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
    const events = await this.#pages<AwsEvent>(question, { filter }, "events");
    const specific = (events ?? []).filter(({ eventScopeCode }) => eventScopeCode === "ACCOUNT_SPECIFIC");
    const foreign = new Set<AwsEvent>();
    for (let at = 0; at < specific.length; at += EVENTS_PER_CALL)
      for (const event of await this.#aboutOthers(specific.slice(at, at + EVENTS_PER_CALL)))
        foreign.add(event);
    this.#answers.DescribeEvents = events?.filter((event) => !foreign.has(event));
  }

  /** The events that are not known to concern this cluster or the whole account. */
  async #aboutOthers(events: readonly AwsEvent[]): Promise<AwsEvent[]> {
    const question: Question = ["health", "DescribeAffectedEntities", "which clusters AWS's events concern"];
    const filter = { eventArns: events.map(({ arn }) => arn) };
    const entities = (await this.#pages<Entity>(question, { filter }, "entities", "DescribeEvents")) ?? [];
    const isWhole = !this.#answers.Incomplete?.includes("DescribeEvents");
    const { name } = this.#asked;
    // An entity is an ARN, which for an add-on or a node group also contains the cluster's name, or a bare name.
    const isOurs = ({ entityValue: value = "", statusCode }: Entity): boolean =>
      statusCode !== "RESOLVED" &&
      (value === name ||
        /^(\d{12}|AWS_ACCOUNT|UNKNOWN)$/.test(value) ||
        /^arn:[^:]*:eks:[^/]*\/([^/]*)/.exec(value)?.[1] === name);
    return events.filter(({ arn }) => {
      const own = entities.filter(({ eventArn }) => eventArn === arn);
      return !own.some(isOurs) && !(isWhole && own.length === 0);
    });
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

  /** Returns all pages of a list, or the pages before the first failure, which leaves the response `of` incomplete. */
  async #pages<T>(
    question: Question,
    input: object,
    field: string,
    of: string = question[1],
  ): Promise<readonly T[] | undefined> {
    const [service, operation] = question;
    const pages: (readonly T[])[] = [];
    try {
      for await (const page of this.#reader.pages<T>(service, operation, input, field)) pages.push(page);
    } catch (error) {
      this.#addGap(question, error);
      if (pages.length > 0 || operation === "DescribeAffectedEntities") this.#markIncomplete(of);
    }
    return pages.length === 0 ? undefined : pages.flat();
  }

  /** Undefined if all calls failed. All failures together become one gap. */
  async #details(ids: readonly string[]): Promise<EksUpdate[] | undefined> {
    const question: Question = ["eks", "DescribeUpdate", "details of updates"];
    const chosen = ids.slice(0, UPDATES_MAX);
    const describe = (updateId: string) =>
      this.#reader.ask<{ update?: EksUpdate }>("eks", "DescribeUpdate", { name: this.#asked.name, updateId });
    const details: EksUpdate[] = [];
    for (let at = 0; at < chosen.length; at += AT_ONCE) {
      const answers = await Promise.allSettled(chosen.slice(at, at + AT_ONCE).map(describe));
      for (const answer of answers)
        if (answer.status === "fulfilled" && answer.value.update) details.push(answer.value.update);
      const failed = answers.find((answer) => answer.status === "rejected");
      if (failed === undefined) continue;
      this.#addGap(question, failed.reason);
      if (details.length === 0) return undefined;
      this.#markIncomplete("DescribeUpdate");
      return details;
    }
    if (ids.length > UPDATES_MAX) {
      this.#addGap(question, new CutList(`only ${UPDATES_MAX} of ${ids.length} updates were read`));
      this.#markIncomplete("DescribeUpdate");
    }
    return details;
  }

  #markIncomplete(operation: string): void {
    this.#answers.Incomplete = [...new Set([...(this.#answers.Incomplete ?? []), operation])];
  }

  #addGap([service, first, what]: Question, error: unknown): undefined {
    const operation = this.#reader.failures.get(error) ?? first;
    const { name: cluster, profile } = this.#asked;
    const { region } = this.#reader;
    this.#gaps.push(awsGap(what, error, { service, operation, cluster, region, profile }));
  }
}
