// Chooses the account and the region as the `aws` command does, by asking it if it is installed. AWS's clients for
// JavaScript would choose others. Keys are only kept in memory.

import { userEnvironment } from "../../../../../node/process/node-variables.ts";
import { type Environment, lastLine, trustedProgram } from "../../../../../node/programs.ts";
import { runChild } from "../child.ts";
import type { AwsIdentity } from "../kubernetes/eks-cluster.ts";
import { fieldsIn, textOf, valueAt } from "../kubernetes/fields.ts";

export type AwsKeys = {
  readonly accessKeyId: string;
  readonly secretAccessKey: string;
  readonly sessionToken?: string;
};

/** Runs `aws` with these arguments, and resolves with its output. */
export type AwsCommand = (args: readonly string[], waitMillis: number) => Promise<string>;

export type AwsLogin = Pick<AwsIdentity, "region" | "profile" | "role" | "endpoint"> & {
  /** Without keys or a command, AWS's clients log in with the profile. */
  readonly keys?: AwsKeys;
  readonly command?: AwsCommand;
};

const LOGIN_MILLIS = 5000;
/** How much longer `aws` may take if it is short of CPU. */
const STARVED_MILLIS = 15_000;

/** The logins to try, in order. The role of a kubeconfig often has no permissions beyond Kubernetes, so it is not the only one. */
export async function awsLogins(identity: AwsIdentity): Promise<AwsLogin[]> {
  const env: Environment = { ...userEnvironment(), ...identity.env };
  const aws = awsCommand(identity, env);
  const ask = async (...args: string[]): Promise<string> =>
    (await aws?.(args, LOGIN_MILLIS).catch(() => "")) ?? "";
  const { role, endpoint } = identity;
  const inRegion = identity.region === "" ? [] : [`--region=${identity.region}`];
  // Version 1 of the command cannot export its keys.
  const [list, exported, assumed] = await Promise.all([
    ask("configure", "list"),
    ask("configure", "export-credentials", "--format=process"),
    role &&
      ask(
        "sts",
        "assume-role",
        `--role-arn=${role}`,
        "--role-session-name=cairn-doctor",
        "--output=json",
        ...inRegion,
      ),
  ]);
  const setting = (name: string): string =>
    new RegExp(`^ *${name}[ :]+([^<\\s:]\\S*)`, "m").exec(list)?.[1] ?? "";
  const common = {
    region: identity.region || setting("region") || env["AWS_REGION"] || env["AWS_DEFAULT_REGION"] || "",
    profile: identity.profile || setting("profile") || env["AWS_PROFILE"] || env["AWS_DEFAULT_PROFILE"] || "",
    ...(endpoint && { endpoint }),
  };
  const ofRole = keysIn(valueAt(fieldsIn(assumed || ""), "Credentials"));
  // Keys in variables come before a profile, unless that is named in a flag. A wrapper may have replaced them.
  const isPlain = identity.profile === "" && (identity.command?.length ?? 1) === 1;
  const keys = keysIn(fieldsIn(exported)) ?? (isPlain ? keysInVariables(env) : undefined);
  return [
    ...(role && ofRole ? [{ ...common, role, keys: ofRole }] : []),
    { ...common, ...(keys && { keys }) },
    // Only the command itself can use its cache, which holds the session after a code for mfa_serial was entered.
    ...(aws && keys === undefined && setting("access_key") ? [{ ...common, command: aws }] : []),
  ];
}

function awsCommand({ command = ["aws"], profile }: AwsIdentity, env: Environment): AwsCommand | undefined {
  const program = trustedProgram(command[0]!, env);
  if (program === undefined) return undefined;
  return async (args, waitMillis) => {
    const argv = [program, ...command.slice(1), ...args, ...(profile === "" ? [] : [`--profile=${profile}`])];
    const { code, exceeded, out, err } = await runChild(argv, {
      env: { ...env, AWS_PAGER: "", AWS_CLI_AUTO_PROMPT: "off" },
      waitMillis,
      totalMillis: waitMillis + STARVED_MILLIS,
      keepsStdout: true,
    });
    if (code !== 0) throw new Error(exceeded ? "no answer in time" : lastLine(err));
    return out;
  };
}

function keysIn(fields: unknown): AwsKeys | undefined {
  return keysOf(
    textOf(fields, "AccessKeyId"),
    textOf(fields, "SecretAccessKey"),
    textOf(fields, "SessionToken"),
  );
}

function keysInVariables(env: Environment): AwsKeys | undefined {
  const token = env["AWS_SECURITY_TOKEN"] || env["AWS_SESSION_TOKEN"];
  return keysOf(env["AWS_ACCESS_KEY_ID"], env["AWS_SECRET_ACCESS_KEY"], token);
}

function keysOf(accessKeyId = "", secretAccessKey = "", sessionToken = ""): AwsKeys | undefined {
  if (accessKeyId === "" || secretAccessKey === "") return undefined;
  return { accessKeyId, secretAccessKey, ...(sessionToken && { sessionToken }) };
}
