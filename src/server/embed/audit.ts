// Opens the audit log (--audit-log-path) and connects it to a member. Without the flag, no call passes through it.
import { readFile } from "node:fs/promises";
import { errorText } from "../../base/error-text.ts";
import type { AuditConfig } from "../../config/config.ts";
import { readYaml } from "../../config/yaml-text.ts";
import type { Member } from "../../member/member.ts";
import type { World } from "../../member/world.ts";
import { AuditFile } from "../../node/audit/file.ts";
import { decodeYaml } from "../../node/decode-text.ts";
import type { NodeLogger } from "../../node/logger/logger.ts";
import type { Metrics } from "../../ports/metrics.ts";
import { Auditor } from "../../service/audit/auditor.ts";
import { type Policy, policyOf } from "../../service/audit/policy.ts";
import { StartError } from "./start-error.ts";

const HELP = {
  written: "Lines written to the audit log.",
  dropped: "Lines that are missing from the audit log, because its disk was slow or full.",
};

export type AuditLog = { readonly file: AuditFile; readonly policy: Policy };

/** Rejects with a StartError if the policy is invalid, or the file cannot be opened. */
export async function openAuditLog(
  config: AuditConfig,
  member: string,
  parent: NodeLogger,
): Promise<AuditLog> {
  const { path, policyFile, rotation } = config;
  const policy = policyFile === "" ? [] : await readPolicy(policyFile);
  if (typeof policy === "string")
    throw new StartError("cannot use the audit policy", {
      error: `${policyFile}: ${policy}`,
      help: "correct the file of --audit-policy-file; docs/audit.md describes it",
    });
  const logger = parent.named("server/embed/audit.ts");
  const file = await AuditFile.open({ path, member, rotation, logger }).catch((error: unknown) => {
    throw new StartError("cannot open the audit log", {
      error: errorText(error),
      help: "set --audit-log-path to a file that this member's user may write",
    });
  });
  logger.info("writing an audit log", { path, "policy-file": policyFile, rules: policy.length });
  return { file, policy };
}

async function readPolicy(path: string): Promise<Policy | string> {
  const yaml = await readFile(path)
    .then(decodeYaml)
    .then(readYaml, (error: unknown) => ({
      problem: errorText(error),
    }));
  return "problem" in yaml ? yaml.problem : policyOf(yaml.content);
}

/** Returns the stage that records the member's calls. */
export function auditorOf({ file, policy }: AuditLog, member: Member): Auditor {
  const auditor = new Auditor(member.replica, policy, file);
  auditor.start();
  file.onClosing.push(() => auditor.close());
  file.onRotated = () => auditor.rotated(file.counts.written);
  return auditor;
}

/** Leases can expire before the client port opens, so the member gets this when it is created. */
export function auditExpiries({ file, policy }: AuditLog): World["auditExpiries"] {
  return (replica) => new Auditor(replica, policy, file).observeExpiry;
}

export function registerAudit(metrics: Metrics, log: AuditLog | undefined): void {
  const { written, dropped } = HELP;
  metrics.observed("counter", "cairn_audit_lines_total", written, () => log?.file.counts.written ?? 0);
  metrics.observed(
    "counter",
    "cairn_audit_dropped_lines_total",
    dropped,
    () => log?.file.counts.dropped ?? 0,
  );
}
