// Creates the AWS SDK client for the bucket of an s3:// address, set up so that compatible servers accept its requests.
// Credentials come from the same sources as for the `aws` command, never from the address.
import type { S3, S3ClientConfig } from "@aws-sdk/client-s3";
import { errorText } from "../../../base/error-text.ts";
import { httpsAgent } from "../../../client/transport/https-agent.ts";
import { installCommand, loadAwsPackage } from "../../../node/aws-package.ts";
import { decodeText } from "../../../node/decode-text.ts";
import { httpAgent } from "../../../node/dns/http-agent.ts";
import { readFileOrOwnPipe } from "../../../node/read-text.ts";
import { Attempts } from "./s3-attempts.ts";
import { StoreError } from "./store.ts";

/** An option is "" if it is not set. AWS's environment variables and profile then apply. */
export type S3Options = {
  readonly endpoint: string;
  readonly region: string;
  readonly caFile: string;
  readonly addressing?: string;
};

export type Bucket = {
  readonly client: S3;
  readonly attempts: Attempts;
  readonly name: string;
  /** Empty, or ends with a slash. */
  readonly prefix: string;
};

/** An object's location, with the field names of the AWS SDK. */
export type ObjectLocation = { readonly Bucket: string; readonly Key: string };

/** What the SDK passes on to its providers of credentials. `clientConfig` is for the clients of SSO and STS. */
type LoginConfig = {
  readonly ignoreCache: boolean;
  readonly clientConfig: Pick<S3ClientConfig, "requestHandler">;
};

const PACKAGE = "@aws-sdk/client-s3";
/**
 * Compatible servers expect this region unless they are configured otherwise, and AWS redirects to the correct region.
 */
const DEFAULT_REGION = "us-east-1";

export function urlOf(location: ObjectLocation): string {
  return `s3://${location.Bucket}/${location.Key}`;
}

/** Sends no request to the server. Rejects with a StoreError. */
export async function openBucket(url: string, options: S3Options): Promise<Bucket> {
  const address = parseAddress(url);
  const attempts = new Attempts();
  const config = configOf(options, attempts);
  const sdk = await loadAwsPackage<{ readonly S3: typeof S3 }>(PACKAGE);
  if (sdk === undefined) {
    const command = installCommand([PACKAGE]);
    throw new StoreError("failed", `${url} needs the package ${PACKAGE}. Install it: ${command}`);
  }
  const region = options.region || (await new sdk.S3(config).config.region().catch(() => DEFAULT_REGION));
  const newClient = (): S3 => new sdk.S3({ ...config, region });
  const client = newClient();
  // The SDK keeps keys from a file for good, because they have no expiry time. Only a new client reads it again.
  attempts.renewCredentials = async () => {
    const { credentials } = newClient().config;
    const [old, renewed] = await Promise.all([
      client.config.credentials().catch(() => undefined),
      credentials(),
    ]);
    Object.assign(client.config, { credentials });
    return (["accessKeyId", "secretAccessKey", "sessionToken"] as const).some(
      (name) => old?.[name] !== renewed[name],
    );
  };
  return { ...address, client, attempts };
}

function parseAddress(url: string): Pick<Bucket, "name" | "prefix"> {
  const found = /^s3:\/\/([\w.-]+)(\/[^?#]*)?$/.exec(url);
  const folders = (found?.[2] ?? "").split("/").filter((folder) => folder !== "");
  if (found === null || folders.some((folder) => /^\.\.?$/.test(folder))) {
    // The error does not quote the address, which may contain a secret.
    throw new StoreError(
      "failed",
      "--store must have the form s3://BUCKET/PREFIX. Specify the server with --s3-endpoint, and credentials " +
        "in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.",
    );
  }
  return { name: found[1]!, prefix: folders.map((folder) => `${folder}/`).join("") };
}

function configOf(options: S3Options, attempts: Attempts): S3ClientConfig & LoginConfig {
  const { env } = process;
  const endpoint = options.endpoint || env["AWS_ENDPOINT_URL_S3"] || env["AWS_ENDPOINT_URL"] || "";
  if (endpoint !== "" && !(/^https?:\/\/[^@]+$/.test(endpoint) && URL.canParse(endpoint)))
    throw new StoreError(
      "failed",
      "--s3-endpoint must have the form https://HOST[:PORT] or http://HOST[:PORT]",
    );
  const addressing = options.addressing || (endpoint === "" ? "virtual" : "path");
  if (addressing !== "path" && addressing !== "virtual")
    throw new StoreError("failed", "--s3-addressing must be path or virtual");
  const requestHandler = {
    httpsAgent: attempts.observe(
      httpsAgent(trustOf(options.caFile || env["AWS_CA_BUNDLE"] || ""), { keepAlive: true }),
    ),
    httpAgent: attempts.observe(httpAgent({ keepAlive: true })),
  };
  return {
    ...(endpoint === "" ? { followRegionRedirects: true } : { endpoint }),
    forcePathStyle: addressing === "path",
    maxAttempts: 1,
    // Many servers reject the CRC headers. Every body carries Content-MD5 instead.
    requestChecksumCalculation: "WHEN_REQUIRED",
    responseChecksumValidation: "WHEN_REQUIRED",
    expectContinueHeader: false,
    requestHandler,
    clientConfig: { requestHandler },
    ignoreCache: true,
  };
}

function trustOf(caFile: string): { readonly ca?: string; readonly caFile?: string } {
  if (caFile === "") return {};
  try {
    const text = decodeText(readFileOrOwnPipe(caFile));
    if (!text.includes("CERTIFICATE-----")) throw new Error("the file contains no PEM certificate");
    return { ca: text, caFile };
  } catch (error) {
    throw new StoreError("failed", `cannot use ${caFile}: ${errorText(error)}. Check --s3-cacert.`);
  }
}
