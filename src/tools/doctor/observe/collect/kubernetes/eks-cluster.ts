// Recognises an EKS cluster in a kubeconfig. A name is unique only within an account and a region, and self-managed
// clusters use the same credential plugins, so only the server says which cluster it is.
import { basename } from "node:path";
import type { EksCluster } from "../../../facts/eks-facts.ts";
import type { KubeAccess } from "./kubeconfig.ts";

export type EksAccess = Pick<KubeAccess, "server" | "cluster" | "exec"> & {
  readonly tls: Pick<KubeAccess["tls"], "ca" | "serverName">;
};

/** What the doctor's flags or a kubeconfig say about the login. "" = as `aws` chooses. */
export type AwsIdentity = {
  readonly region: string;
  readonly profile: string;
  /** The role that the credential plugin assumes. */
  readonly role?: string;
  /** The words with which the credential plugin starts `aws`, and the variables that it adds. */
  readonly command?: readonly string[];
  readonly env?: Readonly<Record<string, string>>;
  /** Replaces AWS's own endpoints. */
  readonly endpoint?: string;
};

export type EksAsked = AwsIdentity & {
  /** "" = the cluster of `access`, whatever its name. */
  readonly name: string;
  /** The account that an ARN names. */
  readonly account?: string;
  /** AWS's responses count only if they are about this API server. */
  readonly access?: EksAccess;
  /** The operator has said that `access` leads to this cluster. */
  readonly isNamed?: boolean;
  /** Search the control plane's logs, which costs money. */
  readonly logs?: boolean;
};

/** 0123ABCD.gr7.eu-central-1.eks.amazonaws.com, and the names of dual-stack endpoints. */
const EKS_HOST =
  /\.([a-z]{2,4}(?:-[a-z]+){1,3}-\d+)\.(?:eks\.amazonaws\.(?:com|com\.cn|eu)|api\.aws|api\.amazonwebservices\.com\.cn)$/;

/** The name that the server's certificate must have, which is the real one also behind a tunnel. */
function hostOf({ server, tls }: EksAccess): string {
  return (tls.serverName ?? new URL(server).hostname).toLowerCase().replace(/\.$/, "");
}

/** Whether the kubeconfig alone shows that AWS runs the cluster. */
export function isEks(access: EksAccess): boolean {
  return EKS_HOST.test(hostOf(access)) || eksNamed(access.cluster).region !== "";
}

/** Undefined if nothing is known for or against it, as with a proxy that has its own CA. */
export function isSameCluster(cluster: EksCluster, access: EksAccess): boolean | undefined {
  const { endpoint = "", arn, certificateAuthority } = cluster;
  const host = hostOf(access);
  if (URL.canParse(endpoint) && new URL(endpoint).hostname === host && EKS_HOST.test(host)) return true;
  if (EKS_HOST.test(host) && endpoint !== "") return false;
  if (endpoint.toLowerCase() === access.server.toLowerCase()) return true;
  if (eksNamed(access.cluster).region !== "") return arn === access.cluster;
  const ca = Buffer.from(certificateAuthority?.data ?? "", "base64")
    .toString()
    .trim();
  return (ca !== "" && access.tls.ca?.includes(ca)) || undefined;
}

/** What to ask AWS, and as whom. Undefined if the cluster cannot be one of EKS. */
export function eksInKubeconfig(access: EksAccess): EksAsked | undefined {
  const { command = "", args = [], env = {}, distrust } = access.exec ?? {};
  const argv = [command, ...args];
  // The plugin may be wrapped, as in `aws-vault exec prod -- aws …` or `sh -c "aws …"`.
  const words = argv.flatMap((word) =>
    /\b(get-token|aws-iam-authenticator)\s/.test(word) ? word.split(/["'\s]+/) : word,
  );
  const start = words.findLastIndex((word) => /^aws(-iam-authenticator)?(\.exe)?$/.test(basename(word)));
  const flag = (...names: string[]): string => (start < 0 ? "" : flagOf(words.slice(start), names));
  const inPlugin = flag("--cluster-name", "--cluster-id", "-i");
  if (inPlugin === "" && !isEks(access)) return undefined;
  const inArn = eksNamed(access.cluster);
  const asked = {
    name: inPlugin || (inArn.region && inArn.name),
    // The plugin's region is only that of the service which signs its token.
    region: EKS_HOST.exec(hostOf(access))?.[1] || inArn.region || flag("--region"),
    access,
  };
  // Another user's kubeconfig must not choose root's account, or a file with a credential_process.
  if (distrust !== undefined) return { ...asked, profile: "" };
  const isAws = start >= 0 && words.length === argv.length && words.includes("get-token");
  const role = flag("--role", "--role-arn", "-r");
  return {
    ...asked,
    profile: flag("--profile"),
    env,
    ...(role && { role }),
    ...(isAws && { command: argv.slice(0, start + 1) }),
  };
}

/** The parts of the value of --eks, which is a name or an ARN. */
export function eksNamed(text: string): Pick<EksAsked, "name" | "region" | "account"> {
  const [, region = "", account, name = text] =
    /^arn:aws[a-z-]*:eks:([a-z\d-]+):(\d*):cluster\/(.+)$/.exec(text) ?? [];
  return { name, region, ...(account && { account }) };
}

/** The last occurrence counts. */
function flagOf(words: readonly string[], names: readonly string[]): string {
  const at = words.findLastIndex((word) => names.includes(word.split("=")[0]!));
  const [name, ...value] = words[at]?.split("=") ?? [];
  return name === undefined ? "" : value.length > 0 ? value.join("=") : (words[at + 1] ?? "");
}
