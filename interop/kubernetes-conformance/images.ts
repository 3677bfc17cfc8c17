// The images that the conformance tests run. They cannot be downloaded here, so they are assembled from Debian's
// packages and from programs of Kubernetes' Go module. They have the names of the originals, but other versions.
import { chmodSync, copyFileSync } from "node:fs";
import { join } from "node:path";
import type { Descriptor, Registry } from "../../test/framework/nodes/images.ts";
import { makeRunDir } from "../../test/framework/paths.ts";
import { realPeer } from "../../test/framework/peers/go-programs.ts";
import { buildClient } from "../../test/framework/process/client-program.ts";
import { mustRun } from "../../test/framework/process/command.ts";

const DEBIAN_LAYERS = ["busybox", "bash", "tools", "nginx", "httpd"] as const;
/** Each is a layer with one file in its root. */
const GO_PROGRAMS = ["agnhost", "nonewprivs", "sample-apiserver"] as const;
type Layer = (typeof DEBIAN_LAYERS | typeof GO_PROGRAMS)[number];

/** The layers above BusyBox, and the settings, by the last part of an image's name. */
const IMAGES: Readonly<Record<string, readonly [layers: readonly Layer[], settings: object]>> = {
  agnhost: [["tools", "agnhost"], { Entrypoint: ["/agnhost"], Cmd: ["pause"] }],
  busybox: [["bash"], { Cmd: ["sh"] }],
  httpd: [["httpd"], { Cmd: ["apache2", "-DFOREGROUND"] }],
  "jessie-dnsutils": [["tools"], { Cmd: ["bash"] }],
  nautilus: [["tools", "agnhost"], { Entrypoint: ["/agnhost"], Cmd: ["test-webserver"] }],
  nginx: [["nginx"], { Cmd: ["nginx"] }],
  nonewprivs: [["nonewprivs"], { Cmd: ["/nonewprivs"] }],
  "sample-apiserver": [["sample-apiserver"], { Entrypoint: ["/sample-apiserver"] }],
};
const REPOSITORY = "e2e-test-images/";
const PATH = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/** Builds what the images consist of, and returns the directory of Debian's layers. */
export async function buildWorkloads(): Promise<string> {
  for (const name of ["e2e.test", ...GO_PROGRAMS] as const) await realPeer(name);
  return buildClient({ folder: "workloads", build: "bash build.sh", run: [] });
}

/**
 * Adds the images under the tags that e2e.test asks for, and returns their full names. The sample API server's own
 * etcd becomes a copy of `storeImage`, which the registry must have.
 */
export async function addWorkloadImages(registry: Registry, storeImage: string): Promise<string[]> {
  const [built, dir] = [await buildWorkloads(), makeRunDir("layers")];
  const layers = new Map<Layer, Descriptor>();
  const tar = join(dir, "layer.tar");
  for (const name of DEBIAN_LAYERS) {
    copyFileSync(join(built, `${name}.tar`), tar);
    layers.set(name, await registry.addLayer(tar));
  }
  for (const name of GO_PROGRAMS) {
    copyFileSync(await realPeer(name), join(dir, name));
    // nonewprivs reports whether its set-user-ID bit has taken effect.
    chmodSync(join(dir, name), name === "nonewprivs" ? 0o4755 : 0o755);
    await mustRun(["tar", "-cf", tar, "-C", dir, name]);
    layers.set(name, await registry.addLayer(tar));
  }
  const added: string[] = [];
  for (const image of (await mustRun([await realPeer("e2e.test"), "--list-images"])).split("\n")) {
    const path = image.slice(image.indexOf("/") + 1);
    if (path.startsWith("etcd:")) await registry.addCopy(path, storeImage);
    const recipe = path.startsWith(REPOSITORY) && IMAGES[path.slice(REPOSITORY.length).split(":")[0]!];
    if (!recipe) continue;
    const files = (["busybox", ...recipe[0]] as const).map((name) => layers.get(name)!);
    // The label gives two tags of one name different ids, as tests of an update expect.
    const settings = { Env: [PATH], Labels: { name: image }, ...recipe[1] };
    await registry.addImage(path, files, settings);
    added.push(image);
  }
  return added;
}
