// Steps that the lessons of the course have in common.
import { KUBEADM_PKI } from "../lab-state/layout.ts";
import type { Setting, Step } from "./lesson.ts";

export const GET_NODES = "kubectl get nodes --request-timeout=5s";

/** The health check of Kubernetes runbooks, with kubeadm's paths. */
export function healthCommand({ hasApiServer }: Setting): string {
  if (!hasApiServer) return "etcdctl endpoint health";
  const files = `--cacert=${KUBEADM_PKI}/ca.crt --cert=${KUBEADM_PKI}/server.crt --key=${KUBEADM_PKI}/server.key`;
  return `etcdctl --endpoints=https://127.0.0.1:2379 ${files} endpoint health`;
}

/** The error depends on which request times out first, so the step names only what is missing. */
export function kubectlFails(on: string): Step {
  const text = `kubectl hangs, and then fails. As under kubeadm, the API server uses only the member on ${on}.`;
  return { text, on, command: GET_NODES, lacks: "Ready" };
}

export function askDoctor(on: string, shows: string, more = ""): Step {
  return {
    text: `Ask the doctor, which changes nothing. ${more}`.trimEnd(),
    on,
    command: "cairn doctor",
    shows,
  };
}

/** The last steps of a lesson. `own` come after the check, which waits until the cluster has recovered. */
export function verifySteps(setting: Setting, on: string, ...own: readonly Step[]): Step[] {
  const nodes = {
    text: "Kubernetes answers, and has all three nodes.",
    on,
    command: "kubectl get nodes",
    shows: "m3     Ready",
  };
  return [
    {
      text: "Let the lab check the members and every acknowledged write.",
      command: "cairn lab check",
      shows: "Healed",
    },
    { text: `Check the member on ${on}.`, on, command: healthCommand(setting), shows: "is healthy" },
    ...own,
    ...(setting.hasApiServer ? [nodes] : []),
  ];
}
