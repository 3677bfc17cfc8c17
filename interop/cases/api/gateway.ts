// Sends the same JSON gateway requests to a real etcd 3.7.5 and to the server under test. Status, headers and body must
// match. Revisions and terms are equal by construction; ids are masked. Lock and election calls, streams and WebSockets
// are compared too.

import { connect as http2Connect } from "node:http2";
import { WebSocket } from "ws";
import {
  type Case,
  check,
  equal,
  match,
  type Suite,
  withBoth,
  withServer,
} from "../../../test/framework/case.ts";
import { type HttpResponse, request } from "../../../test/framework/http.ts";
import { readTls, type Server, type ServerCommand } from "../../../test/framework/server.ts";
import { until } from "../../../test/framework/until.ts";

type Step = readonly [path: string, body: string | Buffer, headers?: Readonly<Record<string, string>>];

/** Sends a request. A stream is closed after `lines` lines. */
function send(
  server: Server,
  [path, body, headers = {}]: Step,
  { method = "POST", lines = Number.POSITIVE_INFINITY, onText = (_text: string): void => {} } = {},
): Promise<HttpResponse> {
  const isEnough = (text: string): boolean => {
    onText(text);
    return text.split("\n").length > lines;
  };
  return request(server.clientUrl, {
    path,
    method,
    headers,
    isEnough,
    body: method === "POST" ? body : undefined,
  });
}

const b64 = (text: string): string => Buffer.from(text).toString("base64");
const KEY = b64("foo");

/** Every unary path, ordered so that each request has data to act on. */
const EVERY_PATH: readonly Step[] = [
  ["/v3/kv/put", `{"key":"${KEY}","value":"${b64("bar")}"}`],
  ["/v3/kv/put", `{"key":"${KEY}","value":"${b64("<&>")}","prevKv":true}`],
  ["/v3/kv/range", `{"key":"${KEY}"}`],
  ["/v3beta/kv/range", `{"key":"AA==","range_end":"AA==","limit":"1","keysOnly":true}`],
  [
    "/v3/kv/txn",
    `{"compare":[{"key":"${KEY}","target":"VERSION","version":"2"}],"success":[{"request_range":{"key":"${KEY}"}},{"requestPut":{"key":"YQ=="}}]}`,
  ],
  [
    "/v3/kv/txn",
    `{"compare":[{"key":"${KEY}","target":"VALUE","value":"YQ=="}],"failure":[{"request_delete_range":{"key":"YQ==","prev_kv":true}}]}`,
  ],
  ["/v3/kv/deleterange", `{"key":"${KEY}","prev_kv":true}`],
  ["/v3/kv/compaction", '{"revision":"3","physical":true}'],
  ["/v3/lease/grant", '{"TTL":"1000","ID":"7"}'],
  ["/v3/lease/grant", '{"TTL":1000,"ID":8}'],
  ["/v3/lease/timetolive", '{"ID":"99","keys":true}'],
  ["/v3/kv/lease/timetolive", '{"ID":"99"}'],
  ["/v3/lease/leases", "{}"],
  ["/v3/kv/lease/leases", "{}"],
  ["/v3/lock/lock", `{"name":"${KEY}","lease":"7"}`],
  ["/v3/lock/lock", `{"name":"${KEY}","lease":"7"}`],
  ["/v3/lock/unlock", `{"key":"${b64("foo/7")}"}`],
  ["/v3/election/campaign", `{"name":"ZQ==","lease":"7","value":"b25l"}`],
  ["/v3/election/leader", `{"name":"ZQ=="}`],
  [
    "/v3/election/proclaim",
    `{"leader":{"name":"ZQ==","key":"${b64("e/7")}","rev":"11","lease":"7"},"value":"dHdv"}`,
  ],
  ["/v3/election/resign", `{"leader":{"name":"ZQ==","key":"${b64("e/7")}","rev":"11","lease":"7"}}`],
  ["/v3/election/leader", `{"name":"ZQ=="}`],
  ["/v3/lease/revoke", '{"ID":"7"}'],
  ["/v3/kv/lease/revoke", '{"ID":"8"}'],
  ["/v3/cluster/member/list", "{}"],
  ["/v3/cluster/member/add", '{"peerURLs":["bad"]}'],
  ["/v3/cluster/member/remove", '{"ID":"1"}'],
  ["/v3/cluster/member/update", '{"ID":"1","peerURLs":["http://127.0.0.1:1"]}'],
  ["/v3/cluster/member/promote", '{"ID":"1"}'],
  ["/v3/maintenance/alarm", '{"action":"GET"}'],
  ["/v3/maintenance/defragment", "{}"],
  ["/v3/maintenance/hashkv", "{}"],
  ["/v3/maintenance/transfer-leadership", '{"targetID":"1"}'],
  ["/v3/maintenance/downgrade", '{"action":"VALIDATE","version":"x"}'],
  ["/v3/auth/status", "{}"],
];

const INVALID: readonly Step[] = [
  ["/v3/kv/put", "{}"],
  ["/v3/kv/put", ""],
  ["/v3/kv/put", "null"],
  ["/v3/kv/put", "[]"],
  ["/v3/kv/put", '"text"'],
  ["/v3/kv/put", "12"],
  ["/v3/kv/put", "nope"],
  ["/v3/kv/put", '{"key"'],
  ["/v3/kv/put", '{"key":"Zm9v"'],
  ["/v3/kv/put", "{'key':1}"],
  ["/v3/kv/put", '{"key":"Zm9v",}'],
  ["/v3/kv/put", '{"key":"!!"}'],
  ["/v3/kv/put", '{"key":"Zm9"}'],
  ["/v3/kv/put", '{"key":"Zm9v="}'],
  ["/v3/kv/put", '{"key":"Z=9v"}'],
  ["/v3/kv/put", '{"key":"Zm9v\\n"}'],
  ["/v3/kv/put", '{"key":5}'],
  ["/v3/kv/put", '{"key":{"a":1}}'],
  ["/v3/kv/put", '{\n "key":"Zm9v",\n "é":"é", "lease":1.5}'],
  ["/v3/kv/put", '{"key":"Zm9v","lease":"9223372036854775808"}'],
  ["/v3/kv/put", '{"key":"Zm9v","lease":" 1"}'],
  ["/v3/kv/put", '{"key":"Zm9v","lease":"1,2"}'],
  ["/v3/kv/put", '{"key":"Zm9v","lease":"NaN"}'],
  ["/v3/kv/put", '{"key":"Zm9v","lease":1e400}'],
  ["/v3/kv/put", '{"key":"Zm9v","prev_kv":"true"}'],
  ["/v3/kv/put", '{"key":"Zm9v","prev_kv":1}'],
  ["/v3/kv/put", '{"key":null,"key":"Zm9v"}'],
  ["/v3/kv/put", '{"prevKv":true,"prev_kv":true}'],
  ["/v3/kv/put", '{"key":"\\ud800"}'],
  ["/v3/kv/put", '{"key":"\\ud800\\u0041xxxxx"}'],
  ["/v3/kv/put", '{"key":"\\x"}'],
  ["/v3/kv/put", '{"key":"\\u12g4"}'],
  ["/v3/kv/put", '{"key":"a\tb"}'],
  ["/v3/kv/put", '{"x":tru}'],
  ["/v3/kv/put", '{"x":nul1}'],
  ["/v3/kv/put", '{"x":01}'],
  ["/v3/kv/put", '{"x":1.}'],
  ["/v3/kv/put", '{"x":1e}'],
  ["/v3/kv/put", '{"x":-}'],
  ["/v3/kv/put", '{"x":[1 2]}'],
  ["/v3/kv/put", '{"x":[1,]}'],
  ["/v3/kv/put", '{"x":{"y" 1}}'],
  ["/v3/kv/put", Buffer.from('{"key":"Zm9v","x":"\xff"}', "latin1")],
  ["/v3/kv/put", `{"x":${"[".repeat(10_001)}`],
  ["/v3/kv/put", `{"x":${"[".repeat(9999)}${"]".repeat(9999)}}`],
  ["/v3/kv/put", `{"key":"Zm9v","value":"${"AAAA".repeat(1_000_000)}"}`],
  ["/v3/kv/put", `{"key":"Zm9v","value":"${"AAAA".repeat(550_000)}"}`],
  ["/v3/kv/range", '{"key":"Zm9v","sort_order":9}'],
  ["/v3/kv/range", '{"key":"Zm9v","sort_order":"FOO"} trailing'],
  ["/v3/kv/range", '{"key":"Zm9v","sort_order":true}'],
  ["/v3/kv/range", '{"key":"Zm9v","sort_order":2147483648}'],
  ["/v3/kv/range", '{"key":"Zm9v","revision":"1000000"}'],
  ["/v3/kv/txn", '{"success":{}}'],
  ["/v3/kv/txn", '{"success":[null]}'],
  ["/v3/kv/txn", '{"success":[{"request_put":{"key":"YQ=="},"request_range":{}}]}'],
  ["/v3/kv/txn", '{"success":[{}]}'],
  ["/v3/cluster/member/add", '{"peerURLs":[null]}'],
  ["/v3/cluster/member/add", '{"peerURLs":[1]}'],
  ["/v3/cluster/member/add", '{"peerURLs":"x"}'],
  ["/v3/lock/lock", '{"name":"eA==","lease":"77"}'],
  ["/v3/lock/unlock", "{}"],
  ["/v3/election/proclaim", '{"value":"eA=="}'],
  ["/v3/election/resign", "{}"],
  ["/v3/election/leader", "{}"],
  ["/v3/kv/range", "{}", { "grpc-timeout": "1n" }],
  ["/v3/kv/range", "{}", { "grpc-timeout": "zz" }],
  ["/v3/nothing", "{}"],
  ["/v3/kv/put/", "{}"],
  ["/v3/", "{}"],
  ["/v3", "{}"],
  ["/v3//kv/put?a=b", "{}"],
];

/** These steps end with authentication enabled, after which every request needs a token. */
const USERS: readonly Step[] = [
  ["/v3/auth/authenticate", '{"name":"a","password":"b"}'],
  ["/v3/auth/enable", "{}"],
  ["/v3/auth/user/add", '{"name":"root","password":"pw"}'],
  ["/v3/auth/user/add", '{"name":"u","options":{"no_password":true}}'],
  ["/v3/auth/user/add", '{"name":"root"}'],
  ["/v3/auth/user/list", "{}"],
  ["/v3/auth/user/changepw", '{"name":"nobody","password":"x"}'],
  ["/v3/auth/role/add", '{"name":"r"}'],
  ["/v3/auth/role/grant", `{"name":"r","perm":{"permType":"READWRITE","key":"${KEY}","range_end":"AA=="}}`],
  ["/v3/auth/role/get", '{"role":"r"}'],
  ["/v3/auth/role/revoke", '{"role":"r","key":"eA=="}'],
  ["/v3/auth/role/list", "{}"],
  ["/v3/auth/role/delete", '{"role":"x"}'],
  ["/v3/auth/user/grant", '{"user":"u","role":"r"}'],
  ["/v3/auth/user/get", '{"name":"u"}'],
  ["/v3/auth/user/revoke", '{"name":"u","role":"r"}'],
  ["/v3/auth/user/delete", '{"name":"u"}'],
  ["/v3/auth/user/grant", '{"user":"root","role":"root"}'],
  ["/v3/auth/enable", "{}"],
  ["/v3/auth/authenticate", '{"name":"root","password":"wrong"}'],
];

const PROTECTED: readonly Step[] = [
  ["/v3/auth/status", "{}"],
  ["/v3/kv/range", `{"key":"${KEY}"}`],
  ["/v3/kv/put", `{"key":"${KEY}"}`],
  ["/v3/kv/txn", `{"success":[{"request_put":{"key":"${KEY}"}}]}`],
  ["/v3/lock/lock", '{"name":"eA==","lease":"77"}'],
  ["/v3/lock/unlock", '{"key":"eA=="}'],
  ["/v3/election/campaign", '{"name":"eA==","lease":"77"}'],
  ["/v3/election/leader", '{"name":"eA=="}'],
  ["/v3/election/observe", '{"name":"eA=="}'],
  ["/v3/maintenance/defragment", "{}"],
  ["/v3/lease/keepalive", '{"ID":"5"}'],
  ["/v3/auth/user/list", "{}"],
];

/** Compares requests with no token, an invalid token, and root's token. */
async function compareUsers(real: Server, ours: Server): Promise<string[]> {
  const wrong = await compare(real, ours, USERS);
  const tokens = await Promise.all(
    [real, ours].map(async (server) => {
      const reply = await send(server, ["/v3/auth/authenticate", '{"name":"root","password":"pw"}']);
      return match(reply.text, /"token": ?"([^"]+)"/, "the token")[1]!;
    }),
  );
  for (const given of [undefined, ["nonsense", "nonsense"], tokens]) {
    const steps =
      given === tokens ? PROTECTED.filter(([path]) => path !== "/v3/election/observe") : PROTECTED;
    wrong.push(...(await compare(real, ours, steps, "POST", given)));
  }
  return wrong;
}

/** A lease stream closes when its request body ends, so the whole response can be compared. */
const STREAMS: readonly Step[] = [
  ["/v3/lease/keepalive", ""],
  ["/v3/lease/keepalive", "x"],
  ["/v3/lease/keepalive", '{"ID":"5"}'],
  ["/v3/lease/keepalive", '{"ID":"5"}{"ID":"6"}\n{"ID":"x"}{"ID":"7"}'],
  ["/v3/lease/keepalive", "{}", { "grpc-timeout": "zz" }],
];

const COMPARED = [
  "content-type",
  "grpc-metadata-content-type",
  "access-control-allow-origin",
  "access-control-allow-methods",
  "access-control-allow-headers",
  "www-authenticate",
  "location",
  "allow",
];

/**
 * Normalizes whitespace: depending on the build, protobuf-go adds spaces to its output and uses non-breaking spaces in
 * its errors.
 */
function plain({ status, headers, text: body }: HttpResponse): unknown {
  const text = body
    .replaceAll("\u00a0", " ")
    .replace(/"((?:[^"\\]|\\.)*)"|, /g, (part) => (part === ", " ? "," : part))
    .replace(/"(cluster_id|member_id|ID|leader|raft_term|hash)":"?\d{3,}"?/g, '"$1":"…"')
    .replace(/"raft_term":"\d+"/g, '"raft_term":"…"')
    .replace(/127\.0\.0\.1:\d+/g, "ADDRESS");
  return { status, headers: COMPARED.map((name) => headers[name] ?? ""), text };
}

async function compare(
  real: Server,
  ours: Server,
  steps: readonly Step[],
  method = "POST",
  tokens?: readonly string[],
): Promise<string[]> {
  const wrong: string[] = [];
  const responseOf = async (
    server: Server,
    [path, body, headers = {}]: Step,
    token?: string,
  ): Promise<string> => {
    const all = token === undefined ? headers : { ...headers, authorization: token };
    return JSON.stringify(plain(await send(server, [path, body, all], { method }))).slice(0, 600);
  };
  for (const step of steps) {
    const expected = await responseOf(real, step, tokens?.[0]);
    const got = await responseOf(ours, step, tokens?.[1]);
    if (got !== expected) {
      const body = step[1].toString().slice(0, 120);
      wrong.push(`${method} ${step[0]} ${body}\n  etcd: ${expected}\n  ours: ${got}`);
    }
  }
  return wrong;
}

async function sameResponses(subject: ServerCommand): Promise<void> {
  await withBoth(subject, {}, async (real, ours) => {
    const wrong = [
      ...(await compare(real, ours, EVERY_PATH)),
      ...(await compare(real, ours, INVALID)),
      ...(await compare(real, ours, STREAMS)),
      ...(await compare(real, ours, EVERY_PATH.slice(0, 2), "GET")),
      ...(await compare(real, ours, EVERY_PATH.slice(0, 1), "OPTIONS")),
      ...(await compareUsers(real, ours)),
    ];
    check(wrong.length === 0, `${wrong.length} responses differ\n${wrong.join("\n")}`);
    console.log(`        ${EVERY_PATH.length + INVALID.length + STREAMS.length + 3} equal responses`);
  });
}

/** Returns the lines that a watch and an election observer receive while another client writes. */
async function streamsOf(server: Server): Promise<unknown[]> {
  let watched = "";
  const watch = send(
    server,
    ["/v3/watch", `{"create_request":{"key":"dw==","start_revision":"1","prev_kv":true}}`],
    {
      lines: 3,
      onText: (text) => {
        watched = text;
      },
    },
  );
  const observer = send(server, ["/v3/election/observe", '{"name":"bw=="}'], { lines: 1 });
  // The header of the first line has the revision at which the watch was created.
  await until(async () => watched.includes("created"), "the creation of the watch");
  await send(server, ["/v3/kv/put", '{"key":"dw==","value":"PA=="}']);
  // Waits for the first event, because otherwise both events could arrive in one line.
  await until(async () => watched.includes("events"), "the event of the put");
  await send(server, ["/v3/kv/deleterange", '{"key":"dw=="}']);
  await send(server, ["/v3/lease/grant", '{"TTL":"1000","ID":"7"}']);
  await send(server, ["/v3/election/campaign", '{"name":"bw==","lease":"7","value":"dg=="}']);
  return [plain(await watch), plain(await observer)];
}

/** Returns the messages that a WebSocket receives for two requests on one keepalive stream, and its subprotocol. */
function webSocket(server: Server): Promise<unknown> {
  return new Promise((resolve, reject) => {
    const socket = new WebSocket(`ws://127.0.0.1:${server.clientPort}/v3/lease/keepalive`, [
      "Bearer",
      "token",
    ]);
    const texts: string[] = [];
    socket.on("open", () => socket.send('{"ID":"5"}'));
    socket.on("message", (data: Buffer) => {
      texts.push(data.toString());
      if (texts.length === 1) socket.send('{"ID":"6"}');
      else {
        socket.terminate();
        const headers = { "content-type": socket.protocol };
        resolve(plain({ status: 0, headers, text: texts.join("\n") }));
      }
    });
    socket.on("error", reject);
  });
}

async function http2OverTls(subject: ServerCommand): Promise<void> {
  await withServer(subject, { tls: true }, async (server) => {
    const tls = readTls(server.options.tls!);
    const session = http2Connect(server.clientUrl, { ...tls, allowPartialTrustChain: true });
    const post = (path: string): import("node:http2").ClientHttp2Stream => {
      const stream = session.request({ ":method": "POST", ":path": path });
      stream.setEncoding("utf8");
      return stream;
    };
    try {
      const put = post("/v3/kv/put");
      put.end(`{"key":"${KEY}"}`);
      let text = "";
      for await (const part of put) text += part;
      match(text, /"revision":"2"/, "the response to a put");
      // The request side of a stream stays open while responses arrive.
      const watch = post("/v3/watch");
      const lines: AsyncIterator<string> = watch[Symbol.asyncIterator]();
      for (const id of ["5", "6"]) {
        watch.write(`{"create_request":{"key":"${KEY}","watch_id":"${id}"}}`);
        match(
          (await lines.next()).value,
          new RegExp(`"watch_id":"${id}","created":true`),
          "the watch's answer",
        );
      }
      watch.close();
    } finally {
      session.destroy();
    }
  });
}

export const suite: Suite = {
  schedule: "weekly/api",
  covers: ["src/server/", "src/node/http1/", "src/wire/"],
};
export const cases: readonly Case[] = [
  {
    name: "gateway: every path, valid and invalid, gets the same response as from etcd",
    run: ({ subject }) => sameResponses(subject),
  },
  {
    name: "gateway: streams and WebSockets carry the same messages as etcd's",
    run: ({ subject }) =>
      withBoth(subject, {}, async (real, ours) => {
        equal(await streamsOf(ours), await streamsOf(real), "the streams");
        equal(await webSocket(ours), await webSocket(real), "the WebSocket");
      }),
  },
  {
    name: "gateway: HTTP/2 over TLS, with requests and responses at the same time",
    run: ({ subject }) => http2OverTls(subject),
  },
];
