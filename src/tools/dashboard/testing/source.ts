// A cluster named "c", which is reached without credentials.
import { findTarget } from "../../doctor/observe/target.ts";
import { remoteSource, type Source } from "../server/source.ts";

export function sourceAt(endpoints: readonly string[], backupUrl = ""): Source {
  const files = { cacert: "", cert: "", key: "" };
  const asked = { endpoints, foundBy: "", files, insecureSkipVerify: false, auth: {}, metricsUrls: [] };
  return remoteSource("c", findTarget(asked), backupUrl);
}
