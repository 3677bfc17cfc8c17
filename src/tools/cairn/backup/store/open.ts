// Chooses the store that --store names.
import { DirectoryStore } from "./directory.ts";
import { type Store, StoreError } from "./store.ts";

export type S3Flags = { readonly endpoint: string; readonly region: string; readonly caFile: string };

export async function openStore(url: string, _s3: S3Flags): Promise<Store> {
  if (url === "" || /^\w+:\/\//.test(url))
    throw new StoreError("failed", "--store is a directory, or s3://BUCKET/PREFIX");
  return new DirectoryStore(url);
}
