// Classifies errors from an S3 server or the AWS SDK: whether a retry can help, and what the user should do. A message
// must never contain a credential.
import { errorText } from "../../../base/error-text.ts";
import { StoreError } from "./store.ts";

type SdkError = {
  readonly name?: string;
  readonly code?: string;
  readonly $metadata?: { readonly httpStatusCode?: number; readonly clockSkewCorrected?: boolean };
};

const CREDENTIALS = "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE";

/** Permanent errors, matched by their description. The first match applies. */
const LASTING: readonly (readonly [RegExp, string])[] = [
  [/^NoSuchBucket|^InvalidBucketName/, "Create the bucket, or correct its name in --store"],
  [/^CredentialsProviderError/, `Set ${CREDENTIALS}, or assign an IAM role to this host`],
  [/^InvalidAccessKeyId|^SignatureDoesNotMatch|^InvalidToken/, `Check ${CREDENTIALS}`],
  [
    /^ExpiredToken/,
    "Renew the credentials. Those of a role or a profile are read again, and variables need a restart",
  ],
  [/^RequestTimeTooSkewed/, "Correct the clock of this host or of the server"],
  [
    /^PermanentRedirect|^AuthorizationHeaderMalformed|^InvalidRegion/,
    "Specify the bucket's region with --s3-region",
  ],
  [
    /^InvalidObjectState/,
    "Fetch the object from the archive tier, and keep lifecycle rules from moving the backup",
  ],
  [
    /^\w*(StorageFull|QuotaExceeded|InsufficientCapacity)|HTTP 507/,
    "The store is full: give it more space, or run `cairn backup prune` with a shorter --window",
  ],
  [
    /^KMS|\bkms:/,
    "Grant these credentials kms:Decrypt on the bucket's key, and for a backup also kms:GenerateDataKey",
  ],
  [
    /^(SecondLevelDomainForbidden|PathStyleDomainForbidden|VirtualHostDomainRequired|InvalidPathAccess)/,
    "This server wants the bucket in the host name: add --s3-addressing virtual",
  ],
  [
    /HTTP 40[13]/,
    "Grant these credentials s3:ListBucket and s3:GetObject, and for a backup also s3:PutObject, s3:DeleteObject, " +
      "s3:AbortMultipartUpload and s3:ListBucketMultipartUploads",
  ],
  [/^ERR_TLS_CERT_REFUSED.*(valid for|SANs)/, "Use a name from the server's certificate in --s3-endpoint"],
  [/^\w*CERT/, "Check the server's certificate, and specify its CA with --s3-cacert"],
  [/^EPROTO|HTTP request to an HTTPS/, "Check whether --s3-endpoint must begin with http:// or https://"],
];

/** Errors below status 500 that indicate corruption in transit or a conflict with another request. */
const PASSING =
  /^(RequestTimeout|BadDigest|IncompleteBody|XAmzContentSHA256Mismatch|ConditionalRequestConflict|OperationAborted)|HTTP (408|429)/;

/** The HTTP status; 0 if there was no response. */
export function statusOf(error: unknown): number {
  return (error as SdkError).$metadata?.httpStatusCode ?? 0;
}

/** S3's code (`NoSuchKey`) or Node's (`ECONNRESET`). */
export function codeOf(error: unknown): string {
  const { code, name } = error as SdkError;
  return typeof code === "string" ? code : (name ?? "Error");
}

export function isNotImplemented(error: unknown): boolean {
  return statusOf(error) === 501 || codeOf(error) === "NotImplemented";
}

/** Whether other credentials may help. */
export function isRejection(error: unknown): boolean {
  return /^(ExpiredToken|InvalidToken|TokenRefreshRequired|CredentialsProviderError)|HTTP 40[13]/.test(
    describe(error),
  );
}

export function ignoreGone(error: unknown): undefined {
  if (/^NoSuch(Key|Upload)$/.test(codeOf(error))) return undefined;
  throw error;
}

/** Whether the same request may succeed a moment later. */
export function isTransient(error: unknown): boolean {
  if (error instanceof StoreError || isNotImplemented(error)) return false;
  // The SDK has corrected its clock skew from this response, so a retry is signed with the server's time.
  if ((error as SdkError).$metadata?.clockSkewCorrected === true) return true;
  if (adviceFor(error) !== undefined) return false;
  const status = statusOf(error);
  return status < 300 || status >= 500 || PASSING.test(describe(error)) || isCutOff(error);
}

/** `action` is a verb and an address: "write s3://bucket/name". */
export function storeErrorOf(error: unknown, action: string): StoreError {
  if (error instanceof StoreError) return error;
  const advice = adviceFor(error) ?? "Check --s3-endpoint, the network and the state of the server";
  const kind = codeOf(error) === "NoSuchKey" ? "missing" : "failed";
  const next = kind === "missing" ? "Run `cairn backup verify`" : advice;
  return new StoreError(kind, `cannot ${action}: ${describe(error)}. ${next}.`);
}

/** True if the connection closed in the middle of an error response, so the error is unknown. */
function isCutOff(error: unknown): boolean {
  return codeOf(error) === "ECONNRESET";
}

function adviceFor(error: unknown): string | undefined {
  const description = describe(error);
  return LASTING.find(([pattern]) => pattern.test(description))?.[1];
}

function describe(error: unknown): string {
  const code = codeOf(error);
  const status = statusOf(error);
  const text = errorText(error).split("\n")[0]!.replace(/\.$/, "");
  return `${code === "Error" ? "" : `${code}: `}${text}${status === 0 ? "" : ` (HTTP ${status})`}`;
}
