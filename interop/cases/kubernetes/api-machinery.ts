// Runs the API machinery tests of Kubernetes' conformance suite, with its own e2e.test, against the cluster of a rig.
import { readFileSync, realpathSync } from "node:fs";
import { join } from "node:path";
import { check, equal, say } from "../../../test/framework/case.ts";
import { keepLog } from "../../../test/framework/failure-logs.ts";
import type { Nodes } from "../../../test/framework/nodes/nodes.ts";
import { realPeer } from "../../../test/framework/peers/go-programs.ts";

const FOCUS = "sig-api-machinery && Conformance";
/** These start a server from the image agnhost or sample-apiserver, which the rig's registry lacks. */
const NEED_AN_IMAGE =
  "AdmissionWebhook|CustomResourceConversionWebhook|CustomResourceFieldSelectors|Aggregator ";
/** Most tests wait for a controller, and the slow one for a compaction, so several processes share them. */
const PARALLEL = [
  "--ginkgo.focus=chunking",
  "--ginkgo.focus=ResourceQuota",
  "--ginkgo.focus=PublishOpenAPI",
  "--ginkgo.skip='chunking|ResourceQuota|PublishOpenAPI'",
];
const SECONDS = 1800;

type Spec = {
  readonly ContainerHierarchyTexts: readonly string[] | null;
  readonly LeafNodeType: string;
  readonly LeafNodeText: string;
  readonly State: string;
  readonly Failure?: { readonly Message: string };
};

const titleOf = (spec: Spec): string =>
  [...(spec.ContainerHierarchyTexts ?? []), spec.LeafNodeText].join(" ");

/** Returns the titles of the tests that have passed, and throws if any has failed. */
async function runTests(nodes: Nodes, name: string, labels: string, flags: string): Promise<string[]> {
  // A node sees the host's root file system at /host.
  const program = `/host${realpathSync(await realPeer("e2e.test"))}`;
  const script = `${program} --kubeconfig=/etc/kubernetes/admin.conf --provider=skeleton --ginkgo.no-color \\
    --ginkgo.json-report=/shared/${name}.json --ginkgo.label-filter='${labels}' ${flags} 2>&1`;
  keepLog(`e2e-${name}.log`, (await nodes.try("cp1", script, { seconds: SECONDS })).stdout);
  const specs: Spec[] = JSON.parse(readFileSync(join(nodes.shared, `${name}.json`), "utf8"))[0].SpecReports;
  const failures = specs.flatMap((spec) =>
    ["passed", "skipped"].includes(spec.State) ? [] : `${titleOf(spec)}: ${spec.Failure?.Message}`,
  );
  equal(failures, [], "the conformance tests that failed");
  return specs.filter(({ LeafNodeType, State }) => LeafNodeType === "It" && State === "passed").map(titleOf);
}

export async function runApiMachineryTests(nodes: Nodes): Promise<void> {
  const all = await runTests(nodes, "all", FOCUS, "--ginkgo.dry-run");
  const wanted = all.filter((title) => !new RegExp(NEED_AN_IMAGE).test(title));
  check(wanted.length > 0, "e2e.test selects no test");
  const skip = `--ginkgo.skip='${NEED_AN_IMAGE}'`;
  const passed = await Promise.all(
    PARALLEL.map((flag, at) => runTests(nodes, `part-${at}`, `${FOCUS} && !Serial`, `${skip} ${flag}`)),
  );
  passed.push(await runTests(nodes, "serial", `${FOCUS} && Serial`, skip));
  equal(passed.flat().sort(), wanted.sort(), "the conformance tests that passed");
  say(`${wanted.length} of ${all.length} conformance tests of API machinery pass; the others need an image`);
}
