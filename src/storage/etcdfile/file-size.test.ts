// Goal: the computed size is that of etcd's file, however etcd gets the rows. Method: sizes that etcd 3.7 has reported
// after it had joined a member with these keys.
import assert from "node:assert/strict";
import { test } from "node:test";
import { latin1ToBytes } from "../../base/bytes.ts";
import { createKeyValue, encodeKeyValue } from "../../wire/generated/mvccpb.ts";
import { cursorOfRows, type Row } from "../bbolt/rows.ts";
import { etcdFileBytes } from "./file-size.ts";
import { encodeRevision } from "./key-row.ts";

test("the size is within 3 % of the larger file: the one built from the log, or the snapshot", () => {
  const recorded = [
    { valueBytes: 10, keys: 37_888, fromLog: 3_620_864, snapshot: 3_231_744 },
    { valueBytes: 300, keys: 22_528, fromLog: 10_383_360, snapshot: 9_318_400 },
    { valueBytes: 1200, keys: 4175, fromLog: 8_663_040, snapshot: 5_783_552 },
    { valueBytes: 1400, keys: 8576, fromLog: 17_760_256, snapshot: 17_723_392 },
    { valueBytes: 2100, keys: 5888, fromLog: 24_264_704, snapshot: 24_330_240 },
    { valueBytes: 4100, keys: 3025, fromLog: 18_685_952, snapshot: 24_899_584 },
    { valueBytes: 100_000, keys: 130, fromLog: 13_471_744, snapshot: 13_336_576 },
  ];
  for (const { valueBytes, keys, fromLog, snapshot } of recorded) {
    const fields = {
      key: latin1ToBytes(`/registry/pods/shop/web-${keys}`),
      value: new Uint8Array(valueBytes),
    };
    const value = encodeKeyValue({
      ...createKeyValue(),
      ...fields,
      createRevision: 200,
      modRevision: 200,
      version: 1,
    });
    const rows = new Array<Row>(keys).fill({ key: encodeRevision(200, 0), value });
    const computed = etcdFileBytes([{ name: latin1ToBytes("key"), rows: () => cursorOfRows(rows) }]);
    assert.ok(Math.abs(computed / Math.max(fromLog, snapshot) - 1) < 0.03, `${valueBytes}: ${computed}`);
  }
});
