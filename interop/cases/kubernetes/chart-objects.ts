// Tests the Helm chart's objects in a real API server. Each variant must be accepted, and no upgrade or uninstall may
// replace a certificate, drop a volume or change the members.
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { parse } from "yaml";
import { type Case, check, equal, match, type Suite } from "../../../test/framework/case.ts";
import { MICROMAMBA } from "../../../test/framework/needs.ts";
import type { Kubernetes } from "../../../test/framework/peers/kubernetes.ts";
import { goModuleDir } from "../../../test/framework/process/go-module.ts";
import { CHART, Release, withApiServer } from "./helm.ts";
import { admitPod, type Workload } from "./pods.ts";

const ON_DATABASE = { engine: "postgresql", postgresql: { url: "postgres://cairn@db/app" } };
const ON_VOLUME = { backup: { volume: { create: true } } };
const PROMETHEUS = { namespaceSelector: { matchLabels: { "kubernetes.io/metadata.name": "monitoring" } } };
const VARIANTS: Readonly<Record<string, object>> = {
  defaults: ON_VOLUME,
  smallest: { replicas: 1, tls: { enabled: false }, backup: { enabled: false }, antiAffinity: "preferred" },
  "cert-manager": {
    replicas: 5,
    image: { digest: `sha256:${"0".repeat(64)}`, pullSecrets: ["pull"] },
    storage: { className: "fast" },
    tls: { source: "certManager", extraNames: ["etcd.example"] },
    backup: { volume: { existingClaim: "mine" }, extraArgs: ["--window=72h"] },
    monitoring: {
      podMonitor: true,
      prometheusRule: true,
      labels: { release: "prometheus" },
      runbookBaseUrl: "https://git.example/cairn/",
      disabledAlerts: ["CairnDiskSlow"],
    },
    networkPolicy: { metricsFrom: [PROMETHEUS], clientsFrom: [{ podSelector: {} }] },
    nodeSelector: { role: "store" },
    tolerations: [{ key: "store", operator: "Exists" }],
    podAnnotations: { team: "platform" },
    priorityClassName: "system-cluster-critical",
  },
  "own-issuer": {
    backup: { s3: { url: "s3://b/a" }, unencrypted: true },
    networkPolicy: { enabled: false },
    tls: { source: "certManager", issuerRef: { name: "company", kind: "ClusterIssuer" } },
  },
  database: {
    engine: "postgresql",
    replicas: 2,
    postgresql: { ...ON_DATABASE.postgresql, schema: "a", passwordSecret: "db", caSecret: "db-ca" },
    tls: { source: "secrets", memberSecret: "members", clientSecret: "clients" },
    backup: {
      s3: {
        url: "s3://b/a",
        endpoint: "https://s3",
        region: "r",
        credentialsSecret: "s3",
        caSecret: "s3-ca",
      },
      encryptionKeySecret: "key",
      serviceAccountAnnotations: { role: "backup" },
    },
    podSecurityContext: { runAsUser: null, runAsGroup: null, fsGroup: null },
  },
  token: {
    ...ON_VOLUME,
    engine: "postgresql",
    postgresql: {
      ...ON_DATABASE.postgresql,
      durability: "storage",
      serviceAccountName: "cairn-backup",
      passwordSidecar: {
        image: "tokens",
        env: [{ name: "ROLE", value: "cairn" }],
        volumeMounts: [{ name: "identity", mountPath: "/identity" }],
        startupProbe: { httpGet: { port: 8080 } },
      },
      sidecarVolumes: [
        { name: "identity", projected: { sources: [{ serviceAccountToken: { path: "token" } }] } },
      ],
    },
  },
};
const REFUSED: readonly (readonly [object, RegExp])[] = [
  [{ replicas: 2 }, /must be 1, 3 or 5/],
  [{ replicaCount: 5 }, /replicaCount/],
  [{ engine: "postgresql" }, /set both/],
  [{ postgresql: ON_DATABASE.postgresql }, /set both/],
  [{ ...ON_DATABASE, postgresql: { url: "postgres://cairn:secret@db/app" } }, /contains a password/],
  [{ ...ON_DATABASE, postgresql: { url: "postgres://cairn@server:secret@db/app" } }, /contains a password/],
  [{ ...ON_DATABASE, postgresql: { url: "postgres://cairn:sec/ret@db/app" } }, /contains a password/],
  [{ ...ON_DATABASE, postgresql: { url: "postgres://db/app?sslpassword=secret" } }, /contains a password/],
  [
    {
      ...ON_DATABASE,
      postgresql: { ...ON_DATABASE.postgresql, passwordSecret: "a", passwordSidecar: { image: "b" } },
    },
    /set either/,
  ],
  [{ autoCompactionRetention: "1d" }, /autoCompactionRetention/],
  [{ tls: { extraNames: ["10.0.0.5"] } }, /extraNames/],
  [{ extraArgs: ["--force-new-cluster"] }, /second cluster/],
  [{ tls: { source: "secrets" } }, /needs tls.\w+Secret/],
  [{ monitoring: { podMonitor: true } }, /keep Prometheus out/],
  [{ replicas: 5 }, /has formed as/],
  [{ replicas: 1 }, /has formed as/],
  [{ tls: { enabled: false } }, /has formed as/],
  [{ clusterDomain: "other.example" }, /has formed as/],
  [ON_DATABASE, /has formed as/],
];

async function defineCustomResources(api: Kubernetes): Promise<void> {
  const certManager = await goModuleDir("interop/pinned/crds", "github.com/cert-manager/cert-manager");
  const operator = await goModuleDir(
    "interop/pinned/crds",
    "github.com/prometheus-operator/prometheus-operator",
  );
  const files = [
    ...["certificates", "issuers"].map((kind) => join(certManager, `deploy/crds/crd-${kind}.yaml`)),
    ...["podmonitors", "prometheusrules"].map((kind) =>
      join(operator, `example/prometheus-operator-crd/monitoring.coreos.com_${kind}.yaml`),
    ),
  ];
  for (const file of files) {
    const definition = parse(readFileSync(file, "utf8"));
    // The labels in cert-manager's definitions are Helm templates.
    definition.metadata.labels = {};
    await api.kubectl(["create", "--filename=-"], JSON.stringify(definition));
  }
  await api.kubectl(["wait", "--for=condition=Established", "--all", "customresourcedefinitions"]);
}

async function installVariant(release: Release, values: object): Promise<void> {
  const { api, namespace } = release;
  await release.helm(["lint", "--strict", CHART], values);
  await release.install(values, (job) => admitPod(api, namespace, job, "wait"));
  const manifest = await release.helm(["get", "manifest", "cairn"]);
  const strict = ["--dry-run=server", "--validate=strict", "--warnings-as-errors", "--filename=-"];
  await release.kubectl(["apply", "--server-side", "--field-manager=helm", ...strict], manifest);
  const { items } = JSON.parse(await release.kubectl(["get", "statefulsets", "--output=json"]));
  for (const one of items as Workload[]) await admitPod(api, namespace, one, `${one.metadata.name}-0`);
}

async function checkRules(release: Release): Promise<void> {
  const { spec } = JSON.parse(await release.kubectl(["get", "prometheusrule", "cairn", "--output=json"]));
  const text = JSON.stringify(spec).replaceAll('\\"', "'");
  match(
    text,
    /absent\(up\{namespace='cert-manager', job=~'cairn\(-backup\)\?', job!~'[^']*'\}\)/,
    "the release's jobs",
  );
  match(text, /"https:\/\/git\.example\/cairn\/docs\/runbook\.md#quorum-lost"/, "the links");
  check(!/cairn\|etcd|CairnDiskSlow/.test(text), "a rule sees other releases, or is disabled");
}

async function checkPolicies(releases: ReadonlyMap<string, Release>): Promise<void> {
  const openTo = (variant: string, field: string): Promise<string> =>
    releases
      .get(variant)!
      .kubectl(["get", "networkpolicies", `--output=jsonpath={.items[*].spec.ingress[*].${field}}`]);
  equal(await openTo("defaults", "ports[*].port"), "2379", "the ports that other pods reach");
  equal(await openTo("cert-manager", "ports[*].port"), "2379 2381 2384", "the ports with metricsFrom");
  match(await openTo("cert-manager", "from"), /"monitoring"/, "the scraper");
  equal(await openTo("own-issuer", "from"), "", "without a policy");
}

async function upgradeAndUninstall(release: Release): Promise<void> {
  const kept = () =>
    release.kubectl([
      ...["get", "secret/cairn-ca-tls", "secret/cairn-member-tls", "secret/cairn-client-tls"],
      ...["configmap/cairn-formed", "pvc/cairn-backup", "--output=jsonpath={..uid} {..data}"],
    ]);
  const refuses = async (verb: string, values: object, reason: RegExp): Promise<void> => {
    const { code, stderr } = await release.tryHelm([verb, "cairn", CHART], values);
    match(`${code} ${stderr}`, new RegExp(`^1 .*${reason.source}`, "s"), JSON.stringify(values));
  };
  const before = await kept();
  await release.helm(["upgrade", "cairn", CHART], {});
  const generations = ["get", "statefulsets", "--output=jsonpath={.items[*].metadata.generation}"];
  equal(await release.kubectl(generations), "1 1", "an upgrade without changes restarts no pod");
  for (const [values, reason] of REFUSED) await refuses("upgrade", values, reason);

  // Without access to a cluster, the chart cannot run its checks, so the API server must reject the change instead.
  const rendered = await release.helm(["template", "cairn", CHART], { ...ON_VOLUME, replicas: 5 });
  check(!rendered.includes("helm.sh/hook"), "helm template has hooks, which kubectl would apply immediately");
  const apply = ["apply", "--server-side", "--force-conflicts", "--dry-run=server", "--filename=-"];
  const { stderr } = await release.api.tryKubectl(apply, { input: rendered });
  match(stderr, /Secret "cairn-ca-tls" is invalid.*immutable/, "a new CA");
  match(stderr, /StatefulSet(\.apps)? "cairn" is invalid/, "other members");

  await refuses("template", {}, /choose where the backup goes/);
  await refuses("template", { backup: { s3: { url: "s3://b/a" } } }, /in the clear/);

  await release.helm(["uninstall", "cairn"]);
  await refuses("install", {}, /volumes are gone/);
  const spec = { accessModes: ["ReadWriteOnce"], resources: { requests: { storage: "1Gi" } } };
  await release.create("persistentvolumeclaims", "data-cairn-1", { spec });
  await refuses("install", { replicas: 5 }, /has formed as/);
  await release.helm(["install", "cairn", CHART], {});
  equal(await kept(), before, "certificates, record and backup volume");

  await release.kubectl(["delete", "secret", "cairn-member-tls"]);
  await release.helm(["upgrade", "cairn", CHART], {});
  const cas = ["get", "secret", "cairn-member-tls", "cairn-client-tls", "-o=jsonpath={..ca\\.crt}"];
  match(await release.kubectl(cas), /^(\S+) \1$/, "the CA of a renewed certificate");
  await release.kubectl(["delete", "secret", "cairn-ca-tls"]);
  await refuses("upgrade", {}, /is gone, but its certificates are in use/);
}

export const suite: Suite = { schedule: "weekly/kubernetes", needs: [MICROMAMBA], covers: ["deploy/helm/"] };
export const cases: readonly Case[] = [
  {
    name: "chart: a real API server accepts each variant, and upgrades keep members, certificates and volumes",
    longOnly: true,
    limitMs: 600_000,
    run: () =>
      withApiServer(async (api, dir) => {
        await defineCustomResources(api);
        const releases = new Map<string, Release>();
        for (const [name, values] of Object.entries(VARIANTS)) {
          releases.set(name, await Release.plan(api, dir, name));
          await installVariant(releases.get(name)!, values);
        }
        await checkRules(releases.get("cert-manager")!);
        await checkPolicies(releases);
        await releases.get("database")!.helm(["upgrade", "cairn", CHART, "--reuse-values"], { replicas: 4 });
        await upgradeAndUninstall(releases.get("defaults")!);
        console.log(
          `        ${releases.size} variants accepted, ${REFUSED.length} harmful or invalid upgrades rejected`,
        );
      }),
  },
];
