// Warns of a setting that will replace Cairn by etcd, which cannot read Cairn's files.

import { sh } from "../../../../../base/shell.ts";
import { argv } from "../../../../host/command.ts";
import { keepsServer, settingsFor } from "../../../../host/settings/kubeadm-image.ts";
import { cairnCommand } from "../../../advice/member-commands.ts";
import { judged } from "../../../facts/judge.ts";
import { evidence } from "../../../model/evidence.ts";
import type { Finding, Occurrence } from "../../../model/finding.ts";
import type { Observation } from "../../../model/observation.ts";

export const etcdReturns: Finding = {
  id: "config.etcd-returns",
  title: "The next join or upgrade will not run Cairn",
  symptom: "Nothing yet. Later, `kubeadm join` fails and leaves a learner, or an upgraded member stays down.",
  cause: "The ConfigMap kubeadm-config does not name Cairn's image.",
  check: judged(unrecordedImage),
};

function unrecordedImage(observation: Observation): Occurrence | undefined {
  const { image, kubeadmImage, memberName = "" } = observation.node ?? {};
  if (!image || !kubeadmImage || keepsServer(kubeadmImage, image, "cairn")) return undefined;
  const command = cairnCommand(
    observation,
    memberName,
    argv`member switch cairn --image=${image} --record-image --apply`,
  );
  return {
    severity: "warning",
    isForecast: true,
    summary: `${memberName} runs Cairn, but the next kubeadm join or upgrade will use ${kubeadmImage}`,
    evidence: [evidence("image in kubeadm-config", kubeadmImage, image)],
    fix: [
      settingsFor(image) === undefined
        ? {
            text: "copy the image to REPOSITORY/etcd:VERSION, and name that in kubeadm-config and in the manifests.",
          }
        : { text: "record the image, unless you are going back to etcd.", ...command },
    ],
    verify: sh`kubectl -n kube-system get configmap kubeadm-config -o yaml`,
  };
}
