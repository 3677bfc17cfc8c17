// Draws the life of one or three machines, up to an incident: what their operator did, and which copies of the data
// that has left. It writes no file. Its choices follow what operators do, and must never follow what the doctor can handle.
import { clusterId, memberId } from "../../../../../base/brand.ts";
import { newCluster } from "../../../../../member/membership/initial-cluster.ts";
import { restoredCluster } from "../../../../../member/membership/restored-cluster.ts";
import { nodeDigest } from "../../../../../node/digest.ts";
import type { SeededRandom } from "../../../../../sim/random.ts";
import { restoredIdentity } from "../../../../host/copies/origin.ts";
import {
  append,
  type Change,
  type Data,
  dataAt,
  endOf,
  keysOf,
  type Moment,
  NO_DATA,
  type Run,
  raised,
} from "./run.ts";
import { kubernetesWorkload, plainWorkload, type Workload } from "./workloads.ts";

export const DATA = "var/lib/etcd";
/** The operator names the second with --backup-dir. The others are usual places. */
export const PLACES = ["backup", "mnt/nfs", "var/lib/etcd-backup"] as const;

export type Damage =
  /** A snapshot was cut off, or has a wrong byte. All files of a directory are zeroed. */
  | "truncated"
  | "flipped"
  | "zeroed"
  /** One of the last puts is damaged in the log. */
  | "record"
  /** These are for etcd. "purged" is a zeroed database, whose WAL has lost its beginning. */
  | "no-wal"
  | "no-database"
  | "purged";

export type Copy = Moment & {
  readonly machine: number;
  /** Relative to the machine's root. */
  readonly path: string;
  /** A "database" is a copy of member/snap/db. A "directory" contains the folder `member`, and a "member" is one. */
  readonly form: "snapshot" | "gzip" | "database" | "directory" | "member";
  readonly fileMillis: number;
  /** `at` counts the requests before the damaged record, or those that were purged. In a snapshot, it picks a value. */
  readonly damage?: { readonly kind: Damage; readonly at: number };
};

export type Life = {
  readonly machines: readonly {
    readonly name: string;
    readonly peerUrl: string;
    readonly clientUrl: string;
  }[];
  readonly isKubernetes: boolean;
  readonly copies: readonly Copy[];
  /** The cluster that the operator last ran on purpose. */
  readonly last: Run;
  /** The members that run now, because they were started again without data. */
  readonly serving: Run | undefined;
  /** Whether any cluster was created or restored after the first, or another cluster's backup is here. */
  readonly hasOneCluster: boolean;
  /** Whether each file has the time at which its data was current. */
  readonly hasHonestTimes: boolean;
  /** When the operator runs the doctor. */
  readonly endMillis: number;
  readonly story: readonly string[];
};

const MINUTE = 60_000;
const HOUR = 60 * MINUTE;
const DAY = 24 * HOUR;
/** Every life ends before today, and after the first day that `cairn restore` takes for a right clock. */
const BEGIN_MILLIS = Date.UTC(2026, 0, 2);

export function drawLife(random: SeededRandom): Life {
  return new Biography(random).live();
}

class Biography {
  readonly #random: SeededRandom;
  readonly #machines: Life["machines"];
  readonly #isKubernetes: boolean;
  readonly #workload: Workload;
  readonly #server: Run["server"];
  /** etcd compacts only if it is told to, which kube-apiserver does. */
  readonly #compacts: boolean;
  /** The backup job has one habit, and a person has none. */
  readonly #job: { readonly place: string; readonly name: number; readonly isCompressed: boolean };
  readonly #story: string[] = [];
  #copies: Copy[] = [];
  #millis = BEGIN_MILLIS;
  #order = 0;
  #runs = 0;
  #hasHonestTimes = true;

  constructor(random: SeededRandom) {
    this.#random = random;
    // Nothing listens on these ports, so a command finds the other members stopped at once.
    this.#machines = (random.once(3) ? [1, 2, 3] : [1]).map((number) => ({
      name: `cp${number}`,
      peerUrl: `http://127.0.77.${number}:2`,
      clientUrl: `http://127.0.77.${number}:1`,
    }));
    this.#isKubernetes = random.once(2);
    const nodes = this.#machines.map(({ name }) => name);
    this.#workload = this.#isKubernetes ? kubernetesWorkload(random, nodes) : plainWorkload(random);
    this.#server = random.pick(["etcd", "cairn"] as const);
    this.#compacts = this.#isKubernetes || random.once(2);
    this.#job = { place: random.pick(PLACES), name: random.below(1000), isCompressed: random.once(12) };
  }

  live(): Life {
    const random = this.#random;
    let last = this.#create("own");
    for (let left = random.pick([0, 0, 0, 0, 1, 1, 1, 2]); ; left--) {
      for (let periods = random.between(1, 4); periods > 0; periods--) {
        this.#work(last, random.pick([HOUR, DAY, DAY, DAY, 7 * DAY, 20 * DAY]));
        this.#backUp(last);
      }
      // The first write after a backup makes the difference between it and the directory.
      if (!random.once(5)) this.#work(last, random.between(1, 20) * HOUR);
      if (left === 0) break;
      last = this.#replace(last);
    }
    const serving = this.#incident(last);
    if (random.once(4)) this.#handleOldCopy();
    if (random.once(15)) this.#addStranger();
    return {
      machines: this.#machines,
      isKubernetes: this.#isKubernetes,
      copies: this.#copies,
      last,
      serving,
      hasOneCluster: this.#runs === 1,
      hasHonestTimes: this.#hasHonestTimes,
      endMillis: this.#millis + 10 * MINUTE,
      story: this.#story,
    };
  }

  #tell(text: string): void {
    this.#story.push(`${new Date(this.#millis).toISOString().slice(0, 16)} ${text}`);
  }

  #begin(role: Run["role"], id: bigint, members: Run["members"], data: Data): Run {
    this.#runs++;
    return { role, server: this.#server, clusterId: id, members, requests: [], states: [data] };
  }

  /** The same flags give the same ids. */
  #fromFlags(role: Run["role"], data: Data, machines = this.#machines, token = "etcd-cluster"): Run {
    const urls = new Map(machines.map(({ name, peerUrl }) => [name, [peerUrl]]));
    const cluster = newCluster(urls, machines[0]!.name, token, nodeDigest().sha1);
    const members = machines.map(({ name, clientUrl }) => ({
      ...cluster.members.find((one) => one.name === name)!,
      clientUrls: [clientUrl],
    }));
    return this.#begin(role, cluster.clusterId, members, data);
  }

  #create(role: Run["role"], machines = this.#machines): Run {
    this.#tell(`a cluster is created (${role})`);
    const run = this.#fromFlags(role, NO_DATA, machines);
    this.#write(run, this.#workload.setUp(this.#millis));
    return run;
  }

  #write(run: Run, changes: readonly Change[]): void {
    for (const change of changes) append(run, change, ++this.#order);
  }

  #work(run: Run, millis: number): void {
    this.#millis += millis;
    const before = dataAt(endOf(run));
    const changes = this.#workload.period([...keysOf(before).keys()], this.#millis);
    this.#write(run, changes.splice(0, this.#random.between(1, changes.length)));
    // A period is longer than the history that is kept, so some of its own writes are compacted too.
    const compact = this.#random.between(before.revision + 1, dataAt(endOf(run)).revision);
    if (this.#compacts) append(run, { compact }, this.#order);
    this.#write(run, changes);
  }

  /** A file of the same name is overwritten. */
  #add(copy: Omit<Copy, "fileMillis">, verb: string, fileMillis = this.#millis): void {
    const { machine, path, form, damage } = copy;
    this.#copies = this.#copies.filter((one) => one.machine !== machine || one.path !== path);
    this.#copies.push({ ...copy, fileMillis });
    const state = `revision ${dataAt(copy).revision}${damage ? `, damage "${damage.kind}"` : ""}`;
    this.#tell(`${verb} ${this.#machines[machine]!.name}/${path} (${form}, ${state})`);
  }

  #anyMachine(): number {
    return this.#random.below(this.#machines.length);
  }

  #snapshotName(habit: number): string {
    const time = new Date(this.#millis).toISOString();
    const [day, stamp] = [time.slice(0, 10), time.slice(0, 16).replace(/\D/g, "")];
    const names = [
      ...[`snapshot-${stamp}.db`, `etcd-${day}.db`, `${day}/snapshot.db`, `etcd-snapshot-${stamp}`],
      ...[
        "snapshot.db",
        `nightly-${day}`,
        `${stamp}.bak`,
        `cluster/${day}/state.bin`,
        `before upgrade ${day}.snap`,
      ],
    ];
    return names[habit % names.length]!;
  }

  #backUp(run: Run): void {
    const random = this.#random;
    this.#millis += 1000;
    const moment = endOf(run);
    if (!random.once(5)) {
      const { place, name, isCompressed } = this.#job;
      const path = `${place}/${this.#snapshotName(name)}${isCompressed ? ".gz" : ""}`;
      const damage = random.once(20) && {
        kind: random.pick(["truncated", "flipped"] as const),
        at: this.#order,
      };
      const form = isCompressed ? "gzip" : "snapshot";
      this.#add({ ...moment, machine: 0, path, form, ...(damage && { damage }) }, "the job saves");
    }
    if (!random.once(4)) return;
    const machine = this.#anyMachine();
    const form = random.pick([
      "snapshot",
      "snapshot",
      "snapshot",
      "directory",
      "directory",
      "database",
    ] as const);
    if (form === "directory") this.#add({ ...moment, machine, ...this.#asidePlace(machine) }, "cp makes");
    else if (form === "snapshot" || run.server === "etcd") {
      const path = `${random.pick(PLACES)}/${form === "database" ? "db" : this.#snapshotName(random.below(1000))}`;
      this.#add({ ...moment, machine, path, form }, "a person saves");
    }
  }

  #asidePlace(machine: number): Pick<Copy, "path" | "form"> {
    const day = new Date(this.#millis).toISOString().slice(0, 10);
    const path = this.#random.pick([
      ...[`${DATA}.bak`, `${DATA}.bak`, `${DATA}-old`, `${DATA}_${day}`, "var/lib/old-etcd"],
      ...[`${DATA}/member.bak`, `${DATA}/old`, `${PLACES[0]}/data-${day}`, `${PLACES[2]}/member-${day}`],
    ]);
    const isTaken = this.#copies.some((one) => one.machine === machine && one.path === path);
    const form = /\/(member[^/]*|old)$/.test(path) ? "member" : "directory";
    return { path: isTaken ? `${path}.${this.#story.length}` : path, form };
  }

  #damaged(moment: Moment): Moment & Pick<Copy, "damage"> {
    const { run, count } = moment;
    const ofEtcd = run.server === "etcd" ? (["no-wal", "no-database", "purged"] as const) : [];
    const kind = this.#random.pick(["zeroed", "record", "record", ...ofEtcd] as const);
    const puts = run.requests.slice(0, count).flatMap((request, at) => ("value" in request ? at : []));
    if (puts.length < 2) return { ...moment, damage: { kind: "zeroed", at: 0 } };
    const at =
      kind === "record" ? this.#random.pick(puts.slice(1).slice(-8)) : this.#random.between(1, count - 1);
    return { ...moment, damage: { kind, at } };
  }

  /** Takes the directory of a stopped member out of use, as a person does. */
  #clear(moment: Moment, machine: number): void {
    if (this.#random.once(2)) this.#tell(`the data of ${this.#machines[machine]!.name} is deleted`);
    else {
      const data = this.#random.once(5) ? this.#damaged(moment) : moment;
      this.#add({ ...data, machine, ...this.#asidePlace(machine) }, "mv makes");
    }
  }

  /** Ends a run on purpose, and begins the next. */
  #replace(old: Run): Run {
    const random = this.#random;
    const end = endOf(old);
    const snapshots = this.#copies.filter(({ form, damage }) => form === "snapshot" && !damage);
    const source = random.once(3) && snapshots.length > 0 ? random.pick(snapshots) : snapshots.at(-1);
    const way = random.pick(
      source ? ["create", "create", "etcdutl", "etcdutl", "cairn"] : ["create", "create", "cairn"],
    );
    if (way === "cairn") return this.#restoreWithCairn(end, source && !random.once(4) ? source : end);
    for (const machine of this.#machines.keys()) this.#clear(end, machine);
    this.#millis += 10 * MINUTE;
    if (way === "create") return this.#create("own");
    // A single member runs on with the peer URL that etcdutl has stored by default.
    const isDefault = this.#machines.length === 1 && random.once(2);
    const machines = isDefault
      ? [{ ...this.#machines[0]!, peerUrl: "http://localhost:2380" }]
      : this.#machines;
    this.#tell(`etcdutl restores ${source!.path}${isDefault ? " with its default peer URL" : ""}`);
    const token = !isDefault && random.once(3) ? `restored-${this.#runs}` : undefined;
    return this.#fromFlags("own", dataAt(source!), machines, token);
  }

  /** The first machine is restored, and the others join it. All keep their old data. */
  #restoreWithCairn(end: Moment, source: Moment): Run {
    const stamp = new Date(this.#millis).toISOString().slice(0, 19).replaceAll(":", "");
    for (const machine of this.#machines.keys()) {
      const path = `${DATA}/member.${machine === 0 ? "before-restore" : "healed"}-${stamp}Z`;
      this.#add({ ...end, machine, path, form: "member" }, "a repair sets aside");
    }
    this.#millis += 10 * MINUTE;
    const data = dataAt(source);
    this.#tell(`cairn restores revision ${data.revision}`);
    const origin = { clusterId: source === end ? end.run.clusterId : undefined, revision: data.revision };
    const identity = restoredIdentity(origin, dataAt(end).revision, this.#millis);
    const members = this.#machines.map(({ name, peerUrl, clientUrl }, at) => {
      const member = { name, peerUrls: [peerUrl], clientUrls: [clientUrl], isLearner: false };
      const { localId } = restoredCluster(
        member,
        clusterId(identity.clusterId),
        nodeDigest(),
        source.run.members,
      );
      const drawn = memberId(Buffer.from(this.#random.bytes(8)).readBigUInt64BE());
      return { ...member, id: at === 0 ? localId : drawn };
    });
    return this.#begin("own", identity.clusterId, members, raised(data, identity.revision));
  }

  /** Takes the data of at least one member away. Returns the members that run afterwards. */
  #incident(run: Run): Run | undefined {
    const random = this.#random;
    const end = endOf(run);
    const first = this.#anyMachine();
    // A majority has every acknowledged write, so only one member can lag.
    const lagging = this.#machines.length > 1 && random.once(3) ? this.#anyMachine() : -1;
    const isEverywhere = random.once(2);
    for (const machine of this.#machines.keys()) {
      const moment =
        machine === lagging ? { run, count: Math.max(1, end.count - random.between(1, 4)) } : end;
      const place = { machine, path: DATA, form: "directory" } as const;
      if (machine !== first && !isEverywhere && random.once(2))
        this.#add({ ...moment, ...place }, "intact is");
      else if (random.once(3)) this.#add({ ...this.#damaged(moment), ...place }, "damaged is");
      else this.#clear(moment, machine);
    }
    this.#millis += 10 * MINUTE;
    if (this.#copies.some(({ path }) => path === DATA) || !random.once(5)) return undefined;
    // A supervisor starts the members again, and the backup job goes on.
    if (random.once(2)) {
      const accident = this.#create("accident");
      this.#work(accident, HOUR);
      this.#backUp(accident);
      for (const machine of this.#machines.keys()) this.#clear(endOf(accident), machine);
      return undefined;
    }
    const empty = this.#fromFlags("accident", NO_DATA);
    for (const machine of this.#machines.keys())
      this.#add({ run: empty, count: 0, machine, path: DATA, form: "directory" }, "running on");
    this.#millis += HOUR;
    if (random.once(2)) this.#backUp(empty);
    return empty;
  }

  /** A person fetches or copies a backup, which gives it a new time, or a wrong clock has given it an old one. */
  #handleOldCopy(): void {
    const random = this.#random;
    const unused = this.#copies.filter(({ path }) => !path.startsWith(`${DATA}/`) && path !== DATA);
    if (unused.length === 0) return;
    const copy = random.pick(unused);
    this.#millis += 10 * MINUTE;
    const isDirectory = copy.form === "directory" || copy.form === "member";
    const name = isDirectory ? "fetched" : `fetched.db${copy.form === "gzip" ? ".gz" : ""}`;
    const fetched = {
      ...copy,
      machine: isDirectory ? copy.machine : this.#anyMachine(),
      path: `${random.pick(PLACES)}/${name}`,
    };
    const way = random.pick(["cp -p", "cp", "cp", "touch", "clock"]);
    this.#hasHonestTimes = way === "cp -p";
    if (way === "cp -p") this.#add(fetched, "cp -p makes", copy.fileMillis);
    else if (way === "cp") this.#add(fetched, "cp makes");
    else if (way === "touch") this.#add(copy, "a move to another volume renews");
    else this.#add(copy, "a wrong clock backdates", copy.fileMillis - random.between(1, 400) * DAY);
  }

  /** Two clusters share a volume for their backups. */
  #addStranger(): void {
    const machine = { name: "staging", peerUrl: "http://127.0.78.1:2", clientUrl: "http://127.0.78.1:1" };
    const run = this.#create("stranger", [machine]);
    this.#work(run, HOUR);
    const path = `${PLACES[1]}/staging/${this.#snapshotName(this.#job.name)}`;
    this.#add({ ...endOf(run), machine: 0, path, form: "snapshot" }, "another cluster saves");
  }
}
