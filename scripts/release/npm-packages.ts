// Packs the two npm packages from the finished build: cairnd, and the client alone. They are packed from copies,
// because `npm pack` in the checkout would trigger a rebuild while other programs run from that checkout.
import { execFileSync } from "node:child_process";
import { cpSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { projectRoot } from "../../test/framework/paths.ts";
import { LICENSES_FILE } from "../build/licenses.ts";
import { type Artifact, npmComponents } from "./bill-of-materials.ts";
import { copyDocuments, dropMissingLinks } from "./documents.ts";

const manifest = JSON.parse(readFileSync(join(projectRoot, "package.json"), "utf8"));

const CLIENT_README = `# cairnd-client

The client for Cairn and for etcd 3.4 to 3.7. It has no server, no executables and no dependencies.

- [client.md](client.md) explains keys, watches, leases and locks.
- [from-etcd3.md](from-etcd3.md) shows how to port a program from the package \`etcd3\`.

It is licensed under [Apache-2.0](LICENSE). [NOTICE](NOTICE) and [lib/LICENSES](lib/LICENSES) have the credits.
`;

function pack(folder: string, contents: object, licensesFile: string, out: string): Artifact {
  writeFileSync(join(folder, "package.json"), `${JSON.stringify(contents, undefined, 2)}\n`);
  const args = ["pack", "--silent", "--pack-destination", out];
  const file = execFileSync("npm", args, { cwd: folder, encoding: "utf8" }).trim();
  return { file, contains: npmComponents(readFileSync(join(folder, licensesFile), "utf8")) };
}

export function packServer(folder: string, out: string): Artifact {
  copyDocuments(folder);
  for (const name of ["bin", "dist/bin", "dist/lib", LICENSES_FILE])
    cpSync(join(projectRoot, name), join(folder, name), {
      recursive: true,
      filter: (path) => !/\.(cache|part)$/.test(path),
    });
  // The installed package has no install scripts.
  const { scripts, devDependencies, ...shipped } = manifest;
  return pack(folder, shipped, LICENSES_FILE, out);
}

export function packClient(folder: string, out: string): Artifact {
  cpSync(join(projectRoot, "dist/client"), join(folder, "lib"), { recursive: true });
  for (const name of ["LICENSE", "NOTICE"]) cpSync(join(projectRoot, name), join(folder, name));
  const pages = ["client.md", "from-etcd3.md"];
  for (const name of pages) cpSync(join(projectRoot, "docs", name), join(folder, name));
  for (const name of pages) dropMissingLinks(join(folder, name));
  writeFileSync(join(folder, "README.md"), CLIENT_README);
  const { version, license, type, engines } = manifest;
  const contents = {
    name: "cairnd-client",
    version,
    description:
      "A client for etcd and Cairn: watches that resume, informers, and locks with fencing tokens.",
    ...{ license, type, engines },
    main: "./lib/client.cjs",
    types: "./lib/client.d.cts",
    exports: {
      ".": { import: "./lib/client.js", default: "./lib/client.cjs" },
      "./package.json": "./package.json",
    },
  };
  return pack(folder, contents, "lib/LICENSES", out);
}
