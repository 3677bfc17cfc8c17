// The files with which installers and guides set up a member. Each layout follows its source, and none our own documents.
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { stringify } from "yaml";
import { debianEtcdFiles } from "../../peers/debian-etcd.ts";
import { MANIFEST } from "./supervisors.ts";
import type { Version } from "./versions.ts";

export type Flags = Readonly<Record<string, string>>;

/** Each pair is a certificate and its key. */
export type TlsPaths = {
  readonly ca: string;
  /** Absent if the key of the CA stays on the administrator's machine. */
  readonly caKey?: string;
  readonly server: readonly [string, string];
  readonly peer: readonly [string, string];
  readonly client?: readonly [string, string];
};

export type Layout = {
  readonly name: string;
  /** `at` counts from 0. */
  names(at: number): { readonly member: string; readonly host: string };
  readonly dataDirectory: string;
  /** Absent for a static pod. */
  readonly program?: string;
  readonly user?: string;
  /** The directories that belong to the user `kube`. */
  readonly ofKube?: readonly string[];
  tls?(host: string): TlsPaths;
  flags?(version: Version): Flags;
  /** The files that never change, by path. A value that begins with "->" is a symbolic link. */
  install?(): Promise<Flags>;
  /** The path and the text of the file that has the flags. */
  settings(flags: Flags, version: Version): readonly [string, string];
};

const UNIT = "/etc/systemd/system/etcd.service";
const PKI = "/etc/kubernetes/pki/etcd";

function unit(...lines: readonly string[]): string {
  const service = ["[Service]", "Type=notify", ...lines].join("\n");
  return `[Unit]\nDescription=etcd\n\n${service}\n\n[Install]\nWantedBy=multi-user.target\n`;
}

function variables(flags: Flags, quote = ""): string {
  const name = (flag: string): string => `ETCD_${flag.toUpperCase().replaceAll("-", "_")}`;
  return Object.entries(flags)
    .map(([flag, value]) => `${name(flag)}=${quote}${value}${quote}\n`)
    .join("");
}

function sameNames(prefix: string, first: number): Layout["names"] {
  return (at) => ({ member: `${prefix}${first + at}`, host: `${prefix}${first + at}` });
}

/** `inside` is the path of the data directory in the container. */
function staticPod(flags: Flags, { image }: Version, inside = flags["data-dir"]): [string, string] {
  const paths = { "etcd-data": flags["data-dir"], "etcd-wal": flags["wal-dir"], "etcd-certs": PKI };
  const mounts = Object.entries(paths).filter(([, path]) => path !== undefined);
  const args = Object.entries({ ...flags, "data-dir": inside }).map(([name, value]) => `--${name}=${value}`);
  const volumeMounts = mounts.map(([name, path]) => ({
    mountPath: name === "etcd-data" ? inside : path,
    name,
  }));
  const pod = {
    apiVersion: "v1",
    kind: "Pod",
    metadata: {
      labels: { component: "etcd", tier: "control-plane" },
      name: "etcd",
      namespace: "kube-system",
    },
    spec: {
      containers: [{ command: ["etcd", ...args.sort()], image, name: "etcd", volumeMounts }],
      hostNetwork: true,
      volumes: mounts.map(([name, path]) => ({ hostPath: { path, type: "DirectoryOrCreate" }, name })),
    },
  };
  return [MANIFEST, stringify(pod, { lineWidth: 0, indentSeq: false })];
}

/** What `kubeadm init phase etcd local` writes. */
export const KUBEADM: Layout = {
  name: "kubeadm",
  names: sameNames("cp", 1),
  dataDirectory: "/var/lib/etcd",
  tls: () => ({
    ca: `${PKI}/ca.crt`,
    caKey: `${PKI}/ca.key`,
    server: [`${PKI}/server.crt`, `${PKI}/server.key`],
    peer: [`${PKI}/peer.crt`, `${PKI}/peer.key`],
    client: [`${PKI}/healthcheck-client.crt`, `${PKI}/healthcheck-client.key`],
  }),
  flags: ({ minor }) => ({
    "listen-metrics-urls": "http://127.0.0.1:2381",
    ...(minor === 5 && { "experimental-initial-corrupt-check": "true" }),
  }),
  settings: staticPod,
};

/** kubespray with the deployment type "kubeadm". */
export const KUBESPRAY_POD: Layout = {
  ...KUBEADM,
  name: "kubespray's static pod",
  ofKube: ["/etc/kubernetes", "/etc/kubernetes/manifests"],
};

/** The member's --data-dir exists only in its container, as in etcd's guide to containers. */
export const CONTAINER: Layout = {
  ...KUBEADM,
  name: "container",
  settings: (flags, version) => staticPod(flags, version, "/srv/etcd-data"),
};

/** "Kubernetes the Hard Way": flags in the unit, some without "=", and one certificate for every purpose. */
export const EXTERNAL: Layout = {
  name: "external etcd",
  names: sameNames("controller-", 0),
  dataDirectory: "/var/lib/etcd",
  program: "/usr/local/bin/etcd",
  tls() {
    const pair = ["/etc/etcd/kubernetes.pem", "/etc/etcd/kubernetes-key.pem"] as const;
    return { ca: "/etc/etcd/ca.pem", server: pair, peer: pair };
  },
  flags: () => ({ "initial-cluster-token": "etcd-cluster-0" }),
  settings(flags) {
    const args = Object.entries(flags).map(([name, value]) =>
      value === "true" ? `--${name}` : `--${name}${/-(file|dir)$/.test(name) ? "=" : " "}${value}`,
    );
    const command = ["ExecStart=/usr/local/bin/etcd", ...args].join(" \\\n  ");
    return [UNIT, unit(command, "Restart=on-failure", "RestartSec=5")];
  },
};

/** kubespray's role etcd, with the deployment type "host". Members are not named after their hosts. */
const KUBESPRAY: Layout = {
  name: "kubespray",
  names: (at) => ({ member: `etcd${at + 1}`, host: `node${at + 1}` }),
  dataDirectory: "/var/lib/etcd",
  program: "/usr/local/bin/etcd",
  tls(host) {
    const pair = (stem: string) =>
      [`/etc/ssl/etcd/ssl/${stem}.pem`, `/etc/ssl/etcd/ssl/${stem}-key.pem`] as const;
    const [[ca, caKey], member] = [pair("ca"), pair(`member-${host}`)];
    return { ca, caKey, server: member, peer: member, client: pair(`admin-${host}`) };
  },
  flags: () => ({
    ...{ "election-timeout": "5000", "heartbeat-interval": "250", "initial-cluster-token": "k8s_etcd" },
    ...{ metrics: "basic", proxy: "off", "auto-compaction-retention": "8" },
  }),
  install: async () => ({
    [UNIT]: unit(
      ...["User=root", "EnvironmentFile=/etc/etcd.env", "ExecStart=/usr/local/bin/etcd"],
      ...["NotifyAccess=all", "Restart=always", "RestartSec=10s"],
    ),
  }),
  settings: (flags) => ["/etc/etcd.env", variables(flags)],
};

/** The unit of the real package, which sets the name and the data directory, and the links of `systemctl enable`. */
export const DEBIAN: Layout = {
  name: "Debian's package",
  names: sameNames("db", 1),
  dataDirectory: "/var/lib/etcd/default",
  program: "/usr/bin/etcd",
  user: "etcd",
  async install() {
    const path = "/lib/systemd/system/etcd.service";
    return {
      [`/usr${path}`]: readFileSync(join(await debianEtcdFiles(), path), "utf8"),
      "/etc/systemd/system/etcd2.service": `->${path}`,
      "/etc/systemd/system/multi-user.target.wants/etcd.service": `->${path}`,
    };
  },
  settings({ name: _, "data-dir": directory, ...flags }) {
    const moved = directory === DEBIAN.dataDirectory ? {} : { "data-dir": directory! };
    return ["/etc/default/etcd", variables({ ...flags, ...moved }, '"')];
  },
};

/** etcd.conf.yml.sample of etcd's repository, under the unit of its contrib/systemd. */
const CONFIGURATION_FILE: Layout = {
  name: "configuration file",
  names: (at) => ({ member: `infra${at}`, host: `infra${at}.example.com` }),
  dataDirectory: "/var/lib/etcd",
  program: "/usr/local/bin/etcd",
  user: "etcd",
  // With a configuration file, etcd 3.5 has no gateway by default. Patroni's documentation says to turn it on.
  flags: () => ({ "enable-grpc-gateway": "true" }),
  install: async () => ({
    [UNIT]: unit(
      ...["User=etcd", "ExecStart=/usr/local/bin/etcd --config-file /etc/etcd/etcd.conf.yml"],
      ...["Restart=always", "RestartSec=10s"],
    ),
  }),
  settings(flags) {
    const top: Record<string, unknown> = {};
    for (const [name, text] of Object.entries(flags)) {
      const value = /^(true|\d+)$/.test(text) ? JSON.parse(text) : text;
      const [, peer, key] = /^(peer-)?(.*-file|client-cert-auth)$/.exec(name) ?? [];
      const section = `${peer ?? "client-"}transport-security`;
      if (key === undefined) top[name] = value;
      else top[section] = { ...(top[section] as object), [key]: value };
    }
    return ["/etc/etcd/etcd.conf.yml", stringify(top, { lineWidth: 0 })];
  },
};

/** The same, with the file names of etcd's guide to transport security. */
const CONFIGURATION_FILE_WITH_TLS: Layout = {
  ...CONFIGURATION_FILE,
  name: "configuration file with TLS",
  tls: () => ({
    ca: "/etc/etcd/ssl/ca.crt",
    caKey: "/etc/etcd/ssl/ca.key",
    server: ["/etc/etcd/ssl/server.crt", "/etc/etcd/ssl/server.key"],
    peer: ["/etc/etcd/ssl/member.crt", "/etc/etcd/ssl/member.key"],
  }),
};

export const LAYOUTS: readonly (readonly Layout[])[] = [
  [KUBEADM],
  [EXTERNAL],
  [KUBESPRAY],
  [DEBIAN],
  [CONFIGURATION_FILE, CONFIGURATION_FILE_WITH_TLS],
];

export function tlsFlags({ ca, server, peer }: TlsPaths): Flags {
  const flags = (prefix: string, [cert, key]: readonly [string, string]): Flags => ({
    [`${prefix}cert-file`]: cert,
    [`${prefix}key-file`]: key,
    [`${prefix}trusted-ca-file`]: ca,
    [`${prefix}client-cert-auth`]: "true",
  });
  return { ...flags("", server), ...flags("peer-", peer) };
}
