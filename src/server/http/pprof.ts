// /debug/pprof with Go's paths and V8's profiles: CPU profiles (.cpuprofile) and sampled heap profiles
// (.heapprofile) for Chrome's developer tools, VS Code or speedscope. Only with --enable-pprof or --log-level
// debug, and one profile at a time. They need no login, so they must never contain the contents of memory.
import type { ServerResponse } from "node:http";
import { Session } from "node:inspector";
import { type Handler, send, sendError, sendText } from "../../node/net/http-reply.ts";

const SECONDS_DEFAULT = 30;
const SECONDS_MAX = 600;

const INDEX = `Profiles of this server. It runs on V8, not on Go: the files are for Chrome's developer tools, VS Code or speedscope.

/debug/pprof/profile?seconds=30   CPU profile over that time, a .cpuprofile file
/debug/pprof/heap?seconds=30      heap allocations sampled over that time, a .heapprofile file
/debug/pprof/cmdline              the command line, arguments separated by zero bytes

Go's goroutine, threadcreate, block, mutex, symbol and trace have no equivalent.
`;

/** Handlers by path. */
export function pprofHandlers(args: readonly string[]): Map<string, Handler> {
  const profiler = new Profiler();
  const handlers = new Map<string, Handler>();
  handlers.set("/debug/pprof/", (request, response) => {
    // This handler also receives all unknown paths below /debug/pprof/.
    if (/^\/debug\/pprof\/($|\?)/.test(request.url ?? "")) sendText(response, INDEX);
    else sendError(response, 404, "Unknown profile");
  });
  handlers.set("/debug/pprof/cmdline", (_request, response) => {
    response.setHeader("X-Content-Type-Options", "nosniff");
    sendText(response, args.join("\u0000"));
  });
  handlers.set("/debug/pprof/profile", (_request, response, query) => {
    profiler.run(response, query, "cpuprofile", "Profiler.start", "Profiler.stop");
  });
  handlers.set("/debug/pprof/heap", (_request, response, query) => {
    if (query.get("snapshot") === "true")
      sendError(
        response,
        403,
        'A heap snapshot contains secrets, and is only written locally. See "Profiles" in docs/operations.md',
      );
    else {
      const [start, stop] = ["HeapProfiler.startSampling", "HeapProfiler.stopSampling"];
      profiler.run(response, query, "heapprofile", start, stop);
    }
  });
  for (const name of ["goroutine", "threadcreate", "block", "mutex", "symbol", "trace"]) {
    handlers.set(`/debug/pprof/${name}`, (_request, response) => {
      sendError(response, 501, `${name}: this Go profile has no equivalent in V8. See /debug/pprof/`);
    });
  }
  return handlers;
}

function asFile(response: ServerResponse, kind: string): void {
  response.setHeader("Content-Type", "application/octet-stream");
  response.setHeader("X-Content-Type-Options", "nosniff");
  response.setHeader("Content-Disposition", `attachment; filename="etcd.${kind}"`);
}

class Profiler {
  #busy = false;

  run(response: ServerResponse, query: URLSearchParams, kind: string, start: string, stop: string): void {
    if (this.#busy) {
      sendError(response, 500, "Could not enable CPU profiling: cpu profiling already in use");
      return;
    }
    this.#busy = true;
    const requested = Number(query.get("seconds") ?? SECONDS_DEFAULT);
    const seconds = requested > 0 ? Math.min(requested, SECONDS_MAX) : SECONDS_DEFAULT;
    const session = new Session();
    session.connect();
    let ended = false;
    const end = (): void => {
      if (ended) return;
      ended = true;
      session.disconnect();
      this.#busy = false;
    };
    session.post("Profiler.enable");
    session.post(start, () => {
      const timer = setTimeout(() => {
        session.post(stop, (error: Error | null, result?: object) => {
          end();
          sendProfile(response, kind, error, result);
        });
      }, seconds * 1000);
      // The `close` event also fires after a complete response, when the profile has already ended.
      response.on("close", () => {
        clearTimeout(timer);
        end();
      });
    });
  }
}

function sendProfile(
  response: ServerResponse,
  kind: string,
  error: Error | null,
  result: object | undefined,
): void {
  if (error !== null || result === undefined || !("profile" in result)) {
    sendError(response, 500, `Could not take the profile: ${error?.message ?? "no profile was returned"}`);
    return;
  }
  asFile(response, kind);
  send(response, 200, JSON.stringify(result.profile));
}
