// Sends requests to a Kubernetes API server. Requests on one connection reach the same replica behind a load
// balancer. A failure names the step that failed. The only request other than GET is a POST with dryRun=All, so
// nothing is ever changed.

import { type Agent as PlainAgent, request as plainRequest } from "node:http";
import { type Agent, request } from "node:https";
import { isIP, type LookupFunction, type Socket } from "node:net";
import { TLSSocket } from "node:tls";
import { errorText } from "../../../../../base/error-text.ts";
import { responseTo } from "../../../../../client/transport/http-get.ts";
import { httpsAgent } from "../../../../../client/transport/https-agent.ts";
import { httpAgent } from "../../../../../node/dns/http-agent.ts";
import { failureOf } from "../../../../host/cluster/failure.ts";
import type { LookupView } from "../../../model/observation.ts";
import type { Deadline } from "../deadline.ts";
import { ownClock, STRETCH_MAX } from "../own-delay.ts";
import type { Headers, KubeTls } from "./kubeconfig-access.ts";

export type ApiLogin = {
  readonly server: string;
  readonly tls: KubeTls;
  /** False for a direct connection, whatever the environment says. */
  readonly proxy?: string | false;
  readonly token?: string;
  readonly headers?: Headers;
  /** The result of an earlier DNS lookup, so that the name is not resolved again. */
  readonly resolved?: LookupView | undefined;
};

export type ApiStep = "dns" | "tcp" | "tls" | "http";

export type ApiAnswer =
  | { readonly ok: true; readonly code: number; readonly body: string; readonly millis: number }
  | { readonly ok: false; readonly failedAt: ApiStep; readonly error: string };

type Sent = {
  readonly accept: string;
  readonly body?: string;
  readonly onLine?: ((line: string) => void) | undefined;
};

const BODY_BYTES_MAX = 64 << 20;
/** Longer than the 2 s after which a health page reports that etcd is down. */
const LATE_MILLIS = 3000;
const JSON_TYPE = "application/json, */*";
const METADATA_TYPE = "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1";

export class ApiConnection {
  /** How long the steps of the newest connection took. */
  readonly steps: { tcpMillis?: number; tlsMillis?: number } = {};
  readonly #login: ApiLogin;
  readonly #deadline: Deadline;
  readonly #agent: Agent | PlainAgent;

  constructor(login: ApiLogin, deadline: Deadline, socketsMax = 1) {
    this.#login = login;
    this.#deadline = deadline;
    const sockets = { keepAlive: true, maxSockets: socketsMax };
    this.#agent = login.server.startsWith("https:")
      ? httpsAgent(login.tls, sockets, login.proxy)
      : httpAgent(sockets);
  }

  close(): void {
    this.#agent.destroy();
  }

  /** With `onLine` the body is passed on line by line and not stored. */
  get(path: string, mostMillis: number, onLine?: (line: string) => void): Promise<ApiAnswer> {
    const accept = path.startsWith("/metrics") ? "text/plain" : JSON_TYPE;
    return this.#send(path, mostMillis, { accept, onLine });
  }

  /** Lists objects without their contents. */
  listMetadata(path: string, mostMillis: number): Promise<ApiAnswer> {
    return this.#send(path, mostMillis, { accept: METADATA_TYPE });
  }

  /** Passes the object through admission, without storing it. `query` must not be empty. */
  dryRun(path: string, query: string, object: object, mostMillis: number): Promise<ApiAnswer> {
    const body = JSON.stringify(object);
    return this.#send(`${path}?dryRun=All&${query}`, mostMillis, { accept: JSON_TYPE, body });
  }

  async #send(path: string, mostMillis: number, { accept, body: sent, onLine }: Sent): Promise<ApiAnswer> {
    const { server, token, resolved } = this.#login;
    const headers = {
      ...this.#login.headers,
      accept,
      ...(sent === undefined ? {} : { "content-type": "application/json" }),
      "user-agent": "cairn-doctor",
      ...(token === undefined ? {} : { authorization: `Bearer ${token}` }),
    };
    const send = server.startsWith("https:") ? request : plainRequest;
    const isName = isIP(new URL(server).hostname.replace(/^\[|\]$/g, "")) === 0;
    const lookup = resolved?.name === new URL(server).hostname ? lookupFrom(resolved) : undefined;
    if (lookup !== undefined && resolved!.error !== undefined)
      return { ok: false, failedAt: "dns", error: resolved!.error };
    // Creating the request throws if the certificate or key is unusable.
    let step: ApiStep = "tls";
    try {
      const call = send(server + path, {
        agent: this.#agent,
        headers,
        method: sent ? "POST" : "GET",
        lookup,
      });
      if (sent !== undefined) call.write(sent);
      step = isName ? "dns" : "tcp";
      const elapsed = ownClock.stopwatch();
      let inStep = elapsed;
      call.on("socket", (socket) => {
        if (!socket.connecting) step = "http";
        else
          followSteps(socket, (next) => {
            if (step === "tcp" || step === "tls") this.steps[`${step}Millis`] = Math.round(inStep());
            [step, inStep] = [next, ownClock.stopwatch()];
          });
      });
      let pendingMillis = 0;
      call.once("finish", () => {
        const pending = ownClock.pendingStopwatch(1);
        call.once("response", () => {
          pendingMillis = pending();
        });
      });
      const limit = this.#deadline.left(mostMillis);
      const cancel = ownClock.after(limit, () => call.destroy(new Error(`no response within ${limit} ms`)));
      const response = responseTo(call, STRETCH_MAX * limit, BODY_BYTES_MAX, onLine);
      const { code, body } = await response.finally(cancel);
      const millis = Math.round(Math.max(elapsed(), pendingMillis));
      if (millis > LATE_MILLIS) this.#deadline.extend("the API server responds slowly");
      return { ok: true, code, body, millis };
    } catch (error) {
      return { ok: false, failedAt: stepOf(error, step), error: errorText(error) };
    }
  }
}

function lookupFrom({ addresses }: LookupView): LookupFunction {
  return (_name, { all }, done) =>
    setImmediate(() =>
      all ? done(null, [...addresses]) : done(null, addresses[0]!.address, addresses[0]!.family),
    );
}

function followSteps(socket: Socket, reach: (step: ApiStep) => void): void {
  const isSecure = socket instanceof TLSSocket;
  socket.once("lookup", (error: Error | null) => {
    if (error === null) reach("tcp");
  });
  socket.once("connect", () => reach(isSecure ? "tls" : "http"));
  socket.once("secureConnect", () => reach("http"));
}

function stepOf(error: unknown, step: ApiStep): ApiStep {
  const code = String((error as NodeJS.ErrnoException | undefined)?.code ?? "");
  if (/^(ENOTFOUND|EAI_)/.test(code)) return "dns";
  if (/^(ECONNREFUSED|EHOSTUNREACH|ENETUNREACH|ETIMEDOUT|ERR_PROXY)$/.test(code)) return "tcp";
  if (/^ERR_(SSL|TLS|OSSL)|^EPROTO$/.test(code)) return "tls";
  // A handshake that stalls or is cut off indicates a busy server or a bad network, not a certificate problem.
  if (step === "tls" && (code === "ECONNRESET" || failureOf(error).kind === "silent")) return "http";
  return step;
}
