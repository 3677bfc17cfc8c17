// The paths of etcd's JSON gateway and their methods.
import { RPCS } from "../../wire/rpcs.ts";

/** By path of the gateway: the path of the gRPC method. */
export const gatewayRoutes: ReadonlyMap<string, string> = new Map(
  Object.entries(RPCS).flatMap(([method, { gateway = [] }]) =>
    gateway.map((path) => [path, method] as const),
  ),
);
