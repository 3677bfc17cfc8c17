// Runs the real helm to install the project's chart in a real API server that enforces restricted Pod Security. It must
// never read the user's own kubeconfig or helm settings.
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { errorText } from "../../../src/base/error-text.ts";
import { check, withServer } from "../../../test/framework/case.ts";
import { projectRoot } from "../../../test/framework/paths.ts";
import { Kubernetes } from "../../../test/framework/peers/kubernetes.ts";
import { buildClient, type ClientProgram } from "../../../test/framework/process/client-program.ts";
import { type CommandResult, runCommand } from "../../../test/framework/process/command.ts";
import { ownProgram } from "../../../test/framework/process/own-programs.ts";
import { until } from "../../../test/framework/until.ts";
import type { Workload } from "./pods.ts";

export const CHART = join(projectRoot, "deploy/helm/cairn");
const HELM: ClientProgram = {
  folder: "helm",
  build: "micromamba create -y -q -p ./env -f environment.yml",
  run: [],
};
const LIMIT_MILLIS = 240_000;
let installed: Promise<string> | undefined;

export async function withApiServer(body: (api: Kubernetes, dir: string) => Promise<void>): Promise<void> {
  await withServer({ label: "cairn", argv: [ownProgram("etcd")] }, {}, async (server, dir) => {
    // No controller runs here that would remove the finalizer of a deleted PersistentVolumeClaim.
    const api = await Kubernetes.start([server], dir, [
      "--disable-admission-plugins=StorageObjectInUseProtection",
    ]);
    writeFileSync(join(dir, "kubeconfig"), api.kubeconfig(), { mode: 0o600 });
    try {
      await body(api, dir);
    } finally {
      await api.stop();
    }
  });
}

/** The release `cairn` in a namespace of its own. */
export class Release {
  readonly api: Kubernetes;
  readonly namespace: string;
  readonly dir: string;

  private constructor(api: Kubernetes, dir: string, namespace: string) {
    this.api = api;
    this.dir = dir;
    this.namespace = namespace;
  }

  static async plan(api: Kubernetes, dir: string, namespace: string): Promise<Release> {
    const labels = { "pod-security.kubernetes.io/enforce": "restricted" };
    const { status, text } = await api.call("POST", "/api/v1/namespaces", {
      metadata: { name: namespace, labels },
    });
    check(status === 201, text);
    const release = new Release(api, dir, namespace);
    await release.create("serviceaccounts", "default", {});
    return release;
  }

  /** Creates an object of the core group. */
  async create(kind: string, name: string, rest: object): Promise<void> {
    const path = `/api/v1/namespaces/${this.namespace}/${kind}`;
    const { status, text } = await this.api.call("POST", path, { metadata: { name }, ...rest });
    check(status === 201, text);
  }

  kubectl(args: readonly string[], input?: string): Promise<string> {
    return this.api.kubectl([`--namespace=${this.namespace}`, ...args], input);
  }

  async tryHelm(args: readonly string[], values?: object): Promise<CommandResult> {
    installed ??= buildClient(HELM);
    const own = Object.fromEntries(
      ["CACHE", "CONFIG", "DATA"].map((kind) => [`HELM_${kind}_HOME`, this.dir]),
    );
    const argv = [join(await installed, "env/bin/helm"), `--namespace=${this.namespace}`, ...args];
    return runCommand(values === undefined ? argv : [...argv, "--values=-"], {
      env: { ...own, KUBECONFIG: join(this.dir, "kubeconfig") },
      input: JSON.stringify(values ?? {}),
      timeoutMs: LIMIT_MILLIS,
    });
  }

  async helm(args: readonly string[], values?: object): Promise<string> {
    const { code, stdout, stderr } = await this.tryHelm(args, values);
    check(code === 0, `helm ${args.join(" ")} in ${this.namespace}: ${stderr}`);
    return stdout;
  }

  /** Installs the chart. `runHook` receives the hook's Job, which is then marked as complete so that helm continues. */
  async install(values: object, runHook: (job: Workload) => Promise<unknown>): Promise<void> {
    let result: CommandResult | undefined;
    const ended = this.tryHelm(["install", "cairn", CHART], values)
      .catch((error: unknown) => ({ code: 1, stdout: "", stderr: errorText(error) }))
      .then((one) => (result = one));
    const path = `/apis/batch/v1/namespaces/${this.namespace}/jobs/cairn-wait`;
    const findJob = async () => {
      check(result === undefined, `helm exited before its hook ran in ${this.namespace}: ${result?.stderr}`);
      const { status, text } = await this.api.call("GET", path);
      return status === 200 && (JSON.parse(text) as Workload);
    };
    const job = await until(findJob, "the Job of the hook", LIMIT_MILLIS, 100);
    await runHook(job);
    const now = new Date().toISOString();
    const conditions = ["SuccessCriteriaMet", "Complete"].map((type) => ({ type, status: "True" }));
    const status = { startTime: now, completionTime: now, succeeded: 1, conditions };
    const response = await this.api.call("PUT", `${path}/status`, { ...job, status });
    check(response.status === 200, response.text);
    const { code, stderr } = await ended;
    check(code === 0, `helm install in ${this.namespace}: ${stderr}`);
  }
}
