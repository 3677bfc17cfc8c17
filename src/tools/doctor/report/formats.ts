// The values of `--output`. They have a file of their own, because help and completion load no report.
export const FORMATS = ["text", "json", "markdown"] as const;
