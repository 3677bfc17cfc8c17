// Decides which costly details the doctor collects, by what the first readings show.
import { TRAITS } from "../../host/finding-ids.ts";
import type { Observation } from "../model/observation.ts";
import { allFindings } from "./findings/all.ts";
import { loadFindings } from "./findings/bottlenecks.ts";
import { quotaFindings } from "./findings/db/quota.ts";
import { manyWatches } from "./findings/load/clients.ts";

const FILLING = quotaFindings.filter(({ id }) => ["db.nospace", "db.quota", "db.full-soon"].includes(id));

export function needsLoad(observation: Observation): boolean {
  return [...loadFindings, ...FILLING, manyWatches].some(
    ({ check }) => check(observation).occurrences.length > 0,
  );
}

export function needsKeys(observation: Observation): boolean {
  return allFindings().some(
    ({ id, check }) =>
      TRAITS[id].about === "database" &&
      check(observation).occurrences.some(({ severity }) => severity !== "info"),
  );
}
