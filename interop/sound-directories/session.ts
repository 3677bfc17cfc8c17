// The clients of one run of a server. A history expects refusals, so a refused request is a result and never an error.
import { RpcError } from "../../src/client/errors.ts";
import { ServiceClient } from "../../src/client/services/service-client.ts";
import {
  decodeAuthenticateResponse,
  encodeAuthenticateRequest,
} from "../../src/wire/generated/etcdserverpb.ts";
import { RawClient } from "../../test/framework/raw-client.ts";

export const PASSWORD = "secret";
const TIMEOUT_MILLIS = 20_000;

/** Logs in as root, if authentication is enabled. */
function rootClient(endpoint: string): ServiceClient {
  const login = { username: "root", password: PASSWORD };
  return new ServiceClient({ endpoints: [endpoint], timeoutMillis: TIMEOUT_MILLIS, ...login });
}

/** Returns undefined if the request fails. */
export async function attempt<T>(request: Promise<T>): Promise<T | undefined> {
  try {
    return await request;
  } catch (error) {
    if (error instanceof RpcError) return undefined;
    throw error;
  }
}

/** Returns the server's error message, or "" if the request succeeds. */
export async function refusalOf(request: Promise<unknown>): Promise<string> {
  try {
    await request;
    return "";
  } catch (error) {
    if (error instanceof RpcError) return error.description;
    throw error;
  }
}

export class Session {
  readonly endpoint: string;
  readonly root: ServiceClient;

  constructor(endpoint: string) {
    this.endpoint = endpoint;
    this.root = rootClient(endpoint);
  }

  /** Returns undefined if authentication is disabled. */
  async tokenOf(name: string): Promise<string | undefined> {
    const request = encodeAuthenticateRequest({ name, password: PASSWORD });
    const response = await this.raw("/etcdserverpb.Auth/Authenticate", request);
    return response && decodeAuthenticateResponse(response).token;
  }

  /** Sends a request that ServiceClient has no method for. Returns undefined if it fails. */
  async raw(path: string, request: Uint8Array, token?: string): Promise<Uint8Array | undefined> {
    const client = new RawClient(this.endpoint, token);
    try {
      return (await client.unary(path, request)).messages[0];
    } finally {
      client.close();
    }
  }

  /** Calls `use` with a client that never renews its token. */
  async withToken<T>(
    token: string | undefined,
    use: (client: ServiceClient) => Promise<T>,
    endpoint = this.endpoint,
  ): Promise<T> {
    const options = { endpoints: [endpoint], timeoutMillis: TIMEOUT_MILLIS };
    const client = new ServiceClient(token === undefined ? options : { ...options, token });
    try {
      return await use(client);
    } finally {
      client.close();
    }
  }
}
