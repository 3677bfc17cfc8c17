// Runs the whole doctor on a machine whose files are in a directory.
import { diagnose } from "../diagnose.ts";
import { allFindings } from "../findings/all.ts";
import { look } from "../look.ts";
import type { Problem } from "../order.ts";
import { findOnMachine } from "../target.ts";

/** Nothing listens here. */
export const CLOSED_URL = "http://127.0.0.1:1";

export async function problemsOf(root: string): Promise<readonly Problem[]> {
  const files = { cacert: "", cert: "", key: "" };
  const asked = {
    endpoints: [CLOSED_URL],
    foundBy: "--endpoints",
    files,
    insecureSkipVerify: false,
    auth: {},
    metricsUrls: [],
  };
  const observation = await look(await findOnMachine(asked, root), {
    timeoutMillis: 100,
    node: { root, dataDirectory: "", logFile: "", backupDirectories: [] },
    prometheus: "",
    keys: false,
    kubernetes: { kubeconfig: "", context: "" },
    aws: { region: "", profile: "", logs: false },
  });
  return diagnose(observation, allFindings()).problems;
}
