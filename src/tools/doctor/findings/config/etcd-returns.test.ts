// Goal: the doctor warns of what would replace Cairn, and of nothing else. Method: a table of small observations.
import { testFindings } from "../../testing/finding-cases.ts";
import { healthy, withNode } from "../../testing/observe.ts";

const finding = "config.etcd-returns";
const image = "own/etcd:3.7.5-cairn.0.1.0";
const recorded = (kubeadmImage: string) => withNode(healthy("cairn"), { image, kubeadmImage });

testFindings([
  { finding, when: "with the image recorded", observation: recorded(image), says: "fine" },
  { finding, when: "without kubeadm", observation: healthy("cairn"), says: "fine" },
  {
    finding,
    when: "with kubeadm's own etcd",
    observation: recorded("registry.k8s.io/etcd"),
    says: "warning",
    text: "--record-image",
  },
]);
