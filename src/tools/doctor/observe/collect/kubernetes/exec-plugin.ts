// Runs the credential plugin of a kubeconfig (`aws eks get-token`, `gke-gcloud-auth-plugin`), without a
// terminal and with a timeout that also covers its child processes. The credentials are only kept in memory.

import { errorText } from "../../../../../base/error-text.ts";
import { userEnvironment } from "../../../../../node/process/node-variables.ts";
import { lastLine, locateProgram } from "../../../../../node/programs.ts";
import type { Gap } from "../../../model/observation.ts";
import { runChild } from "../child.ts";
import { STRETCH_MAX } from "../own-delay.ts";
import { asFields, fieldsIn } from "./fields.ts";
import { problem } from "./kubeconfig.ts";
import type { ExecPlugin, KubeTls } from "./kubeconfig-access.ts";

export type Credentials = { readonly token?: string; readonly tls?: Pick<KubeTls, "cert" | "key"> };

export async function runExecPlugin(
  plugin: ExecPlugin,
  timeoutMillis: number,
): Promise<{ readonly credentials: Credentials; readonly waitedMillis: number } | { readonly problem: Gap }> {
  const { apiVersion, cluster, command, args, env, distrust } = plugin;
  const fail = (why: string) => problem(why, `run it by hand: ${[command, ...args].join(" ")}`);
  if (distrust !== undefined)
    return problem(
      `the credential plugin was not run, because ${distrust}`,
      "if you trust that kubeconfig, name it with --kubeconfig",
    );
  if (plugin.isInteractive)
    return problem(`${command} wants to ask questions`, "use a kubeconfig with a token or certificate");
  const located = locateProgram(command, { ...userEnvironment(), ...env });
  if (located.state === "distrusted")
    return problem(
      `${command} was not run, because ${located.reason}`,
      "run the doctor as the user who owns it",
    );
  const spec = { interactive: false, cluster };
  const info = JSON.stringify({ apiVersion, kind: "ExecCredential", spec });
  try {
    const { code, exceeded, out, err, waitedMillis } = await runChild([command, ...args], {
      env: { ...userEnvironment(), ...env, KUBERNETES_EXEC_INFO: info },
      waitMillis: timeoutMillis,
      totalMillis: STRETCH_MAX * timeoutMillis,
      keepsStdout: true,
    });
    if (exceeded === "stdout") return fail(`${command} printed too much`);
    if (exceeded) return fail(`${command} gave no credentials within ${Math.round(timeoutMillis)} ms`);
    if (code !== 0) return fail(`${command} ended with code ${code}: ${lastLine(err)}`);
    const credentials = credentialsIn(out);
    return credentials ? { credentials, waitedMillis } : fail(`${command} gave no credentials`);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "ENOENT") return fail(errorText(error));
    return problem(`${command} is not installed`, plugin.installHint || `install ${command}`);
  }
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
