// Goal: --from finds the cause in logs and pages as people save them. Method: files in the shapes of public reports.
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { temporaryDirectory } from "../../../../node/testing/temporary-directory.ts";
import { diagnose } from "../../causes/diagnose.ts";
import { allFindings } from "../../rules/findings/all.ts";
import { healthy } from "../../testing/observe.ts";
import { readSaved } from "./read.ts";

function read(...texts: string[]) {
  const folder = temporaryDirectory();
  for (const [at, text] of texts.entries()) writeFileSync(join(folder, `${at}`), text);
  return readSaved([folder]);
}

const CASES = {
  "member.cluster-id": "feb 21 09:13:10 n1 etcd: request cluster ID mismatch (got 6b want 62)",
  "member.wiped": "> 2019-01-25 10:21:37.290929 C | etcdmain: member 9b has already been bootstrapped\r\n",
  "db.nospace":
    '{"level":"warn","ts":"2021-11-17T14:44:05.786+0800","error":"mvcc: database sp\nace exceeded"}',
  "disk.fsync-stall": '{"log":"2018-01-01 10:00:00.1 W | wal: sync duration of 4.2s, expected le',
  "tls.san":
    "W0618 18:45:34.2 6 c.go:1] failed to connect to {b:2379}: x509: certificate is valid for b, not a\nE0618 18:45:35.2 6 a.go:1] webhook: certificate has expired",
  "quorum.lost": "etcd_server_has_leader 0\r\n",
  "db.quota": "etcd_mvcc_db_total_size_in_bytes 2.1e+09\netcd_server_quota_backend_bytes 2.147e+09\n",
  "api.storage": 'apiserver_storage_size_bytes{storage_cluster_id="etcd-0"} 8.4e+09\n',
};

for (const [id, text] of Object.entries(CASES))
  test(`${id} is found beside a broken file`, async () => {
    const observation = await read('{"format":', text);
    assert.equal(diagnose(observation, allFindings()).problems[0]?.finding.id, id);
    assert.match(observation[0]!.gaps[0]!.what, /\/0$/);
  });

test("the verdict begins with a named file that is missing", async () => {
  const folder = temporaryDirectory({ "/a": JSON.stringify(healthy()) });
  const { verdict, status } = diagnose(await readSaved([`${folder}/a`, `${folder}/b`]), allFindings());
  assert.ok(verdict.startsWith(`This report is incomplete: ${folder}/b could not be read.`), verdict);
  assert.equal(status, "unknown");
});

test("a file that is not an archive, a log or a metrics page is refused", () =>
  assert.rejects(read("hello"), /--from takes/));
