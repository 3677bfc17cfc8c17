// Calls AWS through its official clients, or through the `aws` command if only that can log in. Only read operations
// can be called. Every call has a timeout, also if a credential helper or a login hangs.

import { httpsAgent } from "../../../../../client/transport/https-agent.ts";
import { installCommand, loadAwsPackage } from "../../../../../node/aws-package.ts";
import { readFileOrOwnPipe } from "../../../../../node/read-text.ts";
import { globalRegion, SERVICES, type ServiceName } from "../../../facts/aws-services.ts";
import type { Deadline } from "../deadline.ts";
import { ownClock } from "../own-delay.ts";
import type { AwsCommand, AwsLogin } from "./aws-login.ts";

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

/** A list has more entries than the doctor reads. */
export class CutList extends Error {}

const ATTEMPTS = 3;
const PAGES_MAX = 20;
/** The command prints these in seconds since 1970, or in local time. */
const TIME_FIELDS = /^(createdAt|startTime|Timestamps)$/;

/** Loads the clients that are installed. */
export async function loadClients(): Promise<void> {
  for (const { package: name } of Object.values(SERVICES)) await import(name).catch(() => undefined);
}

export class AwsReader {
  /** The operation that has thrown each error, so that a gap can name the missing permission. */
  readonly failures = new Map<unknown, ReadOperation>();
  readonly #login: AwsLogin;
  readonly #deadline: Deadline;
  readonly #open = new Map<ServiceName, Promise<{ readonly sdk: Sdk; readonly client: Client }>>();
  #region = "";

  constructor(login: AwsLogin, deadline: Deadline) {
    this.#login = login;
    this.#deadline = deadline;
    this.#region = login.region;
  }

  /** "" until a call or `findRegion` has determined it. */
  get region(): string {
    return this.#region;
  }

  /** Determines the region from the profile, if the login has none. Throws if there is none. */
  async findRegion(): Promise<void> {
    if (this.#region !== "") return;
    const { client } = await this.#service("eks");
    this.#region = await this.#inTime(client.config.region());
  }

  /** Returns the response as plain JSON, with times in ISO 8601. */
  async ask<T>(service: ServiceName, operation: ReadOperation, input: object): Promise<T> {
    const { command } = this.#login;
    try {
      return (await (command
        ? this.#run(command, service, operation, input)
        : this.#send(service, operation, input))) as T;
    } catch (error) {
      this.failures.set(error, operation);
      throw error;
    }
  }

  /** Yields `field` of each page of a list. Throws a CutList if pages remain. */
  async *pages<T>(service: ServiceName, operation: ReadOperation, input: object, field: string) {
    const token = service === "cloudwatch" ? "NextToken" : "nextToken";
    let answer: Record<string, unknown> = {};
    for (let page = 0; page === 0 || answer[token]; page++) {
      if (page === PAGES_MAX)
        throw new CutList(`only the first ${PAGES_MAX} pages of ${operation} were read`);
      answer = await this.ask(service, operation, { ...input, [token]: answer[token] });
      yield (answer[field] ?? []) as readonly T[];
    }
  }

  async close(): Promise<void> {
    for (const opened of await Promise.allSettled(this.#open.values()))
      if (opened.status === "fulfilled") opened.value.client.destroy();
  }

  async #send(service: ServiceName, operation: ReadOperation, input: object): Promise<unknown> {
    const { sdk, client } = await this.#inTime(this.#service(service));
    const abort = new AbortController();
    const sent = client.send(new sdk[`${operation}Command`]!(input), { abortSignal: abort.signal });
    const answer = await this.#inTime(sent).finally(() => abort.abort());
    return JSON.parse(JSON.stringify({ ...answer, $metadata: undefined }));
  }

  async #run(
    aws: AwsCommand,
    service: ServiceName,
    operation: ReadOperation,
    input: object,
  ): Promise<unknown> {
    const { endpoint } = this.#login;
    const output = await aws(
      [
        service,
        operation.replace(/\B[A-Z]/g, "-$&").toLowerCase(),
        // The command does not recognize this flag if its value follows an equals sign.
        ...["--cli-input-json", JSON.stringify(input)],
        `--region=${this.#regionOf(service)}`,
        ...["--output=json", "--no-paginate", ...(endpoint ? [`--endpoint-url=${endpoint}`] : [])],
      ],
      this.#deadline.left(),
    );
    const timeOf = (time: unknown): unknown =>
      Array.isArray(time)
        ? time.map(timeOf)
        : new Date(typeof time === "number" ? 1000 * time : `${time}`).toJSON();
    return JSON.parse(output || "{}", (name, value) => (TIME_FIELDS.test(name) ? timeOf(value) : value));
  }

  #regionOf(service: ServiceName): string {
    return SERVICES[service].isGlobal ? globalRegion(this.#region) : this.#region;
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
    const { profile, keys, endpoint } = this.#login;
    const region = this.#regionOf(name);
    const bundle = process.env["AWS_CA_BUNDLE"];
    const client = new sdk[service.client]!({
      maxAttempts: ATTEMPTS,
      // Without a logger, it prints a warning if there are keys in variables beside a profile.
      logger: { debug() {}, info() {}, warn() {}, error() {} },
      // The SDK reads neither HTTPS_PROXY nor AWS_CA_BUNDLE; the aws command reads both.
      requestHandler: { httpsAgent: httpsAgent(bundle ? { ca: readFileOrOwnPipe(bundle) } : {}, {}) },
      ...(region === "" ? {} : { region }),
      ...(profile === "" ? {} : { profile }),
      // The SDK adds fields to the object.
      ...(keys && { credentials: { ...keys } }),
      ...(endpoint === undefined ? {} : { endpoint }),
    }) as Client;
    return { sdk, client };
  }

  #inTime<T>(work: Promise<T>): Promise<T> {
    return ownClock.within(this.#deadline.left(), "no answer in time", work);
  }
}
