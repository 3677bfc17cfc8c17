// Judges, before a restore stops anything, whether each host will be able to reach the restored member, log in, and store
// the data. It is pure. A certificate or a CA that is not in a file proves nothing, and so never causes a refusal.
import { certificatesInPem } from "../../node/x509/certificate.ts";
import { CLIENT_USAGE, SERVER_USAGE, Verifier } from "../../node/x509/verifier.ts";
import type { DirectoryFacts } from "../host/data-directory/facts.ts";
import type { MemberJson } from "../host/procedure/procedure.ts";
import { lackOn, roomForMember, type Volumes } from "../host/procedure/room.ts";

/** What one end of a connection presents, and what it trusts. Each is PEM, or "". */
type End = { readonly cert: string; readonly ca: string };

export type Readiness = {
  readonly format: DirectoryFacts["format"];
  readonly volumes: Volumes;
  /** Whether the member takes a client's certificate for its login. */
  readonly namesUsers: boolean;
  /** The host's `cairn` as a client, and the two ports of its member. */
  readonly command: End;
  readonly client: End;
  readonly peer: End;
};

/** The users of the restored data who may change the members. */
export type Admins = { readonly names: readonly string[]; readonly isWrongPassword?: boolean };

export type Ready = { readonly name: string; readonly member: MemberJson; readonly readiness: Readiness };

export type Restored = {
  readonly bytes?: number;
  readonly admins?: Admins;
  readonly username?: string | undefined;
};

/** The first node is restored, and the others join it. */
export function readinessProblem(
  [first, ...rest]: readonly [Ready, ...Ready[]],
  restored: Restored,
  now: number,
): string | undefined {
  const problems = rest.flatMap((node) => {
    const { volumes, format } = node.readiness;
    const lack = lackOn(volumes, roomForMember(restored.bytes ?? 0, format));
    return [
      lack && `on ${node.name}, ${lack}, because the old data is kept. Free some space or enlarge the volume`,
      tlsProblem(node, "command", first, first.member.endpoint, now),
      tlsProblem(node, "peer", first, first.member.peerUrls[0], now),
      tlsProblem(first, "peer", node, node.member.peerUrls[0], now),
      loginProblem(node, first, restored),
    ];
  });
  return problems.find(Boolean);
}

function tlsProblem(
  from: Ready,
  as: "command" | "peer",
  to: Ready,
  url: string | null | undefined,
  now: number,
): string | undefined {
  if (!url?.startsWith("https:")) return undefined;
  const [own, other] = [from.readiness[as], to.readiness[as === "peer" ? as : "client"]];
  const refusalOf = ({ cert }: End, { ca }: End, usage: string, host?: string): string | undefined => {
    if (cert === "" || ca === "") return undefined;
    const sent = certificatesInPem(cert).map(({ raw }) => raw);
    return new Verifier(certificatesInPem(ca)).verify(sent, { usage, host, now }).refusal;
  };
  // A member may have a separate certificate for the peer connections that it opens.
  const problem =
    refusalOf(other, own, SERVER_USAGE, new URL(url).hostname.replace(/[[\]]/g, "")) ??
    (as === "peer" ? undefined : refusalOf(own, other, CLIENT_USAGE));
  const way =
    as === "peer"
      ? "Renew or correct the peer certificates"
      : "Correct --cacert, --cert and --key, or renew the certificates";
  return problem && `${from.name} could not connect to ${url} (${problem}). ${way}`;
}

function loginProblem(
  { readiness }: Ready,
  first: Ready,
  { admins, username }: Restored,
): string | undefined {
  if (admins === undefined) return undefined;
  if (admins.isWrongPassword)
    return `in the restored data, ${username} has another password. Give the one of that time in --user`;
  const [certificate] = first.readiness.namesUsers ? certificatesInPem(readiness.command.cert) : [];
  if (admins.names.includes(username ?? certificate?.commonName ?? "")) return undefined;
  return `the restored data has authentication, so the joins need --user. Its administrators are: ${admins.names.join(", ")}`;
}
