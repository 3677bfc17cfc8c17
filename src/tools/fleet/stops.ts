// Stops the members of several hosts at once, for a restore, and starts them again if that does not begin.
import { argv, type Words } from "../host/command.ts";
import { type Print, Refusal, type Step } from "../host/procedure/plan.ts";
import { apply, type Driver } from "./driver.ts";
import type { Answer } from "./host.ts";
import type { Node } from "./restore-hosts.ts";

/** What a stop with the flag TOGETHER adds to its result. `revision` is read after the stop. */
type Stopping = {
  readonly isLeader: boolean;
  readonly isRunning: boolean;
  readonly loginProblem: string;
  readonly revision: number;
};

export class Stops {
  /** The highest revision of a member that was stopped. */
  revision = 0;
  readonly #driver: Driver;
  readonly #restored: Node;
  readonly #plans = new Map<Node, Answer<Stopping>>();
  readonly #stopped: Node[] = [];

  constructor(driver: Driver, restored: Node) {
    this.#driver = driver;
    this.#restored = restored;
  }

  async plan(nodes: readonly Node[]): Promise<void> {
    await Promise.all(
      nodes.map(async (node) => this.#plans.set(node, await node.host.ask(this.#words(node)))),
    );
  }

  canStop(node: Node): boolean {
    return this.#plans.get(node)!.error === null;
  }

  isLeader(node: Node): boolean {
    return this.#plans.get(node)!.isLeader === true;
  }

  isRunning(node: Node): boolean {
    return this.#plans.get(node)!.isRunning !== false;
  }

  loginProblem(): string | undefined {
    const problem = this.#plans.get(this.#restored)!.loginProblem;
    return (
      problem &&
      `the cluster has authentication (${problem}), so the joins need --user with a user of the role root`
    );
  }

  /** Throws a Refusal if one of them must not be stopped. */
  steps(nodes: readonly Node[]): Step[] {
    const details = nodes.flatMap((node) =>
      node.host.require(this.#plans.get(node)!).plan.map((line) => `${node.name}: ${line}`),
    );
    const run: Step["run"] = async (report) => {
      // etcd's leader would wait for seconds to hand over to a member that is stopping too.
      await this.#all(
        nodes.filter((node) => !this.isLeader(node)),
        (node) => this.#stop(node, report),
      );
      await this.#all(
        nodes.filter((node) => this.isLeader(node)),
        (node) => this.#stop(node, report),
      );
    };
    const explained: Step["run"] = (report) =>
      run(report).catch((error: unknown) => {
        if (!(error instanceof Refusal)) throw error;
        const way =
          "If members stay stopped, the cluster may not serve. To give up the restore, run cairn member start --apply on their hosts";
        throw new Refusal(`${error.message}. ${way}`, ...error.next);
      });
    const text = `On ${nodes.map(({ name }) => name).join(", ")}: stop the member.`;
    return nodes.length === 0
      ? []
      : [{ text, details, changesNothing: true, run: explained, undo: (report) => this.undo(report) }];
  }

  /** Each start has its own checks, and refuses where it could form a second cluster. */
  async undo(report: Print): Promise<void> {
    for (const { host, name } of this.#stopped.splice(0)) {
      const { error } = await apply(
        this.#driver,
        host,
        argv`member start ${this.#driver.memberFlags}`,
        report,
      );
      report(error === null ? `${name} is started again.` : `${name} stays stopped: ${error}`);
    }
  }

  #words(node: Node): Words {
    const { acceptsLoss, memberFlags } = this.#driver;
    const consent = acceptsLoss && node !== this.#restored ? ["--accept-loss"] : [];
    return argv`member stop --accept-outage --together ${memberFlags} ${consent}`;
  }

  async #stop(node: Node, report: Print): Promise<void> {
    const answer = await apply<Stopping>(this.#driver, node.host, this.#words(node), report);
    if (answer.changed) this.#stopped.push(node);
    this.revision = Math.max(this.revision, node.host.require(answer).revision ?? 0);
  }

  /** Waits for all, so that none is still stopping when the others are started again. */
  async #all(nodes: readonly Node[], work: (node: Node) => Promise<void>): Promise<void> {
    for (const result of await Promise.allSettled(nodes.map(work)))
      if (result.status === "rejected") throw result.reason;
  }
}
