// The errors of kubectl and Helm themselves. The files are those of client-go, cli-runtime and kubectl 0.37.2.
import { sh } from "../../../../base/shell.ts";
import type { Step } from "../../model/finding.ts";
import type { Observation } from "../../model/observation.ts";
import { type Captures, type Cause, type ErrorRow, errorRow } from "./row.ts";

const CONTEXTS = {
  text: "see which contexts exist, and which is current.",
  command: sh`kubectl config get-contexts`,
};
const CONFIG = { text: "see the settings that kubectl uses.", command: sh`kubectl config view --minify` };
const PLUGIN = {
  text: "see the plugin's command, and run it by hand.",
  command: sh`kubectl config view --minify -o 'jsonpath={.users[0].user.exec}'`,
};
const PODS = {
  text: "see which pods are not ready, and describe one of them.",
  command: sh`kubectl get pods -A`,
};
const HISTORY = { text: "see the state of the release's revisions with `helm history`." };

/** The errors with which a client stops before it sends the request. */
// biome-ignore format: a table
export const LOCAL_ERRORS: readonly ErrorRow[] = [
  // plugin/pkg/client/auth: exec/exec.go, oidc/oidc.go and the stubs of gcp and azure; rest/plugin.go
  errorRow(["kubeconfig", "the kubeconfig's credential plugin is not installed, or cannot be started"],
    /exec: executable \S{1,300} not found|getting credentials: exec: (?:fork\/exec|exec:) /,
    PLUGIN, "install that program in the PATH and make it executable, or correct exec.command in the kubeconfig."),
  errorRow(["kubeconfig", "the kubeconfig and its credential plugin or kubectl use different API versions"],
    /exec plugin: invalid apiVersion|plugin is configured to use API version|no kind "ExecCredential"/,
    PLUGIN,
    "upgrade the plugin, and let it write the kubeconfig again, or set exec.apiVersion to the version that it prints."),
  errorRow(["kubeconfig", "the credential plugin needs a terminal"],
    /exec plugin cannot support interactive mode/,
    { text: "run the command in a terminal, and log in there." }),
  errorRow(["kubeconfig", "kubectl's policy does not allow the credential plugin"],
    /credential plugin allowlist|not allowed: policy set to/,
    { text: "see the policy.", command: sh`cat ~/.kube/kuberc` },
    "if you trust the plugin, add it to the allowlist in your kuberc."),
  errorRow(["kubeconfig", "the kubeconfig's credential plugin fails to return credentials"],
    /getting credentials: /,
    PLUGIN,
    "run the kubeconfig's exec command by hand. Log in again if it asks, and make sure that it prints only an ExecCredential."),
  errorRow(["kubeconfig", "the kubeconfig names an auth-provider that this client lacks"],
    /auth plugin has been removed|no Auth Provider found for name/,
    CONFIG,
    "install the provider's credential plugin (gke-gcloud-auth-plugin, kubelogin), and fetch the kubeconfig again."),
  errorRow(["kubeconfig", "the OIDC token has expired, and cannot be refreshed"],
    /failed to refresh token|No valid id-token|oidc: failed to query metadata|\.well-known\/openid-configuration": /,
    { text: "check that the kubeconfig's idp-issuer-url responds." },
    "log in at the identity provider again, and put the new tokens into the kubeconfig."),
  // tools/clientcmd: loader.go, validation.go, client_config.go; rest/config.go; transport/transport.go
  errorRow(["kubeconfig", "this user may not read the kubeconfig"],
    /error loading config file "(?<file>[^"]{1,999})": open [^:]{1,999}: permission denied/,
    showFile,
    "use sudo, or get a copy that belongs to you and name it in KUBECONFIG. Do not make it readable for everybody."),
  errorRow(["kubeconfig", "the kubeconfig cannot be parsed"],
    /error loading config file "(?<file>[^"]{1,999})"/,
    showFile, "correct the place that the error names, or fetch the kubeconfig again."),
  errorRow(["kubeconfig", "the file that --kubeconfig names does not exist"],
    /(?:error|unreachable): stat (?<file>[^:]{1,999}): no such file/,
    showFile, "correct the path."),
  errorRow(["kubeconfig", "the kubeconfig lacks the selected context, or its cluster or user"],
    /context was not found for|no context exists with|(?:context|cluster|auth info) "[^"]{0,300}" does not exist|was not (?:found|specified) for context|no server found for cluster|cluster has no server defined|current-context is not set/,
    CONTEXTS,
    "choose one of the kubeconfig's contexts with --context, or name the right file in KUBECONFIG."),
  errorRow(["kubeconfig", "a certificate or key file of the client cannot be read"],
    /unable to read (?:certificate-authority|client-cert|client-key) (?<file>\S{1,999})/,
    showFile, "restore the file or its permissions, or correct its path in the kubeconfig or flag."),
  errorRow(["kubeconfig", "the client's CA is not a PEM certificate"],
    /unable to load root certificates/,
    CONFIG,
    "set it again with `kubectl config set-cluster --embed-certs --certificate-authority`, or fetch the kubeconfig again."),
  errorRow(["kubeconfig", "the client has no server configured, and falls back to localhost:8080"],
    /server localhost:8080 was refused|"http:\/\/localhost(?::8080)?\/\S{0,300} dial tcp|no configuration has been provided|Missing or incomplete configuration/,
    CONTEXTS, noKubeconfig),
  errorRow(["kubeconfig", "the client expects a pod's service account, and finds none"],
    /unable to load in-cluster configuration|serviceaccount\/token: no such file/,
    { text: "see whether a token is mounted.", command: sh`ls /var/run/secrets/kubernetes.io/serviceaccount` },
    "in a pod, set automountServiceAccountToken to true. Elsewhere, give the client a kubeconfig."),
  errorRow(["kubeconfig", "the selected context has no credentials"],
    /Please enter Username|^error: EOF$/m,
    CONFIG, "give the context a user that exists in the kubeconfig, with a certificate, token or plugin."),
  errorRow(["kubeconfig", "the client's settings are incomplete or contradict each other"],
    /Error in configuration|invalid configuration: |are both specified for|must be specified for \S{1,300} to use|more than one authentication method|with the insecure flag is not allowed|host must be a URL|invalid 'proxy-url'|without impersonating a user|invalid header field value for .Authorization/,
    CONFIG, "correct the setting that the error names, in the command's flags or in the kubeconfig."),
  // crypto/tls/tls.go of Go 1.26. etcdctl writes "Error", and has its own row.
  errorRow(["kubeconfig", "the client's certificate and key are damaged, or are not a pair"],
    /(?:error|unreachable|the server|"): tls: (?:failed to (?:find|parse)|private key|found a cert)/,
    CONFIG, "use a certificate and a key that were issued together, or fetch the kubeconfig again."),
];

/** These may wrap an error of the network or of the server, which says more. */
// biome-ignore format: a table
export const CLIENT_ERRORS: readonly ErrorRow[] = [
  // pkg/resource: builder.go, visitor.go, mapper.go; pkg/cmd/util/helpers.go; apimachinery's pkg/api/meta/errors.go
  errorRow(["request", "the client has not found this resource type or version in the cluster"],
    /doesn't have a resource type (?<type>"[^"]{1,300}")|no matches for (?<kind>kind "[^"]{1,99}" in \w{5,8} \S{1,300})/,
    { text: "see which types and versions the cluster serves.", command: sh`kubectl api-resources` }, unknownType),
  errorRow(["command", "the command finds no manifest to read"],
    /the path "(?<file>[^"]{1,999})" (?:does not exist|cannot be accessed)|recognized file extensions are|unable to read URL|no objects passed to/,
    showFile, "give -f a readable file or URL that has at least one object."),
  errorRow(["command", "the manifest is not valid YAML, or not a valid object"],
    /error converting YAML to JSON|error: error parsing |unable to decode "|error validating data: (?!failed to)/,
    { text: "read the manifest at the line or field that the error names." },
    "correct that line or field. `kubectl explain` lists the fields of a type."),
  errorRow(["command", "the manifest and the command name different namespaces"],
    /the namespace from the provided object/,
    { text: "compare metadata.namespace with --namespace." }, "remove --namespace, or change metadata.namespace."),
  errorRow(["command", "the command line is not valid"],
    /unknown (?:shorthand flag|flag|command)|flag needs an argument|invalid argument "|required flag|' for (?:usage|help)|[Yy]ou must (?:specify|provide)|must specify one of|in resource\/name form|name cannot be provided when|no name was specified|unable to match a printer|cannot be retrieved by name across|command (?:needs|requires) |cannot be set at the same time|empty string is passed to|expects one argument/,
    { text: "compare it with the command's --help." },
    "correct the flag or argument that the error names; --help lists them."),
  // tools/portforward, tools/remotecommand; pkg/cmd/{exec,portforward,version}, pkg/polymorphichelpers
  errorRow(["command", "the local port is in use or reserved"],
    /unable to listen on any of the requested ports/,
    { text: "see what listens there.", command: sh`ss -ltnp` }, "choose a free local port above 1023."),
  errorRow(["command", "the request has worked, and the program in the container has failed"],
    /command terminated with exit code/,
    { text: "read what that program has printed." }),
  errorRow([undefined, "the workload is not in the state that the command needs"],
    /exceeded its progress deadline|timed out waiting for the condition|in a completed pod|because pod is not running/,
    PODS),
  errorRow(["command", "kubectl and the API server are more than one minor version apart"],
    /exceeds the supported minor version skew/,
    { text: "see both versions.", command: sh`kubectl version` }, "install a kubectl of the server's minor version."),
  // Helm 3 and 4: pkg/action/{action,install,validate}.go, pkg/storage/driver/driver.go
  errorRow(["command", "another operation on the Helm release is running, or was interrupted"],
    /another operation \(install\/upgrade\/rollback\) is in progress/,
    HISTORY,
    "wait for it. If none is running, use `helm rollback` to return to the last deployed revision of `helm history`."),
  errorRow(["command", "the Helm release is not in the state that the command needs"],
    /a name that is still in use|has no deployed releases|release: not found/,
    HISTORY),
  errorRow(["command", "an object of the chart exists, and does not belong to this release"],
    /cannot be imported into the current release/,
    { text: "see the object's annotation meta.helm.sh/release-name." },
    "rename the object in the chart, or adopt it with --take-ownership if no other release needs it."),
];

function showFile({ file = "." }: Captures): Step {
  return {
    text: "see whether the file exists, and who may read it.",
    command: sh`ls -ld -- ${file}`,
  };
}

function noKubeconfig(_: Captures, { attempt, route }: Observation): Cause | undefined {
  if (
    [attempt?.command, route?.own?.server, route?.used?.server].some((text) => text?.includes("//localhost"))
  )
    return undefined;
  const admin = route?.used?.isAdmin && !route.own?.path ? route.used.path : undefined;
  return {
    summary: "the client has no kubeconfig, or no current context in it, so it tries localhost:8080",
    fix: [
      admin === undefined
        ? {
            text: "name your kubeconfig in KUBECONFIG (sudo drops it), and select a context with `kubectl config use-context`.",
          }
        : { text: "use this machine's kubeconfig.", command: sh`export KUBECONFIG=${admin}` },
    ],
  };
}

const BUILT_IN_PRERELEASE =
  /version "(?:apps|autoscaling|batch|extensions|policy|(?:admissionregistration|apiextensions|apiregistration|certificates|coordination|discovery|events|flowcontrol\.apiserver|networking|node|rbac\.authorization|resource|scheduling|storage)\.k8s\.io)\/v\d(?:alpha|beta)/;

/** kubectl says the same if discovery fails, so the type is only known to be missing if all APIs are available. */
function unknownType({ type, kind }: Captures, { kubernetes }: Observation): Cause | undefined {
  if (!kubernetes?.apiServices?.every(({ available }) => available)) return undefined;
  return {
    summary: `the cluster serves no ${kind ?? `resource type ${type}`}`,
    fix: [
      {
        text: BUILT_IN_PRERELEASE.test(kind ?? "")
          ? "change the manifest's apiVersion to the one in this list, because Kubernetes has removed or disabled that version."
          : "use a name and an apiVersion from this list, or install the type's CustomResourceDefinition first.",
        command: sh`kubectl api-resources`,
      },
    ],
  };
}
