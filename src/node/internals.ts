// Lists every undocumented Node API that Cairn depends on, and checks at startup that each still works
// (docs/security.md, "Node's internals"). If a protection is disabled, a log line and a metric must report it. A failed
// probe must never prevent startup: without these APIs the server is still correct, but easier to attack.
//
// The flags of v8-flags.ts have no probe. They protect nothing, and V8 itself prints an error for an unknown flag.
import { errorText } from "../base/error-text.ts";
import type { Logger } from "../ports/logger.ts";
import type { Metrics } from "../ports/metrics.ts";
import { TrialHandshakes } from "./tls/trial-handshakes.ts";

type Internal = {
  /** The label of the metric. */
  readonly feature: string;
  readonly uses: string;
  /** The consequence if the internal API does not work. */
  readonly effect: string;
  /** Uses the internal API as the server does. The probe may also fail by throwing, or by never settling. */
  readonly probe: (handshakes: TrialHandshakes) => boolean | Promise<boolean>;
};

export const INTERNALS: readonly Internal[] = [
  {
    // tls/handshake-pacer.ts
    feature: "certificate-screening",
    uses: "fd, reading, readStop, receive and enableKeylogCallback of a socket's _handle; its _read",
    effect:
      "a client without a trusted certificate can block the server for seconds with crafted keys or many handshakes",
    probe: (handshakes) => handshakes.screensCertificates(),
  },
  {
    // tls/acceptor.ts
    feature: "tls-errors",
    uses: "the event _tlsError of a TLS socket",
    effect:
      "a connection whose handshake failed may stay open until its timeout, and the log omits the cause",
    probe: (handshakes) => handshakes.reportsErrors(),
  },
  {
    // socket-address.ts
    feature: "rejected-client-address",
    uses: "_parent of a TLS socket",
    effect: "the logs may omit the address of a client that was rejected or has left",
    probe: (handshakes) => handshakes.keepsParent(),
  },
];

/**
 * A probe needs fewer than 20 turns of the event loop. The timeout counts timer ticks instead of elapsed time, so that
 * a slow startup does not fail a probe.
 */
const TICKS_MAX = 200;
const TICK_MILLIS = 10;

/** Returns the reason if the probe fails. */
async function failureOf(
  { probe }: Internal,
  handshakes: () => TrialHandshakes,
): Promise<string | undefined> {
  let timer: NodeJS.Timeout | undefined;
  const expired = new Promise<never>((_resolve, reject) => {
    let ticks = 0;
    timer = setInterval(() => {
      if (++ticks === TICKS_MAX) reject(new Error("the probe did not finish"));
    }, TICK_MILLIS);
  });
  try {
    const works = await Promise.race([probe(handshakes()), expired]);
    return works ? undefined : "the probe returned an unexpected result";
  } catch (error) {
    return errorText(error);
  } finally {
    clearInterval(timer);
  }
}

/**
 * Reports each broken internal API in the log and in a metric. Never rejects. Only TLS listeners need these internals.
 */
export async function probeInternals(logger: Logger, metrics: Metrics, servesTls = true): Promise<void> {
  let handshakes: TrialHandshakes | undefined;
  for (const internal of INTERNALS) {
    const { feature, uses, effect } = internal;
    const error = servesTls
      ? await failureOf(internal, () => (handshakes ??= new TrialHandshakes()))
      : undefined;
    const help =
      "1 if a feature is disabled because this version of Node does not have an internal API that it needs.";
    metrics.gauge("cairn_node_internal_missing", help, { feature }).set(error === undefined ? 0 : 1);
    if (error === undefined) continue;
    const fields = { feature, effect, uses, error, "node-version": process.versions.node };
    logger.warn("a protection is disabled because an internal API of Node does not work", fields);
  }
  handshakes?.close();
}
