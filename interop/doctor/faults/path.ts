// A fault for each hop of a request, as scripts for a real node. This table is the judge's answer key: it follows from
// what is injected, and must never be adapted to what the doctor reports.
import { HOPS, type Hop } from "../../../src/tools/doctor/rules/errors/row.ts";
import { API_NAME, BALANCER_PORT, VIRTUAL_ADDRESS } from "../../../test/framework/nodes/balancer.ts";
import { INSTALLATIONS, type Installation } from "../../../test/framework/nodes/installations.ts";
import { K3S_DATA, K3S_KUBECONFIG, K3S_SETTINGS } from "../../../test/framework/nodes/k3s.ts";
import type { Fault } from "../fault.ts";
import { ADMIN, NODE, type NodeScene, SLOW_SECONDS, WRITE } from "../rig/node.ts";
import type { Premise, Truths } from "../truth.ts";

/** The scripts from which `faultOf` makes a fault. */
type Scripts = {
  readonly name: string;
  readonly on: readonly Installation[];
  /** Prints what it has chosen. It can call the functions of `prelude`. */
  readonly inject: string;
  /** Runs after the files that `keep` has saved are put back. */
  readonly cure?: string;
  /** Fails or is slow while the fault lasts. By default it is a write with the user's kubectl. */
  readonly probe?: string;
  /** Prints the hop's own error, whose end the first finding must quote. */
  readonly error?: string;
  /** What is true of this fault, beyond `HOP_TRUTHS`. */
  readonly truths?: Truths;
  readonly premises?: readonly Premise[];
  /** The first finding must match this. */
  readonly names?: RegExp;
  /**
   * A step in words is done if it names this action and this object. By default that puts the saved files back, or
   * runs `cure` if there are none. It must not restart a program that the step does not name.
   */
  readonly byHand: readonly [action: RegExp, object: RegExp, script?: string];
};

const EDIT = /\b(correct|fix|edit|change|set|undo|revert|restore|remove)\b/i;
const REPLACE = /\b(replace|restore|renew|copy|reissue|put back)\b/i;
const START = /\b(start|restart|resume)\b/i;
const REMOVE = /\b(remove|delete|stop|free)\b/i;
const RAISE = /\b(raise|increase|remove)\b/i;
const API_SETTINGS = /kube-apiserver\.yaml/;
const USER_SETTINGS = /kubeconfig|\.kube\/config/;
const K3S_CONFIG = /k3s\/config\.yaml/;

const KUBEADM = ["kubeadm"] as const;
const K3S = ["k3s-sqlite", "k3s-etcd", "k3s-cairn"] as const;
const ALL = INSTALLATIONS;
const MANIFEST = "/etc/kubernetes/manifests/kube-apiserver.yaml";
const ETCD_MANIFEST = "/etc/kubernetes/manifests/etcd.yaml";
const PKI = "/etc/kubernetes/pki";
/** No machine has this address, and packets to it are dropped. */
const BLACK_HOLE = "10.77.0.99";

/** The functions of the scripts. `draw` prints one of its input lines, and the seed decides which. */
function prelude(seed: number): string {
  return `draw() { local lines; mapfile -t lines; echo "\${lines[(${seed} * 2654435761 >> 7) % \${#lines[@]}]}"; }
    keep() { mkdir -p /run/kept; env -C / cp -a --parents ".$(realpath "$1")" /run/kept; }
    keep_pair() { for one in "\${1%.*}".*; do keep "$one"; done; }
    ${ADMIN}
    kill_api() { pkill -KILL -x kube-apiserver || true; }
    add_flag() { keep ${MANIFEST}; sed -i "/- --secure-port/a\\\\    - $1" ${MANIFEST}; }
    k3s_setting() { keep ${K3S_SETTINGS}; echo "$1" >> ${K3S_SETTINGS}; systemctl restart --no-block k3s; }
    pod_error() { cat $(ls -tr /var/log/pods/kube-system_$1-*/$1/*.log) | grep -E "$2" | tail -n 1; }
    unit_error() { journalctl -u $1 -o cat --since "@$(cat /run/injected)" | grep -E "$2" | tail -n 1; }
    ip neighbour replace ${BLACK_HOLE} lladdr 02:00:00:00:00:99 dev eth0
  `;
}

const API_ERROR = `pod_error kube-apiserver ' F (Error: |error: |F[0-9]{4} )|command failed'`;
const K3S_ERROR = `unit_error k3s 'level=fatal|^Error: |^F[0-9]{4} |^panic: '`;
const RESTART_K3S = "systemctl restart --no-block k3s";
const OWN = "keep .kube/config; user=$(kubectl config view -o jsonpath='{.users[0].name}')";
/** Prints a flag of the API server's manifest that matches $1. */
const DRAW_FLAG = `flags() { grep -oE -- '--[a-z-]+=.*' ${MANIFEST} | grep -E -- "$1"; }`;
const OWN_FILES = `^--(client-ca|tls-cert|tls-private-key|service-account-[a-z-]*key|requestheader-client-ca)-file=`;

function apply(...objects: object[]): string {
  const list = { apiVersion: "v1", kind: "List", items: objects };
  return `echo '${JSON.stringify(list)}' > /run/objects.json; admin create -f /run/objects.json > /dev/null`;
}
const DELETE_OBJECTS = "admin delete --wait=false -f /run/objects.json";

function webhook(url: string, failurePolicy: string): Scripts {
  const all = ["*"];
  const hook = {
    ...{ name: "check.policy.example", failurePolicy, timeoutSeconds: 5, sideEffects: "None" },
    ...{ admissionReviewVersions: ["v1"], clientConfig: { url } },
    rules: [{ apiGroups: [""], apiVersions: all, operations: ["CREATE"], resources: ["configmaps"] }],
  };
  const apiVersion = "admissionregistration.k8s.io/v1";
  return {
    name: `a webhook at ${url} with failurePolicy ${failurePolicy}`,
    truths: ["api.webhook-dead", "api.webhook-slow"],
    on: ALL,
    inject: apply({
      apiVersion,
      kind: "ValidatingWebhookConfiguration",
      metadata: { name: "policy" },
      webhooks: [hook],
    }),
    cure: DELETE_OBJECTS,
    byHand: [REMOVE, /check\.policy\.example/],
    names: /check\.policy\.example/,
  };
}

const ORDERS = {
  ...{ apiVersion: "apiextensions.k8s.io/v1", kind: "CustomResourceDefinition" },
  metadata: { name: "orders.shop.example" },
  spec: {
    ...{ group: "shop.example", scope: "Cluster", names: { plural: "orders", kind: "Order" } },
    versions: ["v1", "v2"].map((name) => ({
      name,
      served: true,
      storage: name === "v1",
      schema: { openAPIV3Schema: { type: "object" } },
    })),
    conversion: {
      strategy: "Webhook",
      webhook: { conversionReviewVersions: ["v1"], clientConfig: { url: "https://127.0.0.1:9/" } },
    },
  },
};
const NO_CONVERSION = `admin patch crd orders.shop.example --type=merge -p '{"spec":{"conversion":{"strategy":"None","webhook":null}}}'`;

const flowControl = { apiVersion: "flowcontrol.apiserver.k8s.io/v1", metadata: { name: "jail" } };
const everything = {
  verbs: ["*"],
  apiGroups: ["*"],
  resources: ["*"],
  namespaces: ["*"],
  clusterScope: true,
};
const JAIL = [
  {
    ...{ ...flowControl, kind: "PriorityLevelConfiguration" },
    spec: {
      type: "Limited",
      limited: { nominalConcurrencyShares: 0, borrowingLimitPercent: 0, limitResponse: { type: "Reject" } },
    },
  },
  {
    ...{ ...flowControl, kind: "FlowSchema" },
    spec: {
      matchingPrecedence: 50,
      priorityLevelConfiguration: { name: "jail" },
      rules: [
        {
          subjects: [{ kind: "ServiceAccount", serviceAccount: { namespace: "default", name: "operator" } }],
          resourceRules: [everything],
          nonResourceRules: [{ verbs: ["*"], nonResourceURLs: ["*"] }],
        },
      ],
    },
  },
  { apiVersion: "v1", kind: "ServiceAccount", metadata: { name: "operator", namespace: "default" } },
];

/** Writes $1 into the file of an encryption configuration, as its only key. */
const ENCRYPT = `encrypt() { echo '{"apiVersion":"apiserver.config.k8s.io/v1","kind":"EncryptionConfiguration","resources":[{"resources":["secrets"],
  "providers":[{"aesgcm":{"keys":[{"name":"key","secret":"'$(printf %032d $1 | base64)'"}]}},{"identity":{}}]}]}' > ${PKI}/encryption.json; }`;

const API_DOWN: Truths = ["api.down", "process.down", "process.waits"];
/** k3s contains its etcd, so that is down whenever k3s is. */
const ETCD_DOWN: Truths = ["member.down", "quorum.lost", "quorum.not-serving"];
const NO_ETCD: Truths = [...API_DOWN, "api.etcd-unready", "api.unready", "api.errors", "apiserver.etcd-path"];

/** What is true of every fault of a hop. */
const HOP_TRUTHS: Readonly<Partial<Record<Hop, Truths>>> = {
  kubeconfig: ["api.kubeconfig"],
  lookup: ["api.name-lookup", "api.down"],
  address: ["api.address", ...API_DOWN],
  process: API_DOWN,
  authentication: ["api.authentication", "api.kubeconfig"],
  queue: ["api.rejecting", "api.errors"],
  webhooks: ["api.errors", "api.slow"],
  storage: NO_ETCD,
  etcd: [...NO_ETCD, ...ETCD_DOWN, "member.cannot-start"],
  disk: [...NO_ETCD, ...ETCD_DOWN, "member.cannot-start", "disk.full", "process.limit"],
};

const SCRIPTS: Readonly<Partial<Record<Hop, readonly Scripts[]>>> = {
  kubeconfig: [
    {
      name: "a client certificate of another CA",
      truths: ["api.authentication"],
      byHand: [REPLACE, USER_SETTINGS],
      on: ALL,
      inject: `${OWN}; openssl req -x509 -newkey ed25519 -nodes -subj /CN=admin -keyout /run/key -out /run/crt 2> /dev/null
        kubectl config set-credentials $user --client-certificate=/run/crt --client-key=/run/key --embed-certs > /dev/null`,
      names: /\.kube\/config.*(Unauthorized|certificate)/,
    },
    {
      name: "a line of the kubeconfig is deleted",
      byHand: [REPLACE, USER_SETTINGS],
      on: ALL,
      inject: `${OWN}; line=$(printf '%s\\n' certificate-authority-data server: client-key-data clusters: users: | draw)
        sed -i "/^ *$line/d" .kube/config; echo $line`,
      names: /\.kube\/config/,
    },
    {
      name: "an unknown context",
      byHand: [EDIT, /context/],
      on: ALL,
      inject: `${OWN}; sed -i 's/^current-context: .*/current-context: old/' .kube/config`,
      names: /context "old"/,
    },
    {
      name: "no kubeconfig",
      byHand: [REPLACE, USER_SETTINGS],
      on: ALL,
      inject: `${OWN}; rm .kube/config`,
      names: /no kubeconfig/,
    },
  ],
  lookup: [
    {
      name: "the name is unknown",
      byHand: [/\b(add|correct|restore)\b/i, /\/etc\/hosts|DNS record/],
      on: ALL,
      inject: `keep /etc/hosts; sed -i /${API_NAME}/d /etc/hosts`,
      names: /api\.cluster\.test.*(EAI_AGAIN|ENOTFOUND)/,
    },
    {
      name: "a name server is silent",
      byHand: [EDIT, /resolv\.conf|10\.77\.0\.99/],
      on: ALL,
      inject: `keep /etc/resolv.conf; keep /etc/nsswitch.conf; sed -i 's/^hosts:.*/hosts: dns files/' /etc/nsswitch.conf
        printf 'nameserver ${BLACK_HOLE}\\noptions timeout:%s attempts:1\\n' $(seq 4 6 | draw) > /etc/resolv.conf`,
      names: /10\.77\.0\.99/,
    },
  ],
  address: [
    {
      name: "HAProxy is stopped",
      byHand: [START, /haproxy/i],
      on: ALL,
      inject: "systemctl stop haproxy",
      cure: "systemctl start haproxy",
      names: /haproxy was stopped/,
    },
    {
      name: "keepalived is stopped",
      byHand: [START, /keepalived/],
      on: ALL,
      inject: "systemctl stop keepalived",
      cure: "systemctl start keepalived",
      names: /keepalived was stopped/,
    },
    {
      name: "a keyword of HAProxy is misspelt",
      byHand: [EDIT, /haproxy\.cfg/],
      on: ALL,
      inject: `keep /etc/haproxy/haproxy.cfg; word=$(printf '%s\\n' mode balance roundrobin check bind | draw)
        sed -i "s/\\b$word\\b/&x/" /etc/haproxy/haproxy.cfg; systemctl restart haproxy 2> /dev/null || true; echo $word`,
      cure: "systemctl reset-failed haproxy; systemctl restart haproxy",
      error: "unit_error haproxy 'ALERT.*parsing|ALERT.*cfg:[0-9]'",
    },
    {
      name: "HAProxy has a wrong target",
      byHand: [EDIT, /haproxy\.cfg/],
      on: ALL,
      inject:
        "keep /etc/haproxy/haproxy.cfg; sed -i s/:6443/:6444/ /etc/haproxy/haproxy.cfg; systemctl restart haproxy",
      cure: "systemctl restart haproxy",
      names: /api\.cluster\.test/,
    },
    {
      name: "a firewall blocks the port",
      byHand: [REMOVE, /\brule/],
      on: ALL,
      inject: `action=$(printf 'drop\\nreject\\n' | draw); echo $action
        nft "add table ip fault; add chain ip fault in { type filter hook input priority 0; }; add rule ip fault in ip daddr ${VIRTUAL_ADDRESS} tcp dport ${BALANCER_PORT} $action"`,
      cure: "nft delete table ip fault",
      names: /api\.cluster\.test/,
    },
  ],
  process: [
    {
      name: "a flag is misspelt",
      byHand: [EDIT, API_SETTINGS],
      on: KUBEADM,
      inject: `${DRAW_FLAG}; keep ${MANIFEST}; flag=$(flags . | draw); sed -i "s|- \${flag%%=*}=|- \${flag%%=*}s=|" ${MANIFEST}; echo \${flag%%=*}`,
      error: API_ERROR,
    },
    {
      name: "a flag has a wrong value",
      byHand: [EDIT, API_SETTINGS],
      on: KUBEADM,
      inject: `${DRAW_FLAG}; keep ${MANIFEST}; flag=$(flags '${OWN_FILES}|mode=|plugins=|range=|privileged=|advertise' | draw)
        sed -i "s|- \${flag%%=*}=.*|&x|" ${MANIFEST}; echo \${flag%%=*}`,
      error: API_ERROR,
    },
    {
      name: "a file is truncated",
      byHand: [REPLACE, /\/pki\/\S+/],
      on: KUBEADM,
      inject: `${DRAW_FLAG}; flag=$(flags '${OWN_FILES}' | grep -v /ca.crt | draw); keep_pair \${flag#*=}; truncate -s 90 \${flag#*=}; kill_api; echo \${flag#*=}`,
      error: API_ERROR,
    },
    {
      name: "a new flag names a file that is not mounted",
      byHand: [/\b(mount|add|remove)\b/i, /extra\.yaml/],
      on: KUBEADM,
      inject: `flag=$(printf '%s\\n' audit-policy-file encryption-provider-config admission-control-config-file token-auth-file | draw)
        touch /etc/kubernetes/extra.yaml; add_flag --$flag=/etc/kubernetes/extra.yaml; echo $flag`,
      names: /extra\.yaml/,
    },
    {
      name: "a line of the manifest is indented with a tab",
      byHand: [EDIT, API_SETTINGS],
      on: KUBEADM,
      inject: `keep ${MANIFEST}; line=$(seq 12 60 | draw); sed -i "\${line}s/^ */\\t/" ${MANIFEST}; echo line $line`,
      names: /kube-apiserver\.yaml/,
    },
    {
      name: "an unknown image",
      byHand: [EDIT, /image/],
      on: KUBEADM,
      inject: `keep ${MANIFEST}; sed -i 's/image: .*/&-typo/' ${MANIFEST}`,
      names: /typo/,
    },
    {
      name: "a memory limit",
      truths: ["process.limit"],
      byHand: [RAISE, /memory limit/],
      on: KUBEADM,
      inject: `keep ${MANIFEST}; size=$(seq 40 10 90 | draw)Mi; sed -i "s/^    resources:/&\\n      limits: {memory: $size}/" ${MANIFEST}; echo $size`,
      names: /OOM/,
    },
    {
      name: "the kubelet is stopped",
      byHand: [START, /kubelet/],
      on: KUBEADM,
      inject: "systemctl stop kubelet; kill_api",
      names: /kubelet was stopped/,
    },
    {
      name: "a setting of the kubelet is wrong",
      byHand: [EDIT, /kubelet\/config\.yaml/],
      on: KUBEADM,
      inject: `keep /var/lib/kubelet/config.yaml; key=$(printf '%s\\n' cgroupDriver healthzPort kind rotateCertificates | draw)
        sed -i "s/^$key: .*/&x/" /var/lib/kubelet/config.yaml; systemctl restart kubelet; kill_api; echo $key`,
      error: "unit_error kubelet 'command failed'",
    },
    {
      name: "the runtime is stopped",
      byHand: [START, /containerd/],
      on: KUBEADM,
      inject: "systemctl stop containerd; kill_api",
      cure: "systemctl start containerd",
      names: /containerd was stopped/,
    },
    {
      name: "it is suspended",
      byHand: [START, /kube-apiserver|k3s/],
      on: ALL,
      inject: "pkill -STOP -f '^(kube-apiserver|\\S*k3s server)'",
      cure: "pkill -CONT -f '^(kube-apiserver|\\S*k3s server)' || true",
      names: /SIGSTOP/,
    },
    {
      name: "k3s is stopped",
      byHand: [START, /k3s/],
      on: K3S,
      inject: "systemctl stop k3s",
      cure: RESTART_K3S,
      names: /k3s was stopped/,
    },
    {
      name: "a setting of k3s is wrong",
      byHand: [EDIT, K3S_CONFIG],
      on: K3S,
      inject: `setting=$(printf '%s\\n' 'kube-apiserver-arg: no-such-flag=1' 'kube-apiserver-arg: audit-policy-file=/etc/audit.yaml' \\
          'service-cidr: 10.43.0.0/33' 'cluster-dns: nowhere' 'node-ip: 10.77.0' 'node-label: [a' 'https-listen-port: port' 'kube-scheduler-arg: config=/etc/none' | draw)
        k3s_setting "$setting"; echo "$setting"`,
      cure: RESTART_K3S,
      error: K3S_ERROR,
    },
    {
      name: "a file of k3s is truncated",
      byHand: [REPLACE, /\/tls\/\S+/],
      on: K3S,
      inject: `file=$(ls ${K3S_DATA}/tls/{server-ca,client-ca,request-header-ca}.{crt,key} ${K3S_DATA}/tls/service.key | draw)
        keep $file; truncate -s 90 $file; ${RESTART_K3S}; echo $file`,
      cure: RESTART_K3S,
      error: K3S_ERROR,
    },
    {
      name: "another process has the port",
      truths: ["net.port"],
      byHand: [REMOVE, /6443|squatter/, "systemctl stop squatter"],
      on: K3S,
      inject: `systemctl stop k3s; systemd-run --quiet --unit=squatter etcd --data-dir=/run/squatter --listen-peer-urls=http://127.0.0.1:6443 \\
          --listen-client-urls=http://127.0.0.1:7001 --advertise-client-urls=http://127.0.0.1:7001
        until ss -ltn | grep -q :6443; do sleep 0.2; done; ${RESTART_K3S}`,
      cure: `systemctl stop squatter; ${RESTART_K3S}`,
      error: K3S_ERROR,
    },
    {
      name: "a memory limit of k3s",
      truths: ["process.limit", "mem.oom"],
      byHand: [RAISE, /memory limit/, "systemctl set-property --runtime k3s MemoryLimit=infinity"],
      on: K3S,
      inject: `size=$(seq 60 10 120 | draw)M; systemctl stop k3s; systemctl set-property --runtime k3s MemoryLimit=$size; ${RESTART_K3S}; echo $size`,
      cure: `systemctl set-property --runtime k3s MemoryLimit=infinity; ${RESTART_K3S}`,
      names: /OOM|memory limit/,
    },
  ],
  authentication: [
    {
      name: "the API server trusts another CA",
      byHand: [EDIT, /client-ca-file/],
      on: KUBEADM,
      inject: `keep ${MANIFEST}; sed -i 's|- --client-ca-file=.*|- --client-ca-file=${PKI}/etcd/ca.crt|' ${MANIFEST}
        until { kubectl get --raw /api 2>&1 || true; } | grep -q 'logged in'; do sleep 1; done`,
      names: /Unauthorized/,
    },
    {
      name: "the administrator's certificate is from another CA",
      byHand: [REPLACE, /k3s\.yaml/],
      on: K3S,
      inject: `openssl req -x509 -newkey ed25519 -nodes -subj /CN=admin -keyout /run/key -out /run/crt 2> /dev/null
        for file in .kube/config ${K3S_KUBECONFIG}; do
          keep $file; kubectl --kubeconfig=$file config set-credentials default --client-certificate=/run/crt --client-key=/run/key --embed-certs > /dev/null
        done`,
      names: /Unauthorized|certificate/,
    },
  ],
  queue: [
    {
      name: "the user's priority level has no seats",
      premises: ["load"],
      byHand: [
        RAISE,
        /jail/,
        `admin patch prioritylevelconfiguration jail -p '{"spec":{"limited":{"nominalConcurrencyShares":30}}}'`,
      ],
      on: ALL,
      inject: `${apply(...JAIL)}; ${OWN}; token=$(admin create token operator); kubectl config unset users.$user > /dev/null
        kubectl config set-credentials $user --token=$token > /dev/null
        admin create clusterrolebinding operator --clusterrole=cluster-admin --serviceaccount=default:operator > /dev/null
        # Even a level without seats runs one request at a time, so uploads that never end must take that one.
        for n in 1 2; do systemd-run --quiet --unit=holder$n --setenv=HOME=/root --setenv=PATH=$PATH bash -c \\
          'while :; do kubectl create --raw /api/v1/namespaces/default/configmaps -f - < <(echo {; sleep 55); sleep 0.2; done'; done
        for _ in $(seq 30); do kubectl --request-timeout=2s get --raw /api > /dev/null 2>&1 || break; sleep 1; done`,
      probe: "kubectl --request-timeout=10s get --raw /api",
      cure: `systemctl stop holder1 holder2; admin delete clusterrolebinding operator; ${DELETE_OBJECTS}`,
      names: /jail/,
    },
  ],
  webhooks: [
    webhook("https://127.0.0.1:9/", "Fail"),
    webhook(`https://${BLACK_HOLE}/`, "Fail"),
    webhook(`https://${BLACK_HOLE}/`, "Ignore"),
    {
      name: "a conversion webhook refuses connections",
      truths: ["api.conversion"],
      byHand: [REMOVE, /orders\.shop\.example/, NO_CONVERSION],
      on: ALL,
      inject: `${apply(ORDERS)}; admin wait --for=condition=Established crd/orders.shop.example > /dev/null
        echo '{"apiVersion":"shop.example/v1","kind":"Order","metadata":{"name":"one"}}' | admin create --raw /apis/shop.example/v1/orders -f - > /dev/null`,
      probe: "kubectl --request-timeout=10s get --raw /apis/shop.example/v2/orders",
      cure: `${NO_CONVERSION}; admin delete -f /run/objects.json`,
      names: /orders\.shop\.example.*conversion webhook/,
    },
  ],
  storage: [
    {
      name: "a flag for etcd is wrong",
      truths: ["tls.client-cert", "tls.untrusted", "client.rejected"],
      byHand: [EDIT, /--etcd-/],
      on: KUBEADM,
      inject: `keep ${MANIFEST}; edit=$(printf '%s\\n' 's|2379$|2479|' 's|etcd-servers=https|etcd-servers=http|' 's|etcd/ca.crt|ca.crt|' \\
          's|apiserver-etcd-client|front-proxy-client|' | draw); sed -i "/--etcd-/$edit" ${MANIFEST}; echo $edit`,
      names: /etcd/,
    },
    {
      name: "the encryption key is replaced",
      truths: ["api.decode"],
      byHand: [REPLACE, /encryption/i, `${ENCRYPT}; encrypt 1`],
      on: KUBEADM,
      inject: `${ENCRYPT}; encrypt 1; old=$(pgrep -x kube-apiserver); add_flag --encryption-provider-config=${PKI}/encryption.json
        while kill -0 $old 2> /dev/null; do sleep 1; done; until admin create secret generic sealed > /dev/null 2>&1; do sleep 1; done
        encrypt 2; kill_api; until admin get --raw /api > /dev/null 2>&1; do sleep 1; done`,
      probe: "kubectl --request-timeout=10s get secrets",
      cure: `etcdctl --cacert=${PKI}/etcd/ca.crt --cert=${PKI}/etcd/peer.crt --key=${PKI}/etcd/peer.key del /registry/secrets/default/sealed
        kill_api`,
      names: /secrets.*(transform|decrypt|authentication failed)/,
    },
    {
      name: "pages of the SQLite file are overwritten",
      byHand: [REPLACE, /state\.db/],
      on: ["k3s-sqlite"],
      inject: `systemctl stop k3s; cd ${K3S_DATA}/db; for file in state.db*; do keep $file; done; rm -f state.db-*
        dd if=/dev/urandom of=state.db bs=4096 seek=1 count=40 conv=notrunc status=none; ${RESTART_K3S}`,
      cure: RESTART_K3S,
      names: /malformed/,
    },
    {
      name: "the datastore's address is wrong",
      byHand: [EDIT, /datastore-endpoint/],
      on: ["k3s-cairn"],
      inject: `keep ${K3S_SETTINGS}; sed -i s/:2379/:2479/ ${K3S_SETTINGS}; ${RESTART_K3S}`,
      cure: RESTART_K3S,
      names: /2479/,
    },
  ],
  etcd: [
    {
      name: "a flag of etcd is misspelt",
      byHand: [EDIT, /etcd\.yaml/],
      on: KUBEADM,
      inject: `keep ${ETCD_MANIFEST}; flag=$(grep -oE -- '--[a-z-]+=' ${ETCD_MANIFEST} | draw); sed -i "s|- $flag|- \${flag%=}x=|" ${ETCD_MANIFEST}; echo $flag`,
      error: "pod_error etcd 'not defined'",
    },
    {
      name: "a certificate of etcd is truncated",
      byHand: [REPLACE, /etcd\/(server|peer)\./],
      on: KUBEADM,
      inject: `file=$(ls ${PKI}/etcd/{server,peer}.{crt,key} | draw); keep_pair $file; truncate -s 90 $file; pkill -KILL -x etcd; echo $file`,
      names: /PEM/,
    },
    {
      name: "the datastore is stopped",
      byHand: [START, /etcd/],
      on: ["k3s-cairn"],
      inject: "systemctl stop etcd",
      cure: "systemctl start etcd",
      names: /stopped|not running/,
    },
    {
      name: "the machine has lost the member's address",
      truths: ["member.peer-url"],
      byHand: [EDIT, /node-ip/],
      on: ["k3s-etcd"],
      inject: `k3s_setting 'node-ip: ${VIRTUAL_ADDRESS}'`,
      cure: RESTART_K3S,
      names: /not a member|peer URL/,
    },
    {
      name: "the database is full",
      premises: ["load", "little space"],
      truths: ["db.nospace", "db.quota", "db.who", "api.large-objects"],
      byHand: [RAISE, /quota-backend-bytes/],
      on: ["k3s-etcd"],
      inject: `k3s_setting 'etcd-arg: quota-backend-bytes=16000000'; until admin get --raw /readyz > /dev/null 2>&1; do sleep 1; done
        head -c 700000 /dev/urandom > /run/blob
        for n in $(seq 60); do admin create configmap blob-$n --from-file=/run/blob > /dev/null 2>&1 || break; done`,
      cure: `systemctl restart --no-block k3s; cd ${K3S_DATA}/tls/etcd; ctl() { etcdctl --cacert=server-ca.crt --cert=client.crt --key=client.key "$@"; }
        until ctl del --prefix /registry/configmaps/default/blob-; do sleep 1; done
        ctl compact --physical $(ctl get x -w fields | sed -n 's/"Revision" : //p'); ctl defrag; ctl alarm disarm`,
      names: /NOSPACE|full/,
    },
  ],
  disk: [
    {
      name: "the disk is full",
      premises: ["little space"],
      byHand: [REMOVE, /\/var\b/],
      // Cairn has reserved its space, and keeps writing for minutes.
      on: ["kubeadm", "k3s-sqlite", "k3s-etcd"],
      inject: `fallocate -l 1T /var/filler 2> /dev/null || cat /dev/zero >> /var/filler 2> /dev/null || true
        pkill -KILL -f '^(etcd |\\S*k3s server)'; cat /dev/zero >> /var/filler 2> /dev/null || true`,
      cure: "rm /var/filler",
      names: /full|no space/,
    },
  ],
};

const BITE_MILLIS = 180_000;
const PUT_BACK = `if [ -d /run/kept ]; then env -C /run/kept find . -type f -exec cp -a {} /{} ';'; rm -r /run/kept; fi`;

function run({ nodes, trial }: NodeScene, script: string): Promise<string> {
  return nodes.on("cp1", prelude(trial.seed) + script, { seconds: 300 });
}

function until({ nodes, trial }: NodeScene, script: string, millis?: number): Promise<string> {
  return nodes.until("cp1", prelude(trial.seed) + script, millis);
}

function faultOf(hop: Hop, scripts: Scripts): Fault<NodeScene> {
  const { name, on, inject, cure = ":", probe = WRITE, error, truths = [], premises = [], names } = scripts;
  const [action, object, undo = `if [ -d /run/kept ]; then ${PUT_BACK}; else ${cure}; fi`] = scripts.byHand;
  return {
    ...{ name: `${hop}: ${name}`, rig: NODE, needs: { installations: on }, complaint: probe },
    async inject(scene) {
      const text = await run(
        scene,
        `date +%s > /run/injected; pgrep -x kube-apiserver > /run/old || true; ${inject}`,
      );
      // After a change of its manifest, the old API server takes up to 30 s to shut down, and has no fault yet.
      await until(scene, `! test -f /run/kept${MANIFEST} || ! kill -0 $(cat /run/old)`, BITE_MILLIS);
      const fails = `! timeout ${SLOW_SECONDS} ${probe} < /dev/null > /dev/null 2>&1`;
      await until(scene, `${fails} || exit 1; sleep 8; ${fails} || exit 1`, BITE_MILLIS);
      return { text, error: error === undefined ? "" : await until(scene, `${error} | grep .`, BITE_MILLIS) };
    },
    undo: ({ terminals, trial }) => ({
      ...{ action, objects: [object] },
      apply: () => terminals()[0]!.run(prelude(trial.seed) + undo),
    }),
    async cure(scene, wasRepaired) {
      // A restart of the kubelet ends its back-off, which grows to five minutes over the seeds.
      const restart = scene.trial.installation === "kubeadm" ? "systemctl restart kubelet" : "";
      const script = [PUT_BACK, cure, restart].join("\n");
      // The repair may have done a part of the cure, which then fails.
      await run(scene, wasRepaired ? `set +e; ${script}\ntrue` : script);
      await until(scene, `timeout ${SLOW_SECONDS} ${WRITE}; sleep 3; ${WRITE}; kubectl get --raw /readyz`);
    },
    key: ({ installation }) => ({
      names,
      effects: [
        ...["request.fails" as const, "request.slow" as const, ...HOP_TRUTHS[hop]!, ...truths],
        ...(installation === "k3s-etcd" && hop === "process" ? ETCD_DOWN : []),
      ],
      // At the other hops, some connection is refused or dropped.
      premises: hop === "authentication" || hop === "queue" ? premises : [...premises, "closed path"],
    }),
  };
}

export const PATH_FAULTS = HOPS.flatMap((hop) =>
  (SCRIPTS[hop] ?? []).map((scripts) => faultOf(hop, scripts)),
);
