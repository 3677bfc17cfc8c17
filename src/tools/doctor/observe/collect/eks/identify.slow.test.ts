// Goal: the doctor asks AWS as the kubeconfig's login and the aws command would, and believes only responses about the
// kubeconfig's server. Method: a script plays the aws command, and a local server plays AWS.
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { posixOnly, testWith } from "../../../../../node/testing/other-systems.ts";
import { temporaryDirectory } from "../../../../../node/testing/temporary-directory.ts";
import {
  type AwsIdentity,
  type EksAccess,
  eksInKubeconfig,
  isEks,
  isSameCluster,
} from "../kubernetes/eks-cluster.ts";
import { awsLogins } from "./aws-login.ts";
import { collectEks } from "./eks.ts";
import { identifyCluster } from "./identify.ts";
import { serveAws } from "./testing/aws-server.ts";

const test = testWith(posixOnly("/bin/sh"));
const LIMIT_MILLIS = 300_000;
const SERVER = "https://KEPT1.gr7.eu-west-3.eks.amazonaws.com";
const KEYS = { AWS_ACCESS_KEY_ID: "VARIABLE", AWS_SECRET_ACCESS_KEY: "made-up" };
const bin = temporaryDirectory();
for (const name of Object.keys(process.env)) if (name.startsWith("AWS_")) delete process.env[name];
Object.assign(process.env, {
  PATH: bin,
  AWS_EC2_METADATA_DISABLED: "true",
  AWS_CONFIG_FILE: "/nonexistent",
  AWS_SHARED_CREDENTIALS_FILE: "/nonexistent",
});

function accessOf(server: string, argv: string | string[], more = {}): EksAccess {
  const [command, ...args] = typeof argv === "string" ? argv.split(" ") : argv;
  const exec = {
    command: command!,
    args,
    env: KEYS,
    apiVersion: "",
    installHint: "",
    isInteractive: false,
    ...more,
  };
  return { server, cluster: "c", tls: {}, exec };
}

/** `outputs` has what the command prints for the start of its arguments. It fails for all others. */
function installAws(outputs: Readonly<Record<string, string>>): void {
  const cases = Object.entries(outputs).map(([args, output]) => `"${args}"*) echo '${output}' ;;`);
  writeFileSync(join(bin, "aws"), `#!/bin/sh\ncase "$*" in\n${cases.join("\n")}\n*) exit 2 ;;\nesac\n`, {
    mode: 0o755,
  });
}

test("the server says whether a cluster is one of EKS, and the plugin only gives its name and login", () => {
  const asked = (...given: Parameters<typeof accessOf>) => {
    const { name, region, profile, role, command } = eksInKubeconfig(accessOf(...given))!;
    return [name, region, profile, role, command?.join(" ")];
  };
  const token = "aws --region us-east-2 eks get-token --cluster-name shop --profile ops --role R";
  assert.deepEqual(asked(SERVER, token), ["shop", "eu-west-3", "ops", "R", "aws"]);
  assert.deepEqual(asked(SERVER, `aws-vault exec -i p -- ${token}`), [
    "shop",
    "eu-west-3",
    "ops",
    "R",
    "aws-vault exec -i p -- aws",
  ]);
  assert.deepEqual(asked(SERVER, ["sh", "-c", token]), ["shop", "eu-west-3", "ops", "R", undefined]);
  assert.deepEqual(asked(SERVER, "aws-iam-authenticator token -i shop -r R"), [
    "shop",
    "eu-west-3",
    "",
    "R",
    undefined,
  ]);
  assert.deepEqual(asked(SERVER, "own-script"), ["", "eu-west-3", "", undefined, undefined]);
  assert.deepEqual(asked(SERVER, token, { distrust: "a stranger" }), [
    "shop",
    "eu-west-3",
    "",
    undefined,
    undefined,
  ]);
  assert.equal(eksInKubeconfig(accessOf("https://api.eu-west-3.eks.example.com", "own-script")), undefined);
  const tunnel = accessOf("https://127.0.0.1:8443", token);
  const cluster = { endpoint: SERVER, certificateAuthority: { data: btoa("CA") } };
  assert.equal(isEks(tunnel), false);
  assert.deepEqual(
    [{}, { ca: Buffer.from("CA\n") }, { serverName: SERVER.slice(8) }].map((tls) =>
      isSameCluster(cluster, { ...tunnel, tls }),
    ),
    [undefined, true, true],
  );
});

test("the aws command chooses the keys, the profile and the region; without it, its rules apply", async () => {
  const chosen = async (identity: Partial<AwsIdentity>) =>
    (await awsLogins({ region: "", profile: "", ...identity })).map(
      ({ keys, command, profile, region }) =>
        `${keys?.accessKeyId ?? (command ? "command" : "sdk")} ${profile} ${region}`,
    );
  installAws({});
  assert.deepEqual(await chosen({ env: { ...KEYS, AWS_PROFILE: "p", AWS_DEFAULT_REGION: "r" } }), [
    "VARIABLE p r",
  ]);
  assert.deepEqual(await chosen({ env: KEYS, profile: "flag" }), ["sdk flag "]);
  assert.deepEqual(await chosen({ env: { AWS_DEFAULT_PROFILE: "p" } }), ["sdk p "]);
  const keys = (id: string) => ({ AccessKeyId: id, SecretAccessKey: "made-up" });
  installAws({
    "configure list":
      "profile    : <not set> : None : None\naccess_key : ****V2 : sso :\nregion     : two : config-file : x",
    "configure export-credentials": JSON.stringify(keys("EXPORTED")),
    "sts assume-role --role-arn=R": JSON.stringify({ Credentials: keys("ROLE") }),
  });
  assert.deepEqual(await chosen({ role: "R", env: { AWS_REGION: "other" } }), ["ROLE  two", "EXPORTED  two"]);
});

test("if only the aws command has a session, it makes the calls", async () => {
  installAws({
    "configure list":
      "   profile  mfa  env  x\naccess_key  ****V1  assume-role\n    region  one  config-file  x",
    "eks describe-cluster --cli-input-json {": JSON.stringify({
      cluster: { name: "shop", createdAt: 86400 },
    }),
  });
  const { cluster, login } = await identifyCluster({ name: "shop", region: "", profile: "" }, LIMIT_MILLIS);
  assert.deepEqual([cluster, login.region], [{ name: "shop", createdAt: "1970-01-02T00:00:00.000Z" }, "one"]);
});

test("nothing of AWS's responses is used unless the cluster has the kubeconfig's endpoint", async () => {
  installAws({});
  const seen = async (plugin: string, endpoint: string, faults = {}) => {
    const aws = await serveAws({ DescribeCluster: { name: "shop", arn: "ARN", endpoint } }, faults);
    const asked = { ...eksInKubeconfig(accessOf(SERVER, plugin))!, endpoint: aws.endpoint };
    const { eks, gaps } = await collectEks(asked, await identifyCluster(asked, LIMIT_MILLIS)).finally(
      aws.close,
    );
    return eks?.name ?? gaps.map(({ why }) => why).join();
  };
  const token = "aws eks get-token --cluster-name shop --profile=";
  const other = SERVER.replace("KEPT1", "KEPT2");
  assert.equal(await seen(token, SERVER), "shop");
  assert.equal(await seen("own-script", SERVER), "shop");
  assert.equal(await seen(token, other), `your AWS login sees another cluster of this name, ARN at ${other}`);
  assert.match(await seen("own-script", other), /no cluster with this endpoint in eu-west-3/);
  assert.match(
    await seen(token, SERVER, { DescribeCluster: { code: 403, type: "AccessDeniedException" } }),
    /^AccessDenied/,
  );
});
