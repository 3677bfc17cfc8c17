// Goal: the doctor finds a stopped member of each layout, and says why it does not run. Method: the files of a
// machine in a temporary root, and lines that etcd and its supervisors write.
import assert from "node:assert/strict";
import { test } from "node:test";
import { temporaryDirectory } from "../../node/testing/temporary-directory.ts";
import { findMembers } from "../host/settings/discovery.ts";
import { startBlockersOf } from "../host/settings/hazards.ts";
import { exitsOf } from "./facts/logs/exits.ts";
import { logView } from "./facts/logs/log-view.ts";
import { localMembers } from "./observe/collect/local-members.ts";
import { findingOf } from "./testing/finding-cases.ts";
import { healthy, withDown, withNode } from "./testing/observe.ts";

const PODS = "/etc/kubernetes/manifests";
const pod = (...command: string[]): string => JSON.stringify({ spec: { containers: [{ command }] } });
const ETCD = pod("etcd", "--data-dir=/d");
const MACHINES: Record<string, Record<string, string>> = {
  "k0s /var/lib/k0s/etcd": { "/var/lib/k0s/pki/etcd/server.crt": "" },
  "microk8s /var/snap/microk8s/common/d": {
    "/var/snap/microk8s/current/args/etcd": `--data-dir=\${SNAP_COMMON}/d`,
  },
  "rke2 /d": { "/var/lib/rancher/rke2/server/db/etcd/config": "data-dir: /d" },
  "openshift /d": {
    [`${PODS}/etcd-pod.yaml`]: pod(
      "sh",
      "-c",
      "export ETCD_DATA_DIR=/d\nexec nice -n -19 etcd \\\n --name=a",
    ),
  },
  "kubeadm /d manifest-twice": { [`${PODS}/etcd.yaml`]: ETCD, [`${PODS}/etcd.yaml.bak`]: ETCD },
  "kubeadm /d manifest-invalid": { [`${PODS}/etcd.yaml`]: ETCD.slice(0, -3) },
  "systemd /d mount program": {
    "/etc/systemd/system/e.service": "[Service]\nExecStart=/bin/etcd --data-dir /d",
    "/etc/fstab": "/dev/sdb /d xfs",
    "/d/x": "",
  },
};

for (const [expected, files] of Object.entries(MACHINES))
  test(`a stopped member is found: ${expected}`, async () => {
    const root = temporaryDirectory(files);
    const member = (await findMembers(root)).members.find(({ kind }) => kind !== "process")!;
    const directory = member.dataDirectory.slice(root.length);
    const reasons = startBlockersOf(member, directory, root).map(({ reason }) => reason);
    assert.equal([member.distribution, directory, ...reasons].join(" "), expected);
  });

test("the last exit reason is reported until the member serves again", () => {
  const fatal = (msg: string, error = ""): string => JSON.stringify({ level: "fatal", msg, error });
  const start = '{"msg":"Running: "}';
  const logs = {
    permission: [fatal("failed to open WAL", "permission denied")],
    wal: [
      `level=info msg=${JSON.stringify(fatal("discovery failed", "walpb: crc mismatch"))} component=etcd`,
    ],
    flag: ["2026-12-20T12:00:00Z stderr F flag provided but not defined: -enable-v2"],
    database: ["panic: runtime error: index out of range", "go.etcd.io/bbolt.(*DB).page(...)"],
    memory: ["code=killed, status=9/KILL", "etcd.service: Failed with result 'oom-kill'."],
    timeout: ["etcd.service: start operation timed out. Terminating.", "received signal; shutting down"],
    "cairn-directory": [
      fatal("failed to create snapshot directory", "open /d/member/snap/.touch: is a directory"),
    ],
    unknown: [fatal("something new")],
  };
  for (const [reason, lines] of Object.entries(logs)) {
    assert.equal(exitsOf([fatal("no space left"), start, ...lines, start])[0]?.reason, reason);
    assert.deepEqual(exitsOf([...lines, start, "ready to serve client requests"]), []);
  }
  assert.equal(exitsOf(logs.unknown)[0]?.quote, logs.unknown[0]);
});

test("the shutdown of the previous run does not hide a death before the first log line", () => {
  const stop = ['{"level":"info","msg":"received signal; shutting down"}', "Stopped etcd.service."];
  const reasons = (...lines: string[]): string[] =>
    exitsOf([...stop, "Starting etcd.service...", ...lines]).map(({ reason }) => reason);
  for (const code of ["killed", "dumped"]) {
    const end = `etcd.service: Main process exited, code=${code}, status=`;
    assert.deepEqual(reasons(`${end}31/SYS`), ["system-call"]);
    assert.deepEqual(reasons("# Check failed: 12 == (*__errno_location ()).", `${end}5/TRAP`), [
      "executable-memory",
    ]);
    assert.deepEqual(reasons(`${end}6/ABRT`), ["unknown"]);
  }
  assert.deepEqual(reasons(), []);
  assert.equal(exitsOf(stop)[0]?.reason, "stopped");
});

test("a listener's failure does not hide why the server stopped", () => {
  const removed = '{"msg":"server error","error":"the member has been permanently removed from the cluster"}';
  const listener = '{"level":"fatal","msg":"listener failed","error":"server is stopping"}';
  assert.equal(exitsOf([removed, listener])[0]?.reason, "removed");
  assert.equal(exitsOf([listener])[0]?.reason, "unknown");
});

test("a log directory that is a mount point is not damaged", () => {
  const line =
    '{"level":"panic","msg":"failed to create WAL","error":"unlinkat /wal: device or resource busy"}';
  assert.equal(exitsOf([line])[0]?.reason, "mount-point");
});

test("--config-file names a member that is not found otherwise", async () => {
  const root = temporaryDirectory({ "/etcd.yaml": "name: named\ndata-dir: /named" });
  const { members } = await localMembers(root, { configFile: `${root}/etcd.yaml` });
  assert.deepEqual(
    members.map(({ flags }) => flags["name"]),
    ["named"],
  );
});

test("after a clean stop, a missing WAL counts as damage only if its directory is known", () => {
  const log = logView(['{"level":"info","msg":"received signal; shutting down"}'], 0, false);
  const directory = {
    dataDirectory: "/d",
    walDirectory: "",
    condition: "damaged",
    isLogMissing: true,
  } as const;
  const verdict = (flags: Record<string, string>): string => {
    const seen = withNode(withDown(healthy(), "a"), { isRunning: false, flags, log, directory });
    return JSON.stringify(findingOf("member.cannot-start").check(seen));
  };
  assert.doesNotMatch(verdict({}), /damaged|restore|member join/);
  assert.match(verdict({ "wal-dir": "/wal" }), /is damaged/);
});
