// The simulated cluster of a chaos test, with its users and clients. Unlike `startCairn`, it also connects clients of
// the service layer, and stops its time as soon as a background task has failed.
import assert from "node:assert/strict";
import { ClientLink } from "../../testkit/client-link.ts";
import { Clients } from "../../testkit/clients.ts";
import { Cluster } from "../../testkit/cluster.ts";
import { faultsOf } from "../../testkit/faults.ts";
import { planHosts } from "../../testkit/plan.ts";
import { enableAuthentication, jwtFlag, ROOT } from "../../testkit/testing/authentication.ts";
import type { Faults } from "../../testkit/types.ts";
import { PermissionType } from "../../wire/generated/authpb.ts";
import type { ClientClock } from "../clock.ts";
import type { Client } from "../index.ts";
import { ServiceClient } from "../services/service-client.ts";
import type { FailedAttempt } from "../transport/rpc.ts";

export const TOKEN_KINDS = ["none", "simple", "jwt"] as const;
export type TokenKind = (typeof TOKEN_KINDS)[number];
export const TOKEN_TTL_SECONDS = 3;

const USER = { username: "user", password: "user's password" } as const;
/** Far more simulated time than any timeout of the client, or an election. */
const WAIT_MILLIS_MAX = 60_000;
/** Heartbeats take most of the CPU time, so they are as rare as the default election timeout allows. */
const FLAGS = ["--heartbeat-interval=200", `--auth-token-ttl=${TOKEN_TTL_SECONDS}`];

export class ChaosCluster {
  readonly tokens: TokenKind;
  readonly cluster: Cluster;
  readonly clock: ClientClock;
  readonly faults: Faults;
  readonly #clients: Clients;
  readonly #services = new Map<ServiceClient, ClientLink>();
  readonly #failures: unknown[] = [];

  constructor(tokens: TokenKind) {
    this.tokens = tokens;
    const flags = tokens === "jwt" ? [...FLAGS, jwtFlag(TOKEN_TTL_SECONDS)] : FLAGS;
    this.cluster = new Cluster(planHosts({ members: 3, flags }, undefined), false);
    this.#clients = new Clients(this.cluster);
    this.clock = this.#clients.clock;
    this.faults = faultsOf(this.cluster, this.#clients);
  }

  async start(): Promise<void> {
    await this.cluster.start();
    if (this.tokens !== "none") await this.finish("adding the users", addUsers(this.#clients.create()));
  }

  root(): Client {
    return this.#clients.create(this.tokens === "none" ? {} : ROOT);
  }

  client(onFailedAttempt: (attempt: FailedAttempt) => void = () => {}): Client {
    return this.#clients.create({ ...this.#credentials, onFailedAttempt });
  }

  serviceClient(): ServiceClient {
    const link = new ClientLink(this.cluster);
    const endpoints = this.cluster.members.map(({ endpoint }) => endpoint);
    const client = new ServiceClient({ ...this.#credentials, endpoints, clock: this.clock, dial: link.dial });
    this.#services.set(client, link);
    return client;
  }

  linkOf(client: Client | ServiceClient): ClientLink {
    return client instanceof ServiceClient ? this.#services.get(client)! : this.#clients.linkOf(client);
  }

  heal(): void {
    this.faults.heal();
    for (const link of this.#services.values()) link.heal();
  }

  /** If the task rejects, so does the current or next wait. */
  background(task: Promise<unknown>): void {
    task.catch((error: unknown) => this.#failures.push(error));
  }

  /** Simulates `millis`, or less if the condition holds earlier. Returns whether it holds. */
  async pass(millis: number, holds = (): boolean => false): Promise<boolean> {
    const hasFailed = (): boolean => this.#failures.length > 0 || this.cluster.failure !== undefined;
    await this.cluster.timeline.run(millis, () => hasFailed() || holds());
    if (hasFailed()) throw this.cluster.failure ?? this.#failures[0];
    return holds();
  }

  async until(what: string, holds: () => boolean): Promise<void> {
    assert.ok(await this.pass(WAIT_MILLIS_MAX, holds), `${what} took more than a simulated minute`);
  }

  async finish<T>(what: string, work: Promise<T>): Promise<T> {
    let isDone = false;
    this.background(
      work.then(() => {
        isDone = true;
      }),
    );
    await this.until(what, () => isDone);
    return work;
  }

  async close(): Promise<void> {
    this.heal();
    for (const client of this.#services.keys()) client.close();
    await this.#clients.close();
    await this.cluster.close();
  }

  get #credentials(): Partial<typeof USER> {
    return this.tokens === "none" ? {} : USER;
  }
}

async function addUsers(client: Client): Promise<void> {
  const { auth } = client;
  const allKeys = { key: Uint8Array.of(0), rangeEnd: Uint8Array.of(0) };
  await auth.roleAdd("writer");
  await auth.roleGrantPermission("writer", { ...allKeys, permType: PermissionType.READWRITE });
  await auth.userAdd(USER.username, USER.password);
  await auth.userGrantRole(USER.username, "writer");
  await enableAuthentication(client);
}
