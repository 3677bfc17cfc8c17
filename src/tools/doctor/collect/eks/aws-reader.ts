// Calls AWS through its official clients, with the same credentials and profiles as the `aws` command. Only
// read operations can be called. Every call has a timeout, also if a credential helper or a login hangs.

import { httpsAgent } from "../../../../client/transport/https-agent.ts";
import { installCommand, loadAwsPackage } from "../../../../node/aws-package.ts";
import { readFileOrOwnPipe } from "../../../../node/read-text.ts";
import { globalRegion, SERVICES, type ServiceName } from "../../facts/aws-services.ts";
import type { Deadline } from "../deadline.ts";
import { ownClock } from "../own-delay.ts";

export type AwsOptions = {
  /** "" = the region of the profile, or AWS_REGION. */
  readonly region: string;
  /** "" = AWS_PROFILE, or AWS's default credentials. */
  readonly profile: string;
  /** Replaces AWS's own endpoints. */
  readonly endpoint?: string;
};

/** StartQuery searches logs and changes nothing. */
export type ReadOperation = `${"Describe" | "List" | "Get"}${string}` | "StartQuery";

/** The part of AWS's clients that is used here. */
type Client = {
  readonly config: { readonly region: () => Promise<string> };
  send(command: object, options: { readonly abortSignal: AbortSignal }): Promise<object>;
  destroy(): void;
};
type Sdk = Readonly<Record<string, new (input: object) => object>>;

export class MissingSdk extends Error {
  readonly command: string;
  constructor(name: string) {
    super(`the package ${name} is not installed`);
    const packages = Object.values(SERVICES).map((service) => service.package);
    this.command = installCommand(packages);
  }
}

const ATTEMPTS = 3;
const PAGES_MAX = 20;

/** Loads the clients that are installed. */
export async function loadClients(): Promise<void> {
  for (const { package: name } of Object.values(SERVICES)) await import(name).catch(() => undefined);
}

export class AwsReader {
  /** The operation that has thrown each error, so that a gap can name the missing permission. */
  readonly failures = new Map<unknown, ReadOperation>();
  readonly #options: AwsOptions;
  readonly #deadline: Deadline;
  readonly #open = new Map<ServiceName, Promise<{ readonly sdk: Sdk; readonly client: Client }>>();
  #region = "";

  constructor(options: AwsOptions, deadline: Deadline) {
    this.#options = options;
    this.#deadline = deadline;
    this.#region = options.region;
  }

  /** "" until a call or `findRegion` has determined it. */
  get region(): string {
    return this.#region;
  }

  /** Determines the region from the options, the profile or the environment. Throws if there is none. */
  async findRegion(): Promise<void> {
    if (this.#region !== "") return;
    const { client } = await this.#service("eks");
    this.#region = await this.#inTime(client.config.region());
  }

  /** Returns the response as plain JSON, with times in ISO 8601. */
  async ask<T>(service: ServiceName, operation: ReadOperation, input: object): Promise<T> {
    const { sdk, client } = await this.#inTime(this.#service(service));
    const abort = new AbortController();
    const command = new sdk[`${operation}Command`]!(input);
    try {
      const answer = await this.#inTime(client.send(command, { abortSignal: abort.signal }));
      const { $metadata: _, ...fields } = answer as { readonly $metadata?: unknown };
      return JSON.parse(JSON.stringify(fields)) as T;
    } catch (error) {
      this.failures.set(error, operation);
      throw error;
    } finally {
      abort.abort();
    }
  }

  /** Yields `field` of each page of a list. */
  async *pages<T>(service: ServiceName, operation: ReadOperation, input: object, field: string) {
    const token = service === "cloudwatch" ? "NextToken" : "nextToken";
    let answer: Record<string, unknown> = {};
    for (let page = 0; page === 0 || (page < PAGES_MAX && answer[token] !== undefined); page++) {
      answer = await this.ask(service, operation, { ...input, [token]: answer[token] });
      yield (answer[field] ?? []) as readonly T[];
    }
  }

  async close(): Promise<void> {
    for (const opened of await Promise.allSettled(this.#open.values()))
      if (opened.status === "fulfilled") opened.value.client.destroy();
  }

  #service(name: ServiceName): Promise<{ readonly sdk: Sdk; readonly client: Client }> {
    const open = this.#open.get(name) ?? this.#load(name);
    this.#open.set(name, open);
    return open;
  }

  async #load(name: ServiceName): Promise<{ readonly sdk: Sdk; readonly client: Client }> {
    const service = SERVICES[name];
    const sdk = await loadAwsPackage<Sdk>(service.package);
    if (sdk === undefined) throw new MissingSdk(service.package);
    const { profile, endpoint } = this.#options;
    const region = service.isGlobal ? globalRegion(this.#region) : this.#region;
    const bundle = process.env["AWS_CA_BUNDLE"];
    const client = new sdk[service.client]!({
      maxAttempts: ATTEMPTS,
      // The SDK reads neither HTTPS_PROXY nor AWS_CA_BUNDLE; the aws command reads both.
      requestHandler: { httpsAgent: httpsAgent(bundle ? { ca: readFileOrOwnPipe(bundle) } : {}, {}) },
      ...(region === "" ? {} : { region }),
      ...(profile === "" ? {} : { profile }),
      ...(endpoint === undefined ? {} : { endpoint }),
    }) as Client;
    return { sdk, client };
  }

  #inTime<T>(work: Promise<T>): Promise<T> {
    return ownClock.within(this.#deadline.left(), "no answer in time", work);
  }
}
