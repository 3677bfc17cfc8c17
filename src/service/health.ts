// The grpc.health.v1 service. The service "" is SERVING until the member stops, except while it sends its clients away.
// Other names are unknown.
import { errors } from "../base/errors.ts";
import type { ServerCall } from "../ports/call.ts";
import {
  decodeHealthCheckRequest,
  decodeHealthListRequest,
  encodeHealthCheckResponse,
  encodeHealthListResponse,
  ServingStatus,
} from "../wire/generated/health.ts";
import { type Handler, serverStream, unary } from "./handler.ts";
import type { Request } from "./request.ts";

export class HealthService {
  #status: number = ServingStatus.SERVING;
  readonly #causes = new Set<string>();
  readonly #watchers = new Set<ServerCall>();

  methods(): [string, Handler][] {
    return [
      ["/grpc.health.v1.Health/Check", unary((request) => this.#check(request))],
      ["/grpc.health.v1.Health/List", unary((request) => this.#list(request))],
      ["/grpc.health.v1.Health/Watch", serverStream((request) => this.#watch(request))],
    ];
  }

  /** Sends a changed status to all watchers. It is NOT_SERVING as long as any cause says so. */
  setServing(serving: boolean, cause: "stop" | "diversion" = "stop"): void {
    if (serving) this.#causes.delete(cause);
    else this.#causes.add(cause);
    const status = this.#causes.size === 0 ? ServingStatus.SERVING : ServingStatus.NOT_SERVING;
    if (status === this.#status) return;
    this.#status = status;
    for (const call of this.#watchers) call.send(encodeHealthCheckResponse({ status }));
  }

  #check(request: Request): void {
    const { call } = request;
    if (request.decode(decodeHealthCheckRequest).service !== "") {
      call.fail(errors.unknownService);
      return;
    }
    call.send(encodeHealthCheckResponse({ status: this.#status }));
    call.end();
  }

  #list(request: Request): void {
    const { call } = request;
    request.decode(decodeHealthListRequest);
    call.send(encodeHealthListResponse({ statuses: [{ key: "", value: { status: this.#status } }] }));
    call.end();
  }

  /** An unknown name can be watched too, because the health protocol allows services to appear later. */
  #watch(request: Request): void {
    const { call } = request;
    const known = request.decode(decodeHealthCheckRequest).service === "";
    call.send(encodeHealthCheckResponse({ status: known ? this.#status : ServingStatus.SERVICE_UNKNOWN }));
    if (!known) return;
    this.#watchers.add(call);
    call.cancellation.listen(() => this.#watchers.delete(call));
  }
}
