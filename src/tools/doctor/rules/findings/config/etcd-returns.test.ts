// Goal: the doctor warns of what would replace Cairn, and of nothing else. Method: a table of small observations.
import { testFinding } from "../../../testing/finding-cases.ts";
import { healthy, withNode } from "../../../testing/observe.ts";

const finding = "config.etcd-returns";
const image = "own/etcd:3.7.5-cairn.0.3.0";
const recorded = (kubeadmImage: string) => withNode(healthy("cairn"), { image, kubeadmImage });

testFinding(finding, [
  ["with the image recorded", recorded(image), "fine"],
  ["without kubeadm", healthy("cairn"), "fine"],
  ["with kubeadm's own etcd", recorded("registry.k8s.io/etcd"), "warning", "--record-image"],
]);
