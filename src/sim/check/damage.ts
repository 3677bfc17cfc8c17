// Decides whether a cluster had to survive the damage that it was given, and whether it has replaced the damaged files.
// The verdict rests on the clients' calls and on the bytes of the simulated disks. It must never ask a member what is
// damaged, or parse a file with a member's code.

import { latin1FromBytes } from "../../base/bytes.ts";
import type { Manifest } from "../../storage/log/files/manifest.ts";
import type { PutRequest, TxnRequest } from "../../wire/generated/etcdserverpb.ts";
import type { Damage } from "../disk-inode.ts";
import { isLikeEtcd } from "../etcd-member.ts";
import { fileKind } from "../file-kind.ts";
import type { History } from "../history.ts";
import type { Machine } from "../machine.ts";

export type FileRange = { readonly path: string; readonly from: number; readonly to: number };

/** The files that hold data. Damage in any other file may stay, if it does no harm. */
const DATA_KINDS: ReadonlySet<string> = new Set(["segment", "run", "image", "MANIFEST"]);
const CHECKSUM_BYTES = 4096;

export class DamageCheck {
  readonly #history: History;
  readonly #machines: readonly Machine[];
  readonly #log: (line: string) => void;
  readonly #injected: { readonly machine: Machine; readonly path: string; readonly damage: Damage }[] = [];
  /** Values whose last sound copy was damaged by a fault. A copy that a member has discarded never counts. */
  readonly #destroyed = new Set<string>();
  readonly #hit = new Set<string>();
  readonly #onlySetAside = new Set<string>();
  readonly #onlySuperseded = new Set<string>();
  readonly #withinValues = new Set<Damage>();
  /** The machines that have started with more damage than flipped bits in values, and with the end of a segment erased. */
  readonly #badStarts = new Set<Machine>();
  readonly #erasedEnds = new Set<Machine>();
  /** The machines that have then exited, because a leader had counted the erased entries. */
  readonly #exitedForErased = new Set<Machine>();
  readonly #hitSinceStart = new Set<Machine>();

  constructor(history: History, machines: readonly Machine[], log: (line: string) => void) {
    this.#log = log;
    this.#history = history;
    this.#machines = machines;
  }

  /** Damages a file, and records the values that have thereby lost their last sound copy. etcd repairs nothing, and is spared. */
  inject(machine: Machine, path: string, damage: Damage): void {
    if (isLikeEtcd(machine)) return;
    const before = latin1FromBytes(machine.disk.bytesOf(path));
    const hit = this.liveValues().filter((value) =>
      before.slice(Math.max(0, damage.from - value.length + 1), damage.to + value.length - 1).includes(value),
    );
    machine.disk.inodes.get(path)!.damage(damage);
    this.#injected.push({ machine, path, damage });
    this.#hitSinceStart.add(machine);
    this.#log(
      `${machine.memberOptions.name} gets a ${damage.kind} at ${damage.from}-${damage.to} of ${path}`,
    );
    if (hit.length === 0) return;
    if (damage.kind === "flipped bit") this.#withinValues.add(damage);
    if (supersededFiles(machine).includes(path)) return;
    const inUse = this.#machines.flatMap((each) => contentsOf(each, dataFiles(each)));
    for (const value of hit) {
      const hasValue = ({ text }: { text: string }): boolean => text.includes(value);
      this.#hit.add(value);
      if (inUse.some(hasValue)) continue;
      const aside = this.#machines.flatMap((each) =>
        contentsOf(each, [...each.disk.inodes.keys()].filter(isSetAside)),
      );
      const superseded = this.#machines.flatMap((each) => contentsOf(each, supersededFiles(each)));
      if (aside.some(hasValue)) this.#onlySetAside.add(value);
      else if (superseded.some(hasValue)) this.#onlySuperseded.add(value);
      else this.#destroyed.add(value);
    }
  }

  /** The values that clients have sent, except those that an acknowledged compaction has discarded. */
  liveValues(): string[] {
    const values = new Set<string>();
    let compacted = 0;
    for (const { type, request, outcome } of this.#history.records) {
      if (type === "compact" && outcome.kind === "ok") compacted = Math.max(compacted, request.revision);
      if (type === "put" || type === "txn") for (const value of valuesOf(request)) values.add(value);
    }
    const current = new Map<string, string | undefined>();
    for (let revision = 2; revision <= compacted; revision++)
      for (const { key, row } of this.#history.revisions.get(revision) ?? []) {
        if (current.get(key) !== row?.value) values.delete(current.get(key) ?? "");
        current.set(key, row?.value);
      }
    values.delete("");
    return [...values];
  }

  /** Whether a start has rightly failed because records were damaged after it had read them. The next one must work. */
  hasInterruptedStart(machine: Machine, error: unknown): boolean {
    return (
      this.#hitSinceStart.has(machine) && String(error).includes("records have changed during the start")
    );
  }

  /** Call before each start of a process. */
  starting(machine: Machine): void {
    const { disk } = machine;
    this.#hitSinceStart.delete(machine);
    this.#noteExit(machine);
    for (const path of dataFiles(machine))
      for (const damage of disk.inodes.get(path)!.damages) {
        if (!this.#withinValues.has(damage)) this.#badStarts.add(machine);
        const isAtEnd =
          fileKind(path) === "segment" &&
          disk
            .bytesOf(path)
            .subarray(damage.to)
            .every((byte) => byte === 0);
        if (damage.kind !== "flipped bit" && isAtEnd) this.#erasedEnds.add(machine);
      }
  }

  /**
   * Why the cluster may need an operator. "excused" means that no program could have repaired it. A "known limit" is one
   * of docs/guarantees.md: each value still had a sound copy.
   */
  excuse(): string | undefined {
    if (this.#isAnyWritten(this.#destroyed)) return "excused: a value had no sound copy";
    const out = this.#machines.filter(
      ({ memberIfAny }) => memberIfAny?.replica.conditions.has("rebuilding") !== false,
    );
    if (2 * out.filter((machine) => this.#badStarts.has(machine)).length > this.#machines.length)
      return "known limit: a majority needed a whole copy at once";
    if (this.#isAnyWritten(this.#onlySetAside) || this.#isAnyWritten(this.#givenUp()))
      return "known limit: the last sound copy of a value was set aside";
    if (this.#isAnyWritten(this.#onlySuperseded))
      return "known limit: the last sound copy of a value was in a superseded file";
    if (this.#isAnyWritten(this.#unverifiable()))
      return "known limit: the last intact copy of a value was on a damaged page";
    for (const machine of this.#machines) this.#noteExit(machine);
    if (this.#exitedForErased.size > 0 && this.#history.outages[0]?.includes("tocommit"))
      return "known limit: the last write before a crash was erased";
    return undefined;
  }

  #noteExit(machine: Machine): void {
    if (this.#erasedEnds.has(machine) && machine.fatal?.message.includes("tocommit"))
      this.#exitedForErased.add(machine);
  }

  /** The damaged values whose only sound copies are now in logs that members have given up for a whole copy. */
  #givenUp(): Set<string> {
    const inUse = this.#machines.flatMap((each) => contentsOf(each, dataFiles(each)));
    const aside = this.#machines.flatMap((each) =>
      contentsOf(
        each,
        [...each.disk.inodes.keys()].filter((path) => path.includes("/set-aside/")),
      ),
    );
    const has = (files: typeof inUse, value: string): boolean =>
      files.some(({ text }) => text.includes(value));
    return new Set(
      this.liveValues().filter((value) => this.#hit.has(value) && !has(inUse, value) && has(aside, value)),
    );
  }

  /** The damaged values that only one member still has, next to other damage. */
  #unverifiable(): Set<string> {
    const page = (offset: number): number => Math.floor(offset / CHECKSUM_BYTES);
    // A reassembled log has copies of the set-aside files, under the same names.
    const isOnBadPage = ({ disk }: Machine, { path, from, to }: FileRange): boolean =>
      [...disk.inodes]
        .filter(([other]) => other.endsWith(path.slice(path.lastIndexOf("/"))))
        .flatMap(([, { damages }]) => damages)
        .some((damage) => page(damage.from) >= page(from) && page(damage.from) <= page(to - 1));
    const values = this.liveValues().filter((value) => {
      if (!this.#hit.has(value)) return false;
      const [holder, ...others] = this.#machines.filter((machine) => copiesOf(machine, value).length > 0);
      return (
        holder !== undefined &&
        others.length === 0 &&
        copiesOf(holder, value).every((range) => isOnBadPage(holder, range))
      );
    });
    return new Set(values);
  }

  /** Whether a client knows that one of these values was written. */
  #isAnyWritten(values: ReadonlySet<string>): boolean {
    const { revisions, records } = this.#history;
    const seen = [...revisions.values()].flat().map(({ row }) => row?.value ?? "");
    for (const { type, request, outcome } of records)
      if ((type === "put" || type === "txn") && outcome.kind === "ok") seen.push(...valuesOf(request));
    return seen.some((value) => values.has(value));
  }

  /** Describes each damage that is still in a data file in use. */
  unrepaired(): string[] {
    return this.#machines.flatMap((machine) =>
      dataFiles(machine).flatMap((path) =>
        machine.disk.inodes
          .get(path)!
          .damages.map(({ kind, from }) => `${machine.memberOptions.name} has ${kind} at ${from} of ${path}`),
      ),
    );
  }

  /** One name for each thing to count. */
  counts(): string[] {
    return this.#injected.flatMap(({ path, damage }) => {
      const file = isSetAside(path) ? "set aside" : fileKind(path).replace(/^WRITTEN-BY.*/, "notice");
      return [
        `damage: ${damage.kind}`,
        `damaged: ${file}`,
        ...(damage.wasRead ? [`damaged and read: ${file}`] : []),
      ];
    });
  }
}

/** Where a machine has sound copies of a value, in the files that it uses. */
export function copiesOf(machine: Machine, value: string): FileRange[] {
  return contentsOf(machine, dataFiles(machine)).flatMap(({ path, text }) => {
    const from = text.indexOf(value);
    return from < 0 ? [] : [{ path, from, to: from + value.length }];
  });
}

export function isSetAside(path: string): boolean {
  return /\.damaged|\/set-aside\/.*\//.test(path);
}

/** The paths of the data files in use, which are neither set aside nor superseded. */
export function dataFiles(machine: Machine): string[] {
  const superseded = supersededFiles(machine);
  return logFiles(machine).filter((path) => !superseded.includes(path));
}

/** The files that a checkpoint has replaced. They stay for a few seconds, but a running member never reads them. */
function supersededFiles(machine: Machine): string[] {
  const manifests = [...machine.disk.inodes]
    .filter(([path, { damages }]) => /manifest$/i.test(path) && !isSetAside(path) && damages.length === 0)
    .map(([path]) => path);
  const [newest] = contentsOf(machine, manifests)
    // A copy may be incomplete after a crash.
    .filter(({ text }) => text.endsWith("}\n") && !text.includes("\0"))
    .map(({ text }) => JSON.parse(text.slice(text.indexOf("\n"))) as Manifest)
    .sort((a, b) => b.image - a.image);
  if (newest === undefined) return [];
  const listed = new Set([...newest.segments, ...newest.runs].map(({ file }) => file));
  return logFiles(machine).filter((path) => {
    const number = Number.parseInt(path.slice(path.lastIndexOf("/") + 1), 10);
    return !listed.has(number) && number < (fileKind(path) === "segment" ? newest.replayFile : newest.image);
  });
}

function logFiles({ disk }: Machine): string[] {
  return [...disk.inodes.keys()].filter((path) => !isSetAside(path) && DATA_KINDS.has(fileKind(path)));
}

function contentsOf(machine: Machine, paths: readonly string[]): { path: string; text: string }[] {
  return paths.map((path) => ({ path, text: latin1FromBytes(machine.disk.bytesOf(path)) }));
}

function valuesOf(request: PutRequest | TxnRequest): string[] {
  return putsOf(request).map(({ value }) => latin1FromBytes(value));
}

/** The puts in all branches of a request. */
export function putsOf(request: PutRequest | TxnRequest): PutRequest[] {
  if ("value" in request) return [request];
  return [...request.success, ...request.failure].flatMap(({ request: op }) =>
    op?.case === "requestPut" || op?.case === "requestTxn" ? putsOf(op.value) : [],
  );
}
