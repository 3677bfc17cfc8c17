// All symptoms of an observation, the most severe first.
import { nameOf } from "../../facts/cluster-facts.ts";
import { memberHere } from "../../facts/judge.ts";
import { clientWrites, quorumPortions, typicalSeconds } from "../../facts/member-time.ts";
import { lossSuspects } from "../../facts/network-facts.ts";
import { isTunedFor } from "../../facts/network-time.ts";
import { links, roundTrip } from "../../facts/peer-links.ts";
import type { Observation } from "../../model/observation.ts";
import { type Portion, SYMPTOM_KINDS, type Symptom, totalSeconds } from "../../model/symptom.ts";
import { apiSymptoms } from "./api-symptoms.ts";
import { memberSymptoms } from "./member-symptoms.ts";

export function symptomsOf(observation: Observation): Symptom[] {
  const api = apiSymptoms(observation).map((symptom) => ({
    ...symptom,
    portions: symptom.portions.flatMap((one) => (one.part === "etcd" ? insideEtcd(observation, one) : one)),
  }));
  const order = ({ kind }: Symptom): number => SYMPTOM_KINDS.indexOf(kind);
  return [...memberSymptoms(observation), ...api]
    .filter((one) => !isIntended(observation, one))
    .sort((a, b) => order(a) - order(b) || totalSeconds(b.portions) - totalSeconds(a.portions));
}

/**
 * True if the latency is expected from the distance between regions. Such a request takes a few round trips: to the
 * leader, from there to a quorum, and perhaps for a read before.
 */
function isIntended(observation: Observation, { kind, portions }: Symptom): boolean {
  const network = totalSeconds(portions, "network");
  if (kind !== "slow" || network < totalSeconds(portions) / 2 || lossSuspects(observation).length > 0)
    return false;
  const trips = links(observation).flatMap((link) => roundTrip(observation, link)?.meanSeconds ?? []);
  return trips.length > 0 && isTunedFor(observation, Math.max(...trips));
}

/**
 * Splits the API server's wait for etcd into the same parts as the requests of one member: the local one, or else the
 * slowest. The part of the wait that this member has not measured stays unsplit.
 */
function insideEtcd(observation: Observation, wait: Portion): Portion[] {
  const here = memberHere(observation);
  const [slowest] = (here === undefined ? observation.members : [here])
    .filter(({ reachable }) => reachable)
    .map((member) => ({
      member,
      seconds: Math.max(clientWrites(member).seconds, typicalSeconds(member.requests?.linearizable)),
    }))
    .sort((a, b) => b.seconds - a.seconds);
  if (slowest === undefined) return [wait];
  const portions = quorumPortions(observation, slowest.member, wait.seconds);
  // One request to the API server can cause several requests to etcd.
  if (3 * slowest.seconds >= wait.seconds) return portions;
  return portions.map((one) =>
    one.part === "waiting" ? { ...one, part: "etcd", subject: nameOf(slowest.member) } : one,
  );
}
