// Text that tries every way out of a shell's word and a terminal's line, and a check of printed commands by bash itself.
// The shell is restricted and has no PATH, so it must never be able to run a program.
import { spawnSync } from "node:child_process";

/** Control characters are quoted in another way than the rest, so one text has none. */
export const HOSTILE: readonly string[] = [
  "OPEN $(evil) `evil` ';evil;' \";evil;\" \\';evil;# $& $' | * SHUT",
  "OPEN\nevil\n'\\';evil;\u001b]0;x\u0007\u001b[8m\r\u009b\u007f\u202e$(evil)SHUT",
];
/** What `HOSTILE` leaves in output that was not escaped. */
export const UNESCAPED: RegExp = /(?!\n)[\p{Cc}\u202e]|^evil$/mu;

const SCRIPT = String.raw`
exec 3>&1 >/dev/null 2>&1
command_not_found_handle() {
  if [[ $1 == evil ]]; then printf '%s\0' "$line" >&3; fi
  for word; do
    if [[ $word == *SHUT* && $word != *OPEN* ]]; then printf '%s\0' "$line" >&3; fi
  done
  printf 1
}
enable -n kill echo export unset
trap '' PIPE
PATH=/nonexistent
set -r
while IFS= read -r -d '' line; do
  (eval "parsed() { $line
}" || exit; parsed; exit 0) <&- || printf '%s\0' "$line" >&3
done
printf done >&3
`;

/** The commands that bash cannot parse, that run a part of `HOSTILE`, or in which it is not within one word. */
export function brokenCommands(commands: readonly string[]): string[] {
  // A restricted shell refuses to write to a file, so its name becomes an argument.
  const input = commands.map((command) => `${command.replace(/ \d?>[>&]?/g, " ")}\0`).join("");
  const broken = spawnSync("bash", ["--norc", "-c", SCRIPT], { input, encoding: "utf8" }).stdout.split("\0");
  if (broken.pop() !== "done") throw new Error("bash has not read all commands");
  return [...new Set(broken)];
}

/** The names of metrics hold the values of their labels. */
const LABEL = /(?<==")[^"]*(?="[,}])/g;
const known = new WeakMap<object, ReadonlyMap<string, string>>();

/** The strings in plain data, each with the name of a field that has it. */
export function stringsIn(data: unknown, field = ""): ReadonlyMap<string, string> {
  if (typeof data !== "object" || data === null)
    return new Map(typeof data === "string" ? [[data, field]] : []);
  if (!known.has(data))
    known.set(
      data,
      new Map(
        Object.entries(data).flatMap(([name, one]) => [
          ...(name.match(LABEL) ?? []).map((label) => [label, "label"] as const),
          ...stringsIn(one, Array.isArray(data) ? field : name),
        ]),
      ),
    );
  return known.get(data)!;
}

/** Copies plain data, with `hostile` appended to `string` wherever it occurs. A URL stays valid. */
export function withHostile<T>(data: T, string: string, hostile: string): T {
  if (data === string) return `${string}${string.includes("://") ? "/" : ""}${hostile}` as T;
  if (typeof data !== "object" || data === null || !stringsIn(data).has(string)) return data;
  if (Array.isArray(data)) return data.map((one) => withHostile(one, string, hostile)) as T;
  const label = () => JSON.stringify(string + hostile);
  return Object.fromEntries(
    Object.entries(data).map(([name, one]) => [
      name.replace(`"${string}"`, label),
      withHostile(one, string, hostile),
    ]),
  ) as T;
}
