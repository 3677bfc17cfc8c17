// Gets the token of a kubeconfig's auth-provider. Only kubectl renews one, because it also saves the new refresh token,
// and the issuer may accept each refresh token only once.

import { userEnvironment } from "../../../../../node/process/node-variables.ts";
import type { Environment } from "../../../../../node/programs.ts";
import type { Gap } from "../../../model/observation.ts";
import { fieldsIn } from "./fields.ts";
import { type KubeAccess, kubectlFor, problem, readKubeconfig } from "./kubeconfig.ts";
import { renewToken } from "./kubectl.ts";

/** kubectl renews a token that expires within this time. */
const EXPIRY_MARGIN_MILLIS = 10_000;

/** The renewals in progress, so that no two kubectl use the same refresh token. */
const renewals = new Map<string, Promise<string>>();

/** `access` must have a `provider`. */
export async function providerToken(
  access: KubeAccess,
  environment: Environment = userEnvironment(),
): Promise<string | { readonly problem: Gap }> {
  const { source, context, provider } = access;
  if (provider!.name === "oidc" && isValid(provider!.token)) return provider!.token;
  const fail = (why: string) =>
    problem(
      `the auth-provider ${provider!.name} has no valid token: ${why}`,
      `log in again, so that this works: ${access.kubectl} get --raw /version`,
    );
  const kubectl = kubectlFor(source, environment);
  if (kubectl === undefined)
    return fail("only kubectl can renew it, and the doctor may not run one for this kubeconfig");
  const key = JSON.stringify([source.paths, context]);
  if (!renewals.has(key))
    renewals.set(
      key,
      renewToken(kubectl, source.paths, context).finally(() => renewals.delete(key)),
    );
  const error = await renewals.get(key)!;
  const read = await readKubeconfig(source, environment);
  const token = ("access" in read && read.access.provider?.token) || "";
  // The request also fails if the login has worked and the API server is down.
  const isUsable = provider!.name === "oidc" ? isValid(token) : error === "" || token !== provider!.token;
  return isUsable && token !== "" ? token : fail(error || "kubectl has saved none");
}

function isValid(token: string): boolean {
  return Date.parse(expiryOf(token) ?? "") > Date.now() + EXPIRY_MARGIN_MILLIS;
}

/** The time at which a JSON Web Token expires. */
export function expiryOf(token = ""): string | undefined {
  const claims = fieldsIn(Buffer.from(token.split(".")[1] ?? "", "base64url").toString());
  // An invalid date gives null.
  return new Date(1000 * Number(claims?.["exp"])).toJSON() ?? undefined;
}
