// Draws kubeconfigs as people and tools write them: several files, every kind of login, YAML and JSON in several styles
// and encodings, and some with a mistake.
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join, relative } from "node:path";
import { stringify } from "yaml";
import type { SeededRandom } from "../../../src/sim/random.ts";
import type { Certificates } from "../../../test/framework/certificates.ts";

export type Servers = { readonly secure: number; readonly plain: number; readonly tls: Certificates };
type Fields = Record<string, unknown>;

const PLUGIN_API = "client.authentication.k8s.io/";
/** The token shows what the plugin was given. */
const PLUGIN = `#!/bin/sh
case "$KUBERNETES_EXEC_INFO" in *certificate-authority-data*) ca=ca ;; esac
case "$KUBERNETES_EXEC_INFO" in *audience*) config=config ;; esac
printf '{"apiVersion":"%s","kind":"ExecCredential","status":{"token":"%s"}}' "$1" "plugin.$2.$WORD.$ca.$config"
`;

export function webToken(expirySeconds: number): string {
  return [{ alg: "none" }, { exp: expirySeconds }, {}]
    .map((part) => Buffer.from(JSON.stringify(part)).toString("base64url"))
    .join(".");
}

export class KubeconfigForms {
  readonly #random: SeededRandom;
  readonly #servers: Servers;

  constructor(random: SeededRandom, servers: Servers) {
    this.#random = random;
    this.#servers = servers;
  }

  /** Writes the files of one form below `directory`, and returns their paths in the order of KUBECONFIG. */
  write(directory: string): string[] {
    const names = this.#random.pick([
      ["config"],
      ["config"],
      ["a", "b"],
      ["one/config", "two/config", "one/more"],
    ]);
    const files = names.map((name) => ({
      path: join(directory, name),
      lists: { clusters: [] as Fields[], users: [] as Fields[], contexts: [] as Fields[] },
    }));
    for (const { path } of files) mkdirSync(dirname(path), { recursive: true });
    const name = this.#random.pick([
      "prod",
      "admin@kubernetes",
      "arn:aws:eks:eu-west-3:1:cluster/shop",
      "123",
      "no",
      "größe",
    ]);
    const entries = {
      cluster: (folder: string) => this.#cluster(folder),
      user: (folder: string) => this.#user(folder),
      context: () => ({ cluster: name, user: this.#chance(0.03) ? "absent" : name, namespace: "shop" }),
    };
    for (const [kind, make] of Object.entries(entries)) {
      const first = this.#random.pick(files);
      // An entry of the same name in another file counts only if that file comes first.
      for (const { path, lists } of files.filter((file) => file === first || this.#chance(0.3)))
        lists[`${kind}s` as "users"].push(
          { name: "other", [kind]: {} },
          { name, [kind]: make(dirname(path)) },
        );
    }
    const current = this.#random.pick(files);
    for (const file of files) {
      const header = this.#chance(0.8) ? { apiVersion: "v1", kind: "Config", preferences: {} } : {};
      const config = { ...header, ...file.lists, "current-context": file === current ? name : "" };
      if (this.#chance(0.08)) this.#spoil(config);
      writeFileSync(file.path, this.#encoded(this.#text(config)));
    }
    return [...(this.#chance(0.1) ? [join(directory, "absent")] : []), ...files.map(({ path }) => path)];
  }

  #cluster(folder: string): Fields {
    const { secure, plain, tls } = this.#servers;
    const server = this.#chance(0.85)
      ? `${this.#random.pick(["https", "https", "HTTPS"])}://127.0.0.1:${secure}${this.#random.pick(["", "", "/", "/k8s/clusters/c-1", "/k8s/clusters/c-1/", "/proxy/?a=b"])}`
      : `${this.#random.pick(["http://", ""])}127.0.0.1:${plain}`;
    const extensions = [{ name: `${PLUGIN_API}exec`, extension: { audience: "a" } }];
    return {
      server,
      ...(this.#chance(0.2)
        ? { "insecure-skip-tls-verify": true }
        : this.#material(folder, "certificate-authority", tls.ca)),
      ...(this.#chance(0.2) && { "tls-server-name": "localhost" }),
      ...(this.#chance(0.2) && { extensions, "disable-compression": true }),
    };
  }

  #user(folder: string): Fields {
    const { tls } = this.#servers;
    const word = (): string => `w${this.#random.below(1000)}`;
    const oidc = (expirySeconds: number): Fields => {
      const issuer = {
        "idp-issuer-url": `https://127.0.0.1:${this.#servers.secure}/issuer`,
        "idp-certificate-authority": tls.ca,
      };
      const config = {
        ...issuer,
        "client-id": "c",
        "id-token": webToken(expirySeconds),
        "refresh-token": word(),
      };
      return { "auth-provider": { name: "oidc", config } };
    };
    const logins: (() => Fields)[] = [
      () => ({ token: this.#random.pick([word(), "0123", "true", "1e3"]) }),
      () => ({ tokenFile: this.#file(folder, word(), `${word()}${this.#random.pick(["", "\n", "\r\n"])}`) }),
      () => ({ username: word(), password: this.#random.pick([word(), "pä:ss #1"]) }),
      () => ({
        ...this.#material(folder, "client-certificate", tls.clientCert),
        ...this.#material(folder, "client-key", tls.clientKey),
      }),
      () => oidc(this.#chance(0.8) ? 2 ** 33 : 1),
      () => {
        const apiVersion = PLUGIN_API + this.#random.pick(["v1", "v1beta1"]);
        const command = this.#file(folder, "plugin", PLUGIN);
        const env = this.#chance(0.5) ? [{ name: "WORD", value: word() }] : null;
        const mode = {
          interactiveMode: this.#random.pick(["Never", "IfAvailable"]),
          provideClusterInfo: this.#chance(0.5),
        };
        return { exec: { apiVersion, command, args: [apiVersion, word()], env, ...mode } };
      },
    ];
    const as = this.#random.pick([
      {},
      { "as-groups": ["a", "b"] },
      { "as-uid": "7", "as-user-extra": { "acme.com/team": ["x"] } },
    ]);
    return {
      ...this.#random.pick(logins)(),
      ...(this.#chance(0.25) && this.#random.pick(logins)()),
      ...(this.#chance(0.2) && { as: this.#random.pick(["admin", "jörg"]), ...as }),
    };
  }

  #material(folder: string, name: string, source: string): Fields {
    const content = readFileSync(source);
    if (this.#chance(0.5)) return { [name]: this.#file(folder, name, content) };
    const data = content.toString("base64");
    return { [`${name}-data`]: this.#chance(0.2) ? data.replace(/.{76}/g, "$&\n") : data };
  }

  /** Returns an absolute path, or one that is relative to the folder. */
  #file(folder: string, name: string, content: string | Buffer): string {
    const path = join(folder, "files", name);
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, content, { mode: 0o700 });
    return this.#random.pick([path, relative(folder, path), `./${relative(folder, path)}`]);
  }

  #spoil(config: { users: Fields[]; clusters: Fields[] }): void {
    const user = (config.users.at(-1)?.["user"] ?? {}) as Fields;
    const cluster = (config.clusters.at(-1)?.["cluster"] ?? {}) as Fields;
    const mistakes: [Fields, Fields][] = [
      [user, { Token: "wrong-case" }],
      [user, { "token-file": "unknown" }],
      [user, { token: 123 }],
      [user, { tokenFile: "absent" }],
      [user, { "as-groups": ["without-a-user"] }],
      [user, { exec: { command: "true", apiVersion: `${PLUGIN_API}v1` } }],
      [cluster, { "insecure-skip-tls-verify": "true" }],
      [cluster, { "insecure-skip-tls-verify": true }],
      [cluster, { "certificate-authority-data": "not base64" }],
      [cluster, { "certificate-authority": "absent" }],
      [config, { users: [...config.users, ...config.users] }],
      [config, { kind: "Pod" }],
    ];
    Object.assign(...this.#random.pick(mistakes));
  }

  #text(config: Fields): string {
    if (this.#chance(0.2)) return JSON.stringify(config, null, this.#random.pick([0, 2, "\t"]));
    const text = stringify(config, {
      version: "1.1",
      indent: this.#random.pick([2, 4]),
      indentSeq: this.#chance(0.5),
      collectionStyle: this.#random.pick(["any", "any", "flow"] as const),
      defaultStringType: this.#random.pick(["PLAIN", "PLAIN", "QUOTE_DOUBLE", "QUOTE_SINGLE"] as const),
      defaultKeyType: "PLAIN",
      lineWidth: this.#random.pick([0, 60]),
    });
    return `${this.#random.pick(["", "---\n", "# written by hand\n"])}${text}${this.#random.pick(["", "", "---\n", "---\nkind: Other\n"])}`;
  }

  #encoded(given: string): Buffer {
    const text = this.#chance(0.25) ? given.replaceAll("\n", "\r\n") : given;
    const wide = (): Buffer => Buffer.from(`\ufeff${text}`, "utf16le");
    if (this.#chance(0.75)) return Buffer.from(text);
    return this.#random.pick([Buffer.from(`\ufeff${text}`), wide(), wide().swap16()]);
  }

  #chance(share: number): boolean {
    return this.#random.fraction() < share;
  }
}
