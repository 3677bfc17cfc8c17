// Enforces require_auth and channel_binding=require during one login, as libpq does (check_expected_areq in fe-auth.c,
// PostgreSQL 18). A server that asks for a method that they exclude must never receive the password or a hash of it.
import type { Duplex } from "node:stream";
import type { Connection as Protocol } from "pg";
import { JournalError } from "../../ports/journal.ts";
import type { LoginMethod, Target } from "./url.ts";

/** The method with which `pg` starts to parse a stream: the socket, or the TLS socket on it. */
type Parsing = { attachListeners(stream: Pick<Duplex, "on">): void };

export class LoginCheck {
  readonly #target: Target;
  readonly #usesTls: boolean;
  /** True if a CA vouches for the server, or if it is behind a Unix socket. */
  readonly #isServerKnown: boolean;
  /** The method of the server's last request. */
  #method: LoginMethod = "none";
  #offersBinding = false;
  #isCompleted = false;

  constructor(target: Target, usesTls: boolean, isServerKnown: boolean) {
    this.#isServerKnown = isServerKnown;
    this.#target = target;
    this.#usesTls = usesTls;
  }

  /** Call before `pg` connects, so that these listeners run before its own. */
  watch(protocol: Protocol, fail: (error: unknown) => void): void {
    const requested = (method: LoginMethod, mechanisms: readonly string[] = []): void => {
      this.#method = method;
      this.#offersBinding = this.#usesTls && mechanisms.includes("SCRAM-SHA-256-PLUS");
      this.#isCompleted = method !== "scram-sha-256";
      const refusal = this.#refusal(method);
      if (refusal === undefined) return;
      fail(refusal);
      // `pg` keeps the password after its first use, and would send it in the middle of a SCRAM exchange.
      protocol.stream.destroy();
    };
    protocol
      .on("authenticationCleartextPassword", () => requested("password"))
      .on("authenticationMD5Password", () => requested("md5"))
      .on("authenticationSASL", ({ mechanisms }) => requested("scram-sha-256", mechanisms))
      .on("authenticationSASLFinal", () => {
        // `pg` fails the login if the server's proof is wrong.
        this.#isCompleted = true;
      });
    catchParserErrors(protocol as Protocol & Parsing, fail);
  }

  /** Throws unless the server's last request may be answered. */
  requireAllowed(): void {
    const refusal = this.#refusal(this.#method);
    if (refusal !== undefined) throw refusal;
  }

  /** Call when the server has accepted the login. An unfinished SCRAM exchange proves nothing about the server. */
  requireCompleted(): void {
    const refusal = this.#refusal(this.#isCompleted ? this.#method : "none");
    if (refusal !== undefined) throw refusal;
  }

  #refusal(method: LoginMethod): JournalError | undefined {
    const { parameters, loginMethods } = this.#target;
    if (!loginMethods.includes(method)) {
      const what = method === "none" ? "did not complete authentication" : `requested the method "${method}"`;
      return new JournalError("denied", `require_auth=${parameters["require_auth"]}, but the server ${what}`);
    }
    // Unlike in libpq. Anybody who answers at that address could ask for it.
    if (method === "password" && !this.#isServerKnown && !parameters["require_auth"])
      return new JournalError(
        "denied",
        "the server asks for the password as cleartext, but no certificate proves which server it is: set sslrootcert " +
          "and sslmode=verify-full, or let it use scram-sha-256. To send the password anyway, set require_auth=password",
      );
    if (parameters["channel_binding"] === "require" && !(method === "scram-sha-256" && this.#offersBinding))
      return new JournalError("denied", "channel_binding=require needs TLS and a login by scram-sha-256");
    return undefined;
  }
}

/** `pg` throws from its socket's listener if the server requests GSSAPI or SSPI, which would end the process. */
function catchParserErrors(protocol: Parsing, fail: (error: unknown) => void): void {
  const attach = protocol.attachListeners.bind(protocol);
  protocol.attachListeners = (stream) => {
    const on = (event: string, listener: (data: unknown) => void) =>
      stream.on(event, (data: unknown) => {
        try {
          listener(data);
        } catch (error) {
          const isMethod = error instanceof Error && error.message.startsWith("Unknown authentication");
          fail(
            isMethod
              ? new JournalError("denied", "the server requested GSSAPI or SSPI, which is not supported")
              : error,
          );
        }
      });
    attach({ on } as Pick<Duplex, "on">);
  };
}
