// Judges the output of one of etcd's tests. A test that has checked nothing must never count as passed.
import { EMPTY } from "./selection.ts";

export type Verdict = "passed" | "failed" | "skipped";

/** What etcd's framework prints when it skips a test that injects faults into Go code (tests/framework/e2e/cluster.go). */
const NEEDS_FAILPOINTS = "make gofail-enable";

/**
 * The suite `e2e` prints this, and exits with 1, if its last test has passed while a member is still stopping. Some tests only
 * send the signal, so this also happens with etcd when each has a process of its own (tests/e2e/main_test.go).
 */
const STILL_STOPPING = "Unexpected goroutines running after all test(s).";

/** `id` is the suite and the test's name, and `output` is that of `-test.v`. */
export function verdictOf(id: string, exitCode: number, output: string): Verdict {
  const results = [...output.matchAll(/^ *--- (PASS|SKIP): (\S+) \(/gm)].map(([, word, name]) => ({
    word,
    name,
  }));
  const hasSucceeded = exitCode === 0 || (id.startsWith("e2e/") && output.includes(STILL_STOPPING));
  if (!hasSucceeded || !results.some(({ name }) => id.endsWith(`/${name}`))) return "failed";
  // Go reports a test as passed even if all of its subtests were skipped.
  const leaves = results.filter((parent) => !results.some(({ name }) => name!.startsWith(`${parent.name}/`)));
  if (leaves.some(({ word }) => word === "PASS")) return "passed";
  return EMPTY.test(id) || output.includes(NEEDS_FAILPOINTS) ? "skipped" : "failed";
}
