// Connects with the same URLs, variables and files as psql. Both must fail, or both must connect as the same user in
// the same database, by the same kind of connection.
import { chmodSync, copyFileSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { driverFor } from "../../../src/node/postgres/open.ts";
import { Session } from "../../../src/node/postgres/session.ts";
import { findPostgres, type Postgres } from "../../../src/tools/lab/postgres.ts";
import { type Case, check, equal, match, type Suite, withServer } from "../../../test/framework/case.ts";
import { type Certificates, makeCertificates, replaceFile } from "../../../test/framework/certificates.ts";
import { POSTGRES } from "../../../test/framework/needs.ts";
import { withPostgres } from "../../../test/framework/peers/postgres.ts";
import { freePort } from "../../../test/framework/ports.ts";
import { mustRun, runCommand } from "../../../test/framework/process/command.ts";
import { ownProgram } from "../../../test/framework/process/own-programs.ts";
import type { ServerCommand } from "../../../test/framework/server.ts";
import { changeSetting, create, outcome, withJournals } from "./driver-setup.ts";

type Attempt = string | readonly [url: string, variables: Record<string, string>];

const PASSWORD = "SECRET:@/+ ä\\";
const ENCODED = encodeURIComponent(PASSWORD);
const WHO = `select concat_ws(' ', user, current_database(), inet_server_addr(), version, client_dn,
  current_setting('work_mem')) from pg_stat_ssl where pid = pg_backend_pid()`;
const RULES = `local all app scram-sha-256
host all postgres all trust
hostssl all secure all trust
hostnossl all plain all trust
hostssl all holder all trust clientcert=verify-ca
host all app all scram-sha-256
host all clear all password
host all hashed all md5
`;

async function secure(postgres: Postgres): Promise<Certificates> {
  const tls = await makeCertificates(join(postgres.dir, "tls"));
  for (const path of [join(postgres.dir, "tls"), tls.ca, tls.serverCert, tls.serverKey]) postgres.own(path);
  for (const path of [tls.serverKey, tls.clientKey]) chmodSync(path, 0o600);
  const settings = {
    ssl: "on",
    ssl_ca_file: tls.ca,
    ssl_cert_file: tls.serverCert,
    ssl_key_file: tls.serverKey,
    unix_socket_directories: postgres.dir,
    listen_addresses: "127.0.0.1,127.0.0.2",
  };
  await postgres.sql(
    ...["app", "clear", "secure", "plain", "holder"].map(
      (user) => `create user ${user} password '${PASSWORD}'`,
    ),
    "set password_encryption = md5",
    `create user hashed password '${PASSWORD}'`,
    "create database app owner app",
    ...Object.entries(settings).map(([name, value]) => `alter system set ${name} = '${value}'`),
  );
  writeFileSync(await postgres.sql("show hba_file"), RULES);
  await postgres.crash();
  await postgres.start();
  return tls;
}

function addressAttempts({ port, dir }: Postgres, dead: number): Attempt[] {
  const app = `app:${ENCODED}@`;
  writeFileSync(
    join(dir, ".pg_service.conf"),
    `[a]\nport=1\n[b]\n# c\nhost=127.0.0.2\nport=${port}\nuser=postgres\n`,
  );
  const queries = [
    "dbname=postgres&user=hashed",
    "options=-c%20work_mem%3D7MB",
    "options=-c+a",
    "ssl=true",
    "sslmod=require",
    "sslmode=on",
    "sslmode",
    "port=1,2",
    "port=x",
    "user=%zz",
    "dbname=absent",
    "connect_timeout=x",
    "connect_timeout=30&target_session_attrs=read-write&",
    "hostaddr=127.0.0.2",
  ];
  return [
    ...queries.map((query) => `${app}localhost:${port}/app?${query}`),
    `${app}127.0.0.1:${dead},[::1]:${dead},127.0.0.2:${port}`,
    `${app}/?host=127.0.0.3,127.0.0.2&port=${port}`,
    `${app}${encodeURIComponent(dir)}:${port}?sslmode=verify-full`,
    `${app}:${port}/?host=${dir}`,
    [
      "",
      { PGHOST: "127.0.0.2", PGPORT: `${port}`, PGUSER: "app", PGPASSWORD: PASSWORD, PGDATABASE: "postgres" },
    ],
    [
      `${app}127.0.0.1`,
      { PGHOST: "127.0.0.2", PGPORT: `${port}`, PGPASSWORD: "wrong", PGSSLMODE: "disable" },
    ],
    ["/app", { PGSERVICE: "b", PGUSER: "app" }],
    "?service=absent",
  ];
}

function passwordAttempts({ port, dir }: Postgres): Attempt[] {
  const right = PASSWORD.replace(/[:\\]/g, "\\$&");
  const files = [
    `*:*:*:*:${right}`,
    `# a\n*:1:*:*:no\n*:*:*:b:no\n127.0.0.1:${port}:app:app:${right}\r\n`,
    `*:*:*:*:no\n*:*:*:*:${right}`,
    `localhost:*:*:*:${right}`,
    `*:*:*:*:${right}:more`,
  ];
  const at = `@127.0.0.1:${port}/app`;
  return [
    ...files.map((text, n): Attempt => {
      const path = join(dir, `passwords${n}`);
      replaceFile(path, text);
      if (n === 0) chmodSync(path, 0o644);
      return [`app${at}`, { PGPASSFILE: path }];
    }),
    `app${at}`,
    `app:SECRET${at}`,
    ...["app", "clear", "postgres"].map((user) => `${user}${at}?password=${ENCODED}&channel_binding=require`),
    `app:${ENCODED}${at}?channel_binding=require&sslmode=disable`,
  ];
}

/** psql has require_auth since version 16, and the method oauth since 18. */
async function methodAttempts({ port }: Postgres): Promise<Attempt[]> {
  const version = Number(/\d+/.exec(await mustRun([join(findPostgres()!, "psql"), "--version"])));
  if (version < 16) return [];
  const at = `:${ENCODED}@127.0.0.1:${port}/app`;
  const lists = [
    "password",
    "md5",
    "scram-sha-256",
    "none",
    "gss,sspi",
    "none,md5",
    "!password,!md5",
    "!none",
  ];
  const odd = [
    "",
    "scram",
    "md5,md5",
    "!none,!none",
    "none,!md5",
    "!md5,none",
    "none,",
    ",none",
    "!",
    "NONE",
  ];
  if (version >= 18) lists.push("oauth", "!oauth,!scram-sha-256");
  return [
    ...["app", "clear", "hashed", "postgres"].flatMap((user) =>
      lists.map((list) => `${user}${at}?require_auth=${list}`),
    ),
    ...odd.map((list) => `postgres${at}?require_auth=${list}`),
    [`clear${at}`, { PGREQUIREAUTH: "scram-sha-256" }],
    [`clear${at}?require_auth=password`, { PGREQUIREAUTH: "scram-sha-256" }],
    `app${at}?require_auth=scram-sha-256&channel_binding=require`,
  ];
}

/** As with IAM on RDS: a long token is sent as cleartext over TLS, and is replaced while the replica runs. */
async function rotateTokens(postgres: Postgres, ca: string): Promise<void> {
  const path = join(postgres.dir, "token");
  const query = `sslmode=verify-full&sslrootcert=${ca}&require_auth=password&password_file=${path}`;
  await postgres.sql("create schema clear authorization clear");
  await withJournals(async (open) => {
    const journal = await open(`postgres://clear@localhost:${postgres.port}/postgres?${query}`);
    for (const serial of [1, 2]) {
      const token = `db:5432/?Action=connect&Token=${"a%2Fb%3D".repeat(250)}&Signature=${serial}`;
      await postgres.sql(`alter user clear password '${token}'`);
      journal.reconnect();
      match(await outcome(create(journal)), /^denied.*password/, "before the token is written");
      replaceFile(path, `${token}\n`);
      await create(journal);
    }
  });
}

async function tlsAttempts({ port, dir }: Postgres, tls: Certificates): Promise<Attempt[]> {
  const other = await makeCertificates(join(dir, "other"));
  const home = join(dir, "home");
  mkdirSync(join(home, ".postgresql"), { recursive: true });
  for (const [name, path] of Object.entries({
    "root.crt": tls.ca,
    "postgresql.crt": tls.clientCert,
    "postgresql.key": tls.clientKey,
  }))
    copyFileSync(path, join(home, ".postgresql", name));
  const holder = `holder@localhost:${port}/app?sslmode=verify-full`;
  return [
    ...["disable", "allow", "prefer", "require", "verify-ca", "verify-full"].flatMap((mode) => {
      const rest = `:${port}/app?sslmode=${mode}`;
      return [
        ...["postgres", "secure", "plain"].map((user) => `${user}@127.0.0.1${rest}`),
        // The certificate does not name 127.0.0.2.
        ...["127.0.0.1", "127.0.0.2"].map((host) => `postgres@${host}${rest}&sslrootcert=${tls.ca}`),
        `postgres@localhost${rest}&sslrootcert=${other.ca}`,
      ];
    }),
    [holder, { HOME: home }],
    [`${holder}&hostaddr=127.0.0.2&ssl_max_protocol_version=TLSv1.2`, { HOME: home }],
    [holder, { PGSSLROOTCERT: tls.ca }],
    ...[tls, other].map(
      ({ clientCert, clientKey }) =>
        `${holder}&sslrootcert=${tls.ca}&sslcert=${clientCert}&sslkey=${clientKey}`,
    ),
  ];
}

async function whoAmI(url: string, environment: Record<string, string>): Promise<unknown> {
  const session = new Session({ ...(await driverFor(url, environment)), admit: async () => undefined });
  const { rows } = await session
    .run((connection) => connection.exchange(WHO, 60_000))
    .finally(() => session.close());
  return rows[0]![0];
}

async function compare(postgres: Postgres, attempts: readonly Attempt[]): Promise<void> {
  const differences: string[] = [];
  let accepted = 0;
  for (const attempt of attempts) {
    const [rest, variables] = typeof attempt === "string" ? [attempt, {}] : attempt;
    const url = `postgres://${rest}`;
    const environment = { HOME: postgres.dir, PGCONNECT_TIMEOUT: "60", ...variables };
    const pairs = Object.entries(environment).map((pair) => pair.join("="));
    const psql = await runCommand(["env", "-i", ...pairs, join(findPostgres()!, "psql"), "-XAtwc", WHO, url]);
    const ours = await outcome(whoAmI(url, environment));
    if (psql.code === 0) accepted++;
    if (
      ours.includes("SECRET") ||
      (psql.code === 0 ? ours !== psql.stdout.trim() : !ours.startsWith("denied: "))
    )
      differences.push(
        `${pairs.join(" ")} ${url}\n  psql: ${(psql.stdout + psql.stderr).trim()}\n  ours: ${ours}`,
      );
  }
  check(differences.length === 0 && accepted > 0, differences.join("\n"));
  console.log(`        ${attempts.length} ways to connect, ${accepted} accepted, no difference`);
}

async function likePsql(postgres: Postgres): Promise<void> {
  const tls = await secure(postgres);
  await compare(postgres, [
    ...addressAttempts(postgres, await freePort()),
    ...passwordAttempts(postgres),
    ...(await methodAttempts(postgres)),
    ...(await tlsAttempts(postgres, tls)),
  ]);
  await rotateTokens(postgres, tls.ca);
  await withJournals(async (open) => {
    const journal = await open(`postgres://app@localhost:${postgres.port}`, {
      environment: { HOME: postgres.dir },
    });
    for (const password of ["first", "second"]) {
      await postgres.sql(`alter user app password '${password}'`);
      journal.reconnect();
      match(await outcome(create(journal)), /^denied.*password/, "before the password file is written");
      replaceFile(join(postgres.dir, ".pgpass"), `*:*:*:app:${password}\n`);
      await create(journal);
    }
  });
  await changeSetting(postgres, "ssl", "off");
  await compare(
    postgres,
    ["prefer", "require"].map((mode) => `postgres@localhost:${postgres.port}?sslmode=${mode}`),
  );
}

async function hiddenPassword(subject: ServerCommand, postgres: Postgres): Promise<void> {
  const { ca } = await secure(postgres);
  const url = `postgres://app:${ENCODED}@localhost:${postgres.port}/app?sslmode=verify-full&sslrootcert=${ca}`;
  const command = {
    ...subject,
    argv: [...subject.argv, "--journal-url", url, "--journal-durability=single-copy"],
  };
  await withServer(command, { logLevel: "debug" }, async (server, dir) => {
    const archive = join(dir, "doctor.gz");
    await mustRun([ownProgram("cairn"), "doctor", "collect", ...server.clientFlags, archive]);
    const shown = [
      await mustRun(["gzip", "-dcf", archive]),
      await server.httpText("/debug/vars"),
      await server.httpText("/debug/pprof/cmdline"),
      readFileSync(`/proc/${server.pid}/cmdline`, "utf8"),
    ];
    await server.stop();
    await postgres.sql("alter user app password 'changed'");
    server.spawn();
    check((await server.ended()) > 0, "a rejected login aborts startup");
    match(server.log(), /"fatal".*password authentication failed/, "the reason");
    for (const text of [...shown, server.log()]) {
      match(text, /journal-url/, "the flag");
      equal(/.{0,80}SECRET/.exec(text)?.[0], undefined, "the password");
    }
  });
}

export const suite: Suite = {
  schedule: "weekly/postgres",
  needs: [POSTGRES],
  covers: ["src/node/postgres/"],
};
export const cases: readonly Case[] = [
  {
    name: "journal driver: URLs, TLS, variables and password files work as in psql",
    longOnly: true,
    run: () => withPostgres(likePsql),
  },
  {
    name: "journal: a replica never reveals its password",
    run: ({ subject }) => withPostgres((postgres) => hiddenPassword(subject, postgres)),
  },
];
