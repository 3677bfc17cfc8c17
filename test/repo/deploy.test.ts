// Goal: the files of deploy/ agree with each other and with the documents. Method: read them as data. Checks that need
// promtool, Prometheus or helm are in the interop cases `monitoring:` and `chart:`.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { parse } from "yaml";
import { SERVER_VERSION } from "../../src/base/version.ts";
import { memoryForQuota } from "../../src/core/apply/memory-quota.ts";
import { projectFile } from "../../src/node/testing/project-files.ts";

type Rule = { alert: string; expr: string; annotations: Record<string, string> };
type RuleTest = {
  alert_rule_test: { alertname: string; exp_alerts: unknown[] }[];
  promql_expr_test: { expr: string; exp_samples: unknown[] }[];
};

const read = (path: string): string => readFileSync(projectFile(`${path}`), "utf8");
const { groups } = parse(read("deploy/prometheus/alerts.yaml")) as { groups: { rules: Rule[] }[] };
const alerts = groups.flatMap(({ rules }) => rules);

// test/repo/documents.slow.test.ts checks that the sections exist.
test("every alert links to a section of the documents", () => {
  for (const { alert, annotations } of alerts) {
    const advice = `${alert}: give it a runbook_url such as docs/runbook.md#quorum-lost`;
    assert.match(annotations["runbook_url"] ?? "", /^docs\/[\w-]+\.md#./, advice);
  }
});

test("every alert has a test in which it fires, and one in which it is quiet", () => {
  const { tests } = parse(read("deploy/prometheus/alerts.test.yaml")) as { tests: RuleTest[] };
  const quiet = tests.flatMap((one) => one.alert_rule_test).filter((one) => one.exp_alerts.length === 0);
  const firing = tests.flatMap((one) => one.promql_expr_test).filter((one) => one.exp_samples.length > 0);
  for (const { alert } of alerts) {
    const selector = `ALERTS{alertname="${alert}", alertstate="firing"}`;
    const has = [
      quiet.some((one) => one.alertname === alert),
      firing.some((one) => one.expr.includes(selector)),
    ];
    assert.deepEqual(has, [true, true], `${alert}: add its cases to alerts.test.yaml`);
  }
});

test("no alert mixes the series of different clusters", () => {
  for (const { alert, expr } of alerts) {
    const grouping = /\b(?:sum|min|max|avg|count|on)\b(?! (?:by )?\(cluster, namespace, job\b)/;
    assert.doesNotMatch(expr, grouping, `${alert}: keep the labels (cluster, namespace, job)`);
    // The chart restricts the alert rules to one Helm release by replacing this label matcher.
    const unselected =
      /\b(?:up|(?:etcd|cairn|grpc_server|os|process)_\w+)\b(?!\{job=~"\.\*\(cairn\|etcd\)\.\*")/;
    assert.doesNotMatch(expr, unselected, `${alert}: begin each selector with the matcher of the jobs`);
  }
});

test("the chart has the version of the package, and its image", () => {
  const { version } = JSON.parse(read("package.json"));
  const chart = parse(read("deploy/helm/cairn/Chart.yaml"));
  assert.deepEqual([chart.version, chart.appVersion], [version, version]);
  const { image } = parse(read("deploy/helm/cairn/values.yaml"));
  assert.equal(image.tag, `${SERVER_VERSION}-cairn.${version}`);
  assert.match(image.repository, /^localhost\//, "a stranger could own a name on a public registry");
});

test("the chart has the same alerts", () => {
  // The chart has its own copy of the file, because a chart can read only its own directory and cannot be packaged with
  // symlinks.
  const [copy, original] = ["deploy/helm/cairn/files/alerts.yaml", "deploy/prometheus/alerts.yaml"];
  assert.ok(read(copy) === read(original), `run: cp ${original} ${copy}`);
});

test("the chart's memory limit holds its quota", () => {
  const { quotaBytes, resources } = parse(read("deploy/helm/cairn/values.yaml"));
  assert.ok(Number(resources.limits.memory.replace("Gi", "")) * 2 ** 30 >= memoryForQuota(quotaBytes));
});
