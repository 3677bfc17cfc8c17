// The protocol between the command line and a lab's supervisor: one JSON line as request and one as response,
// over a socket in the lab's directory.
import { connect, createServer, type Server } from "node:net";
import { errorText } from "../../../base/error-text.ts";
import { commandContainment } from "../../../node/net/containment.ts";
import type { ApiRequest } from "./api-client.ts";
import type { LinkRule } from "./link-rules.ts";
import type { PacketFilter } from "./packet-filter.ts";

export type MemberVerb = "start" | "stop" | "kill" | "restart";
export type DatabaseVerb = "status" | "crash" | "promote" | "attach";

export type Request =
  | { readonly op: "status" }
  | { readonly op: "member"; readonly verb: MemberVerb; readonly name: string }
  /** A prefix for the member's command from its next start on: `strace …`, `env NODE_OPTIONS=…`. */
  | { readonly op: "wrap"; readonly name: string; readonly prefix: readonly string[] }
  /** Replaces all rules and packet filters of the network. */
  | { readonly op: "links"; readonly rules: readonly LinkRule[]; readonly filters: readonly PacketFilter[] }
  /**
   * Starts a helper process that runs until it is stopped or the lab stops. If all the members that it `uses` have been
   * down for long, it is restarted with the first of them.
   */
  | {
      readonly op: "run";
      readonly id: string;
      readonly command: readonly string[];
      readonly uses?: readonly string[];
    }
  | { readonly op: "end"; readonly id: string }
  /**
   * Stops the member's process for `stopMillis` and lets it run for `runMillis`, alternately. With a `stopMillis` of 0
   * it runs continuously.
   */
  | { readonly op: "freeze"; readonly name: string; readonly stopMillis: number; readonly runMillis: number }
  /** Sends a request to the API server as its administrator, and fails unless it succeeds. */
  | { readonly op: "api"; readonly request: ApiRequest }
  /** A verb of systemctl for a node's own member. The socket on a node accepts nothing else. */
  | { readonly op: "unit"; readonly verb: string }
  /** Only on the socket of database.ts. */
  | { readonly op: "database"; readonly verb: DatabaseVerb }
  | { readonly op: "shutdown" };

export type MemberStatus = {
  readonly name: string;
  readonly isRunning: boolean;
  readonly pid: number;
  readonly endpoint: string;
  /** True if its command has a prefix, as on a slow disk. */
  readonly isWrapped: boolean;
  /** True if its process is stopped and continued periodically. */
  readonly isStarved: boolean;
};

export type Reply = {
  readonly error?: string;
  readonly members?: readonly MemberStatus[];
  readonly helpers?: readonly { readonly id: string; readonly pid: number; readonly isRunning: boolean }[];
  readonly text?: string;
  /** The number of active network rules and packet filters. */
  readonly brokenLinks?: number;
};

/** Timeout for a response. Starting a member that waits for others may take this long. */
const RESPONSE_MILLIS = 30_000;

export function serveControl(path: string, handle: (request: Request) => Promise<Reply>): Promise<Server> {
  const containment = commandContainment("control");
  const server = createServer((socket) => {
    containment.accept(socket);
    let text = "";
    socket.on("error", () => socket.destroy());
    socket.on("data", (bytes) => {
      text += bytes.toString("utf8");
      if (!text.endsWith("\n")) return;
      const request = JSON.parse(text) as Request;
      text = "";
      void handle(request)
        .catch((error: unknown): Reply => ({ error: errorText(error) }))
        .then((reply) => socket.end(`${JSON.stringify(reply)}\n`));
    });
  });
  return new Promise((resolve, reject) => {
    server.once("error", reject);
    server.listen(path, () => resolve(server));
  });
}

/** Rejects if no supervisor is listening, or with the supervisor's error. */
export function ask(path: string, request: Request): Promise<Reply> {
  return new Promise((resolve, reject) => {
    const socket = connect(path);
    let text = "";
    socket.setTimeout(RESPONSE_MILLIS, () =>
      socket.destroy(new Error("the lab is not responding; stop it with: cairn lab stop")),
    );
    socket.on("connect", () => socket.write(`${JSON.stringify(request)}\n`));
    socket.on("data", (bytes) => {
      text += bytes.toString("utf8");
    });
    socket.on("error", reject);
    socket.on("close", () => {
      if (text === "") return reject(new Error("the lab exited without a response"));
      const reply = JSON.parse(text) as Reply;
      if (reply.error === undefined) resolve(reply);
      else reject(new Error(reply.error));
    });
  });
}
