// The node on which a `cairn member` command runs: node a of a cluster in memory. Its directory is real, but holds one
// small file in place of the data. Each run of a command is checked against what all commands promise.

import assert from "node:assert/strict";
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { clusterId, memberId } from "../../../base/brand.ts";
import { crc32c } from "../../../base/crc32c.ts";
import { RpcError } from "../../../client/errors.ts";
import type { ClusterMember } from "../../../core/cluster/membership.ts";
import { readJoinMarker } from "../../../member/membership/join-marker.ts";
import { nodeDisk } from "../../../node/disk.ts";
import { temporaryDirectory, writeFiles } from "../../../node/testing/temporary-directory.ts";
import type { SeededRandom } from "../../../sim/random.ts";
import { commandOn, type Words } from "../../host/command.ts";
import type { Candidate } from "../../host/copies/choice.ts";
import { describeDirectory } from "../../host/copies/copy.ts";
import type { CopySource, OpenCopy } from "../../host/copies/sources.ts";
import type { DirectoryFacts } from "../../host/data-directory/facts.ts";
import { DirectoryRefusal } from "../../host/data-directory/guards.ts";
import type { LocalMember } from "../../host/procedure/local-member.ts";
import { Refusal } from "../../host/procedure/plan.ts";
import type { Procedure } from "../../host/procedure/procedure.ts";
import { NO_RESULT, type Recorder, type Recording, type Result } from "../../host/procedure/result.ts";
import type { MemberSettings } from "../../host/settings/member-settings.ts";
import type { History } from "../../host/testing/history.ts";
import {
  CLUSTER_ID,
  clientUrlOf,
  MemoryCluster,
  type Node,
  peerUrlOf,
  runs,
  type State,
} from "./memory-cluster.ts";

const DATA = "member/data";
const ORIGINAL = "the data from before the command";

/** The local data, compared with the cluster's. A foreign member has other data, of another cluster. */
export type Data = "same" | "behind" | "ahead" | "forked" | "foreign" | "none";

export type Situation = {
  readonly own: State;
  readonly others: readonly State[];
  readonly data?: Data;
  readonly leads?: boolean;
};

export type Options = {
  readonly args?: readonly string[];
  readonly flags?: Readonly<Record<string, string | boolean>>;
  readonly isDryRun?: boolean;
  readonly acceptsLoss?: boolean;
  readonly gone?: readonly string[];
  readonly endpoints?: readonly string[];
};

export type Outcome = {
  /** Undefined if the command has succeeded. */
  readonly refusal: string | undefined;
  /** The changes to the cluster and the local member, separated by commas. */
  readonly actions: string;
  readonly text: string;
  readonly result: Result & Record<string, unknown>;
};

/** Three or five members, most of which are healthy. */
export function randomSituation(random: SeededRandom, ownStates: readonly State[]): Required<Situation> {
  const other = (): State =>
    random.once(4) ? random.pick<State>(["stopped", "off", "hidden", "stalled"]) : "up";
  const own = random.pick(ownStates);
  const data = random.pick<Data>(
    own === "up" ? ["same", "same", "forked"] : ["same", "behind", "ahead", "forked", "foreign", "none"],
  );
  return { own, data, others: Array.from({ length: random.pick([2, 2, 4]) }, other), leads: random.once(2) };
}

export class LocalNode {
  readonly cluster: MemoryCluster;
  readonly node: Node;
  readonly root = temporaryDirectory();
  readonly dataDirectory = join(this.root, "data");
  readonly settingsFile = join(this.root, "settings");
  settings: Partial<MemberSettings> = {};
  /** Replaces what an inspection would find. */
  facts: Partial<DirectoryFacts> = {};
  /** Changes the node at its next start, as a changed program does. */
  nextStart: Partial<Node> = {};
  /** What a search of the node finds. */
  backups: readonly Candidate[] = [];
  hasService = true;
  walDirectory = "";
  /** True once the member has been started on data that the serving cluster lacks, and no copy of it was kept. */
  #isOverwritten = false;
  readonly #storedMembers: readonly ClusterMember[];

  constructor({ own, others, data = "same", leads = false }: Situation) {
    this.cluster = new MemoryCluster([own, ...others]);
    this.node = this.cluster.nodes[0]!;
    const { cluster, node } = this;
    this.#storedMembers = [...cluster.members];
    if (leads) cluster.favourite = node;
    if (data !== "same" || own === "stopped")
      node.history = cluster.history.copy(data === "same" || data === "ahead" ? 4 : 3);
    if (["ahead", "forked", "foreign"].includes(data)) node.history!.write({ key: "only here", value: "" });
    if (data === "foreign") node.clusterId++;
    writeFiles(this.root, {
      settings: `own=${peerUrlOf(node.host)},${clientUrlOf(node.host)} other=http://${node.host}:9 ${peerUrlOf(`${node.host}1`)}`,
      ...(data !== "none" && { [`data/${DATA}`]: ORIGINAL }),
    });
  }

  /** The directories that have the data from before the first command. */
  get copies(): string[] {
    const names = existsSync(this.dataDirectory) ? readdirSync(this.dataDirectory) : [];
    return names.filter((name) => {
      const path = join(this.dataDirectory, name, "data");
      return existsSync(path) && readFileSync(path, "utf8") === ORIGINAL;
    });
  }

  async run(command: (procedure: Procedure) => Promise<void>, options: Options = {}): Promise<Outcome> {
    const { cluster } = this;
    const before = {
      actions: cluster.actions.length,
      copies: this.copies,
      settings: readFileSync(this.settingsFile),
    };
    const lines: string[] = [];
    let hasBegun = false;
    let refusal: string | undefined;
    const onStep = (): void => {
      hasBegun = true;
    };
    const result = { ...NO_RESULT };
    const record: Recorder = (fields) => void Object.assign(result, fields);
    await command({ ...this.#procedure(options), print: (line) => lines.push(line), record, onStep }).catch(
      (error: unknown) => {
        if (![Refusal, DirectoryRefusal, RpcError].some((kind) => error instanceof kind)) throw error;
        refusal = (error as Error).message;
      },
    );
    const actions = cluster.actions.slice(before.actions).join(", ");
    assert.ok(!(hasBegun && options.isDryRun), "a dry run has run a step");
    if (!hasBegun)
      assert.deepEqual(
        [actions, this.copies, readFileSync(this.settingsFile)],
        ["", before.copies, before.settings],
      );
    if (before.copies.includes("member")) assert.notDeepEqual(this.copies, [], "the data was deleted");
    assert.ok(!this.#isOverwritten, "a start has exposed the only copy of some writes to the leader");
    assert.ok(result.changed || actions === "", "the result hides a change");
    return { refusal, actions, text: lines.join("\n"), result };
  }

  #procedure({
    args = [],
    flags = {},
    isDryRun = false,
    acceptsLoss = false,
    gone = [],
    endpoints = [],
  }: Options) {
    const lookup = (name: string) => flags[name];
    const given = { lookup, changed: () => false, bool: (name: string) => lookup(name) === true };
    const texts = { string: (name: string) => lookup(name) ?? "", strings: () => [] };
    const number = (name: string) => Number(lookup(name) ?? 0);
    return {
      invocation: { args, flags: { ...given, ...texts, number } } as unknown as Recording,
      local: this.#local(),
      access: { options: {}, peerTls: undefined, timeoutMillis: 1000, network: this.cluster.network },
      ...{ applies: !isDryRun, acceptsLoss, gone, endpoints },
      again: (...more: readonly Words[]) => commandOn("a", ["again", ...more.flat()]),
      here: (words: Words) => commandOn("a", words),
      there: commandOn,
    };
  }

  get #configuredHost(): string {
    return /own=http:\/\/([\d.]+)/.exec(readFileSync(this.settingsFile, "utf8"))![1]!;
  }

  #local(): LocalMember & { readonly modelCopy: CopySource; readonly modelCopies: readonly Candidate[] } {
    const directories = { dataDirectory: this.dataDirectory, walDirectory: this.walDirectory };
    const host = this.#configuredHost;
    const initial = this.#storedMembers.map(({ name, peerUrls }) => `${name}=${peerUrls}`).join();
    const service = { description: "the model", stop: async () => this.#stop(), start: () => this.#start() };
    return {
      ...directories,
      ...{ name: "a", peerUrls: [peerUrlOf(host)], clientUrls: [clientUrlOf(host)] },
      settings: {
        ...{ ...directories, kind: "file", source: "the model", hostPath: (path) => path },
        flags: { name: "a", "initial-cluster": initial },
        file: { path: this.settingsFile, form: "environment" },
        ...this.settings,
      },
      service: this.hasService ? service : undefined,
      modelFacts: () => this.#facts(),
      modelCopies: this.backups,
      modelCopy: async () => this.#copy(),
    };
  }

  get #history(): History {
    return this.node.history ?? this.cluster.history;
  }

  #facts(): DirectoryFacts {
    const { node, dataDirectory } = this;
    const use = { state: runs(node) ? "in-use" : "free", pids: [] } as const;
    const outside = { dataDirectory, walDirectory: "", isLogMissing: false, owner: undefined, use };
    if (!existsSync(join(dataDirectory, DATA))) return { ...outside, condition: "empty" };
    return {
      ...{ ...outside, condition: "whole", format: node.server, clusterVersion: `3.${this.cluster.minor}.0` },
      ...{ clusterId: clusterId(node.clusterId), memberId: memberId(node.id), members: this.#storedMembers },
      revision: this.#history.revision,
      ...this.facts,
    };
  }

  #copy(): OpenCopy {
    const history = this.#history.copy();
    const stateFrom = async (revision: number) => {
      const keys = [...history.keysAt(revision)].map(
        ([key, kv]) => [key, { ...kv, checksum: crc32c(kv.value), hasLease: false }] as const,
      );
      return { revision, keys: new Map(keys) };
    };
    const copy = { ...describeDirectory(this.#facts()), authRevision: 1, hasAuth: false, leases: [] };
    return { copy, stateFrom };
  }

  #stop(): void {
    const { node, cluster } = this;
    if (!runs(node)) return;
    node.history = this.#history.copy();
    node.state = "stopped";
    cluster.record("stop");
  }

  async #start(): Promise<void> {
    const { node, cluster, dataDirectory } = this;
    if (runs(node)) return;
    if (!existsSync(join(dataDirectory, DATA))) {
      const marker = await readJoinMarker(nodeDisk(), dataDirectory);
      assert.equal(marker?.step, "ready", "a member without data would start an empty cluster");
      assert.deepEqual(
        marker.others,
        cluster.members.flatMap(({ id, peerUrls }) => (id === marker.newId ? [] : peerUrls)),
      );
      Object.assign(node, { id: marker.newId, clusterId: marker.clusterId, history: undefined });
      cluster.edit(node.id, { name: node.name, clientUrls: [clientUrlOf(node.host)] });
      assert.equal(
        readdirSync(this.walDirectory || join(dataDirectory, "member/wal")).length,
        1,
        "etcd needs a log",
      );
      writeFiles(dataDirectory, { [DATA]: "from the leader" });
      this.facts = {};
    }
    Object.assign(node, { state: "up", host: this.#configuredHost }, this.nextStart);
    assert.ok(node.minor >= cluster.minor, "an etcd that is older than its cluster exits");
    const isUnique = this.#history.keysAt(Infinity).has("only here");
    this.#isOverwritten ||= isUnique && !this.copies.some((name) => name !== "member");
    if (!isUnique && node.clusterId === CLUSTER_ID) node.history = undefined;
    cluster.record("start");
  }
}
