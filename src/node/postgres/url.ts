// Reads a connection URL, the service file and the PG* variables as libpq does. The parser of `pg` knows one host,
// gives sslmode other meanings, and ignores a mistyped parameter. An error must never quote the URL: with one unescaped
// character, any part of it can be part of the password.
import { userInfo } from "node:os";
import { JournalError } from "../../ports/journal.ts";
import { readText } from "../read-text.ts";

export type Environment = Readonly<Record<string, string | undefined>>;

const TLS_VERSIONS = ["TLSv1", "TLSv1.1", "TLSv1.2", "TLSv1.3"];
/** For each parameter: its environment variable, then its allowed values if it is an enumeration. */
const PARAMETERS = {
  host: ["PGHOST"],
  hostaddr: ["PGHOSTADDR"],
  port: ["PGPORT"],
  dbname: ["PGDATABASE"],
  user: ["PGUSER"],
  password: ["PGPASSWORD"],
  passfile: ["PGPASSFILE"],
  // Not in libpq. A token would have to be escaped for `passfile`, and is silently cut at its first colon otherwise.
  password_file: ["PGPASSWORD_FILE"],
  require_auth: ["PGREQUIREAUTH"],
  service: ["PGSERVICE"],
  options: ["PGOPTIONS"],
  application_name: ["PGAPPNAME"],
  fallback_application_name: [""],
  client_encoding: [""],
  connect_timeout: ["PGCONNECT_TIMEOUT"],
  keepalives: [""],
  keepalives_idle: [""],
  keepalives_interval: [""],
  keepalives_count: [""],
  tcp_user_timeout: [""],
  target_session_attrs: ["PGTARGETSESSIONATTRS", "any", "read-write", "primary"],
  load_balance_hosts: ["PGLOADBALANCEHOSTS", "disable", "random"],
  gssencmode: ["PGGSSENCMODE", "disable", "prefer"],
  channel_binding: ["PGCHANNELBINDING", "disable", "prefer", "require"],
  sslmode: ["PGSSLMODE", "disable", "allow", "prefer", "require", "verify-ca", "verify-full"],
  sslnegotiation: ["PGSSLNEGOTIATION", "postgres", "direct"],
  sslrootcert: ["PGSSLROOTCERT"],
  sslcert: ["PGSSLCERT"],
  sslkey: ["PGSSLKEY"],
  sslpassword: [""],
  sslcrl: ["PGSSLCRL"],
  sslsni: ["PGSSLSNI", "1"],
  ssl_min_protocol_version: ["PGSSLMINPROTOCOLVERSION", ...TLS_VERSIONS],
  ssl_max_protocol_version: ["PGSSLMAXPROTOCOLVERSION", ...TLS_VERSIONS],
} as const;
/** These variables request checks that are not implemented, so they must not be silently ignored. */
const REFUSED_VARIABLES = ["PGREQUIREPEER", "PGREQUIRESSL", "PGSSLCRLDIR", "PGSSLCERTMODE"];
/** The values of require_auth in libpq 18. "none" is a login without a password, also by a client certificate. */
const LOGIN_METHODS = ["password", "md5", "gss", "sspi", "scram-sha-256", "oauth", "none"] as const;
const INVALID_PORT = "a port must be a number from 1 to 65535";
const ESCAPE_HINT = "percent-encode @ / ? & = and % in names and passwords";

export type LoginMethod = (typeof LOGIN_METHODS)[number];

export type Host = {
  /** A host name, an address, the directory of a socket, or "" for the default socket. */
  readonly name: string;
  /** If not "", this address is used instead of resolving the name. */
  readonly address: string;
  readonly port: number;
};

export type Target = {
  readonly hosts: readonly Host[];
  /** Keyed by libpq's parameter names. A value is "" if it is not set. */
  readonly parameters: Readonly<Record<string, string>>;
  /** The methods that require_auth allows. */
  readonly loginMethods: readonly LoginMethod[];
  readonly home: string;
};

/** Throws a JournalError if the URL or a variable is invalid. */
export function parseTarget(url: string, environment: Environment): Target {
  const given = urlParameters(url);
  const home = environment["HOME"] || account().homedir;
  const service = serviceParameters(given.get("service") ?? environment["PGSERVICE"], home, environment);
  const parameters: Record<string, string> = {};
  for (const [name, [variable, ...choices]] of Object.entries<readonly [string, ...string[]]>(PARAMETERS)) {
    const value = given.get(name) ?? service.get(name) ?? environment[variable] ?? "";
    if (value !== "" && choices.length > 0 && !choices.includes(value))
      refuse(`${name} (or ${variable}) must be one of: ${choices.join(", ")}`);
    parameters[name] = value;
  }
  // As for every other parameter, the URL takes precedence over the variables.
  if (given.has("password") && !given.has("password_file")) parameters["password_file"] = "";
  for (const name of REFUSED_VARIABLES) if (environment[name]) refuse(`${name} is not supported: unset it`);
  for (const name of ["connect_timeout", "keepalives", "keepalives_idle"])
    if (!/^(-?\d{1,6})?$/.test(parameters[name]!)) refuse(`${name} must be an integer`);
  parameters["user"] ||= account().username || refuse("no user name is specified");
  parameters["dbname"] ||= parameters["user"];
  const trustsSystem = parameters["sslrootcert"] === "system";
  // libpq would fall back to a connection without TLS, although the user has named a CA.
  parameters["sslmode"] ||= parameters["sslrootcert"] ? "verify-full" : "prefer";
  if (trustsSystem && parameters["sslmode"] !== "verify-full")
    refuse("sslrootcert=system needs sslmode=verify-full");
  if (parameters["sslnegotiation"] === "direct" && !/^(require|verify)/.test(parameters["sslmode"]))
    refuse("sslnegotiation=direct needs sslmode=require or stronger");
  const loginMethods = allowedMethods(parameters["require_auth"]!);
  return { hosts: hostsOf(parameters), parameters, loginMethods, home };
}

/** True if the URL can be split into its parts, so that it is known where a password is. Reads no file or variable. */
export function isWellFormedUrl(url: string): boolean {
  try {
    hostsOf(Object.fromEntries(urlParameters(url)));
    return true;
  } catch {
    return false;
  }
}

function allowedMethods(list: string): readonly LoginMethod[] {
  if (list === "") return LOGIN_METHODS;
  const items = list.split(",");
  const prefix = list.startsWith("!") ? "!" : "";
  const listed = LOGIN_METHODS.filter((method) => items.includes(`${prefix}${method}`));
  if (listed.length !== items.length)
    refuse(
      `require_auth (or PGREQUIREAUTH) must list each method once, and negate all of them with ! or none. The methods are: ${LOGIN_METHODS.join(", ")}`,
    );
  return prefix === "" ? listed : LOGIN_METHODS.filter((method) => !listed.includes(method));
}

function urlParameters(url: string): Map<string, string> {
  const parts = /^postgres(?:ql)?:\/\/(?:([^@/:]*)(?::([^@/]*))?@)?([^/?]*)(?:\/([^?]*))?(?:\?(.*))?$/s.exec(
    url,
  );
  if (parts === null) refuse("it must have the form postgres://USER@HOST:PORT/DATABASE");
  const [, user = "", password = "", hosts = "", dbname = "", query = ""] = parts;
  if (`${hosts}${dbname}`.includes("@") || user.includes("?")) refuse(`it is ambiguous: ${ESCAPE_HINT}`);
  // Errors of the resolver and of the database quote these names.
  if (/(password|passwd|pwd)\s*=/i.test(decode(`${user} ${hosts} ${dbname}`)))
    refuse("its parameters must follow a ?");
  const pairs = hosts
    .split(",")
    .map((text) => /^(?:\[([^\]]+)\]|([^:[]*))(?::(.*))?$/.exec(text) ?? refuse("a host is malformed"));
  // Without its @, a password looks like a port. A port parameter must not hide that.
  if (pairs.some((pair) => /\D/.test(decode(pair[3] ?? "")))) refuse(INVALID_PORT);
  const host = pairs.map((pair) => pair[1] ?? pair[2]).join(",");
  const port = pairs.map((pair) => pair[3] ?? "").join(",");
  const given = new Map<string, string>();
  for (const [name, value] of Object.entries({ user, password, host, port, dbname }))
    if (value !== "") given.set(name, decode(value));
  let mayQuote = !query.includes("@");
  for (const pair of query === "" ? [] : query.replace(/&$/, "").split("&")) {
    const [name = "", value, extra] = (pair === "ssl=true" ? "sslmode=require" : pair).split("=").map(decode);
    if (value === undefined || extra !== undefined) refuse(`a parameter is not NAME=VALUE: ${ESCAPE_HINT}`);
    if (!Object.hasOwn(PARAMETERS, name))
      refuse(
        `${mayQuote && /^(?!.*password.)[\w-]+$/i.test(name) ? `the parameter "${name}"` : "a parameter"} is not supported: see docs/postgres.md`,
      );
    mayQuote &&= !name.endsWith("password");
    given.set(name, value);
  }
  return given;
}

function serviceParameters(
  service: string | undefined,
  home: string,
  environment: Environment,
): Map<string, string> {
  if (!service) return new Map();
  const paths = [
    environment["PGSERVICEFILE"] || `${home}/.pg_service.conf`,
    `${environment["PGSYSCONFDIR"] || "/etc/postgresql-common"}/pg_service.conf`,
  ];
  const sections = paths.flatMap((path) =>
    readText(path)
      .split(/^[ \t]*\[/m)
      .slice(1),
  );
  const section = sections.find((text) => text.startsWith(`${service}]`));
  if (section === undefined) refuse(`the service "${service}" is not in ${paths.join(" or ")}`);
  const parameters = new Map<string, string>();
  for (const line of section.split("\n").slice(1)) {
    const [name = "", ...value] = line.trim().split("=");
    if (name === "" || name.startsWith("#") || parameters.has(name)) continue;
    if (!Object.hasOwn(PARAMETERS, name)) refuse(`the service "${service}" has an unsupported parameter`);
    parameters.set(name, value.join("="));
  }
  return parameters;
}

function hostsOf({ host = "", hostaddr = "", port = "" }: Target["parameters"]): Host[] {
  const [names, addresses, ports] = [host.split(","), hostaddr.split(","), port.split(",")];
  const length = hostaddr === "" ? names.length : addresses.length;
  if ((host !== "" && names.length !== length) || (ports.length > 1 && ports.length !== length))
    refuse("host, hostaddr and port must be lists of the same length");
  return Array.from({ length }, (_, at) => {
    const text = (ports[at] ?? ports[0]) || "5432";
    if (!/^\d+$/.test(text) || Number(text) < 1 || Number(text) > 65535) refuse(INVALID_PORT);
    const address = addresses[at] ?? "";
    return { name: names[at] || address, address, port: Number(text) };
  });
}

function decode(text: string): string {
  if (text.includes("%00")) refuse("it contains %00");
  try {
    return decodeURIComponent(text);
  } catch {
    return refuse(`it has an invalid percent-encoding: ${ESCAPE_HINT}`);
  }
}

function account(): { username: string; homedir: string } {
  try {
    return userInfo();
  } catch {
    // In a container the user often has no entry in /etc/passwd.
    return { username: "", homedir: "" };
  }
}

function refuse(problem: string): never {
  throw new JournalError("denied", `cannot use the database URL: ${problem}`);
}
