// Goal: no command line makes the doctor change something or print a credential. Method: tables of command lines.
import assert from "node:assert/strict";
import { test } from "node:test";
import { withoutSecrets } from "../../model/secrets.ts";
import { parseCommand } from "./command-line.ts";

const parse = (text: string) => parseCommand(text.split(" "));

test("a read ends, and no argument undoes the dry run of a write", () => {
  for (const [given, run] of Object.entries({
    "kubectl -n delete get pods -Awojson -v 9": "kubectl get -n=delete -A -o=json pods",
    "kubectl -n get delete pod a": "kubectl delete --dry-run=server -n=get pod a",
    "kubectl logs -fp web": "kubectl logs --previous web",
    "kubectl rollout status deploy/a -w": "kubectl rollout status --watch=false deploy/a",
    "kubectl apply -f a --dry-run=none": "kubectl apply --dry-run=server -f=a",
    "kubectl create cm a --dry-run=client": "kubectl create cm --dry-run=client a",
    "kubectl run a -- b --dry-run=none": "kubectl run --dry-run=server a -- b --dry-run=none",
    "kubectl get --raw /readyz": "kubectl get --raw=/readyz",
    "/bin/etcdctl -w table --debug member list": "/bin/etcdctl member list -w=table",
  })) {
    const line = parse(given);
    assert.equal("argv" in line && line.argv.join(" "), run);
  }
});

test("a command that is not known to be harmless is refused", () => {
  const kubectl = `exec a -- ls|edit cm a|cp a b|drain a|plugin|create plugin|create token a|create -- plugin|-- get pods
    |apply edit-last-applied cm a|cluster-info dump|rollout restart deploy/a|config use-context a|auth reconcile -f a
    |delete --raw /a|get --raw /api/v1/nodes/a/proxy/x|get --raw /a/%70roxy|replace --force -f a|apply --prune -f a
    |get a --profile=cpu|get a --kuberc=b|delete a --dry_run=none|run a -it|create --edit -f a|apply -f -|get -Ax`;
  const others =
    "etcdctl put a b|etcdctl --user get del a|etcdctl alarm disarm|etcdctl watch a|helm get a|sh -c kubectl";
  for (const given of [...kubectl.split("|").map((each) => `kubectl ${each.trim()}`), ...others.split("|")])
    assert.ok("refusal" in parse(given), given);
});

test("a report shows placeholders for credentials and values", () => {
  for (const given of [
    "kubectl get a --token planted --password=planted",
    "kubectl create secret generic a --from-literal k=planted",
    "kubectl patch secret a -pplanted",
    "kubectl set env deploy/a K=planted -e L=planted",
    "kubectl get a --new planted --newer=planted",
    "kubectl exec a -- login planted",
    "kubectl config set users.a.token planted",
    "etcdctl --user a:planted put k planted",
    "helm install a --set k=planted --key planted",
    "TOKEN=planted kubectl get a",
  ]) {
    const { shown } = parse(given);
    assert.doesNotMatch(shown, /planted/);
    assert.equal(withoutSecrets(shown), shown);
  }
  assert.equal(
    parse("kubectl get a;b -n c --token=d").shown,
    `kubectl get 'a;b' -n c --token "\${TOKEN3:?}"`,
  );
  assert.equal(parse("kubectl exec -it web -- sh").shown, `kubectl exec -i -t web -- \${ARGUMENTS:?}`);
});

test("a mistake in the command is not corrected, and a write that would ignore --dry-run does not run", () => {
  const run = (text: string) => {
    const line = parse(text);
    return "argv" in line ? line.argv.slice(2) : line.refusal;
  };
  assert.deepEqual(run("kubectl get pods -n "), ["-n", "", "pods"]);
  assert.deepEqual(run("kubectl get pods --dry-run=client"), ["--dry-run=client", "pods"]);
  assert.equal(run("kubectl apply -f a --field-manager"), "--field-manager needs a value");
  assert.match(String(run("kubectl delete istag/x:1")), /OpenShift/);
});
