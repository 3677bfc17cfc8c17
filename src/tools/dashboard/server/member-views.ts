// Finds the endpoint at which each member of a cluster responds, and reads it there. The response of another member or
// cluster must never be shown as that member's.
import { withoutScheme } from "../../doctor/model/addresses.ts";
import type { MemberView } from "../../doctor/model/observation.ts";
import type { Listed } from "../../host/cluster/peer.ts";
import { probe } from "./probe.ts";
import type { Roster, Source } from "./source.ts";

export class MemberViews {
  readonly #source: Source;
  /**
   * The configured endpoint at which each member last responded. Behind a tunnel, its advertised URL is unreachable.
   */
  #endpoints = new Map<string, string>();

  constructor(source: Source) {
    this.#source = source;
  }

  /** Until a user has signed in, only the members at the configured endpoints are known. */
  async ofGiven(): Promise<MemberView[]> {
    const { endpoints } = this.#source.target;
    const probed = await Promise.all(endpoints.map((endpoint) => probe(this.#source, endpoint, true)));
    return [...new Map(probed.map((view) => [view.id || view.endpoint, view])).values()];
  }

  async ofRoster({ clusterId, members: memberList }: Roster, isPeek: boolean): Promise<MemberView[]> {
    const given = this.#source.target.endpoints;
    const endpointOf = ({ id, clientUrls }: Listed): string =>
      this.#endpoints.get(id) ??
      given.find((url) => clientUrls.map(withoutScheme).includes(withoutScheme(url))) ??
      clientUrls[0] ??
      "";
    const endpoints = [...new Set([...given, ...memberList.map(endpointOf)])].filter(Boolean);
    const probed = await Promise.all(endpoints.map((endpoint) => probe(this.#source, endpoint, isPeek)));
    const isForeign = ({ status }: MemberView): boolean =>
      status !== undefined && status.clusterId !== clusterId;
    const views = memberList.map((member): MemberView => {
      const { id, name } = member;
      const own = probed.find((view) => view.id === id && !isForeign(view));
      if (own !== undefined) return { ...own, name, memberList };
      const endpoint = endpointOf(member);
      const there = probed.find((view) => view.endpoint === endpoint);
      if (there?.id === "") return { ...there, id, name };
      const error =
        there === undefined
          ? "The member has not started yet."
          : "A different member responds at this member's URL.";
      return { id, name, endpoint, reachable: there !== undefined, error };
    });
    this.#endpoints = new Map(
      views.flatMap(({ id, endpoint }) => (given.includes(endpoint) ? [[id, endpoint]] : [])),
    );
    return views.sort((a, b) => a.name.localeCompare(b.name));
  }
}
