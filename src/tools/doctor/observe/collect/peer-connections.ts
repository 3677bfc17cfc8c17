// Reads the kernel's round trips and retransmissions of the local member's peer connections from `ss`, twice. Without
// `ss`, the doctor's own probes are the only measurement.

import { hostOfAddress } from "../../../../base/host-port.ts";
import { execFile } from "../../../../node/programs.ts";
import { hostOf, isLoopback, portOf } from "../../model/addresses.ts";
import type { MemberView, PeerConnections } from "../../model/observation.ts";

const SS_MILLIS = 3000;
/** A machine with more connections than fit into this is not measured. */
const OUTPUT_BYTES_MAX = 32 << 20;

/** Undefined if `ss` is missing or fails. */
export function readSockets(withProcesses = false): Promise<string | undefined> {
  const options = { timeout: SS_MILLIS, maxBuffer: OUTPUT_BYTES_MAX };
  return new Promise((resolve) => {
    execFile("ss", [withProcesses ? "-tinp" : "-tin", "state", "established"], options, (error, output) =>
      resolve(error === null ? output : undefined),
    );
  });
}

export async function peerConnectionsSince(
  before: Promise<string | undefined>,
  members: readonly MemberView[],
): Promise<PeerConnections[] | undefined> {
  const urls = members.flatMap(({ memberList = [] }) => memberList.flatMap(({ peerUrls }) => peerUrls));
  if (urls.every((url) => isLoopback(hostOf(url)))) return undefined;
  const [first, last] = [await before, await readSockets()];
  return first === undefined || last === undefined ? undefined : peerConnections(first, last, urls);
}

/** Sums up the connections to and from the peer ports by remote address. */
export function peerConnections(first: string, last: string, peerUrls: readonly string[]): PeerConnections[] {
  const ports = new Set(peerUrls.map(portOf));
  const before = socketsIn(first);
  const byHost = new Map<string, PeerConnections>();
  for (const [ends, info] of socketsIn(last)) {
    const [local = "", remote = ""] = ends.split(" ");
    const host = hostOfAddress(remote);
    const roundTripMillis = socketField(info, / rtt:([\d.]+)/);
    if (roundTripMillis === 0 || ![local, remote].some((end) => ports.has(portOf(end)))) continue;
    const grown = (pattern: RegExp): number =>
      socketField(info, pattern) - socketField(before.get(ends), pattern);
    // Tail loss probes on a busy machine are retransmissions too, but the peer reports them as duplicates (DSACK).
    const retransmitted = Math.max(0, grown(/ retrans:\d+\/(\d+)/) - grown(/ dsack_dups:(\d+)/));
    const sum = byHost.get(host) ?? { host, segments: 0, retransmitted: 0, roundTripMillis };
    byHost.set(host, {
      host,
      segments: sum.segments + grown(/ data_segs_out:(\d+)/),
      retransmitted: sum.retransmitted + retransmitted,
      roundTripMillis: Math.min(sum.roundTripMillis, roundTripMillis),
    });
  }
  return [...byHost.values()];
}

/** Each socket has a line that ends with both addresses, and an indented line with the details. */
export function socketsIn(output: string): Map<string, string> {
  const lines = output.split("\n");
  const endsIn = (line = ""): string => line.trim().split(/\s+/).slice(2, 4).join(" ");
  return new Map(
    lines.flatMap((line, at) =>
      /^\s/.test(line) ? [[endsIn(lines[at - 1]), ` ${line.trim()} ${lines[at - 1]}`]] : [],
    ),
  );
}

export function socketField(info: string | undefined, pattern: RegExp): number {
  return Number(pattern.exec(info ?? "")?.[1] ?? 0);
}
