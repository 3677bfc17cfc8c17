// Folds the managed fields of a Kubernetes object, which are often longer than all the rest.
import type { Value } from "./api.ts";

/** Without its last line break. Undefined unless the value is a Kubernetes object that can be shown. */
export function yamlOf({ format, text, yaml }: Value): string | undefined {
  return (format === "protobuf" ? text : yaml)?.replace(/\n$/, "");
}

/** `managed` has the lines that were taken out. Only those of the object's own metadata are: not a template's. */
export function foldManagedFields(yaml: string): { folded: string; managed: string } {
  const lines = yaml.split("\n");
  const endOf = (start: number, belongs: RegExp): number => {
    const end = lines.findIndex((line, at) => at > start && line !== "" && !belongs.test(line));
    return end < 0 ? lines.length : end;
  };
  const metadata = lines.indexOf("metadata:");
  const start = lines.indexOf("  managedFields:", metadata);
  if (metadata < 0 || start < 0 || start > endOf(metadata, /^ /)) return { folded: yaml, managed: "" };
  const managed = lines.splice(start, endOf(start, /^ {2}[ -] /) - start, "  managedFields: # folded");
  return { folded: lines.join("\n"), managed: managed.join("\n") };
}
