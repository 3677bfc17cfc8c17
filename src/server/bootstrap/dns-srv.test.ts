// Goal: SRV records produce the same member list as in etcd.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { DnsRecord } from "../../node/dns/question.ts";
import { parseUrls } from "../../node/net/urls.ts";
import { silentLogger } from "../../ports/logger.ts";
import { membersFromSrv, type SrvNames } from "./dns-srv.ts";

const ADDRESSES: Record<string, string> = {
  "a.example": "10.0.0.1",
  "b.example": "10.0.0.2",
  "10.0.0.1": "10.0.0.1",
};

function names(records: Record<string, DnsRecord[]>): SrvNames {
  return {
    resolveSrv: async (name) => records[name] ?? Promise.reject(new Error(`no records of ${name}`)),
    lookup: async (hostname) => ADDRESSES[hostname] ?? Promise.reject(new Error(`no such host ${hostname}`)),
  };
}

const RECORD = (name: string): DnsRecord => ({ name, port: 2380, priority: 0, weight: 0 });

function ask(records: Record<string, DnsRecord[]>, own = "http://10.0.0.1:2380", serviceName = "") {
  const advertised = parseUrls([own]);
  assert(advertised.ok);
  const question = { domain: "x.example", serviceName, name: "me", advertisePeerUrls: advertised.value };
  return membersFromSrv(question, names(records), silentLogger);
}

test("the record of this member's URL gets its name, the others get numbers", async () => {
  const reply = await ask({ "_etcd-server._tcp.x.example": [RECORD("a.example."), RECORD("b.example.")] });
  assert.deepEqual(reply.pairs, ["me=http://a.example:2380", "0=http://b.example:2380"]);
});

test("--discovery-srv-name is appended to the service names", async () => {
  const reply = await ask(
    { "_etcd-server-ssl-blue._tcp.x.example": [RECORD("b.example")] },
    undefined,
    "blue",
  );
  assert.deepEqual(reply.pairs, ["0=https://b.example:2380"]);
});

test("a record of this member's address with the other scheme is an error", async () => {
  const reply = await ask({ "_etcd-server-ssl._tcp.x.example": [RECORD("a.example")] });
  assert.deepEqual(reply.pairs, []);
  assert.match(
    reply.error,
    /^error querying DNS SRV records for _etcd-server-ssl bootstrap at https:\/\/a.example:2380 from DNS for etcd-server-ssl has scheme mismatch with expected peer http:\/\/10.0.0.1:2380\n/,
  );
});

test("without records the error names both services", async () => {
  const { pairs, error } = await ask({});
  assert.deepEqual(pairs, []);
  assert.match(error, /for _etcd-server-ssl .*\n.*for _etcd-server no records/);
});
