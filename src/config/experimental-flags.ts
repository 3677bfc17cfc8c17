// The --experimental-* flags of etcd 3.6, which 3.7 removed. Cairn still accepts them, because manifests of running
// clusters contain them. It logs etcd 3.6's warnings, and rejects a flag that is set together with its old name.

import { must } from "../base/assert.ts";
import { parseBool } from "../base/go/values.ts";
import type { FeatureGateName } from "./feature-gates.ts";
import { FLAG_BY_NAME, type FlagName } from "./flag-table.ts";
import { FlagValues } from "./flag-values.ts";

/** Either a flag or a feature gate replaces an experimental flag. */
export type ExperimentalFlag = { check(value: string): string | undefined } & (
  | { readonly flag: FlagName; readonly gate: undefined }
  | { readonly flag: undefined; readonly gate: FeatureGateName }
);

const PREFIX = "experimental-";

const OLD_GATE_FLAGS: ReadonlyMap<string, FeatureGateName> = new Map<string, FeatureGateName>([
  ["experimental-stop-grpc-service-on-defrag", "StopGRPCServiceOnDefrag"],
  ["experimental-initial-corrupt-check", "InitialCorruptCheck"],
  ["experimental-compact-hash-check-enabled", "CompactHashCheck"],
  ["experimental-txn-mode-write-with-shared-buffer", "TxnModeWriteWithSharedBuffer"],
  ["experimental-enable-lease-checkpoint", "LeaseCheckpoint"],
  ["experimental-enable-lease-checkpoint-persist", "LeaseCheckpointPersist"],
]);

/** Flag names without the `experimental-` prefix. The value selects the wording of etcd 3.6's deprecation warning. */
const OLD_FLAGS: ReadonlyMap<FlagName, "3.6" | "v3.6" | "quiet" | "unary"> = new Map([
  ["compact-hash-check-time", "3.6"],
  ["corrupt-check-time", "v3.6"],
  ["compaction-batch-limit", "v3.6"],
  ["watch-progress-notify-interval", "v3.6"],
  ["warning-apply-duration", "v3.6"],
  ["bootstrap-defrag-threshold-megabytes", "v3.6"],
  ["memory-mlock", "v3.6"],
  ["snapshot-catchup-entries", "v3.6"],
  ["compaction-sleep-interval", "v3.6"],
  ["downgrade-check-time", "v3.6"],
  ["peer-skip-client-san-verification", "quiet"],
  ["warning-unary-request-duration", "unary"],
  ["enable-distributed-tracing", "3.6"],
  ["distributed-tracing-address", "3.6"],
  ["distributed-tracing-service-name", "3.6"],
  ["distributed-tracing-instance-id", "3.6"],
  ["distributed-tracing-sampling-rate", "3.6"],
]);

export function experimentalFlag(name: string): ExperimentalFlag | undefined {
  const gate = OLD_GATE_FLAGS.get(name);
  if (gate !== undefined) {
    return {
      flag: undefined,
      gate,
      check: (value) => (parseBool(value) === undefined ? "parse error" : undefined),
    };
  }
  const flag = name.startsWith(PREFIX) ? FLAG_BY_NAME.get(name.slice(PREFIX.length))?.name : undefined;
  if (flag === undefined || !OLD_FLAGS.has(flag)) return undefined;
  return { flag, gate: undefined, check: (value) => new FlagValues().parse(flag, value) };
}

export function experimentalNames(): string[] {
  return [...OLD_GATE_FLAGS.keys(), ...[...OLD_FLAGS.keys()].map((name) => PREFIX + name)];
}

/** Copies the values of old names to the new flags. Returns etcd's error message on a conflict, otherwise undefined. */
export function applyExperimental(
  experimental: ReadonlyMap<string, string>,
  values: FlagValues,
  gatesText: string,
): string | undefined {
  for (const [name, value] of experimental) {
    const old = must(experimentalFlag(name), `${name} is an experimental flag`);
    const problem =
      old.gate === undefined
        ? applyFlag(name, old.flag, value, values)
        : applyGate(name, old.gate, value, values, gatesText);
    if (problem !== undefined) return problem;
  }
  return undefined;
}

function applyFlag(name: string, flag: FlagName, value: string, values: FlagValues): string | undefined {
  if (values.set.has(flag)) {
    if (OLD_FLAGS.get(flag) === "unary")
      return `both --${name} and --${flag} flags are set. Use only --${flag}`;
    return `cannot set --${name} and --${flag} at the same time, please use --${flag} only`;
  }
  return values.parse(flag, value);
}

function applyGate(
  name: string,
  gate: FeatureGateName,
  value: string,
  values: FlagValues,
  gatesText: string,
): string | undefined {
  const on = parseBool(value);
  const gates = values.gates();
  if (gatesText.includes(gate)) {
    const now = `--feature-gates=${gate}=${gates.enabled(gate)}`;
    return `cannot specify both flags: --${name}=${on} and ${now} at the same time, please just use ${now}`;
  }
  const next = gates.with(`${gate}=${on}`);
  if (!next.ok) return next.error;
  values.put("feature-gates", next.value);
  return undefined;
}

/** Returns etcd 3.6's warning for an old name, or undefined if 3.6 logged none. */
export function experimentalWarning(name: string): string | undefined {
  if (name === "experimental-compact-hash-check-enabled") {
    return `--${name} is deprecated in 3.6 and will be decommissioned in 3.7. Use '--feature-gates=CompactHashCheck=true' instead.`;
  }
  if (name === "experimental-txn-mode-write-with-shared-buffer") {
    return `--${name} is deprecated in v3.6 and will be decommissioned in v3.7. Use '--feature-gates=TxnModeWriteWithSharedBuffer=true' instead.`;
  }
  const flag = experimentalFlag(name)?.flag;
  if (flag === undefined) return undefined;
  switch (OLD_FLAGS.get(flag)) {
    case "v3.6": {
      const shown = flag === "compaction-sleep-interval" ? flag : `--${flag}`;
      return `--${name} is deprecated in v3.6 and will be decommissioned in v3.7. Use '${shown}' instead.`;
    }
    case "3.6": {
      const shown = flag.includes("tracing") ? `--${flag}` : `'--${flag}'`;
      return `--${name} is deprecated in 3.6 and will be decommissioned in 3.7. Use ${shown} instead.`;
    }
    case "unary":
      return `--${name} is deprecated, and will be decommissioned in v3.7. Use --${flag} instead.`;
    default:
      return undefined;
  }
}
