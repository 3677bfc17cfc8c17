// The doctor's options when no flag is given.
import type { Asked } from "../observe/target.ts";

export function asking(endpoints: readonly string[], auth: Asked["auth"] = {}): Asked {
  const files = { cacert: "", cert: "", key: "" };
  return { endpoints, foundBy: "--endpoints", files, insecureSkipVerify: false, auth, metricsUrls: [] };
}

export const lookOptions = (timeoutMillis: number, root = "", kubeconfig = "") => ({
  timeoutMillis,
  node: { root, dataDirectory: "", logFile: "", backupDirectories: [] },
  prometheus: "",
  keys: false,
  kubernetes: { kubeconfig, context: "" },
  aws: { region: "", profile: "", logs: false },
});
