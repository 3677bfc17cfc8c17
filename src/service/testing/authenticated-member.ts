// A real member on a simulated disk with authentication enabled, and calls in the name of its users.
import assert from "node:assert/strict";
import { EMPTY } from "../../base/bytes.ts";
import type { MemberOptions } from "../../member/options.ts";
import { Serving } from "../../sim/testing/member.ts";
import * as pb from "../../wire/generated/etcdserverpb.ts";
import type { LocalCall } from "../local-call.ts";

export type Stream = ReturnType<Serving["open"]>;

/** A member with authentication on, and the users root and ada, who has the role `r`. */
export class AuthenticatedMember {
  readonly serving: Serving;
  readonly #tokens = new Map([["forged", "abcdefghijklmnop.1"]]);

  private constructor(options: Partial<MemberOptions>) {
    this.serving = new Serving(options);
  }

  static async start(options: Partial<MemberOptions> = {}): Promise<AuthenticatedMember> {
    const member = new AuthenticatedMember(options);
    await member.serving.boot();
    await member.asRoot("Auth/RoleAdd", pb.encodeAuthRoleAddRequest({ name: "r" }));
    for (const [name, role] of Object.entries({ root: "root", ada: "r" })) {
      const user = { name, password: "secret", hashedPassword: "", options: undefined };
      await member.asRoot("Auth/UserAdd", pb.encodeAuthUserAddRequest(user));
      await member.asRoot("Auth/UserGrantRole", pb.encodeAuthUserGrantRoleRequest({ user: name, role }));
    }
    await member.asRoot("Auth/AuthEnable", EMPTY);
    for (const name of ["root", "ada"]) {
      const login = await member.call(
        "Auth/Authenticate",
        pb.encodeAuthenticateRequest({ name, password: "secret" }),
        "",
      );
      member.#tokens.set(name, pb.decodeAuthenticateResponse(login.messages[0]!).token);
    }
    return member;
  }

  optionsOf(user: string): { metadata?: { token: string } } {
    const token = this.#tokens.get(user);
    return token === undefined ? {} : { metadata: { token } };
  }

  async call(method: string, message: Uint8Array, user: string): Promise<LocalCall> {
    const call = this.serving.begin(method, message, this.optionsOf(user));
    await this.serving.until(call.ended);
    return call;
  }

  async asRoot(method: string, message: Uint8Array): Promise<void> {
    assert.equal((await this.call(method, message, "root")).error, undefined, method);
  }

  /** Sends a request on a stream, and waits for a response or for the end of the stream. */
  async send({ call, requests }: Stream, message: Uint8Array): Promise<Uint8Array | undefined> {
    const response = new Promise<Uint8Array>((resolve) => {
      call.onMessage = resolve;
    });
    requests.message(message);
    return await this.serving.until(Promise.race([response, call.ended.then(() => undefined)]));
  }
}
