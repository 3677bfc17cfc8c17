// Test data for the surroundings of healthy members: the machine of member a, and a Kubernetes API server.
// Used by observe.ts.
import type { KubernetesView, NodeView } from "../model/observation.ts";

const GIGABYTE = 1024 ** 3;

export function healthyNode(): NodeView {
  return {
    hostname: "host-a",
    memberName: "a",
    dataDirectory: "/var/lib/etcd",
    flags: {
      name: "a",
      "data-dir": "/var/lib/etcd",
      "listen-client-urls": "https://10.0.0.1:2379,https://127.0.0.1:2379",
      "advertise-client-urls": "https://10.0.0.1:2379",
      "listen-peer-urls": "https://10.0.0.1:2380",
      "initial-advertise-peer-urls": "https://10.0.0.1:2380",
      "client-cert-auth": "true",
      "peer-client-cert-auth": "true",
      "cert-file": "/etc/kubernetes/pki/etcd/server.crt",
      "trusted-ca-file": "/etc/kubernetes/pki/etcd/ca.crt",
      "quota-backend-bytes": String(8 * GIGABYTE),
    },
    filesystem: {
      mountPoint: "/var/lib/etcd",
      type: "ext4",
      bytes: 100 * GIGABYTE,
      bytesFree: 80 * GIGABYTE,
      inodes: 6_000_000,
      inodesFree: 5_900_000,
      readOnly: false,
    },
    files: { walFiles: 6, walBytes: 6 * 64 * 1024 ** 2, snapBytes: 130_000_000 },
    cgroup: { memoryBytes: GIGABYTE / 4, memoryMax: 0, oomKills: 0, cpuThrottled: 0 },
    pressure: { cpu: 1, io: 0.5, memory: 0 },
    cpuSteal: 0,
    certificates: [
      certificate("server", "a", "2027-10-01T00:00:00.000Z"),
      certificate("peer", "a", "2027-10-01T00:00:00.000Z"),
      certificate("ca", "etcd-ca", "2036-10-01T00:00:00.000Z"),
    ],
    log: {
      lines: 400,
      from: "2026-12-20T11:00:00.000Z",
      to: "2026-12-20T11:59:50.000Z",
      counts: {},
      samples: {},
    },
    snapshots: [
      {
        path: "/backup/etcd-2026-12-20.db",
        modified: "2026-12-20T06:00:00.000Z",
        bytes: 120_000_000,
        sameDevice: false,
        intact: true,
      },
    ],
  };
}

function certificate(file: string, name: string, notAfter: string): NodeView["certificates"][number] {
  return {
    subject: `CN=${name}`,
    issuer: "CN=etcd-ca",
    notBefore: "2026-10-01T00:00:00.000Z",
    notAfter,
    names: file === "ca" ? [] : [name, "localhost", "10.0.0.1", "127.0.0.1"],
    from: `/etc/kubernetes/pki/etcd/${file}.crt`,
  };
}

export function healthyKubernetes(): KubernetesView {
  const reply = { code: 200, body: "ok", millis: 4 };
  const replica = { reached: true, http: { "/livez": reply, "/readyz?verbose": reply } };
  return {
    server: "https://10.0.0.10:6443",
    replicas: [replica, replica, replica],
    version: "v1.36.2",
    apiServices: [],
    webhooks: [],
  };
}

/** It is valid for a year. */
export function kubeletCertificate(notAfter: string): NodeView["certificates"][number] {
  const notBefore = new Date(Date.parse(notAfter) - 365 * 86_400_000).toISOString();
  const subject = "O=system:nodes, CN=system:node:a";
  return { subject, issuer: "CN=kubernetes", notBefore, notAfter, names: [], from: "/pki/kubelet.pem" };
}
