// Asks Cairn's own parser whether it would start with a member's settings. etcd 3.5 has flags that later versions have
// removed, such as --enable-v2, and Cairn would reject them only after the member has been stopped.
import { parseBool } from "../../base/go/values.ts";
import { proxyFor } from "../../client/transport/proxy.ts";
import { asksForFips } from "../../config/environment.ts";
import { parseConfig } from "../../config/parse.ts";
import { decodeYaml } from "../../node/decode-text.ts";
import { readRegularFile } from "../../node/read-text.ts";
import { Refusal } from "../host/procedure/plan.ts";
import type { Flags, MemberFlags, MemberSettings } from "../host/settings/member-settings.ts";

export function checkSettingsForCairn({
  launch,
  hostPath,
  kind,
  file,
  source,
  flags,
  nextFlags = flags,
}: Pick<MemberSettings, "flags" | "nextFlags" | "launch" | "hostPath" | "kind" | "file" | "source">):
  | Refusal
  | undefined {
  // The operator starts any other member, and may do so with other flags.
  if (launch === undefined || (kind !== "unit" && kind !== "static-pod")) return undefined;
  const { args, variables } = launch();
  const outcome = parseConfig({
    args: ["etcd", ...args],
    environment: variables,
    readFile: (path) => decodeYaml(readRegularFile(hostPath(path)).bytes),
    defaultHost: () => ({ problem: "it is not needed for this check" }),
  });
  const files = [...new Set([file?.path ?? source, source])].join(" or ");
  // Cairn would ignore the variable. But clients of the v2 API would lose this server, and could still write through the others.
  if (parseBool(nextFlags["enable-v2"] ?? ""))
    return new Refusal(
      `Cairn does not serve the v2 API. If no client needs it, remove --enable-v2 from ${files}`,
    );
  if (outcome.kind === "config") return checkGoVariables(variables, nextFlags, files);
  const last = outcome.kind === "failed" ? outcome.logged.lines.at(-1) : undefined;
  const problem =
    outcome.kind === "printed" ? outcome.stderr.split("\n")[0] : (last?.fields?.["error"] ?? last?.message);
  return new Refusal(
    `Cairn would not start with this member's settings (${problem}). Correct ${files} first`,
  );
}

/** Cairn would start with these variables, but without what they give to etcd. */
function checkGoVariables(variables: Flags, flags: MemberFlags, files: string): Refusal | undefined {
  if (asksForFips(variables))
    return new Refusal(
      `Cairn has no FIPS mode. If you do not need it, remove fips140 from GODEBUG in ${files}`,
    );
  const proxied = (flags["initial-cluster"] ?? "").split(",").flatMap((entry) => {
    const [name, url = ""] = entry.split("=");
    return name !== flags["name"] && URL.canParse(url) ? proxiedHost(new URL(url), variables) : [];
  });
  if (proxied.length === 0) return undefined;
  return new Refusal(
    `etcd reaches its peers through a proxy, and Cairn connects directly. If the network allows that, add ${proxied.join(",")} to NO_PROXY in ${files}`,
  );
}

function proxiedHost({ protocol, hostname, port }: URL, variables: Flags): string[] {
  const name = `${protocol.slice(0, -1)}_proxy`;
  const host = hostname.replace(/[[\]]/g, "");
  // proxyFor reads only the variables for HTTPS.
  const env = { ...variables, HTTPS_PROXY: variables[name.toUpperCase()], https_proxy: variables[name] };
  return proxyFor({ host, port: Number(port) }, env) === "" ? [] : [host];
}
