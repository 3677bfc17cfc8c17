// Draws configuration files of etcd in the styles that people and their tools write, with their mistakes.
import type { SeededRandom } from "../../../src/sim/random.ts";

const PATHS = [
  "/var/lib/etcd",
  "/srv/etcd 2",
  "/srv/é😀",
  "/srv/a#b",
  "/srv/a:b",
  "/srv/it's",
  "C:\\etcd",
  "a b c",
  "/srv/[1]",
  "%H",
  "~/d",
];

export function yamlForm(random: SeededRandom): string {
  const pad = (): string => random.pick(["", " ", "  ", "  ", "    "]);
  const key = (name: string): string =>
    random.once(3)
      ? random.pick([
          name.toUpperCase(),
          name.replace(/\b./g, (one) => one.toUpperCase()),
          `"${name}"`,
          `'${name}'`,
          `${name} `,
        ])
      : name;
  const quoted = (text: string): string =>
    random.pick([
      () => JSON.stringify(text),
      () => `'${text.replaceAll("'", "''")}'`,
      () => JSON.stringify(text).replace(" ", `\n${pad()}`),
      () => `'${text.replaceAll("'", "''").replace(" ", ` \n\n${pad()}`)}'`,
      () => JSON.stringify(text).replace("/", `\\\n${pad()}/`),
      () => `"/a${random.pick(["\\t", "\\x41", "\\u00e9", "\\/", "\\ ", "\\'", "\\_", "\\q"])}"`,
    ])();
  const scalar = (text: string): string =>
    random.pick([
      () => text,
      () => text,
      () => quoted(text),
      () => quoted(text),
      () => `\n  ${text}`,
      () => text.replace(" ", "\n  "),
      () => `${random.pick(["|", "|-", ">", ">-", ">+", "|2-"])}\n  ${text.replace(" ", "\n  ")}`,
      () => `${random.pick(["!!str", "&a"])} ${text}`,
    ])();
  const list = (indent: string): string =>
    random.pick([
      () =>
        `[m1,${random.pick([" ", "", `\n${pad()}`, "\n\t", ` # one\n${pad()}`])}${quoted("m 2")}${random.pick(["", ",", `\n${pad()}`])}]`,
      () => ["", "m1", quoted("m 2")].join(`\n${indent}${random.pick(["", "  "])}- `),
      () => "[]",
    ])();
  const colon = (): string => random.pick([": ", ": ", ": ", ":   ", ":\t"]);
  const remark = (): string => (random.once(6) ? random.pick([" # a remark", "  ", "\t", "\t# it's"]) : "");
  const dataDirectory = (): string => key("data-dir") + colon() + scalar(random.pick(PATHS));
  const entry = (): string =>
    random.pick([
      dataDirectory,
      dataDirectory,
      () => key("snapshot-count") + colon() + random.pick(["10000", "10_000", "0x10", "1e3", ""]),
      () => key("pre-vote") + colon() + random.pick(["false", "no", "Off", "True"]),
      () => key("cipher-suites") + colon() + list(""),
      () => `peer-transport-security:\n  auto-tls: false\n  allowed-cn: ${list("  ")}`,
      () => `client-transport-security: {cert-file: a,\n${pad()}key-file: ${quoted("b c")}}`,
      () => `notes:\n  ${random.pick(["data-dir: /srv/nested", "- a: b\n    c: [d,\n  e]", "? a\n  : b"])}`,
      () =>
        `base: &b\n  data-dir: /srv/merged\n  snapshot-count: 7\n<<: ${random.pick(["*b", "[*b]", "{pre-vote: no}"])}`,
      () => random.pick(["", "# data-dir: /srv/old", "   # it's", "  ", "wal-dir:"]),
      () =>
        random.once(3)
          ? random.pick([
              "data-dir:/srv/tight",
              "\tname: a",
              "name: a: b",
              " name: a",
              "name: 'a",
              "name: [a",
              "---",
              "...",
            ])
          : "",
    ])() + remark();
  const lines = [dataDirectory(), ...Array.from({ length: random.below(5) }, entry)];
  const text = random.once(10)
    ? JSON.stringify(
        { "data-dir": random.pick(PATHS), "cipher-suites": ["a"], "Pre-Vote": false },
        undefined,
        random.pick([0, 2, "\t"]),
      )
    : random.pick(["", "", "", "---\n", "# etcd\n\n", "%YAML 1.1\n---\n"]) + lines.join("\n");
  const ended =
    text + random.pick(["\n", "\n", "\n", "", "\n---\n", "\n...\n", "\n---\ndata-dir: /srv/second\n"]);
  return (
    (random.once(10) ? "\ufeff" : "") +
    ended.replaceAll("\n", random.pick(["\n", "\n", "\n", "\n", "\r\n", "\r"]))
  );
}
