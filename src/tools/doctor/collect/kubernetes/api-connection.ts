// Sends GET requests to a Kubernetes API server. Requests on one connection reach the same replica behind a
// load balancer. A failure names the step that failed. Other methods are never sent.
import {
  type ClientRequest,
  type IncomingMessage,
  Agent as PlainAgent,
  request as plainRequest,
} from "node:http";
import { type Agent, request } from "node:https";
import { isIP, type Socket } from "node:net";
import { StringDecoder } from "node:string_decoder";
import { TLSSocket } from "node:tls";
import { errorText } from "../../../../base/error-text.ts";
import { httpsAgent } from "../../../../client/transport/https-agent.ts";
import type { Deadline } from "../deadline.ts";
import type { KubeTls } from "./kubeconfig.ts";

export type ApiLogin = {
  readonly server: string;
  readonly tls: KubeTls;
  readonly proxy?: string;
  readonly token?: string;
};

export type ApiStep = "dns" | "tcp" | "tls" | "http";

export type ApiAnswer =
  | {
      readonly ok: true;
      readonly code: number;
      readonly body: string;
      readonly millis: number;
      /** The API server's clock, Unix milliseconds. */
      readonly date: number | undefined;
    }
  | { readonly ok: false; readonly failedAt: ApiStep; readonly error: string };

const BODY_BYTES_MAX = 64 << 20;
const LINE_LENGTH_MAX = 1 << 20;

export class ApiConnection {
  readonly #login: ApiLogin;
  readonly #deadline: Deadline;
  readonly #agent: Agent | PlainAgent;

  constructor(login: ApiLogin, deadline: Deadline, socketsMax = 1) {
    this.#login = login;
    this.#deadline = deadline;
    const sockets = { keepAlive: true, maxSockets: socketsMax };
    this.#agent = login.server.startsWith("https:")
      ? httpsAgent(login.tls, sockets, login.proxy)
      : new PlainAgent(sockets);
  }

  close(): void {
    this.#agent.destroy();
  }

  /** With `onLine` the body is passed on line by line and not stored. */
  get(path: string, mostMillis: number, onLine?: (line: string) => void): Promise<ApiAnswer> {
    const { server, token } = this.#login;
    const started = performance.now();
    return new Promise((resolve) => {
      let step: ApiStep = isIP(new URL(server).hostname.replace(/^\[|\]$/g, "")) === 0 ? "dns" : "tcp";
      const fail = (error: unknown): void =>
        resolve({ ok: false, failedAt: stepOf(error, step), error: errorText(error) });
      const headers = {
        accept: path.startsWith("/metrics") ? "text/plain" : "application/json, */*",
        "user-agent": "cairn-doctor",
        ...(token === undefined ? {} : { authorization: `Bearer ${token}` }),
      };
      let call: ClientRequest;
      try {
        const send = server.startsWith("https:") ? request : plainRequest;
        call = send(server + path, { agent: this.#agent, headers }, (response) => {
          const answer = (body: string): void => {
            const date = Date.parse(response.headers.date ?? "");
            resolve({
              ok: true,
              code: response.statusCode ?? 0,
              body,
              millis: Math.round(performance.now() - started),
              date: Number.isNaN(date) ? undefined : date,
            });
          };
          readBody(response, response.statusCode === 200 ? onLine : undefined, answer, fail);
        });
      } catch (error) {
        // The certificate or key is unusable.
        step = "tls";
        fail(error);
        return;
      }
      const millis = this.#deadline.left(mostMillis);
      const timer = setTimeout(
        () => call.destroy(new Error(`no answer within ${Math.round(millis)} ms`)),
        millis,
      );
      call.on("socket", (socket) => followSteps(socket, (reached) => (step = reached)));
      call.on("error", fail);
      call.on("close", () => {
        clearTimeout(timer);
        fail(new Error("the connection was closed before the answer ended"));
      });
      call.end();
    });
  }
}

function followSteps(socket: Socket, reach: (step: ApiStep) => void): void {
  if (!socket.connecting) {
    reach("http");
    return;
  }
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
  return step;
}

function readBody(
  response: IncomingMessage,
  onLine: ((line: string) => void) | undefined,
  done: (body: string) => void,
  fail: (error: unknown) => void,
): void {
  const decoder = new StringDecoder("utf8");
  const chunks: string[] = [];
  let rest = "";
  let bytes = 0;
  response.on("data", (chunk: Buffer) => {
    const text = decoder.write(chunk);
    if (onLine !== undefined) {
      const lines = (rest + text).split("\n");
      rest = lines.pop()!;
      if (rest.length > LINE_LENGTH_MAX) response.destroy(new Error("a line of the answer does not end"));
      for (const line of lines) onLine(line);
      return;
    }
    bytes += chunk.length;
    if (bytes > BODY_BYTES_MAX)
      response.destroy(new Error(`the answer is longer than ${BODY_BYTES_MAX} bytes`));
    else chunks.push(text);
  });
  response.on("end", () => {
    if (onLine !== undefined && rest !== "") onLine(rest);
    done(chunks.join(""));
  });
  response.on("error", fail);
}
