// Explains a denial of authorization. The advice must never grant more than the denied request needs, except to the
// cluster's own administrator.

import { sh } from "../../../../base/shell.ts";
import { apiServerSettings, isK3s, onControlPlane } from "../../advice/control-plane-steps.ts";
import { kubectl } from "../../facts/api-view.ts";
import { ADMIN_GROUP, deniedUser, failingOnlyKubeconfig } from "../../facts/route-facts.ts";
import type { KubeconfigView, Observation } from "../../model/observation.ts";
import type { Captures, Cause } from "./row.ts";

const ADMIN_USER = "kubernetes-admin";
const SUPER_ADMIN = sh`kubectl --kubeconfig=/etc/kubernetes/super-admin.conf`;

function identity(user: string, groups: readonly string[] = []): string {
  return groups.length === 0 ? user : `${user} (in ${groups.join(", ")})`;
}

/** For a kubeconfig that is denied what its user must always be allowed. */
export function lostBinding(
  observation: Observation,
  { path, error, groups, isAdmin }: KubeconfigView,
): Cause {
  const user = deniedUser(error)!;
  const summary = `${path} logs in as ${identity(user, groups)}, but no RBAC binding gives that user its role`;
  const settings = {
    text: `if the binding exists, check that --authorization-mode in ${apiServerSettings(observation)} includes RBAC.`,
  };
  const isInGroup = groups?.includes(ADMIN_GROUP) ?? user === ADMIN_USER;
  if (isK3s(observation) || !(isAdmin || isInGroup))
    return { summary, fix: [{ text: `ask an administrator to bind a role to ${user}.` }, settings] };
  const binding = isInGroup ? sh`${ADMIN_GROUP} --group=${ADMIN_GROUP}` : sh`administrator --user=${user}`;
  // Unlike create, reconcile also repairs a binding that exists with another role or other subjects.
  const repair = onControlPlane(
    "bind cluster-admin again with super-admin.conf, which kubeadm leaves on the first control-plane node.",
    sh`${[SUPER_ADMIN]} create clusterrolebinding ${[binding]} --clusterrole=cluster-admin --dry-run=client -o yaml | ${[SUPER_ADMIN]} auth reconcile -f -`,
  );
  const lost = { text: "if that file is missing, `kubeadm init phase kubeconfig super-admin` writes it." };
  return { summary, fix: [repair, lost, settings] };
}

export function missingPermission(captures: Captures, observation: Observation): Cause | undefined {
  const { user = "", verb = "", resource = "", group, namespace, reason } = captures;
  // api.authorization reports this denial. It is ranked after a loss of etcd's data, which also removes the bindings.
  if (deniedUser(failingOnlyKubeconfig(observation)?.error) === user) return undefined;
  const request = `${verb} ${resource} ${namespace ? `in the namespace ${namespace}` : "at the cluster scope"}`;
  // RBAC gives no reason for a plain denial.
  if (reason !== undefined)
    return {
      summary: `an authorizer does not allow ${user} to ${request}: ${reason}`,
      fix: [
        {
          text: "grant it in the system that gives this reason, such as an authorization webhook or the cloud's IAM.",
        },
      ],
    };
  if (user === ADMIN_USER)
    return lostBinding(observation, { path: "the kubeconfig", error: `User "${user}" cannot` });
  const create = kubectl(observation, namespace ? sh`-n ${namespace} create ` : sh`create cluster`);
  const name = `${user}-${verb}-${resource}`.replace(/\W+/g, "-").replace(/^-/, "");
  const qualified = group ? resource.replace(/^[^/]*/, `$&.${group}`) : resource;
  const groups = [observation.route?.own, observation.route?.used].find((one) => one?.user === user)?.groups;
  return {
    summary: `no RBAC binding allows ${identity(user, groups)} to ${request}`,
    fix: [
      { text: "check that this is the user and the namespace that you meant." },
      {
        text: "if the user should have this permission, grant it as an administrator.",
        command: sh`${[create]}role ${name} --verb=${verb} --resource=${qualified} && ${[create]}rolebinding ${name} --${namespace ? "role" : "clusterrole"}=${name} --user=${user}`,
      },
    ],
  };
}
