// What a health policy can ask for, and the one place that does it. A policy is a pure function from a state and an
// observation to a decision. It never waits, asks a peer or reads a clock: its detector does that.
import type { EtcdError } from "../../base/errors.ts";
import type { ClusterMember } from "../../core/cluster/membership.ts";
import type { Fields } from "../../ports/logger.ts";
import type { Replica } from "../replica.ts";
import { LIST_ALARMS, RequestField } from "../requests/request.ts";
import type { AlarmRaiser } from "../upkeep/alarm-raiser.ts";
import type { ConditionName } from "./conditions.ts";
import type { Succession } from "./succession.ts";

type Host = Pick<Replica, "conditions" | "logger" | "proposals" | "proposer">;
export type Action =
  /** See Conditions.set. */
  | { readonly kind: "set"; readonly condition: ConditionName; readonly to: boolean | string }
  | { readonly kind: "info" | "warn" | "error"; readonly message: string; readonly fields?: Fields }
  | { readonly kind: "hand over"; readonly candidates: readonly ClusterMember[]; readonly why: string }
  /** The entry changes nothing, and only shows who stores it. */
  | { readonly kind: "propose test entry" }
  | { readonly kind: "fail proposals"; readonly error: EtcdError }
  | { readonly kind: "refuse writes"; readonly isRefusing: boolean }
  | { readonly kind: "announce alarm"; readonly isRaised: boolean }
  | { readonly kind: "take copy" };

/** A detector stores the state before it performs the actions, because their listeners may read it. */
export type Decision<State> = { readonly state: State; readonly actions: readonly Action[] };

export type Perform = (actions: readonly Action[]) => void;

type Parts = {
  readonly alarms: Pick<AlarmRaiser, "announce" | "spaceChanged">;
  readonly succession: Pick<Succession, "handOver">;
  readonly recovery: { takeSmallerCopy(): void } | undefined;
};

/** Performs the actions in their order. */
export function perform(actions: readonly Action[], replica: Host, parts: Parts): void {
  for (const action of actions) {
    switch (action.kind) {
      case "set":
        replica.conditions.set(action.condition, action.to);
        break;
      case "info":
      case "warn":
      case "error":
        replica.logger[action.kind](action.message, action.fields);
        break;
      case "hand over":
        parts.succession.handOver(action.candidates, action.why);
        break;
      case "propose test entry":
        replica.proposer.proposeUnconfirmed(RequestField.Alarm, LIST_ALARMS);
        break;
      case "fail proposals":
        replica.proposals.failAll(action.error);
        break;
      case "refuse writes":
        parts.alarms.spaceChanged(action.isRefusing);
        break;
      case "announce alarm":
        parts.alarms.announce(action.isRaised);
        break;
      case "take copy":
        parts.recovery!.takeSmallerCopy();
        break;
    }
  }
}
