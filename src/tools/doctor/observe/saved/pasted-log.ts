// Turns a log as people paste it into the lines that a container runtime would have stored, by host. It removes
// what the journal, Docker, kubectl and terminals add, and the lines of unrelated programs.
import { stripVTControlCharacters } from "node:util";
import { ABOUT_ETCD } from "../../facts/logs/lines.ts";

export type PastedLog = { readonly name: string; readonly lines: string[]; millis: number };
type Line = {
  text: string;
  host?: string | undefined;
  program?: string | undefined;
  millis?: number | undefined;
};

const LINE_CHARACTERS_MAX = 16_000;
const MONTHS = "jan feb mar apr may jun jul aug sep oct nov dec".split(" ");
const DATE = /(\d{4})[-/](\d\d)[-/](\d\d)[T ](\d\d:\d\d:\d\d(?:\.\d+)?)(Z|[+-]\d\d:?\d\d)?/;
/** The month may be in any language. */
const JOURNAL =
  /^(?:\S{1,9} +\d\d? [\d:.]{8,}|\d{4}-\S+|\[ *[\d.]+\]) (?!std(?:err|out) )([\w.-]+) ([\w.@-]+)(?:\[\d+\])?: ?/;
/** kubectl --prefix, docker compose, talosctl. */
const ORIGIN = /^(?:\[pod\/([^/]+)\/[^\]]+\]|([\w.-]{2,}) +\||(\d+(?:\.\d+){3}):) /;
const RUNTIME = /^\d{4}-\S+ std(?:err|out) ([FP]) ?|^\d{4}-\d\d-\d\dT\S+ /;
/** etcd up to 3.4, and zap's console format. */
const PLAIN_LEVEL =
  /(?:^|\d )([CEWNID]) \| (.*)|^(?:\d\S+)?\s*(info|warn|error|fatal|panic)\s+(?:[a-z-]+\s+)?\S+\.go:\d+\s+(.*)/;
const LEVELS: Readonly<Record<string, string>> = { C: "fatal", E: "error", W: "warn" };
const HOSTS_ETCD = /etcd|cairn|k3s|rke2|k0s|kube|microk8s|docker|podman|^(ba)?sh$|^[0-9a-f]{12}$/;
const OWN_NAME =
  /starting (?:an )?etcd server(?:(?!starting ).)*?"name": ?"([^"]+)"|\b(?:embed|etcdserver): name = ([\w.-]+)/;

/** `name` and `savedAt` are used if the log has no host name or no time. */
export function pastedLogs(text: string, name: string, savedAt: number): PastedLog[] {
  const lines = joined(text.split(/\r?\n|\r/)).map((line) => unwrap(line, savedAt));
  const logs = new Map<string, PastedLog>();
  let host = lines.find((line) => line.host !== undefined)?.host ?? name;
  let millis = lines.find((line) => line.millis !== undefined)?.millis ?? savedAt;
  for (const line of lines) {
    const isForeign = !HOSTS_ETCD.test(line.program ?? "etcd");
    if (line.text === "" || (isForeign && !ABOUT_ETCD.test(line.text))) continue;
    host = line.host ?? host;
    millis = line.millis ?? millis;
    const log = logs.get(host) ?? { name: host, lines: [], millis };
    logs.set(host, log);
    log.millis = millis;
    log.lines.push(`${new Date(millis).toISOString()} stderr F ${asJson(line.text)}`);
  }
  return [...logs.values()].map((log) => {
    const own = OWN_NAME.exec(log.lines.findLast((line) => OWN_NAME.test(line)) ?? "");
    return { ...log, name: own?.[1] ?? own?.[2] ?? log.name };
  });
}

export function isLogOfEtcd(text: string): boolean {
  return ABOUT_ETCD.test(text) && (DATE.test(text) || /\d\d:\d\d:\d\d|"level":/.test(text));
}

/** Joins records that a runtime has split, or a terminal has wrapped. */
function joined(raw: readonly string[]): string[] {
  const lines: string[] = [];
  let isPartial = false;
  for (const each of raw) {
    const line = stripVTControlCharacters(each.slice(0, LINE_CHARACTERS_MAX)).replace(/^(> )+|^```.*/, "");
    const last = lines.at(-1) ?? "";
    const isOpen = last.includes('{"level"') && !/[}>…]$|\.\.\.$/.test(last.trimEnd());
    const isRest =
      isOpen &&
      !/\{"level"|^panic: |^[IWEF]\d{4} |^time="|^Trace\[/.test(line) &&
      !JOURNAL.test(line) &&
      !RUNTIME.test(line);
    if ((isPartial || isRest) && last.length < LINE_CHARACTERS_MAX)
      lines[lines.length - 1] += line.replace(RUNTIME, "");
    else lines.push(line);
    isPartial = RUNTIME.exec(line)?.[1] === "P";
  }
  return lines;
}

function unwrap(raw: string, savedAt: number): Line {
  const line = envelope(raw.trim());
  const origin = ORIGIN.exec(line.text);
  const text = line.text.slice(origin?.[0].length);
  const journal = JOURNAL.exec(text);
  return {
    text: text.slice(journal?.[0].length).replace(RUNTIME, "").trim(),
    host: line.host ?? journal?.[1] ?? origin?.slice(1).find(Boolean),
    program: line.program ?? journal?.[2],
    millis: line.millis ?? timeOf(text, savedAt),
  };
}

/** Docker's json-file and `journalctl -o json`. */
function envelope(text: string): Line {
  if (!/^\{.*"(log|MESSAGE)" ?:/.test(text)) return { text };
  try {
    const fields = JSON.parse(text);
    return {
      text: String(fields.log ?? fields.MESSAGE ?? text),
      host: fields._HOSTNAME,
      program: fields.SYSLOG_IDENTIFIER,
      millis: fields.__REALTIME_TIMESTAMP / 1000 || Date.parse(fields.time) || undefined,
    };
  } catch {
    // The line was cut.
    return { text: text.replace(/^.*?"(log|MESSAGE)" ?: ?"/, "").replaceAll('\\"', '"') };
  }
}

/** The outermost time, which all lines of a log share. Later dates in a line may be those of a certificate. */
function timeOf(text: string, savedAt: number): number | undefined {
  const [, name = "", day, time] = /^(\S{1,9}) +(\d\d?) (\d\d:\d\d:\d\d)/.exec(text) ?? [];
  if (time !== undefined) {
    const month = MONTHS.indexOf(name.slice(0, 3).toLowerCase()) + 1 || Number.parseInt(name, 10) || 1;
    return Date.parse(`${new Date(savedAt).getUTCFullYear()}/${month}/${day} ${time} UTC`) || undefined;
  }
  const date = DATE.exec(text);
  if (date === null || !/^(raft|time="|\[)?$|"ts":"$/.test(text.slice(0, date.index))) return undefined;
  return Date.parse(`${date[1]}-${date[2]}-${date[3]}T${date[4]}${date[5] ?? "Z"}`) || undefined;
}

function asJson(text: string): string {
  const [, letter = "", old, level, message] = PLAIN_LEVEL.exec(text) ?? [];
  if (old !== undefined) return JSON.stringify({ level: LEVELS[letter] ?? "info", msg: old });
  if (message === undefined) return text;
  // The console format has its fields as JSON after the message.
  const at = message.indexOf('{"');
  const head = JSON.stringify({ level, msg: at < 0 ? message : message.slice(0, at).trim() });
  return at < 0 ? head : `${head.slice(0, -1)},${message.slice(at + 1).replaceAll('": ', '":')}`;
}
