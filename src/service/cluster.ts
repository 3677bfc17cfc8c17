// The Cluster service: lists and changes the members. As in etcd, its response headers have no revision.
import { memberId } from "../base/brand.ts";
import { type EtcdError, errors } from "../base/errors.ts";
import { computeMemberId } from "../core/cluster/ids.ts";
import type { ClusterMember } from "../core/cluster/membership.ts";
import { parsePeerUrls } from "../core/cluster/peer-urls.ts";
import type { MemberRequests, MembersWaiter } from "../member/membership/reconfiguration.ts";
import type { Replica } from "../member/replica.ts";
import type { Callers } from "../member/requests/callers.ts";
import type { ServerCall } from "../ports/call.ts";
import type { Digest } from "../ports/digest.ts";
import {
  decodeMemberAddRequest,
  decodeMemberListRequest,
  decodeMemberPromoteRequest,
  decodeMemberRemoveRequest,
  decodeMemberUpdateRequest,
  encodeMemberAddResponse,
  encodeMemberListResponse,
  encodeMemberPromoteResponse,
  encodeMemberRemoveResponse,
  encodeMemberUpdateResponse,
  type MemberListResponse,
  type Member as MemberMessage,
} from "../wire/generated/etcdserverpb.ts";
import { type Handler, unary } from "./handler.ts";
import type { Headers } from "./headers.ts";
import type { Request } from "./request.ts";

/** The parts of a member that this service needs. */
export type ClusterParts = {
  readonly replica: Pick<Replica, "clock" | "membership" | "read">;
  readonly callers: Callers;
  readonly digest: Pick<Digest, "sha1">;
  readonly reconfiguration: MemberRequests;
};

export class ClusterService {
  readonly #parts: ClusterParts;
  readonly #headers: Headers;

  constructor(parts: ClusterParts, headers: Headers) {
    this.#parts = parts;
    this.#headers = headers;
  }

  methods(): [string, Handler][] {
    const path = (name: string): string => `/etcdserverpb.Cluster/${name}`;
    return [
      [path("MemberAdd"), unary((request) => this.add(request))],
      [path("MemberRemove"), unary((request) => this.remove(request))],
      [path("MemberUpdate"), unary((request) => this.update(request))],
      [path("MemberList"), unary((request) => this.list(request))],
      [path("MemberPromote"), unary((request) => this.promote(request))],
    ];
  }

  list(request: Request): void {
    const { call } = request;
    const { linearizable } = request.decode(decodeMemberListRequest);
    const waiter = this.#waiter(call, encodeMemberListResponse);
    const respond = (): void => {
      const refused = this.#parts.callers.requireUser(call);
      if (refused === undefined) waiter.changed(this.#parts.replica.membership.members());
      else call.fail(refused);
    };
    if (linearizable) this.#parts.replica.read({ ready: respond, failed: (error) => call.fail(error) });
    else respond();
  }

  /**
   * The new member's id depends on its URLs and the time, so the same URLs can be added again with another
   * id.
   */
  add(request: Request): void {
    const { call } = request;
    const { peerUrls, isLearner } = request.decode(decodeMemberAddRequest);
    const urls = parsePeerUrls(peerUrls);
    if (urls === undefined) {
      call.fail(errors.memberBadUrls);
      return;
    }
    if (!this.#mayChange(call)) return;
    const { replica, digest, reconfiguration } = this.#parts;
    const id = computeMemberId(urls, "", Math.floor(replica.clock.wall() / 1000), digest.sha1);
    const member: ClusterMember = { id, peerUrls: urls, isLearner, name: "", clientUrls: [] };
    reconfiguration.add(
      member,
      this.#waiter(call, ({ header, members }) =>
        encodeMemberAddResponse({ header, member: toMessage(member), members }),
      ),
    );
  }

  remove(request: Request): void {
    const { call } = request;
    const { id } = request.decode(decodeMemberRemoveRequest);
    if (!this.#mayChange(call)) return;
    this.#parts.reconfiguration.remove(memberId(id), this.#waiter(call, encodeMemberRemoveResponse));
  }

  promote(request: Request): void {
    const { call } = request;
    const { id } = request.decode(decodeMemberPromoteRequest);
    if (!this.#mayChange(call)) return;
    const waiter = this.#waiter(call, encodeMemberPromoteResponse);
    const token = this.#parts.callers.tokenOf(call);
    this.#parts.reconfiguration.promote(memberId(id), waiter, call.cancellation, token);
  }

  update(request: Request): void {
    const { call } = request;
    const { id, peerUrls } = request.decode(decodeMemberUpdateRequest);
    if (!this.#mayChange(call)) return;
    const waiter = this.#waiter(call, encodeMemberUpdateResponse);
    this.#parts.reconfiguration.update(memberId(id), peerUrls, waiter);
  }

  #mayChange(call: ServerCall): boolean {
    const refused = this.#parts.callers.mayAdminister(call);
    if (refused !== undefined) call.fail(refused);
    return refused === undefined;
  }

  #waiter(call: ServerCall, encode: (response: MemberListResponse) => Uint8Array): MembersWaiter {
    return {
      changed: (members) => {
        const header = this.#headers.withoutRevision();
        call.send(encode({ header, members: members.map(toMessage) }));
        call.end();
      },
      failed: (error: EtcdError) => call.fail(error),
    };
  }
}

function toMessage(member: ClusterMember): MemberMessage {
  const { id, name, isLearner } = member;
  return { id, name, peerUrls: [...member.peerUrls], clientUrls: [...member.clientUrls], isLearner };
}
