// Reads one member's state over gRPC. Only makes calls that neither change anything nor need consensus. So
// the alarms are taken from the status, because an alarm request goes through etcd's log.

import { clientError } from "../../../../client/errors.ts";
import { ServiceClient } from "../../../../client/services/service-client.ts";
import type { CallOptions } from "../../../../client/transport/rpc.ts";
import { hexId } from "../../../../core/cluster/ids.ts";
import type { StatusResponse } from "../../../../wire/generated/etcdserverpb.ts";
import { askMember } from "../../../host/cluster/ask.ts";
import { type ClientAnswer, listed } from "../../../host/cluster/peer.ts";
import type { Gap, MemberView, StatusView } from "../../model/observation.ts";
import type { Connection } from "./connection.ts";
import type { Deadline } from "./deadline.ts";
import { ownClock } from "./own-delay.ts";
import { causeOf, gapOf } from "./why.ts";

export const CALL_MILLIS = 3000;

/** The member's identity, which is known before the slower calls are made. */
export type Identity = {
  readonly seen: Pick<MemberView, "id" | "name" | "reachable" | "error" | "status" | "memberList" | "alarms">;
  /** The result for the survey, which may arrive later because it needs the leader. */
  readonly answer: Promise<ClientAnswer>;
};

export function unanswered(answer: ClientAnswer): Identity {
  const seen = { id: "", name: "", reachable: false, error: answer.failure!.text };
  return { seen, answer: Promise.resolve(answer) };
}

export class MemberCalls {
  readonly #endpoint: string;
  readonly #deadline: Deadline;
  readonly #gaps: Gap[];
  readonly #open: ServiceClient;
  /**
   * A client with credentials. Only used if the member requires authentication, because a login needs a
   * leader.
   */
  readonly #user: ServiceClient | undefined;

  /** Refused calls are added to `gaps`. */
  constructor(endpoint: string, { tls, auth }: Connection, deadline: Deadline, gaps: Gap[]) {
    this.#endpoint = endpoint;
    this.#deadline = deadline;
    this.#gaps = gaps;
    const options = { endpoints: [endpoint], ...(tls === undefined ? {} : { tls }) };
    this.#open = new ServiceClient(options);
    const hasUser = auth.username !== undefined || auth.token !== undefined;
    this.#user = hasUser
      ? new ServiceClient({ ...options, ...auth, dialTimeoutMillis: deadline.left(CALL_MILLIS) })
      : undefined;
  }

  close(): void {
    this.#open.close();
    this.#user?.close();
  }

  async identity(): Promise<Identity> {
    const elapsed = ownClock.stopwatch();
    const members = (serializable: boolean) =>
      this.#ask((client, options) => client.cluster.memberList({ ...options, serializable }));
    const calls = [this.#status(), members(true)] as const;
    const [status, list] = await Promise.allSettled(calls);
    const millis = Math.round(elapsed());
    const header = status.status === "fulfilled" ? status.value.header : undefined;
    const memberId = header?.memberId ?? (list.status === "fulfilled" ? list.value.header?.memberId : 0n);
    const id = hexId(memberId ?? 0n);
    if (status.status === "rejected" && list.status === "rejected" && causeOf(status.reason).kind !== "login")
      return unanswered({ isOpen: true, failure: causeOf(status.reason) });
    if (status.status === "rejected") this.#gaps.push(gapOf(`status of ${this.#endpoint}`, status.reason));
    if (list.status === "rejected") this.#gaps.push(gapOf(`member list of ${this.#endpoint}`, list.reason));
    const memberList = list.status === "fulfilled" ? list.value.members.map(listed) : undefined;
    // A gRPC proxy lists itself, without an ID, and forwards the status of any member.
    if (memberList?.some((member) => member.id === "0")) {
      const advice = "name the members themselves with --endpoints";
      this.#gaps.push({ what: `the members behind ${this.#endpoint}`, why: "it is a gRPC proxy", advice });
      const failure = { kind: "error", text: "it is a gRPC proxy" } as const;
      return {
        seen: { id: "", name: "", reachable: true },
        answer: Promise.resolve({ isOpen: true, failure }),
      };
    }
    const seen = {
      id: id === "0" ? "" : id,
      name: memberList?.find((member) => member.id === id)?.name ?? "",
      reachable: true,
      ...(status.status === "fulfilled"
        ? { status: statusView(status.value, millis), alarms: alarmsIn(status.value.errors) }
        : {}),
      ...(memberList === undefined ? {} : { memberList }),
    };
    const answer = askMember({
      status: () => calls[0],
      members: (serializable) => (serializable ? calls[1] : members(false)),
    });
    // A user who may not read the status may still get the member list.
    return { seen, answer: answer.then((one) => ({ members: memberList, ...one })) };
  }

  /** Reads the alarms again, because one may have been raised since the identity was read. */
  async alarms(): Promise<Pick<MemberView, "alarms">> {
    const status = await this.#status().catch(() => undefined);
    return status === undefined ? {} : { alarms: alarmsIn(status.errors) };
  }

  async hash(revision: number): Promise<MemberView["hash"]> {
    try {
      const { hash, compactRevision, header } = await this.#ask((client, options) =>
        client.maintenance.hashKv(revision, options),
      );
      return { revision, hash, compactRevision, lastRevision: header?.revision ?? 0 };
    } catch (error) {
      this.#gaps.push(gapOf(`hash of ${this.#endpoint}`, error));
      return undefined;
    }
  }

  #status(): Promise<StatusResponse> {
    return this.#ask((client, options) => client.maintenance.status(options));
  }

  async #ask<T>(call: (client: ServiceClient, options: CallOptions) => Promise<T>): Promise<T> {
    const send = (client: ServiceClient): Promise<T> =>
      ownClock.retryIfStalled(this.#deadline.left(CALL_MILLIS), (timeoutMillis) =>
        call(client, { timeoutMillis }),
      );
    try {
      return await send(this.#open);
    } catch (error) {
      if (this.#user === undefined || causeOf(error).kind !== "login") throw error;
      return await send(this.#user).catch((second: unknown) => {
        if (causeOf(second).kind === "login") throw second;
        // The refusal has shown that the member is alive, so the login has probably failed for lack of a leader.
        throw clientError(
          `the login failed (${causeOf(second).text}), and without it: ${causeOf(error).text}`,
        );
      });
    }
  }
}

export function statusView(status: StatusResponse, millis: number): StatusView {
  const { header, downgradeInfo } = status;
  return {
    version: status.version,
    clusterId: hexId(header?.clusterId ?? 0n),
    dbSize: status.dbSize,
    dbSizeInUse: status.dbSizeInUse,
    dbSizeQuota: status.dbSizeQuota,
    leader: hexId(status.leader),
    raftTerm: status.raftTerm,
    raftIndex: status.raftIndex,
    raftAppliedIndex: status.raftAppliedIndex,
    revision: header?.revision ?? 0,
    isLearner: status.isLearner,
    errors: status.errors,
    ...(downgradeInfo?.enabled === true ? { downgradeTarget: downgradeInfo.targetVersion } : {}),
    millis,
  };
}

/** Finds `memberID:10501334649042878790 alarm:NOSPACE` among the errors of a status. */
export function alarmsIn(errors: readonly string[]): NonNullable<MemberView["alarms"]> {
  return errors.flatMap((text) => {
    const match = /(?:memberID:(\d+)\s+)?alarm:(NOSPACE|CORRUPT)/.exec(text);
    if (match === null) return [];
    return [{ memberId: hexId(BigInt(match[1] ?? 0)), alarm: match[2] as "NOSPACE" | "CORRUPT" }];
  });
}
