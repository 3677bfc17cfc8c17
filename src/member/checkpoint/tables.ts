// The small tables of a checkpoint: leases, members, versions, terms, alarms and users, everything except the key index.
// They are small, so they are stored as JSON with 64-bit numbers, which an operator can read even on a damaged
// disk.

import { type LeaseId, type MemberId, memberId } from "../../base/brand.ts";
import { concatBytes, utf8FromBytes, utf8ToBytes } from "../../base/bytes.ts";
import { malformed } from "../../base/format-error.ts";
import { otherFormatText } from "../../base/format-version.ts";
import {
  formatBigJson,
  type Json,
  jsonBool,
  jsonEnum,
  jsonObject,
  jsonRows,
  jsonText,
  jsonUint64,
  parseBigJson,
} from "../../base/go/json.ts";
import type { Steps } from "../../base/pace.ts";
import type { AccessControl } from "../../core/auth/access-control.ts";
import type { Alarms } from "../../core/cluster/alarms.ts";
import type { Membership } from "../../core/cluster/membership.ts";
import { recordOf } from "../../core/cluster/term-history.ts";
import type { Lessor } from "../../core/lease/lessor.ts";
import { memberFromJson, memberJson } from "../../storage/etcdfile/member-json.ts";
import { authFromJson, roleJson, userJson } from "./auth-json.ts";

/** The snapshot copy format contains these tables, so raise COPY_FORMAT together with this version. */
export const TABLES_FORMAT = 1;

export type Tables = {
  readonly lessor: Lessor;
  readonly membership: Membership;
  readonly alarms: Alarms;
  readonly access: AccessControl;
};

/** This much JSON is encoded in about a millisecond. */
const SLICE_LENGTH = 16 << 10;

/** Captures the tables now. The result encodes them, and yields after each slice of leases, users or roles. */
export function encodeTables({ lessor, membership, alarms, access }: Tables): Steps<Uint8Array> {
  const { enabled, revision, users, roles } = access.store.unsortedState;
  const leases = lessor.unsortedLeases();
  const remainingTtls = leases.map(({ remainingTtl }) => remainingTtl);
  const json: Json = {
    format: BigInt(TABLES_FORMAT),
    clusterId: membership.clusterId,
    clusterVersion: membership.version ?? "",
    storageVersion: membership.storageVersion ?? "",
    downgrade: { enabled: membership.downgrade.enabled, targetVersion: membership.downgrade.targetVersion },
    // Omit members that are known only from the startup configuration. The log adds them later, which would fail if
    // they already existed.
    members: (membership.isKnown ? membership.members() : []).map(memberJson),
    removed: [...membership.removed],
    alarms: alarms
      .get(0)
      .filter(({ stopsGrowthOnly }) => stopsGrowthOnly !== true)
      .map(({ memberId: member, alarm }) => [member, BigInt(alarm)]),
    growthAlarms: alarms
      .get(0)
      .filter(({ stopsGrowthOnly }) => stopsGrowthOnly === true)
      .map(({ memberId: member }) => member),
    terms: membership.terms.map(({ term, first, mark, checksum }) =>
      [term, first, mark, checksum].map(BigInt),
    ),
  };
  const parts: Uint8Array[] = [];
  let text = formatBigJson(json).slice(0, -1);
  function* addList<T>(name: string, rows: readonly T[], toJson: (row: T, at: number) => Json): Steps<void> {
    text += `,"${name}":[`;
    for (const [at, row] of rows.entries()) {
      text += `${at === 0 ? "" : ","}${formatBigJson(toJson(row, at))}`;
      if (text.length < SLICE_LENGTH) continue;
      parts.push(utf8ToBytes(text));
      text = "";
      yield;
    }
    text += "]";
  }
  function* encode(): Steps<Uint8Array> {
    yield* addList("leases", leases, ({ id, ttl }, at) => [id, BigInt(ttl), BigInt(remainingTtls[at]!)]);
    text += `,"auth":{${enabled === undefined ? "" : `"enabled":${enabled},`}"revision":${revision}`;
    yield* addList("users", users, userJson);
    yield* addList("roles", roles, roleJson);
    return concatBytes([...parts, utf8ToBytes(`${text}}}`)]);
  }
  return encode();
}

/** Throws a FormatError. */
export function restoreTables(
  bytes: Uint8Array,
  { lessor, membership, alarms, access }: Tables,
  now: number,
): void {
  const json = jsonObject(parseBigJson(utf8FromBytes(bytes)), "tables");
  const format = Number(json["format"]);
  if (format > TABLES_FORMAT) malformed(0, otherFormatText("the JSON of the tables", format, TABLES_FORMAT));
  const version = jsonText(json["clusterVersion"], "clusterVersion");
  const downgrade = jsonObject(json["downgrade"], "downgrade");
  membership.restore(
    jsonRows(json["members"]).map((each) => memberFromJson(each)),
    jsonRows(json["removed"]).map((each) => memberId(jsonUint64(each, "removed")) as MemberId),
    version === "" ? undefined : version,
  );
  membership.storageVersion = jsonText(json["storageVersion"], "storageVersion") || undefined;
  membership.downgrade = {
    enabled: jsonBool(downgrade["enabled"], "enabled"),
    targetVersion: jsonText(downgrade["targetVersion"], "targetVersion"),
  };
  membership.terms = jsonRows(json["terms"]).map((each) =>
    recordOf(jsonRows(each).map((value) => Number(jsonUint64(value, "terms")))),
  );
  access.store.restore(authFromJson(json));
  alarms.restore(
    jsonRows(json["alarms"]).map((each) => {
      const [member, alarm] = jsonRows(each);
      return { memberId: memberId(jsonUint64(member, "alarm")), alarm: jsonEnum(alarm, "alarm") };
    }),
  );
  for (const member of jsonRows(json["growthAlarms"]))
    alarms.stopGrowth(memberId(jsonUint64(member, "growthAlarms")));
  for (const each of jsonRows(json["leases"])) {
    const [id, ttl, remaining] = jsonRows(each) as bigint[];
    lessor.restore(BigInt.asIntN(64, id!) as LeaseId, Number(ttl), Number(remaining), now);
  }
}
