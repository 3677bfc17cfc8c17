// Whether this version of Node can set SO_REUSEPORT (the option `reusePort` of listen). Older versions ignore the
// option, so a second process would fail to bind.
import { parseVersion } from "../../core/cluster/versions.ts";

/** `version` is Node's, without a leading "v". */
export function canReusePort(version: string = process.versions.node): boolean {
  const { major = 0, minor = 0 } = parseVersion(version) ?? {};
  return major > 23 || (major === 23 && minor >= 1) || (major === 22 && minor >= 12);
}
