// Runs the credential plugin of a kubeconfig (`aws eks get-token`, `gke-gcloud-auth-plugin`), without a
// terminal and with a timeout that also covers its child processes. The credentials are only kept in memory.

import { errorText } from "../../../../base/error-text.ts";
import { userEnvironment } from "../../../../node/process/node-variables.ts";
import type { Gap } from "../../observation.ts";
import { type Ended, runChild } from "../child.ts";
import { STRETCH_MAX } from "../own-delay.ts";
import { asFields, fieldsIn } from "./fields.ts";
import type { ExecPlugin, KubeTls } from "./kubeconfig.ts";

export type Credentials = { readonly token?: string; readonly tls?: Pick<KubeTls, "cert" | "key"> };

export async function runExecPlugin(
  plugin: ExecPlugin,
  timeoutMillis: number,
): Promise<{ readonly credentials: Credentials; readonly waitedMillis: number } | { readonly problem: Gap }> {
  const line = [plugin.command, ...plugin.args].join(" ");
  const fail = (why: string, advice = `run it by hand: ${line}`): { readonly problem: Gap } => ({
    problem: { what: "the Kubernetes API server", why, advice },
  });
  if (plugin.distrust !== undefined)
    return fail(
      `the credential plugin was not run, because ${plugin.distrust}`,
      "if you trust that kubeconfig, name it with --kubeconfig",
    );
  if (plugin.isInteractive)
    return fail(`${plugin.command} wants to ask questions`, "use a kubeconfig with a token or certificate");
  try {
    const { code, out, err, waitedMillis } = await run(plugin, timeoutMillis);
    if (code !== 0) return fail(`${plugin.command} ended with code ${code}: ${lastLine(err)}`);
    const credentials = credentialsIn(out);
    return credentials === undefined
      ? fail(`${plugin.command} gave no credentials`)
      : { credentials, waitedMillis };
  } catch (error) {
    const isMissing = (error as NodeJS.ErrnoException).code === "ENOENT";
    if (!isMissing) return fail(errorText(error));
    return fail(`${plugin.command} is not installed`, plugin.installHint || `install ${plugin.command}`);
  }
}

async function run(plugin: ExecPlugin, timeoutMillis: number): Promise<Ended> {
  const { apiVersion, cluster, command, args, env } = plugin;
  const spec = { interactive: false, ...(cluster === undefined ? {} : { cluster: clusterInfo(cluster) }) };
  const info = JSON.stringify({ apiVersion, kind: "ExecCredential", spec });
  const ended = await runChild([command, ...args], {
    env: { ...userEnvironment(), ...env, KUBERNETES_EXEC_INFO: info },
    waitMillis: timeoutMillis,
    totalMillis: STRETCH_MAX * timeoutMillis,
    keepsStdout: true,
  });
  if (ended.exceeded === "stdout") throw new Error(`${command} printed too much`);
  if (ended.exceeded)
    throw new Error(`${command} gave no credentials within ${Math.round(timeoutMillis)} ms`);
  return ended;
}

function clusterInfo(cluster: Readonly<Record<string, unknown>>): Record<string, unknown> {
  const names = ["server", "certificate-authority-data", "tls-server-name", "insecure-skip-tls-verify"];
  return Object.fromEntries(names.map((name) => [name, cluster[name]]));
}

function credentialsIn(output: string): Credentials | undefined {
  const status = asFields(fieldsIn(output)?.["status"]);
  const { token, clientCertificateData: cert, clientKeyData: key } = status;
  const hasPair = typeof cert === "string" && typeof key === "string" && cert !== "";
  // Other characters cannot be sent in a header.
  const hasToken = typeof token === "string" && /^[\x21-\x7e]+$/.test(token);
  if (!hasToken && !hasPair) return undefined;
  return {
    ...(hasToken ? { token } : {}),
    ...(hasPair ? { tls: { cert: Buffer.from(cert), key: Buffer.from(key) } } : {}),
  };
}

/** The last line, without anything that could be a secret. */
function lastLine(text: string): string {
  const line = text.trim().split("\n").at(-1) ?? "";
  return line.replace(/[\w+/=.~-]{32,}/g, "…").slice(0, 300);
}
