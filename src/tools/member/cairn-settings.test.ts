// Goal: settings with which Cairn would exit are refused before a switch, and those of common installers are not.
import assert from "node:assert/strict";
import { test } from "node:test";
import { checkSettingsForCairn } from "./cairn-settings.ts";

function problemOf(args: string, variables = {}, flags = {}): string {
  const launch = () => ({ args: `--name=a ${args}`.trim().split(" "), variables });
  return (
    checkSettingsForCairn({ kind: "unit", source: "etcd.service", hostPath: String, launch, flags })
      ?.message ?? ""
  );
}

test("a flag that Cairn does not have is named with its file", () => {
  assert.match(problemOf("--enable-v2=false"), /not defined: -enable-v2\).*etcd\.service/);
  assert.match(problemOf("", { ETCD_HEARTBEAT_INTERVAL: "fast" }), /ETCD_HEARTBEAT_INTERVAL/);
});

test("the settings of kubeadm and kubespray for etcd 3.5 are accepted", () => {
  const kubeadm =
    "--experimental-initial-corrupt-check=true --experimental-watch-progress-notify-interval=5s";
  assert.equal(problemOf(kubeadm), "");
  assert.equal(problemOf("", { ETCD_PROXY: "off", ETCD_ENABLE_V2: "false" }), "");
});

test("the v2 API is not switched off in silence", () => {
  assert.match(problemOf("", { ETCD_ENABLE_V2: "true" }, { "enable-v2": "true" }), /remove --enable-v2/);
});

test("FIPS mode is not switched off in silence", () => {
  assert.match(problemOf("", { GODEBUG: "a=1,fips140=on" }), /no FIPS mode/);
  assert.equal(problemOf("", { GODEBUG: "fips140=on,fips140=off" }), "");
});

test("the peers that etcd reaches through a proxy are named", () => {
  const flags = { name: "a", "initial-cluster": "a=http://a:2380,b=http://b:2380,c=https://c:2380" };
  assert.match(problemOf("", { http_proxy: "p:1" }, flags), /add b to NO_PROXY/);
  assert.match(problemOf("", { HTTPS_PROXY: "p:1" }, flags), /add c to NO_PROXY/);
  assert.equal(problemOf("", { HTTPS_PROXY: "p:1", NO_PROXY: "c" }, flags), "");
});
