// At least one sample for every row of the error table, as the client prints it.
import type { Hop } from "../rules/errors/row.ts";
import { CLIENT_SAMPLES } from "./client-error-samples.ts";
import { SERVER_SAMPLES } from "./server-error-samples.ts";

/** `meaning` is a part of the meaning of the row that `text` must select. */
export type ErrorSample = readonly [hop: Hop | undefined, meaning: string, text: string];

export const ERROR_SAMPLES: readonly ErrorSample[] = [...CLIENT_SAMPLES, ...SERVER_SAMPLES];
