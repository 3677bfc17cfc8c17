// Goal: proxies are chosen as by Go's httpproxy, and SRV records as by etcd's client. Method: tables.
import assert from "node:assert/strict";
import { test } from "node:test";
import { lookUpClientSrv } from "./client-srv.ts";
import { proxyFor } from "./proxy.ts";

test("NO_PROXY covers names, their subdomains, ports and networks", () => {
  const hosts = ["a.io", "x.a.io", "xa.io", "10.0.0.1", "10.0.1.1", "fd00::1"];
  for (const [NO_PROXY, expected] of [
    ["", ""],
    ["*", hosts.join(" ")],
    ["b.io, A.io", "a.io x.a.io"],
    [".a.io", "x.a.io"],
    ["*.a.io:443,xa.io:80", "x.a.io"],
    ["10.0.0.0/24,[fd00::1]:443", "10.0.0.1 fd00::1"],
    ["10.0.1.1/32,fd00::/8,10.0.0.1/33,0.1", "10.0.1.1 fd00::1"],
  ]) {
    const isDirect = (host: string) => proxyFor({ host, port: 443 }, { https_proxy: "p", NO_PROXY }) === "";
    assert.equal(hosts.filter(isDirect).join(" "), expected, NO_PROXY);
    assert.ok(["localhost", "127.1.2.3", "::1"].every(isDirect));
  }
  const env = { HTTPS_PROXY: "upper", https_proxy: "lower", no_proxy: "a.io" };
  assert.equal(["a.io", "b.io"].map((host) => proxyFor({ host, port: 1 }, env)).join(), ",upper");
});

test("each kind of SRV record gives its scheme, and a failed lookup does not hide the other", async () => {
  const target = { port: 1, priority: 2, weight: 3 };
  for (const [name, record, scheme, failed] of [
    ["", "_etcd-client-ssl._tcp.d", "https", "_etcd-client._tcp"],
    ["x", "_etcd-client-x._tcp.d", "http", "_etcd-client-ssl-x._tcp"],
  ] as const) {
    const resolve = async (asked: string) =>
      asked === record ? [{ ...target, name: "a.d." }] : assert.fail();
    const found = [{ endpoint: `${scheme}://a.d:1`, target: { ...target, host: "a.d" } }];
    assert.deepEqual(await lookUpClientSrv("d", name, resolve), { found, failed: [failed] });
  }
});
