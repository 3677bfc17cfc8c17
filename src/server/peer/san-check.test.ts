// Goal: a member's certificate is matched against its address as etcd does it. Method: lists of alternative names, and a
// resolver whose answers the test chooses.
import assert from "node:assert/strict";
import { isIP } from "node:net";
import { test } from "node:test";
import type { GeneralName } from "../../node/x509/names.ts";
import { type Resolver, sanProblem } from "./san-check.ts";

function judge(hosts: string, address: string, resolver: Partial<Resolver>): Promise<string | undefined> {
  const names = hosts
    .split(",")
    .map(
      (host): GeneralName =>
        isIP(host) === 0
          ? { kind: "DNS name", bytes: Buffer.from(host) }
          : { kind: "IP address", bytes: Buffer.from(host.split(".").map(Number)) },
    );
  const none: Resolver = { reverse: async () => [], lookup: async () => [] };
  return sanProblem({ commonName: "", names }, address, { ...none, ...resolver });
}

test("names and addresses of a certificate are checked like in etcd", async () => {
  assert.equal(await judge("10.0.0.1", "10.0.0.1", {}), undefined);
  assert.equal(await judge("10.0.0.1", "::ffff:10.0.0.1", {}), undefined);
  assert.match((await judge("10.0.0.1", "10.0.0.2", {})) ?? "", /valid for 10\.0\.0\.1, not 10\.0\.0\.2/);
  assert.equal(await judge("*.a.example", "10.0.0.2", { reverse: async () => ["x.a.example."] }), undefined);
  assert.equal(await judge("m.example", "10.0.0.2", { reverse: async () => ["m.example"] }), undefined);
  assert.equal(
    await judge("10.0.0.1,m.example", "10.0.0.2", { lookup: async () => ["10.0.0.2"] }),
    undefined,
  );
  const broken = (): Promise<never> => Promise.reject(Object.assign(new Error("x"), { code: "ENOTFOUND" }));
  assert.equal(
    await judge("m.example", "10.0.0.2", { reverse: broken, lookup: broken }),
    `tls: "10.0.0.2" does not match any of DNSNames ["m.example"] (lookup m.example: no such host)`,
  );
});

test("an answer about another name or address is no match", async () => {
  const resolver = { reverse: async () => ["xa.example", "x.m.example"], lookup: async () => ["10.0.0.1"] };
  for (const hosts of ["*.a.example", "m.example", "10.0.0.1,m.example"])
    assert.match((await judge(hosts, "10.0.0.2", resolver)) ?? "", /does not match/, hosts);
});
