// Goal: a checkpoint restores its users and roles. Method: encode and decode in memory.
import assert from "node:assert/strict";
import { test } from "node:test";
import { clusterId, memberId } from "../../base/brand.ts";
import { utf8ToBytes } from "../../base/bytes.ts";
import { formatBigJson, jsonObject, parseBigJson } from "../../base/go/json.ts";
import type { AuthState } from "../../core/auth/auth-store.ts";
import { SimClock } from "../../sim/clock.ts";
import { newSmallTables } from "../snapshot/small-tables.ts";
import { authFromJson, authJson } from "./auth-json.ts";
import { encodeTables, restoreTables } from "./tables.ts";

const bytes = (...values: number[]): Uint8Array => Uint8Array.from(values);
const numbers = (some: Uint8Array): number[] => [...some];
const plain = ({ users, roles, ...rest }: AuthState): unknown => ({
  ...rest,
  users: users.map((user) => ({ ...user, name: numbers(user.name), password: numbers(user.password) })),
  roles: roles.map(({ name, keyPermission }) => ({
    name: numbers(name),
    permissions: keyPermission.map(({ permType, key, rangeEnd }) => [
      permType,
      numbers(key),
      numbers(rangeEnd),
    ]),
  })),
});

const STATE: AuthState = {
  enabled: true,
  revision: 12,
  users: [
    {
      name: utf8ToBytes("ü\u{1f600}"),
      password: utf8ToBytes("$2a$04$x"),
      roles: ["r"],
      options: { noPassword: false },
    },
    { name: utf8ToBytes("old"), password: bytes(), roles: [], options: undefined },
    { name: utf8ToBytes("n"), password: bytes(), roles: [], options: { noPassword: true } },
  ],
  roles: [
    {
      name: utf8ToBytes("r"),
      keyPermission: [{ permType: 2, key: bytes(0, 255, 34, 60), rangeEnd: bytes(0) }],
    },
  ],
};

test("users, roles and arbitrary key bytes survive a round trip", () => {
  for (const state of [STATE, { ...STATE, enabled: undefined }, { ...STATE, enabled: false }]) {
    const text = formatBigJson({ auth: authJson(state) });
    assert.deepEqual(plain(authFromJson(jsonObject(parseBigJson(text), "tables"))), plain(state));
  }
});

test("many roles are encoded in many slices, as they were when the checkpoint began", () => {
  const clock = new SimClock();
  const options = {
    clusterId: clusterId(1n),
    localId: memberId(1n),
    learnersMax: 1,
    leaseSecondsMin: 0,
    clock,
  };
  const [tables, restored] = [newSmallTables(options), newSmallTables(options)];
  const roles = Array.from({ length: 3000 }, (_, at) => ({
    ...STATE.roles[0]!,
    name: utf8ToBytes(`r${at}`),
  }));
  tables.access.store.restore({ ...STATE, roles });
  const before = plain(tables.access.store.state);
  const steps = encodeTables(tables);
  tables.access.store.restore(STATE);
  let [slices, result] = [1, steps.next()];
  for (; result.done !== true; result = steps.next()) slices++;
  restoreTables(result.value, restored, clock.now());
  assert.ok(slices >= 10, `${slices} slices`);
  assert.deepEqual(plain(restored.access.store.state), before);
});
