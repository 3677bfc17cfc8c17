// Serves a folder of static files on a free port. It must listen only on the loopback address.
import { context } from "esbuild";

export async function serveFolder(folder: string): Promise<{ url: string; close(): Promise<void> }> {
  const server = await context({ logLevel: "silent" });
  const { port } = await server.serve({ servedir: folder, host: "127.0.0.1", port: 0 });
  return { url: `http://127.0.0.1:${port}/`, close: () => server.dispose() };
}
