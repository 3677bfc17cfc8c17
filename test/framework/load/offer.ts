// Drives interop/go/offer, which sends calls through clientv3 at a given rate, or from workers that wait for their answers.
import { spawn } from "node:child_process";
import { createInterface } from "node:readline";
import { peer } from "../peers/go-programs.ts";
import { killOnExit } from "../process/children.ts";

export type Calls = "lists" | "transactions" | "updates" | "large-puts" | "imports" | "puts";

/** The fields of `Phase` and `Result` are described in interop/go/offer/main.go. */
export type Phase = Partial<Record<"workers" | "calls" | "rate" | "settle", number>> & {
  readonly deadline: number;
  readonly seconds: number;
};

export type Offered = Readonly<
  Record<"answered" | "inTime" | "rejected" | "failed" | "failedLeases" | "failedProbes", number>
>;

/** Passes `body` a function that runs one phase. */
export async function withOffer<T>(
  clientFlags: readonly string[],
  calls: Calls,
  body: (offer: (phase: Phase) => Promise<Offered>) => Promise<T>,
): Promise<T> {
  const child = spawn(await peer("offer"), [...clientFlags, "--calls", calls], {
    stdio: ["pipe", "pipe", "inherit"],
  });
  killOnExit(child);
  // If the program has exited, the missing response reports it.
  child.stdin.on("error", () => undefined);
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
  try {
    return await body(async (phase) => {
      child.stdin.write(`${JSON.stringify(phase)}\n`);
      const { done, value } = await lines.next();
      if (done === true) throw new Error("the load generator has exited");
      return JSON.parse(value) as Offered;
    });
  } finally {
    child.kill("SIGKILL");
  }
}
