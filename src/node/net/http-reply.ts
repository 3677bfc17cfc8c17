// HTTP responses in the form of Go's net/http: plain text errors, redirects to the clean path, method checks.
// Every response is sent completely and with its length.
import type { IncomingMessage, ServerResponse } from "node:http";

export type Handler = (request: IncomingMessage, response: ServerResponse, query: URLSearchParams) => void;

const TEXT = "text/plain; charset=utf-8";
/** The Location header is limited, because a redirect contains the path twice, and escaping multiplies its length. */
const LOCATION_LENGTH_MAX = 32_768;
/** As in Go's net/url. */
const QUERY_PARAMETERS_MAX = 10_000;

/**
 * Responds like Go's http.Error: the text with a line feed, and a header that stops browsers from guessing the content
 * type.
 */
export function sendError(response: ServerResponse, status: number, text: string): void {
  response.setHeader("Content-Type", TEXT);
  response.setHeader("X-Content-Type-Options", "nosniff");
  send(response, status, `${text}\n`);
}

export function sendText(response: ServerResponse, text: string): void {
  response.setHeader("Content-Type", TEXT);
  send(response, 200, text);
}

export function sendJson(response: ServerResponse, status: number, json: string): void {
  response.setHeader("Content-Type", "application/json");
  send(response, status, json);
}

export function send(response: ServerResponse, status: number, body: string | Buffer): void {
  const length = Buffer.byteLength(body);
  response.setHeader("Content-Length", length);
  response.writeHead(status);
  // Node writes a text together with the headers and in its encoding, which for headers must be latin1.
  response.end(length === body.length ? body : Buffer.from(body), "latin1");
}

export function sendNotFound(response: ServerResponse): void {
  sendError(response, 404, "404 page not found");
}

/** Returns true for the right method. Otherwise responds with 405; logging that is up to the caller. */
export function checkMethod(method: string, request: IncomingMessage, response: ServerResponse): boolean {
  if (request.method === method) return true;
  response.setHeader("Allow", method);
  sendError(response, 405, "Method Not Allowed");
  return false;
}

/** Redirects like Go's ServeMux does for a path with double slashes or dots. */
export function sendRedirect(request: IncomingMessage, response: ServerResponse, location: string): void {
  if (location.length > LOCATION_LENGTH_MAX) {
    sendError(response, 414, "414 Request URI Too Long");
    return;
  }
  response.setHeader("Location", location);
  if (request.method === "GET" || request.method === "HEAD") {
    response.setHeader("Content-Type", "text/html; charset=utf-8");
  }
  const escaped = location
    .replaceAll("&", "&amp;")
    .replaceAll("<", "&lt;")
    .replaceAll(">", "&gt;")
    .replaceAll('"', "&#34;");
  send(response, 307, request.method === "GET" ? `<a href="${escaped}">Temporary Redirect</a>.\n\n` : "");
}

/** Go's path.Clean, but a trailing slash is kept, as in ServeMux. */
export function cleanPath(path: string): string {
  if (path.startsWith("/") && !/\/[./]/.test(path)) return path;
  const parts: string[] = [];
  for (const part of path.split("/")) {
    if (part === "" || part === ".") continue;
    if (part === "..") parts.pop();
    else parts.push(part);
  }
  const clean = `/${parts.join("/")}`;
  const slash = path.endsWith("/") && clean !== "/";
  return slash ? `${clean}/` : clean;
}

/** Like Go, ignores a query with too many parameters. Parsing them would hold the thread. */
export function parseQuery(query = ""): URLSearchParams {
  if (query.split("&", QUERY_PARAMETERS_MAX + 1).length > QUERY_PARAMETERS_MAX) return new URLSearchParams();
  // URLSearchParams would concatenate a string for each "+", which takes over 100 ms if there are a million.
  return new URLSearchParams(query.split("+").join(" "));
}
