// Goal: the first hop that fails or is slow is named first, with its own error, and the path marks that hop.
// Method: a table of observations of a control-plane node whose etcd is well, each diagnosed with all findings.
import assert from "node:assert/strict";
import { test } from "node:test";
import { diagnose } from "../../../causes/diagnose.ts";
import type {
  ApiServerView,
  DirectView,
  KubeconfigView,
  Observation,
  ProcessView,
  RouteView,
} from "../../../model/observation.ts";
import { ATTEMPTS } from "../../../testing/attempts.ts";
import { repairOf, reportOf, testFinding } from "../../../testing/finding-cases.ts";
import { healthy, withDown, withKubernetes, withNode } from "../../../testing/observe.ts";
import { healthyKubernetes, kubeletCertificate } from "../../../testing/observe-around.ts";
import { allFindings } from "../all.ts";

const server = "https://api.example:8443";
const admin: KubeconfigView = { path: "/etc/kubernetes/admin.conf", isAdmin: true, server, millis: 20 };
const own: KubeconfigView = { path: "/root/.kube/config", server, millis: 20 };
const lookup = {
  name: "api.example",
  millis: 2,
  addresses: [{ address: "10.0.0.100", family: 4 }],
  nameServers: ["10.0.0.53"],
};
const local: DirectView = { url: "https://10.0.0.1:6443", by: "local", state: "responds", millis: 5 };
const manifest = "/etc/kubernetes/manifests/kube-apiserver.yaml";
const unit = (name: string, role: ProcessView["role"]): ProcessView => ({
  ...{ name, role, unit: `${name}.service`, settings: `/etc/${name}.conf` },
  ...{ defects: [], state: "running", uptimeSeconds: 5000 },
});
const PROCESSES: readonly ProcessView[] = [
  unit("containerd", "runtime"),
  unit("kubelet", "kubelet"),
  {
    name: "kube-apiserver",
    role: "apiserver",
    manifest,
    settings: manifest,
    defects: [],
    state: "running",
    uptimeSeconds: 5000,
  },
  unit("haproxy", "balancer"),
];
const [connected] = healthyKubernetes().replicas as [ApiServerView];
const refused: ApiServerView = { reached: false, failedAt: "tcp", error: "connection refused", http: {} };

type Changes = Readonly<Record<string, Partial<ProcessView>>>;

function node(route: RouteView = {}, changes: Changes = {}, replicas = [connected]): Observation {
  const base = healthy();
  return {
    ...(replicas.includes(connected)
      ? withKubernetes(base, { server, replicas })
      : { ...base, kubernetes: { server, replicas } }),
    route: { used: admin, own, lookup, servers: [local], ...route },
    processes: PROCESSES.map((one) => ({ ...one, ...changes[one.name] })),
  };
}

const gone = (kind: NonNullable<ProcessView["exit"]>["kind"], text: string): Partial<ProcessView> => ({
  state: "absent",
  exit: { kind, text },
});
const stopped = gone("stopped", "Stopping");
const withoutApiServer = (changes: Changes): Observation =>
  node({ servers: [{ ...local, state: "refuses", error: "connection refused" }] }, changes, [refused]);
const exits = (text: string): Observation => withoutApiServer({ "kube-apiserver": gone("error", text) });
const rejected = { failedAt: "auth", error: "Unauthorized" } as const;
const expired = { ...rejected, notAfter: "2001-01-01T00:00:00.000Z" };
const cgroup = { memoryBytes: 1 << 28, memoryMax: 0, oomKills: 0, cpuThrottled: 0 };
const silent = { servers: [{ ...local, state: "silent", error: "no response" }] } as const;

const others = ["b", "c"].map(
  (name, at): DirectView => ({ ...local, url: `https://10.0.0.${at + 2}:6443`, by: "member", name }),
);
const off: DirectView = { ...others[0]!, state: "silent", error: "connect EHOSTUNREACH" };
const namesB: Observation = {
  ...node({ servers: [local, off, others[1]!] }),
  kubernetes: { server: off.url, replicas: [{ ...refused, error: off.error! }] },
};
const noRoute = [{ ...refused, error: "connect ENETUNREACH 10.0.0.100:8443" }];
const noBootstrap = gone(
  "error",
  "unable to load bootstrap kubeconfig: stat bootstrap-kubelet.conf: no such file",
);
const kubeletExits = withoutApiServer({
  kubelet: { ...noBootstrap, certificates: { client: kubeletCertificate("2026-01-01T00:00:00.000Z") } },
  "kube-apiserver": gone("unknown", "shutting down"),
});
const probe = { reason: "probe", text: "the liveness probe asks https://10.0.0.1:6443" } as const;

const identity = { user: "kubernetes-admin", groups: ["kubeadm:cluster-admins"] };
const forbidden = { ...identity, failedAt: "auth", error: 'User "kubernetes-admin" cannot list' } as const;
const unbound = node({ used: { ...admin, ...forbidden }, own: { ...own, ...identity } });

/** When, the observation, the first finding, and text of its summary. */
const FAULTS: readonly [string, Observation, string, string][] = [
  ["the administrator has no binding", unbound, "api.authorization", "no RBAC binding"],
  [
    "only the user's copy is rejected",
    node({ own: { ...own, ...expired } }),
    "api.kubeconfig",
    "Unauthorized",
  ],
  [
    "the name is unknown",
    node({ lookup: { ...lookup, addresses: [], error: "ENOTFOUND" } }, {}, [
      { ...refused, failedAt: "dns", error: "ENOTFOUND" },
    ]),
    "api.name-lookup",
    "ENOTFOUND",
  ],
  ["a name server is silent", node({ lookup: { ...lookup, millis: 5000 } }), "api.name-lookup", "takes 5"],
  [
    "a proxy is dead, and the shared address responds without it",
    node({ proxy: "http://proxy:3128", servers: [local, { ...local, url: server, by: "address" }] }, {}, [
      refused,
    ]),
    "api.address",
    "through the proxy",
  ],
  ["the virtual address is lost", node({}, {}, [refused]), "api.address", "virtual IP"],
  [
    "HAProxy exits",
    node({}, { haproxy: gone("error", "unknown keyword 'modex'") }, [refused]),
    "api.address",
    "modex",
  ],
  ["one target is dead", node({}, {}, [connected, refused, connected]), "api.address", "1 of 3 connections"],
  ["a flag is unknown", exits("unknown flag: --etcd-server"), "process.down", "--etcd-server"],
  [
    "the kernel kills the API server",
    withoutApiServer({ "kube-apiserver": gone("memory", "Killed process 7") }),
    "process.down",
    "OOM",
  ],
  [
    "the kubelet is stopped",
    withoutApiServer({ kubelet: stopped, "kube-apiserver": gone("unknown", "shutting down") }),
    "process.down",
    "kubelet was stopped",
  ],
  [
    "the kubelet exits without its runtime",
    withoutApiServer({
      containerd: stopped,
      kubelet: gone("error", "no runtime"),
      "kube-apiserver": gone("unknown", "shutting down"),
    }),
    "process.down",
    "containerd was stopped",
  ],
  [
    "the API server has no files left",
    node(silent, { "kube-apiserver": { descriptors: { used: 1024, limit: 1024 } } }, [refused]),
    "process.limit",
    "too many open files",
  ],
  [
    "admin.conf has expired too",
    node({ used: { ...admin, ...expired }, own: { ...own, ...expired } }),
    "api.authentication",
    "has expired",
  ],
  [
    "the API server cannot reach a healthy etcd",
    exits("dial tcp 127.0.0.1:2479: etcd refused"),
    "process.down",
    ":2479",
  ],
  [
    "the SQLite file is damaged",
    {
      ...withoutApiServer({
        "kube-apiserver": { ...gone("error", "database disk image is malformed"), datastore: "/db/state.db" },
      }),
      members: [],
    },
    "process.down",
    "malformed",
  ],
  [
    "k3s has a new address",
    exits("this server is a not a member of the etcd cluster"),
    "process.down",
    "not a member",
  ],
  [
    "the API server cannot write",
    exits("write audit.log: no space left on device"),
    "process.down",
    "no space",
  ],
  ["the kubeconfig names a node that is off", namesB, "api.address", "those on this machine and c respond"],
  ["this machine has no route", node({ servers: [] }, {}, noRoute), "api.address", "has no route"],
  [
    "a proxy is dead, and nothing responds without it",
    node({ proxy: "http://proxy:3128", servers: [] }, {}, [refused]),
    "api.address",
    "through the proxy",
  ],
  ["the kubelet's certificate has expired", kubeletExits, "process.down", "/pki/kubelet.pem expired"],
  [
    "a probe asks where the API server does not listen",
    withoutApiServer({ "kube-apiserver": { ...gone("unknown", "shutting down"), defects: [probe] } }),
    "process.down",
    "stopped by the kubelet: the liveness probe",
  ],
];

for (const [when, observation, id, text] of FAULTS)
  test(`${id} is first if ${when}`, () => {
    const [first] = diagnose(observation, allFindings()).problems;
    assert.equal(first?.finding.id, id);
    assert.ok(first.occurrence.summary.includes(text), first.occurrence.summary);
  });

const unmounted = { reason: "volume", text: "/a is not in any volume", remedy: "mount /a." } as const;
const k3s = (text: string) => withoutApiServer({ "kube-apiserver": { ...gone("error", text), unit: "k3s" } });
const edited = (secondsAgo: number): Observation => {
  const modified = new Date(Date.parse(healthy().takenAt) - 1000 * secondsAgo).toISOString();
  return withoutApiServer({
    "kube-apiserver": { ...gone("error", "invalid ip format '10.77.0'"), modified },
  });
};
const stale = "/etc/passwd, /var/lib/rancher/k3s/server/tls/service.key newer than datastore";
// biome-ignore format: a table
const REPAIRS: readonly [when: string, id: string, Observation, RegExp][] = [
  ["an unknown flag", "process.down", exits("unknown flag: --ab"), /^-: correct --ab in \S+yaml.*\n.*restart kubelet$/],
  ["an unknown error", "process.down", exits("unknown service runtime.v1.RuntimeService"), /^-: (?!.*correct).*\n.*restart kubelet$/],
  ["a wrong value", "process.down", edited(600), /^-: if the error is about the change to \S+yaml 10 min ago/],
  ["an error long after the last change", "process.down", edited(1e6), /^-: (?!.*correct).*\n.*restart kubelet$/],
  ["an error that names another file", "process.down", exits("/etc/kubernetes/a.conf is expired"), /^-: (?!.*correct)/],
  ["an error that names the settings", "process.down", exits(`cannot parse ${manifest}`), /^-: correct what /],
  ["the kubelet's certificate", "process.down", kubeletExits, /^-: .*kubeconfig user .*system:node:a .*\n.*restart kubelet\n/],
  ["a node that is off", "api.address", namesB, /^-: kubectl --server=https:..10.0.0.1:6443 .*\nb: cairn doctor$/],
  ["an unknown image", "process.down", exits("ErrImagePull"), /^-: correct the image in /],
  ["a defect", "process.down", withoutApiServer({ "kube-apiserver": { ...stopped, defects: [unmounted] } }), /^-: mount/],
  ["a taken port", "process.down", k3s("listen tcp :6443: bind: address already in use"), /6443\n.*restart k3s$/],
  ["a changed key of k3s", "process.down", k3s(stale), /^-: mv .*service.key.changed\n.*restart k3s$/],
  ["a refused connection", "api.address", node({}, {}, [refused]), /^-: nft /],
  ["a reset connection", "api.address", node({}, {}, [{ ...refused, error: "reset" }]), /^.*haproxy.conf.\n.*reload/],
];
for (const [when, id, observation, steps] of REPAIRS)
  test(`the repair of ${when} begins with its cause`, () => assert.match(repairOf(id, observation), steps));

test("the measured cause of a refused connection leads, and is checked with the user's command", () => {
  const noQuorum = withDown(withDown(exits("context deadline exceeded"), "b"), "c");
  for (const source of ["default", "given"] as const)
    for (const [observation, id] of [
      [noQuorum, "quorum.lost"],
      [node({}, {}, [refused]), "api.address"],
      [exits("unknown flag: --x"), "process.down"],
    ] as const) {
      const [first] = diagnose(
        { ...observation, attempt: { ...ATTEMPTS.refused, source } },
        allFindings(),
      ).problems;
      assert.deepEqual([first?.finding.id, first?.occurrence.verify], [id, "kubectl get nodes"]);
    }
});

const throttled = node({}, { "kube-apiserver": { cgroup: { ...cgroup, cpuThrottled: 0.5 } } });
testFinding("process.limit", [["if no request notices the limit", throttled, "info"]]);

testFinding("process.down", [["if only the kubelet is stopped", node({}, { kubelet: stopped }), "warning"]]);

test("the default report offers another API server if the kubeconfig's node is off", () => {
  assert.match(reportOf(withDown(namesB, "b"), { width: 100 }), /--server=https:..10.0.0.1:6443/);
});

testFinding("tls.expired", [["if process.down reports the kubelet's certificate", kubeletExits, "fine"]]);

testFinding("api.kubeconfig", [
  ["if the user has none", node({ own: { path: "" } }), "warning", "KUBECONFIG="],
]);

for (const [when, observation, id] of FAULTS)
  testFinding(id, [[when, observation, when.includes("is silent") ? "warning" : "critical"]]);

test("a delay is not the cause of an error that has the word timeout only in its URL", () => {
  const error = 'Post "http://localhost:8080/api?timeout=10s": dial tcp: connection refused';
  const slow = { ...node({ lookup: { ...lookup, millis: 5000 } }), attempt: { ...ATTEMPTS.refused, error } };
  assert.equal(diagnose(slow, allFindings()).problems[0]!.finding.id, "request.fails");
});

test("a logged timeout is the cause only while no throttle is measured", () => {
  const lastError = { text: "retrying of unary invoker failed: context deadline exceeded", count: 40 };
  const late: ApiServerView = { ...refused, failedAt: "http", error: "no response within 10000 ms" };
  const first = (cpuThrottled: number) => {
    const changes = { "kube-apiserver": { lastError, cgroup: { ...cgroup, cpuThrottled } } };
    return diagnose(node(silent, changes, [late]), allFindings()).problems[0]!.finding.id;
  };
  assert.deepEqual([first(0), first(0.9)], ["process.waits", "process.limit"]);
});

test("a timeout in the API server's log is listed under its throttle, even if its errors blame etcd", () => {
  const failure = { kind: "error", text: "HTTP 500, etcdserver: request timed out" } as const;
  const throttled = node({}, { "kube-apiserver": { cgroup: { ...cgroup, cpuThrottled: 0.9 } } });
  const requests = [{ verb: "GET", resource: "namespaces", millis: [7000], failed: 1, failure }] as const;
  const apiServerLog = {
    from: throttled.takenAt,
    to: throttled.takenAt,
    lines: 9,
    counts: { "client-timeout": 9 },
    samples: { "client-timeout": failure.text },
  };
  const observation = withNode(withKubernetes(throttled, { requests }), { apiServerLog });
  assert.equal(diagnose(observation, allFindings()).problems[0]!.finding.id, "process.limit");
});

test("a Forbidden administrator is told to repair the binding, and nothing else", () => {
  const text = JSON.stringify(diagnose(unbound, allFindings()).problems.map(({ occurrence }) => occurrence));
  assert.match(text, /super-admin.conf create clusterrolebinding kubeadm:cluster-admins/);
  assert.doesNotMatch(text, /renew|works/);
});

test("the error of an earlier run does not outrank a request that has just succeeded", () => {
  const exit = { kind: "error", text: "unknown flag: --x" } as const;
  const lastError = { text: "etcd: connection refused", count: 40 };
  const { status } = diagnose(
    node({}, { "kube-apiserver": { uptimeSeconds: 20, exit, lastError } }),
    allFindings(),
  );
  assert.equal(status, "healthy");
});

test("an API server that has exited for lack of etcd is quoted without its steps, unless --all is given", () => {
  const observation = withDown(withDown(exits("context deadline exceeded"), "b"), "c");
  const diagnosis = diagnose(observation, allFindings());
  const report = (all: boolean): string => reportOf(observation, { all, here: "b" });
  assert.equal(diagnosis.problems[0]!.finding.id, "quorum.lost");
  assert.doesNotMatch(report(false), /process\.waits|could not be decided|\(on b\)/);
  assert.match(report(true), /kube-apiserver exits with an error/);
  assert.ok(!diagnosis.names.includes(""));
});
