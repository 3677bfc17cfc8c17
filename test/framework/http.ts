// One HTTP/1.1 request, for cases that need what `fetch` cannot do: client certificates, unnormalized paths, a GET
// with a body, or a new connection for each request.
import { request as httpRequest, type IncomingHttpHeaders } from "node:http";
import { request as httpsRequest, type RequestOptions } from "node:https";

export type HttpResponse = {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  readonly text: string;
};

/** The value for `.catch()` where a failed request is an expected result. */
export const noResponse = (): HttpResponse => ({ status: 0, headers: {}, text: "" });

type Options = RequestOptions & {
  readonly body?: string | Uint8Array | undefined;
  /** Called with the body received so far. If it returns true, the request completes and the connection closes. */
  readonly isEnough?: (text: string) => boolean;
  /** Accepts a response whose connection closes before the end of the body. */
  readonly allowTruncated?: boolean;
};

export function request(
  url: string,
  { body, isEnough, allowTruncated, ...options }: Options = {},
): Promise<HttpResponse> {
  return new Promise((resolve, reject) => {
    const send = url.startsWith("https:") ? httpsRequest : httpRequest;
    const sent = send(url, { agent: false, ...options }, (response) => {
      let text = "";
      const done = (): void => resolve({ status: response.statusCode ?? 0, headers: response.headers, text });
      response.setEncoding("utf8").on("data", (chunk: string) => {
        text += chunk;
        if (isEnough?.(text) !== true) return;
        done();
        sent.destroy();
      });
      response.on("end", done).on("error", allowTruncated ? done : reject);
    });
    sent
      .on("timeout", () => sent.destroy())
      .on("error", reject)
      .end(body);
  });
}
