// The last step of a switch under kubeadm: the ConfigMap kubeadm-config must name the new image. Otherwise the next
// `kubeadm join` or `kubeadm upgrade` brings the former server back.

import { stringify } from "yaml";
import { sh } from "../../base/shell.ts";
import { argv, commandOn } from "../host/command.ts";
import type { Caller } from "../host/procedure/caller.ts";
import { kubectl, readKubeadmConfig } from "../host/procedure/kubernetes.ts";
import { type Next, type Print, Refusal, type Step } from "../host/procedure/plan.ts";
import { runProgram } from "../host/procedure/programs.ts";
import { configuredImage, keepsServer, settingsFor } from "../host/settings/kubeadm-image.ts";

type Target = { readonly server: "cairn" | "etcd"; readonly image: string };

const unusable = (image: string): string =>
  `kubeadm cannot name the image ${image}. Copy it to REPOSITORY/etcd:TAG, with a tag that begins with etcd's version, and name that in kubeadm-config and in the manifests`;

function editByHand(image: string): Next {
  const { imageRepository = "REPOSITORY", imageTag = "TAG" } = settingsFor(image) ?? {};
  return {
    ...commandOn(
      "a machine with kubectl",
      argv`kubectl --namespace=kube-system edit configmap kubeadm-config`,
    ),
    details: sh`  # below etcd.local, set imageRepository: ${imageRepository} and imageTag: ${imageTag}`,
  };
}

/** Returns what is left to do until kubeadm keeps the server. A ConfigMap that cannot be read counts as unchanged. */
export async function openKubeadmStep(
  { server, image }: Target,
  here: Caller["here"],
  print: Print,
): Promise<Next[]> {
  const read = await readKubeadmConfig();
  const effect = '"kubeadm join" or "kubeadm upgrade"';
  if ("problem" in read) {
    print(
      `\nThe next ${effect} takes its image from kubeadm-config, which could not be checked: ${read.problem}.`,
    );
    return [editByHand(image)];
  }
  const configured = configuredImage(read.configuration);
  if (configured === undefined || keepsServer(configured, image, server)) return [];
  print(`\nThe switch will not last yet: kubeadm-config gives the next ${effect} the image ${configured}.`);
  if (settingsFor(image) !== undefined)
    return [here(argv`member switch ${server} --image=${image} --record-image --apply`)];
  print(`${unusable(image)}.`);
  return [editByHand(image)];
}

export function recordImageStep({ image }: Target): Step {
  const settings = settingsFor(image);
  if (settings === undefined) throw new Refusal(unusable(image));
  const run: Step["run"] = async (report) => {
    const read = await readKubeadmConfig();
    if ("problem" in read) throw new Refusal(read.problem, editByHand(image));
    const { configuration, resourceVersion } = read;
    const before = configuredImage(configuration);
    if (before === undefined) return report("It names external members, for which kubeadm chooses no image.");
    const etcd = { ...configuration.etcd, local: { ...configuration.etcd?.local, ...settings } };
    // kubeadm reads YAML 1.1, in which strings such as "on" need quotes.
    const text = stringify({ ...configuration, etcd }, { version: "1.1", indentSeq: false, lineWidth: 0 });
    // With the version, the API server refuses to overwrite a change that was made meanwhile.
    const patch = JSON.stringify({ metadata: { resourceVersion }, data: { ClusterConfiguration: text } });
    const object = ["--namespace=kube-system", "configmap", "kubeadm-config"];
    await runProgram(kubectl("patch", ...object, "--type=merge", `--patch=${patch}`));
    report(`It had ${before}.`);
  };
  return { text: `Record ${image} in kubeadm-config, for every later join and upgrade.`, run };
}
