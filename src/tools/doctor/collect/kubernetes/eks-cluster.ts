// Recognises an EKS cluster in a kubeconfig: the server's host name contains the region, and the arguments of
// the credential plugin contain the cluster's name.
import type { ExecPlugin } from "./kubeconfig.ts";

type EksCluster = { readonly name: string; readonly region: string; readonly profile: string };

type Access = { readonly server: string; readonly exec?: Pick<ExecPlugin, "command" | "args" | "env"> };

/** Undefined if it is not an EKS cluster, or its name is missing. */
export function eksInKubeconfig({ server, exec }: Access): EksCluster | undefined {
  if (exec === undefined || !URL.canParse(server)) return undefined;
  const { command, args, env } = exec;
  const program = command.replace(/^.*[\\/]/, "").replace(/\.exe$/, "");
  const isAws = program === "aws" && args.includes("eks") && args.includes("get-token");
  if (!isAws && program !== "aws-iam-authenticator") return undefined;
  const name = flagOf(args, isAws ? ["--cluster-name", "--cluster-id"] : ["-i", "--cluster-id"]);
  if (name === "") return undefined;
  // https://0123ABCD.gr7.eu-central-1.eks.amazonaws.com, and newer ones that end in api.aws.
  const inServer = /\.([a-z]{2}(?:-[a-z]+)+-\d+)\.(?:eks\.|api\.aws$)/.exec(new URL(server).hostname)?.[1];
  return {
    name,
    region: flagOf(args, ["--region"]) || inServer || env["AWS_REGION"] || env["AWS_DEFAULT_REGION"] || "",
    profile: flagOf(args, ["--profile"]) || env["AWS_PROFILE"] || "",
  };
}

/** The name and the region in the value of --eks, which is a name or an ARN. */
export function eksNamed(text: string): Pick<EksCluster, "name" | "region"> {
  const [, region = "", name = text] = /^arn:aws[a-z-]*:eks:([a-z\d-]+):\d*:cluster\/(.+)$/.exec(text) ?? [];
  return { name, region };
}

function flagOf(args: readonly string[], names: readonly string[]): string {
  for (const name of names) {
    const at = args.indexOf(name);
    if (at >= 0) return args[at + 1] ?? "";
    const joined = args.find((word) => word.startsWith(`${name}=`));
    if (joined !== undefined) return joined.slice(name.length + 1);
  }
  return "";
}
