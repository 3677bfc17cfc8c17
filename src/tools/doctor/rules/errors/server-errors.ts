// The errors that the API server returns, from the sources of Kubernetes v1.37.2; the comments name files below k8s.io.
// The first matching row wins, so an error that can quote another comes before it.
import { replaceWords, type Shell, sh } from "../../../../base/shell.ts";
import { EXAMINE_NODE, onControlPlane } from "../../advice/control-plane-steps.ts";
import type { Step } from "../../model/finding.ts";
import { missingPermission } from "./denials.ts";
import { aggregationCause, conversionCause, kubeletCause, webhookCause } from "./failed-calls.ts";
import type { Captures, ErrorRow, Hop } from "./row.ts";

/** In a measurement, $name stands for a named group. A repair is given only if the meaning is itself the cause. */
type Entry = readonly [
  pattern: RegExp,
  meaning: string,
  measurement: Step,
  repair?: string | ErrorRow["cause"],
];

function at(hop: Hop | undefined, ...entries: readonly Entry[]): ErrorRow[] {
  return entries.map(([pattern, meaning, step, repair]) => {
    const measurement = (captures: Captures): Step => {
      const command =
        step.command &&
        replaceWords(
          step.command,
          /\$[a-z]+/g,
          (word) => sh`${captures[word.slice(1)] ?? word.slice(1).toUpperCase()}`,
        );
      return command === undefined ? step : { ...step, command };
    };
    const cause =
      typeof repair === "string"
        ? (captures: Captures) => ({
            summary: captures["name"] ? `${meaning} (${captures["name"]})` : meaning,
            fix: [measurement(captures), { text: repair }],
          })
        : repair;
    return { pattern, hop, meaning, measurement, ...(cause && { cause }) };
  });
}

const see = (what: string, command: Shell): Step => ({
  text: `see ${what}.`,
  command: sh`kubectl ${[command]}`,
});
const flags = (word: string): Step =>
  onControlPlane(
    `see the API server's ${word} settings.`,
    sh`grep -e ${word} /etc/kubernetes/manifests/kube-apiserver.yaml`,
  );

const IDENTITY = see("as which user and groups you are logged in", sh`auth whoami`);
const PERMISSIONS = see("what your user may do", sh`auth can-i --list`);
const READINESS = see("which health check fails", sh`get --raw '/readyz?verbose'`);
const WEBHOOKS = see(
  "where the webhook is configured",
  sh`get validatingwebhookconfigurations,mutatingwebhookconfigurations -o 'custom-columns=NAME:.metadata.name,WEBHOOKS:.webhooks[*].name,SERVICES:.webhooks[*].clientConfig.service.name'`,
);
const API_SERVICES = see("which aggregated API is unavailable, and why", sh`get apiservices`);
const NODES = see("the node's state and address", sh`get nodes -o wide`);
const QUOTAS = see("the quotas and their use", sh`describe resourcequota -A`);
const RESOURCES = see("the resources, versions and verbs that the cluster serves", sh`api-resources -o wide`);
const POD = see("the pod's events", sh`get events -A --field-selector involvedObject.name=$name`);
const OBJECT: Step = {
  text: "compare your object with the stored one, which `kubectl get -o yaml --show-managed-fields` prints.",
};
const FIELD: Step = { text: "look up the field that the error names with `kubectl explain`." };
const SIZE: Step = { text: "measure the manifest with `wc -c`." };

// biome-ignore format: a table
export const SERVER_ERRORS: readonly ErrorRow[] = [
  ...at("webhooks",
    // apiserver/pkg/admission/plugin/webhook/errors/statuserror.go, apiserver/pkg/util/webhook/error.go
    [/admission webhook "(?<name>\w[\w.-]*)" denied the request/,
      "an admission webhook has responded, and denies this request", WEBHOOKS,
      "change the object as the message asks, or ask the webhook's owner for an exception."],
    [/admission webhook \S{1,260} does not support dry run/,
      "a webhook has side effects, so this request cannot be tried as a dry run", WEBHOOKS],
    [/failed calling (?:admission )?webhook "(?<name>\w[\w.-]*)(?<error>.*)/,
      "the API server's call of an admission webhook fails", WEBHOOKS, webhookCause],
    // apiextensions-apiserver/pkg/apiserver/conversion/webhook_converter.go
    [/conversion webhook for (?<group>\w[\w.-]*)(?<error>.*)/,
      "the conversion webhook of a custom resource fails", see("the webhook's service", sh`get crd -o custom-columns=NAME:.metadata.name,SERVICE:.spec.conversion.webhook.clientConfig.service | grep $group`), conversionCause],
  ),
  ...at("request",
    // apiserver/pkg/admission/plugin: policy/validating/dispatcher.go, resourcequota/controller.go, namespace/lifecycle
    [/[pP]olicy ['"](?<name>\w[\w.-]*)['"] (?:with binding \S+ )?denied request/,
      "an admission policy denies this request", see("the policy's rules", sh`get validatingadmissionpolicy $name -o yaml`),
      "change the object as the message asks, or have the policy or its binding corrected."],
    [/exceeded quota: (?<name>[\w.-]+)|insufficient quota to/,
      "the request exceeds the namespace's ResourceQuota", QUOTAS,
      "request less, delete what the namespace no longer needs, or have the ResourceQuota raised."],
    [/failed quota: (?<name>[\w.-]+)/,
      "the object lacks requests or limits that a ResourceQuota requires", QUOTAS,
      "set them on every container, or add defaults with a LimitRange."],
    [/status unknown for quota: (?<name>[\w.-]+)/,
      "kube-controller-manager has not computed the use of a ResourceQuota", see("whether it renews its Lease", sh`-n kube-system get lease kube-controller-manager -o yaml`),
      "if the ResourceQuota is not new, start or repair kube-controller-manager."],
    [/new content in namespace (?<name>\w[\w-]*) because it is being terminated/,
      "the namespace is being deleted, and is still Terminating", see("what its deletion waits for", sh`describe namespace $name`),
      "repair the APIService or the finalizer's controller that it waits for, and create the namespace again when it is gone."],
    [/custom resource definition is terminating|object is being deleted: /,
      "a deletion of the object or its definition has not finished", OBJECT,
      "wait for it, or repair the controller that its finalizers name."],
    // pod-security-admission/admission/admission.go; kubernetes/plugin/pkg/admission/*/admission.go
    [/violates PodSecurity "(?<name>\w[\w:.]*)/,
      "the pod violates the PodSecurity level of its namespace", see("each namespace's level", sh`get namespaces -L pod-security.kubernetes.io/enforce`),
      "set the fields that the message lists in the pod and its securityContext."],
    [/(?:usage|limit to request ratio) per (?:Container|Pod|PersistentVolumeClaim) is/,
      "the object's resources are outside the namespace's LimitRange", see("the ranges", sh`describe limitrange -A`),
      "bring the requests and limits into that range."],
    [/error looking up service account (?<namespace>\w[\w-]*)\/(?<name>[\w.-]+): serviceaccount/,
      "the pod's service account does not exist", see("the namespace's service accounts", sh`-n $namespace get serviceaccounts`),
      'create it, or correct serviceAccountName. If "default" is missing, repair kube-controller-manager, which creates it.'],
    [/no PriorityClass with name|pod rejected: RuntimeClass/,
      "the pod's PriorityClass or RuntimeClass does not exist", see("the classes", sh`get priorityclasses,runtimeclasses`),
      "create the class, or correct its name in the pod."],
    [/provisioned pvc can be resized|volume claims can be expanded/,
      "this volume claim cannot be expanded", see("which classes allow it", sh`get storageclasses`),
      "use a bound claim whose StorageClass has allowVolumeExpansion."],
    // kubernetes/pkg/registry/core/service: ipallocator/interfaces.go, portallocator/allocator.go
    [/range is full/,
      "the range of Service IPs or node ports is full", see("what uses it", sh`get services -A`),
      "delete unused Services, add a ServiceCIDR, or widen --service-node-port-range."],
    [/provided (?:IP|port) is already allocated|is not in the valid range/,
      "the Service's IP or node port is taken or out of range", see("which are taken", sh`get services -A`),
      "choose another, or leave the field out."],
    // apimachinery/pkg: api/validation, util/validation/field/errors.go, util/managedfields/internal/conflict.go
    [/is immutable|updates may not change fields|updates to statefulset spec|may not change once set|cannot change roleRef/,
      "the request changes an immutable field", OBJECT,
      "keep the stored value, or create a new object under another name."],
    [/metadata\.annotations: Too long/,
      "the annotations are too long; kubectl apply copies the whole object into one", SIZE,
      "use `kubectl apply --server-side`, which stores no copy."],
    [/: Too long|Request entity too large|\(RequestEntityTooLarge\)/,
      "the object or one of its fields is too large", SIZE,
      "shorten or split it, or keep large data in a volume."],
    [/Apply failed with \d+ conflict/,
      "another field manager owns a field that this request changes", OBJECT,
      "leave the field out, or change it through that manager."],
    [/the object has been modified/,
      "the object has changed since it was read", OBJECT,
      "read it again and repeat the change, or remove resourceVersion from the manifest."],
  ),
  ...at("kubelet",
    // kubernetes/pkg/kubelet: server/server.go, kubelet_pods.go; apimachinery/pkg/util/proxy/upgradeaware.go
    [/Forbidden \(user=(?<name>[\w:@.-]+), verb=/,
      "the kubelet denies the API server's user, which lacks an RBAC binding", see("whether it is allowed", sh`auth can-i get nodes --subresource=proxy --as=$name`),
      "bind the ClusterRole system:kubelet-api-admin to that user."],
    [/upgrade connection: Unauthorized|provide credentials \( ?pods\/log/,
      "the kubelet does not accept the API server's client certificate", flags("kubelet"),
      "set --kubelet-client-certificate to a valid certificate of the CA in the kubelet's clientCAFile."],
    [/No agent available/,
      "no konnectivity agent connects the API server to the nodes", see("the agents", sh`-n kube-system get pods -o wide -l k8s-app=konnectivity-agent`),
      "start the agents, and let them through the firewall to the konnectivity server."],
    [/(?:\/containerLogs\/|error dialing backend|:10250\/(?:exec|attach|portForward)\/)(?<error>.*)|no preferred addresses found|Authorization error \(user=/,
      "the API server's call of the node's kubelet fails", NODES, kubeletCause],
    [/pod "?(?<name>\w[\w.-]*)"? (?:is waiting to start|is terminated|is not available|does not have a host assigned)/,
      "the pod's container is not running", POD],
  ),
  ...at("authentication",
    // apiserver/pkg/endpoints/filters/authentication.go gives its reason only to the log.
    [/User "system:anonymous" cannot/,
      "the request arrives without credentials, as system:anonymous", see("the context's user", sh`config view --minify`),
      "give that user a certificate or token. If it has a certificate, make the load balancer pass TLS through."],
    [/\(Unauthorized\)|(?:^|: )Unauthorized$|must be logged in to the server|asked for the client to provide credentials/m,
      "the API server does not accept the certificate or token", { text: 'search the API server\'s log for "Unable to authenticate", which tells an expired credential from one of another CA or issuer.' },
      (_, { attempt }) => / '?--(?:token|client-certificate)[= ]/.test(attempt?.command ?? "")
        ? { summary: "the API server rejects the command's own --token or --client-certificate", fix: [{ text: "give it a current one of this cluster, or remove the flag to use the kubeconfig's login." }] }
        : undefined],
  ),
  ...at("authorization",
    // kubernetes/pkg/registry/rbac/validation/rule.go, kubernetes/plugin/pkg/auth/authorizer/{rbac,node}
    [/attempting to grant RBAC permissions not currently held/,
      "RBAC does not let a user grant permissions that the user lacks", PERMISSIONS,
      "have an administrator apply this role or binding."],
    [/RBAC: \[?(?:cluster)?role\.rbac\.authorization\.k8s\.io "(?!system:|cluster-admin" )(?<name>\w[\w:.-]*)/,
      "an RBAC binding of the user names a role that does not exist", see("that binding, as an administrator", sh`get clusterrolebindings,rolebindings -A | grep $name`),
      "create the role, or bind an existing one."],
    [/User "system:node:(?<name>[\w.-]+)/,
      "the request has a node's credentials, which reach only that node's objects", IDENTITY,
      "use your own kubeconfig. For a kubelet, check that its node name matches its certificate, and that --authorization-mode includes Node."],
    // apiserver/pkg/endpoints/handlers/responsewriters/errors.go
    [/cannot impersonate resource/,
      "RBAC does not let the user impersonate another", PERMISSIONS,
      'remove --as, or "as" in the kubeconfig, or ask for the verb impersonate.'],
    [/User "(?<user>[^"\\]+)" cannot (?<verb>\w+) resource "(?<resource>[\w/.-]+)" in API group "(?<group>[\w.-]*)" (?:at the cluster scope|in the namespace "(?<namespace>\w[\w-]*)")(?:: (?!RBAC|rbac)(?<reason>.+))?/,
      "the user is logged in, but is not allowed to do this", PERMISSIONS, missingPermission],
    [/" cannot \w+ path /,
      "the user is logged in, but no role allows this path", PERMISSIONS],
    [/Internal Server Error: "\/\S{0,500} Post /,
      "the API server's call of its authorization webhook fails", flags("authorization"),
      "repair the server at the URL in the error, or the network to it."],
  ),
  ...at("storage",
    // apiserver/pkg/storage: errors.go, value/transformer.go, value/encrypt, etcd3/errors.go, cacher
    [/failed to (?:de|en)crypt DEK|encryptedDEKSource with keyID/i,
      "the KMS plugin for encryption at rest fails", READINESS,
      "start the KMS plugin on every control-plane node, and check its access to the key."],
    [/no matching (?:prefix|key was) found|tried to read encrypted data|invalid padding on input|message authentication failed|any of the supported transformers/,
      "the API server lacks the encryption key with which an object was stored", flags("encryption"),
      "put the earlier key back into the EncryptionConfiguration of every API server, and restart them. Do not delete the objects."],
    [/\(StorageReadError\)|StorageError: corrupt object|unable to transform key|convert CR from an invalid group\/version/,
      "a stored object cannot be decoded", EXAMINE_NODE],
    [/Too large resource version/,
      "the client has seen a newer revision than the API server has", EXAMINE_NODE],
    [/storage is \(re\)initializing|storage not ready/,
      "the API server has not yet read this resource from etcd", READINESS],
    [/Error from server.{0,200}rpc error: code = \w{1,20} desc = (?:connection error|latest balancer|context deadline)/,
      "the API server gets no response from its datastore", READINESS],
  ),
  // apiserver/pkg/server/filters: priority-and-fairness.go, with_retry_after.go, wrap.go
  ...at("queue", [/Too many requests, please try again|has received too many requests/, "API Priority and Fairness rejects the request, because its priority level is full", see("which level is full", sh`get --raw /debug/api_priority_and_fairness/dump_priority_levels`)]),
  ...at("process", [/apiserver is shutting down|apiserver hasn't been fully initialized|not yet ready to handle request|caused apiserver to panic/, "the API server is starting, is shutting down or has panicked", READINESS]),
  // kubernetes/pkg/registry/core/pod/storage/eviction.go
  ...at("request", [/violate the pod's disruption budget/, "a PodDisruptionBudget allows no eviction", see("the allowed disruptions", sh`get poddisruptionbudgets -A`), "add replicas, or repair those that are not ready."]),
  // kube-aggregator/pkg/apiserver/handler_proxy.go, apimachinery/pkg/util/proxy/transport.go, kubectl/pkg/cmd/top
  ...at("aggregation",
    [/unable to handle the request \(\w+ \w+\.(?<group>[\w-]+\.[\w.-]+)/,
      "the server of an aggregated API is unavailable", API_SERVICES, aggregationCause],
    [/Metrics API not available/,
      "metrics-server is unavailable or not installed", API_SERVICES, (_, observation) => aggregationCause({ group: "metrics.k8s.io" }, observation)],
    [/error trying to reach service|no endpoints available for service/,
      "the API server cannot reach the service to which it forwards this request", see("the service's endpoints", sh`get endpointslices -A`)],
  ),
  // Without this row, the client's rows would mistake this for an error of the client's own connection.
  ...at(undefined, [/Error from server.{0,500}(?:dial tcp|x509:)/, "the API server cannot connect to the server that the error names", READINESS]),
  // The reasons of a Status that no row above explains: apimachinery/pkg/api/errors/errors.go.
  ...at("request",
    [/namespaces "(?<name>\w[\w-]*)" not found/,
      "the namespace does not exist", see("the namespaces", sh`get namespaces`),
      "create it, or correct the namespace or the context."],
    [/\(NotFound\).{0,500}" not found/,
      "the object does not exist", see("which cluster and namespace you use", sh`config get-contexts`)],
    [/\(AlreadyExists\)|" already exists/,
      "an object of this name already exists", OBJECT,
      "choose another name, or change it with `kubectl apply`."],
    [/\(Conflict\)|Operation cannot be fulfilled on|server reported a conflict/,
      "the request conflicts with the stored object", OBJECT],
    [/\(Invalid\)|(?:"|request) is invalid|strict decoding error|cannot be handled as a|due to an error in our request/,
      "the object is not valid", FIELD,
      "correct that field."],
    [/\((?:Gone|Expired)\)|too old resource version|(?:parameter|watch|list) is too old/,
      "the requested revision has been compacted", { text: "repeat the list from its start, without a resourceVersion." }],
    [/\((?:MethodNotAllowed|NotAcceptable|UnsupportedMediaType)\)|does not allow this method|request was in an unknown format/,
      "the resource does not support this verb or format", RESOURCES],
    [/ is forbidden: /,
      "an admission plugin forbids the request", flags("admission")],
  ),
  // kubectl also prints these beside an unrelated error (client-go/discovery).
  ...at("aggregation", [/(?:complete list of server APIs:|couldn't get resource list for) (?<group>[\w-]+\.[\w.-]+)\/\w+: (?!Get )/, "the discovery of an API group fails", API_SERVICES, aggregationCause]),
  // A proxy or another kind of server can respond with these codes too.
  ...at(undefined,
    [/\(NotFound\)|could not find the requested resource/,
      "the server does not serve this path", RESOURCES],
    [/\((?:BadRequest|Forbidden|TooManyRequests)\)|rejected our request for an unknown reason/,
      "the API server, or a proxy before it, rejects the request", { text: "repeat the command with -v=8; only a response of the API server has the header Audit-Id." }],
    [/\((?:Server)?Timeout\)|in the time allotted|request did not complete within|could not be completed at this time|quota evaluation timed out/,
      "the server could not finish the request in time", READINESS],
    [/\((?:InternalError|ServiceUnavailable)\)|Internal error occurred|an error on the server|currently unable to handle the request|responded with the status code/,
      "the API server, or a server before or behind it, has failed", READINESS],
  ),
];
