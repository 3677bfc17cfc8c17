// Writes log lines to stderr in the format of etcdctl's zap logger: one JSON object per line, with the
// position in etcd's source as `caller`.
export type LogField = string | number;

function timestamp(): string {
  // etcd's log lines have microseconds; Date has only milliseconds.
  return new Date().toISOString().replace(/(\.\d{3})Z$/, "$1000Z");
}

export function logLine(
  level: "info" | "warn" | "error" | "fatal",
  logger: string,
  caller: string,
  message: string,
  fields: Readonly<Record<string, LogField>> = {},
): void {
  const line = {
    level,
    ts: timestamp(),
    ...(logger === "" ? {} : { logger }),
    caller,
    msg: message,
    ...fields,
  };
  process.stderr.write(`${JSON.stringify(line)}\n`);
}
