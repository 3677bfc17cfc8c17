// The responses of one HTTP/1.1 connection that wait behind an earlier one. Node neither limits them while they are
// empty, nor reports a closed connection to them: their watches would never end.
import type { ServerResponse } from "node:http";
import type { Socket } from "node:net";

/** Estimated memory of a request and its call, without headers. */
const REQUEST_BYTES = 8 << 10;
/** About 4,000 short requests: more than one read from the socket contains. */
const PIPELINE_BYTES_MAX = 32 << 20;

export class Pipeline {
  readonly #waiting = new Set<ServerResponse>();
  #bytes = 0;

  constructor(socket: Socket) {
    socket.once("close", () => {
      for (const response of this.#waiting) response.emit("close");
    });
  }

  /** False: the limit is reached, and the connection must be closed. */
  add(response: ServerResponse): boolean {
    const { rawHeaders, url = "" } = response.req;
    const bytes = rawHeaders.reduce((sum, text) => sum + text.length, REQUEST_BYTES + url.length);
    this.#bytes += bytes;
    this.#waiting.add(response);
    response.once("socket", () => {
      this.#bytes -= bytes;
      this.#waiting.delete(response);
    });
    return this.#bytes <= PIPELINE_BYTES_MAX;
  }
}
