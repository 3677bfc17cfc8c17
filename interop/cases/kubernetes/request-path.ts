// The doctor on three kubeadm nodes behind HAProxy and keepalived, where a broken node does not stop kubectl.
// `npm run campaign -- doctor --match ^path` has many more faults, on single nodes.
import { type Case, equal, match, type Suite } from "../../../test/framework/case.ts";
import { install } from "../../../test/framework/nodes/installations.ts";
import { LOCAL_KUBECTL } from "../../../test/framework/nodes/kubeadm.ts";
import type { NodeName } from "../../../test/framework/nodes/layout.ts";
import { nodeCase } from "../../../test/framework/nodes/node-case.ts";
import type { Nodes } from "../../../test/framework/nodes/nodes.ts";

const MANIFEST = "/etc/kubernetes/manifests/kube-apiserver.yaml";
const KILL = "pkill -KILL -x kube-apiserver";

type Fault = { readonly on: NodeName; readonly inject: string; readonly says: RegExp; readonly cure: string };

const FAULTS: readonly Fault[] = [
  {
    on: "cp1",
    inject: `sed -i s/--secure-port/--secure-prot/ ${MANIFEST}
      until grep -rqs 'unknown flag' /var/log/pods/kube-system_kube-apiserver-*; do sleep 1; done`,
    says: /^kube-apiserver exits with an error: .*unknown flag: --secure-prot/i,
    cure: `sed -i s/--secure-prot/--secure-port/ ${MANIFEST}`,
  },
  {
    on: "cp2",
    inject: `systemctl stop kubelet; ${KILL}`,
    says: /^kubelet was stopped/i,
    cure: "systemctl start kubelet",
  },
  {
    on: "cp3",
    inject: `systemctl stop containerd; ${KILL}`,
    says: /^containerd was stopped/i,
    cure: "systemctl start containerd",
  },
];

async function doctor(nodes: Nodes, node: NodeName): Promise<string> {
  const { code, stdout } = await nodes.try(node, "cairn doctor --output json");
  const { verdict } = JSON.parse(stdout) as { verdict: string };
  console.log(`    ${node}: ${verdict}`);
  equal(code, 1, `the exit code of the doctor on ${node}`);
  return verdict;
}

async function play(nodes: Nodes, { on, inject, says, cure }: Fault): Promise<void> {
  const other = nodes.names.find((name) => name !== on)!;
  await nodes.on(on, inject, { seconds: 300 });
  // The load balancer has noticed once several requests in a row work.
  await nodes.until(other, "for _ in 1 2 3 4 5 6; do kubectl get --raw /readyz || exit 1; done");
  match(await doctor(nodes, on), says, "the verdict on the broken node");
  match(await doctor(nodes, other), new RegExp(`API server.* ${on}`), "the verdict on another node");
  await nodes.on(on, cure);
  await nodes.until(on, `${LOCAL_KUBECTL} get --raw /readyz`);
  for (const node of [on, other]) await nodes.until(node, "cairn doctor");
}

export const suite: Suite = { schedule: "weekly/distributions", covers: ["src/tools/doctor/"] };
export const cases: readonly Case[] = [
  nodeCase({
    name: "the doctor finds a broken manifest, a stopped kubelet and a stopped runtime behind a load balancer",
    run: async (nodes) => {
      await install(nodes, "kubeadm");
      for (const fault of FAULTS) await play(nodes, fault);
    },
  }),
];
