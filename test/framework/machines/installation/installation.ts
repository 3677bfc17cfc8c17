// The description of a generated installation, and the shapes of the choices that it consists of.

import type { Lan } from "../../namespaces.ts";
import type { Accident } from "../accidents.ts";
import type { Step } from "../machine.ts";
import type { Obstacle, Site } from "../site.ts";
import type { Authority } from "./authority.ts";
import type { Flags, Layout } from "./layouts.ts";
import type { Node } from "./node.ts";
import type { UrlStyle } from "./urls.ts";
import type { Version } from "./versions.ts";

export type Situation = {
  readonly accident: Accident;
  readonly size: number;
  /** The right procedure. */
  readonly steps: readonly Step[];
  readonly layout: Layout;
  /** The version of each node. */
  readonly versions: readonly Version[];
};

/** A choice that may give a command a reason to refuse. */
export type Flaw = {
  readonly name: string;
  readonly isUnsound?: boolean;
  appliesTo?(situation: Situation): boolean;
  /** Runs after the accident, on one node. */
  spoil?(node: Node): Promise<Omit<Obstacle, "name" | "machines">>;
};

export type Volume = Flaw & {
  /** Creates the directories, and returns the flags that it needs. */
  create(node: Node, dataDirectory: string): Promise<Flags | undefined>;
};

export type Leftover = Flaw & {
  /** Runs before the accident. */
  leave?(cluster: Cluster): Promise<void>;
};

export type History = {
  readonly name: string;
  appliesTo?(situation: Situation): boolean;
  live(cluster: Cluster): Promise<void>;
};

export type Installation = Situation & {
  readonly urls: UrlStyle;
  readonly history: History;
  /** The version on which an upgraded cluster began. */
  readonly predecessor: Version;
  /** A cluster that has run for long has Raft snapshots. A low --snapshot-count gives them at once. */
  readonly hasRaftSnapshots: boolean;
  /** The members log at their default level, and not only warnings. */
  readonly hasFullLog?: boolean;
  readonly leftover: Leftover;
  readonly volume: Volume;
  /** The node that has the flaws: one on which the procedure starts a member. */
  readonly flawed: number;
};

export type Cluster = {
  readonly site: Site;
  readonly nodes: readonly Node[];
  readonly lan: Lan;
  readonly authority: Authority | undefined;
  readonly installation: Installation;
};
