// The images that a rig's registry serves. Kubernetes' own images cannot be downloaded here, so they are assembled
// from its programs. Cairn's image is never assembled: it is the one of the release.
import { createHash } from "node:crypto";
import * as fs from "node:fs";
import { basename, dirname, join } from "node:path";
import { mustRun, runCommand } from "../process/command.ts";
import { ARCHITECTURE } from "../process/release.ts";

const OCI = "application/vnd.oci.image";
export const MANIFEST_TYPE = `${OCI}.manifest.v1+json`;

export type Descriptor = { readonly mediaType: string; readonly digest: string; readonly size: number };

/** Images are named without the registry's host, as in `cairn/etcd:TAG`. */
export class Registry {
  readonly #dir: string;

  constructor(rigDir: string) {
    this.#dir = join(rigDir, "registry");
  }

  pathOf(digest: string): string {
    return join(this.#dir, "blobs/sha256", basename(digest.replace("sha256:", "")));
  }

  digestOf(image: string): string | undefined {
    const file = this.#tagFile(image);
    return fs.existsSync(file) ? fs.readFileSync(file, "utf8") : undefined;
  }

  /** Adds the only image of an OCI archive. */
  async addArchive(image: string, archive: string): Promise<void> {
    fs.mkdirSync(this.#dir, { recursive: true });
    await mustRun(["tar", "-xf", archive, "-C", this.#dir]);
    const index = JSON.parse(fs.readFileSync(join(this.#dir, "index.json"), "utf8"));
    this.#tag(image, (index as { manifests: Descriptor[] }).manifests[0]!.digest);
  }

  /** Adds an image with these programs, by name, and their libraries. The first program is the entry point. */
  async addPrograms(image: string, programs: Readonly<Record<string, string>>): Promise<void> {
    fs.mkdirSync(dirname(this.pathOf("any")), { recursive: true });
    const root = fs.mkdtempSync(join(this.#dir, "layer-"));
    fs.mkdirSync(join(root, "usr/local/bin"), { recursive: true });
    fs.chmodSync(root, 0o755);
    for (const [name, path] of Object.entries(programs))
      fs.symlinkSync(path, join(root, "usr/local/bin", name));
    // conda-forge's servers have no libraries and still need the loader, which /bin/true brings along.
    const { stdout } = await runCommand(["ldd", "/bin/true", ...Object.values(programs)]);
    const libraries = new Set(stdout.split(/\s/).filter((word) => /^\/(usr\/)?lib.*[^:]$/.test(word)));
    await mustRun(["tar", "-chf", `${root}.tar`, "--mode=a+rX", "-C", root, "usr", ...libraries]);
    const settings = { Env: ["PATH=/usr/local/bin"], Entrypoint: Object.keys(programs).slice(0, 1) };
    await this.addImage(image, [await this.addLayer(`${root}.tar`)], settings);
  }

  /** Moves a tar file into the registry. */
  addLayer(file: string): Promise<Descriptor> {
    return this.#addBlob(`${OCI}.layer.v1.tar`, file);
  }

  /** `settings` is the field `config` of an OCI image configuration. */
  async addImage(image: string, layers: readonly Descriptor[], settings: object): Promise<void> {
    const config = await this.#addJson(`${OCI}.config.v1+json`, {
      architecture: ARCHITECTURE,
      os: "linux",
      config: settings,
      rootfs: { type: "layers", diff_ids: layers.map(({ digest }) => digest) },
    });
    const manifest = { schemaVersion: 2, mediaType: MANIFEST_TYPE, config, layers };
    this.#tag(image, (await this.#addJson(MANIFEST_TYPE, manifest)).digest);
  }

  /** Adds an image with the files of `source`. A label gives it another id, so that containerd tells them apart. */
  async addCopy(image: string, source: string): Promise<void> {
    const read = (digest: string) => JSON.parse(fs.readFileSync(this.pathOf(digest), "utf8"));
    const manifest = read(this.digestOf(source)!);
    const settings = read(manifest.config.digest);
    settings.config.Labels = { name: image };
    const config = await this.#addJson(manifest.config.mediaType, settings);
    this.#tag(image, (await this.#addJson(MANIFEST_TYPE, { ...manifest, config })).digest);
  }

  #tag(image: string, digest: string): void {
    fs.mkdirSync(dirname(this.#tagFile(image)), { recursive: true });
    fs.writeFileSync(this.#tagFile(image), digest);
  }

  #tagFile(image: string): string {
    return join(this.#dir, "tags", encodeURIComponent(image));
  }

  #addJson(mediaType: string, value: object): Promise<Descriptor> {
    const file = join(this.#dir, "part.json");
    fs.writeFileSync(file, JSON.stringify(value));
    return this.#addBlob(mediaType, file);
  }

  async #addBlob(mediaType: string, file: string): Promise<Descriptor> {
    const hash = createHash("sha256");
    for await (const chunk of fs.createReadStream(file, { highWaterMark: 1 << 20 })) hash.update(chunk);
    const digest = `sha256:${hash.digest("hex")}`;
    fs.renameSync(file, this.pathOf(digest));
    return { mediaType, digest, size: fs.statSync(this.pathOf(digest)).size };
  }
}
