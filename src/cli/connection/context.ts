// Shared setup for commands that contact a cluster: reads the global flags and variables, and creates the client.

import { formatDuration } from "../../base/go/duration.ts";
import { SERVER_VERSION } from "../../base/version.ts";
import { clientError, RpcError } from "../../client/errors.ts";
import { ServiceClient } from "../../client/services/service-client.ts";
import { grpcTarget, targetProblem } from "../../client/transport/endpoint.ts";
import type { ClientOptions, FailedAttempt } from "../../client/transport/rpc.ts";
import type { TlsOptions } from "../../client/transport/secure-context.ts";
import type { Invocation } from "../command.ts";
import { Exit, fail } from "../exit.ts";
import type { FlagSet } from "../flag-set.ts";
import { logLine } from "../log.ts";
import { askPassword } from "../terminal.ts";
import { applyEnvironment, variableName } from "./environment.ts";

/** Values of --write-out. */
const FORMATS = ["simple", "fields", "json", "protobuf", "table"] as const;
export type Format = (typeof FORMATS)[number];

export type Context = {
  readonly invocation: Invocation;
  readonly flags: FlagSet;
  readonly format: Format;
  readonly hex: boolean;
  /** Client options for all endpoints. A command may replace `endpoints` with a single one. */
  readonly options: ClientOptions;
  /** --command-timeout in milliseconds. */
  readonly timeoutMillis: number;
};

/**
 * etcdctl's clientConfigFromCmd. The order of the checks matters, because only the first error is printed.
 */
export async function openContext(
  invocation: Invocation,
  globals = invocation.command.inheritedFlags,
): Promise<Context> {
  const { command, flags } = invocation;
  const silent = command.name === "watch" ? ["watch-key", "watch-range-end"] : [];
  applyEnvironment(flags, globals, silent);
  if (flags.bool("debug")) printFlags(flags, [...globals.map((flag) => flag.spec.name), ...silent]);
  const endpoints = await endpointsOf(flags);
  const secure = secureFlags(flags);
  const auth = await authOf(
    flags,
    invocation.command.path().startsWith("cairn") ? process.stderr : process.stdout,
  );
  const format = flags.string("write-out") as Format;
  if (!FORMATS.includes(format)) fail(Exit.BadFeature, "unsupported output format");
  const tls = await tlsOf(secure);
  const options: ClientOptions = {
    endpoints,
    ...(tls === undefined ? {} : { tls }),
    ...auth,
    dialTimeoutMillis: flags.durationMillis("dial-timeout"),
    keepaliveTimeMillis: flags.durationMillis("keepalive-time"),
    keepaliveTimeoutMillis: flags.durationMillis("keepalive-timeout"),
    sendBytesMax: flags.number("max-request-bytes"),
    receiveBytesMax: flags.number("max-recv-bytes"),
  };
  const timeoutMillis = flags.durationMillis("command-timeout");
  return { invocation, flags, format, hex: flags.bool("hex"), options, timeoutMillis };
}

/** Creates a client for `endpoint`, or for all endpoints if it is omitted. */
export async function connect(
  context: Context,
  endpoint?: string,
  logger = "etcd-client",
  exitCode: number = Exit.BadConnection,
): Promise<ServiceClient> {
  const endpoints = endpoint === undefined ? context.options.endpoints : [endpoint];
  return await connectWith({ ...context.options, endpoints }, logger, exitCode);
}

export async function connectWith(
  options: ClientOptions,
  logger = "etcd-client",
  exitCode: number = Exit.BadConnection,
): Promise<ServiceClient> {
  const { endpoints } = options;
  try {
    const problem = targetProblem(endpoints[0] ?? "");
    if (problem !== undefined) throw clientError(problem);
    const client = new ServiceClient({
      ...options,
      onFailedAttempt: (attempt) => logAttempt(endpoints, logger, attempt),
    });
    await client.authenticate();
    return client;
  } catch (error) {
    if (!(error instanceof RpcError)) throw error;
    return fail(exitCode, error.message);
  }
}

function logAttempt(endpoints: readonly string[], logger: string, attempt: FailedAttempt): void {
  const { remoteAddress, localAddress } = attempt;
  const peer =
    remoteAddress === undefined
      ? "Peer{Addr: <nil>, LocalAddr: <nil>, AuthInfo: <nil>}"
      : `Peer{Addr: '${remoteAddress}', LocalAddr: '${localAddress ?? ""}', AuthInfo: '${attempt.tls ? "tls" : "insecure"}'}`;
  logLine(
    "warn",
    logger,
    `v3@v${SERVER_VERSION}/retry_interceptor.go:68`,
    "retrying of unary invoker failed",
    {
      target: grpcTarget(endpoints[0]!),
      peer,
      method: attempt.path,
      attempt: attempt.attempt,
      error: attempt.error.status,
    },
  );
}

function printFlags(flags: FlagSet, names: readonly string[]): void {
  for (const name of [...names].sort()) {
    const value = flags.lookup(name)?.value ?? "";
    const kind = flags.lookup(name)?.spec.kind;
    const text =
      kind === "duration"
        ? formatDuration(value as bigint)
        : Array.isArray(value)
          ? `[${value.join(",")}]`
          : String(value);
    process.stderr.write(`${variableName(name)}=${text}\n`);
  }
}

async function endpointsOf(flags: FlagSet): Promise<string[]> {
  const domain = flags.string("discovery-srv");
  if (domain !== "") {
    const { discoverEndpoints } = await import("./discovery.ts");
    const found = await discoverEndpoints(
      domain,
      flags.string("discovery-srv-name"),
      flags.bool("insecure-discovery"),
    );
    if (found.length > 0) return found;
  }
  return flags.strings("endpoints").map((endpoint) => endpoint.trim());
}

type SecureFlags = {
  readonly cert: string;
  readonly key: string;
  readonly cacert: string;
  readonly serverName: string;
  readonly insecureTransport: boolean;
  readonly insecureSkipVerify: boolean;
};

function secureFlags(flags: FlagSet): SecureFlags {
  for (const name of ["cert", "key", "cacert"]) {
    if (flags.string(name) === "" && flags.changed(name)) {
      fail(Exit.BadArgs, `empty string is passed to --${name} option`);
    }
  }
  return {
    cert: flags.string("cert"),
    key: flags.string("key"),
    cacert: flags.string("cacert"),
    serverName: flags.bool("insecure-discovery") ? "" : flags.string("discovery-srv"),
    insecureTransport: flags.bool("insecure-transport"),
    insecureSkipVerify: flags.bool("insecure-skip-tls-verify"),
  };
}

/**
 * Returns TLS options if clientv3 would configure TLS for these flags. Whether a connection uses TLS also depends on
 * the endpoint's scheme.
 */
export async function tlsOf(secure: SecureFlags): Promise<TlsOptions | undefined> {
  const { cert, key, cacert, serverName, insecureTransport, insecureSkipVerify } = secure;
  const wanted = cert !== "" || key !== "" || cacert !== "" || serverName !== "";
  if (!wanted && insecureTransport && !insecureSkipVerify) return undefined;
  if ((cert === "") !== (key === "")) {
    fail(Exit.BadArgs, `KeyFile and CertFile must both be present[key: ${key}, cert: ${cert}]`);
  }
  const { readTlsFiles } = await import("./tls-files.ts");
  return {
    ...readTlsFiles(secure),
    ...(serverName === "" ? {} : { serverName }),
    insecureSkipVerify,
  };
}

async function authOf(
  flags: FlagSet,
  screen: NodeJS.WriteStream,
): Promise<Pick<ClientOptions, "username" | "password" | "token">> {
  const token = flags.string("auth-jwt-token");
  if (token !== "") return { token };
  return await credentialsOf(flags.string("user"), flags.string("password"), "Password: ", screen);
}

/** Accepts `user` or `user:password`. Prompts for a missing password. */
export async function credentialsOf(
  user: string,
  password: string,
  prompt: string,
  screen: NodeJS.WriteStream = process.stdout,
): Promise<Pick<ClientOptions, "username" | "password">> {
  if (user === "") return {};
  if (password !== "") return { username: user, password };
  const colon = user.indexOf(":");
  if (colon >= 0) return { username: user.slice(0, colon), password: user.slice(colon + 1) };
  return { username: user, password: await askPassword(prompt, screen) };
}

/** Waits for `call`. If it fails, exits with the error's message and exit code `code`. */
export async function orExit<T>(
  call: Promise<T>,
  code: number = Exit.Error,
  wrap = (text: string) => text,
): Promise<T> {
  try {
    return await call;
  } catch (error) {
    if (!(error instanceof RpcError)) throw error;
    return fail(code, wrap(error.message));
  }
}
