// Reads admission webhooks from the lists of their configurations, and the certificates of those that fail. Nothing but a
// TLS handshake is ever sent to a webhook.
import { X509Certificate } from "node:crypto";
import { once } from "node:events";
import { isIP } from "node:net";
import { connect, type TLSSocket } from "node:tls";
import { sentCertificates } from "../../../../../node/tls/peer-certificate.ts";
import { pemBlocks } from "../../../../../node/x509/pem.ts";
import type { WebhookView } from "../../../model/observation.ts";
import { certificateView } from "../certificate.ts";
import { asFields, asList, type Fields, textOf, valueAt } from "./fields.ts";
import { SAMPLES } from "./timed-requests.ts";

/** `caBundle` is in base64, and is left out of the observation. */
export type Webhook = WebhookView & { readonly caBundle?: string };

/** Kubernetes' own default. */
const TIMEOUT_SECONDS = 10;
const HANDSHAKES_MAX = 8;

export function webhooksIn(kind: string, answer: Fields): Webhook[] {
  return asList(answer, "items").flatMap((configuration) =>
    asList(configuration, "webhooks").map((webhook, index) => ({
      name: textOf(webhook, "name"),
      failurePolicy: textOf(webhook, "failurePolicy") || "Fail",
      timeoutSeconds: Number(valueAt(webhook, "timeoutSeconds") ?? TIMEOUT_SECONDS),
      catchAll: asList(webhook, "rules").some(matchesAll),
      matches: Object.keys(SAMPLES).filter((one) => asList(webhook, "rules").some(matchesCreate(one))),
      configuration: `${kind} ${textOf(configuration, "metadata", "name")}`,
      index,
      caBundle: textOf(webhook, "clientConfig", "caBundle"),
      ...serverOf(valueAt(webhook, "clientConfig")),
    })),
  );
}

function serverOf(client: unknown): Pick<Webhook, "service" | "address" | "serverName"> {
  const { name, namespace } = asFields(valueAt(client, "service"));
  if (name) return { service: `${namespace}/${name}`, serverName: `${name}.${namespace}.svc` };
  if (!URL.canParse(textOf(client, "url"))) return {};
  const { hostname, port } = new URL(textOf(client, "url"));
  return { address: `${hostname}:${port || 443}`, serverName: hostname };
}

/** Compares the served certificate with the caBundle, for each webhook that one of `failures` names in quotes. */
export function withCertificates(
  webhooks: readonly Webhook[],
  failures: readonly string[],
  millis: number,
): Promise<Webhook[]> {
  let left = HANDSHAKES_MAX;
  return Promise.all(
    webhooks.map(async ({ caBundle, ...webhook }) => {
      const hasFailed = failures.some((text) => text.includes(`"${webhook.name}"`));
      const certificate =
        hasFailed && caBundle && webhook.address && left-- > 0 && (await compare(webhook, caBundle, millis));
      return certificate ? { ...webhook, certificate } : webhook;
    }),
  );
}

async function compare(
  { address, serverName = "" }: Webhook,
  caBundle: string,
  millis: number,
): Promise<Webhook["certificate"]> {
  let socket: TLSSocket | undefined;
  try {
    const { hostname, port } = new URL(`tcp://${address}`);
    const host = hostname.replace(/^\[|\]$/g, "");
    const servername = isIP(serverName) ? "" : serverName;
    socket = connect({ host, port: Number(port), servername, rejectUnauthorized: false });
    await once(socket, "secureConnect", { signal: AbortSignal.timeout(Math.ceil(millis)) });
    const sent = sentCertificates(socket).map((raw) => new X509Certificate(raw));
    const cas = pemBlocks(Buffer.from(caBundle, "base64")).map(({ bytes }) => new X509Certificate(bytes));
    return {
      issuer: certificateView(sent[0]!.raw, "").issuer,
      bundle: cas.map(({ raw }) => certificateView(raw, "").subject).join("; ") || "no certificate",
      isTrusted: sent.some((one) => cas.some((ca) => one.raw.equals(ca.raw) || one.verify(ca.publicKey))),
    };
  } catch {
    return undefined; // The doctor often cannot reach pods, which does not mean that the API server cannot.
  } finally {
    socket?.destroy();
  }
}

function matchesAll(rule: unknown): boolean {
  const resources = asList(rule, "resources");
  return asList(rule, "apiGroups").includes("*") && (resources.includes("*") || resources.includes("*/*"));
}

function matchesCreate(resource: string): (rule: unknown) => boolean {
  const [name, ...group] = resource.split(".");
  return (rule) => {
    const has = (field: string, value: unknown): boolean =>
      asList(rule, field).some((one) => one === value || one === "*" || one === "*/*");
    return has("operations", "CREATE") && has("apiGroups", group.join(".")) && has("resources", name);
  };
}
