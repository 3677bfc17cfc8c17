// The options of the public client, and their defaults: no call waits forever unless the user configures that.
import { knownOptions, type OptionNames } from "./arguments.ts";
import type { ClientOptions as TransportOptions } from "./transport/rpc.ts";
import type { TlsOptions } from "./transport/secure-context.ts";

/**
 * The options of `new Client`.
 * @interface
 */
export type ClientOptions = Pick<
  TransportOptions,
  "tls" | "username" | "password" | "token" | "sendBytesMax" | "receiveBytesMax" | "clock" | "onFailedAttempt"
> & {
  /**
   * Each as host:port, http://…, https://…, unix:path or unixs:path; a single string may list several, separated by
   * commas. Default: 127.0.0.1:2379.
   */
  readonly endpoints?: string | readonly string[];
  /**
   * The timeout of a call including its retries, in milliseconds; 0 for no limit. By default a call fails after 10,000
   * without progress, so a large response may take longer on a slow link.
   */
  readonly timeoutMillis?: number;
  /** How long a call waits while no endpoint can be reached, in milliseconds. Default: 3,000. */
  readonly connectTimeoutMillis?: number;
  /**
   * Milliseconds between pings, which detect dead connections; 0 for none. Default: 10,000. etcd rejects less than
   * 5,000.
   */
  readonly keepaliveTimeMillis?: number;
  /** Milliseconds to wait for the response to a ping. Default: 5,000. */
  readonly keepaliveTimeoutMillis?: number;
  /** @internal */
  readonly dial?: TransportOptions["dial"];
};

const DEFAULTS = {
  // Longer than the server's own timeout of 7 s, so that the caller gets the server's error.
  timeoutMillis: 10_000,
  // Shorter than the 5 s after which Jest and Vitest abort a test without showing the cause.
  connectTimeoutMillis: 3000,
  keepaliveTimeMillis: 10_000,
  keepaliveTimeoutMillis: 5000,
};
const CLIENT_OPTIONS: OptionNames<ClientOptions> = {
  endpoints: true,
  tls: true,
  username: true,
  password: true,
  token: true,
  timeoutMillis: true,
  connectTimeoutMillis: true,
  keepaliveTimeMillis: true,
  keepaliveTimeoutMillis: true,
  sendBytesMax: true,
  receiveBytesMax: true,
  clock: true,
  onFailedAttempt: true,
  dial: false,
};
const TLS_OPTIONS: OptionNames<TlsOptions> = {
  ca: true,
  cert: true,
  key: true,
  caFile: true,
  certFile: true,
  keyFile: true,
  serverName: true,
  insecureSkipVerify: true,
  checkRenewed: false,
  selectCas: false,
};

export function transportOptions(given: ClientOptions | string | readonly string[] = {}): TransportOptions {
  const options = (
    typeof given === "string" || Array.isArray(given) ? { endpoints: given } : given
  ) as ClientOptions;
  knownOptions("a Client", options, CLIENT_OPTIONS);
  knownOptions("tls", options.tls, TLS_OPTIONS);
  for (const name of Object.keys(DEFAULTS) as (keyof typeof DEFAULTS)[]) {
    const millis = options[name] ?? 0;
    // Reject NaN, which a missing environment variable can produce, because it would disable the timeout.
    if (typeof millis !== "number" || !(millis >= 0))
      throw new TypeError(`${name} must be 0 or more, not ${millis}`);
  }
  const { endpoints = "127.0.0.1:2379" } = options;
  return {
    ...DEFAULTS,
    ...Object.fromEntries(Object.entries(options).filter(([, value]) => value !== undefined)),
    endpoints: typeof endpoints === "string" ? endpoints.split(",").map((text) => text.trim()) : endpoints,
    plainErrors: true,
    extendOnProgress: options.timeoutMillis === undefined,
  };
}
