// Goal: a pod or a user cannot pass for a program of the node. Method: a table of what the kernel reports. Real
// processes are in src/tools/doctor/foreign-input.test.ts.
import assert from "node:assert/strict";
import { test } from "node:test";
import { type Evidence, whyForeign } from "./process-trust.ts";

const HASH = "0123456789abcdef".repeat(2);
const UUID = "0b1c2d3e-0000-4000-8000-000000000001";
const SLICE = "/kubepods.slice/kubepods-burstable.slice/kubepods-burstable-pod";
const DELEGATED = "/user.slice/user-61002.slice/user@61002.service";

test("a process belongs to the node by its user, its unit or its static pod", () => {
  const stranger = (cgroup: string) => ({ uids: [61002], cgroups: [cgroup] });
  const rows: readonly (readonly [boolean, Partial<Evidence>])[] = [
    [true, {}],
    [true, { uids: [61001] }],
    [true, stranger("/system.slice/etcd.service")],
    [true, stranger(`${SLICE}${HASH}.slice/cri-containerd-1.scope`)],
    [true, stranger(`/kubepods/burstable/pod${HASH}/1`)],
    [false, { uids: [61002, 0, 0] }],
    [false, { isSetuid: true }],
    [false, { isContained: true }],
    [false, { cgroups: [`/kubepods/besteffort/pod${UUID}/1`] }],
    [false, { cgroups: [`${SLICE}${UUID.replaceAll("-", "_")}.slice/1.scope/kubepods/pod${HASH}`] }],
    [false, stranger("/system.slice/cron.service")],
    [false, stranger("/system.slice/docker-1.scope/system.slice/etcd.service")],
    [false, stranger(`${DELEGATED}/app.slice/etcd.service`)],
    [false, stranger(`${DELEGATED}/kubepods/pod${HASH}`)],
  ];
  for (const [isBelieved, row] of rows) {
    const evidence = { uids: [0], isSetuid: false, cgroups: [], isContained: false, ...row };
    const why = whyForeign(evidence, { users: [61001], isUnit: (name) => name === "etcd.service" });
    assert.equal(why === undefined, isBelieved, JSON.stringify(row));
  }
});
