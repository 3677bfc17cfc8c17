// Goal: the doctor looks at the cluster that was meant: a named etcd without the API server of some kubeconfig,
// a laptop's kubeconfig without etcd, and AWS for clusters of EKS. Method: kubeconfig files, and a local port
// that is open or closed.
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { join } from "node:path";
import { test } from "node:test";
import { listenOnLoopback } from "../../../node/testing/listen.ts";
import { temporaryDirectory } from "../../../node/testing/temporary-directory.ts";
import { asking } from "../testing/defaults.ts";
import { contextsFor, eksTarget, type Scope, scopeOf } from "./kubernetes-target.ts";
import { type Found, findTarget } from "./target.ts";

const CLOSED = "127.0.0.1:1";
const NOT_NAMED = { kubeconfig: "", context: "" };
const dir = temporaryDirectory();

/** Eight clusters elsewhere, and two of EKS with the same name in two regions. */
const REGIONS = ["eu-central-1", "us-east-1"];
const others = Array.from({ length: 8 }, (_, at) => `other${at}`);
const user = (region: string): object => ({
  exec: {
    apiVersion: "client.authentication.k8s.io/v1beta1",
    command: "aws",
    args: ["--region", region, "eks", "get-token", "--cluster-name", "shop"],
  },
});
const CONFIG = {
  "current-context": "other0",
  contexts: [...others, ...REGIONS].map((name) => ({ name, context: { cluster: name, user: name } })),
  clusters: [
    ...others.map((name) => ({ name, cluster: { server: `https://${name}.example` } })),
    ...REGIONS.map((name) => ({ name, cluster: { server: `https://A1.gr7.${name}.eks.amazonaws.com` } })),
  ],
  users: REGIONS.map((name) => ({ name, user: user(name) })),
};

function environment(changes: object = {}): Readonly<Record<string, string>> {
  const path = join(dir, "config");
  writeFileSync(path, JSON.stringify({ ...CONFIG, ...changes }));
  return { KUBECONFIG: path };
}

function found(by: Found["by"], endpoint = CLOSED): Found {
  return { ...findTarget(asking([endpoint])), by };
}

const isEks = (scope: Scope): boolean => scope.eks !== undefined;

test("only etcd is examined if it is named, unless a kubeconfig is named too", async () => {
  assert.deepEqual(await scopeOf(found("named"), NOT_NAMED, environment()), { etcd: true });
  const both = await scopeOf(found("named"), { ...NOT_NAMED, context: "other3" }, environment());
  assert.deepEqual([both.etcd, both.kubernetes?.context], [true, "other3"]);
});

test("a laptop's kubeconfig is used where no etcd listens", async () => {
  const laptop = await scopeOf(found("guess"), NOT_NAMED, environment());
  assert.deepEqual([laptop.etcd, laptop.kubernetes?.foundBy, isEks(laptop)], [false, "KUBECONFIG", false]);
  const server = createServer((socket) => socket.destroy());
  const open = `127.0.0.1:${await listenOnLoopback(server)}`;
  assert.deepEqual(await scopeOf(found("guess", open), NOT_NAMED, environment()), { etcd: true });
  server.close();
  const named = { ...NOT_NAMED, context: "other1" };
  assert.equal((await scopeOf(found("guess", open), named, environment())).etcd, false);
});

test("without a kubeconfig, only etcd is left to look at", async () => {
  assert.deepEqual(await scopeOf(found("guess"), NOT_NAMED, { HOME: "/nowhere" }), { etcd: true });
});

test("a kubeconfig that leads to EKS names cluster and region, and a broken one causes no error", async () => {
  const eks = await scopeOf(found("guess"), NOT_NAMED, environment({ "current-context": "us-east-1" }));
  assert.deepEqual([eks.eks?.name, eks.eks?.region], ["shop", "us-east-1"]);
  const broken = await scopeOf(found("guess"), NOT_NAMED, environment({ "current-context": "gone" }));
  assert.deepEqual([broken.etcd, isEks(broken), broken.kubernetes?.foundBy], [false, false, "KUBECONFIG"]);
});

test("--eks finds the context of its cluster among ten: by the endpoint, or by the name if AWS does not respond", async () => {
  const contexts = await contextsFor(NOT_NAMED, environment());
  const target = (name: string, region: string, endpoint?: string) =>
    eksTarget({ name, region, profile: "" }, NOT_NAMED, contexts, endpoint ? { endpoint } : undefined);
  const context = (...given: Parameters<typeof target>) => target(...given).kubeconfig?.context;
  assert.equal(context("shop", "us-east-1"), "us-east-1");
  assert.equal(context("shop", ""), "eu-central-1");
  assert.equal(context("shop", "eu-west-3"), undefined);
  assert.equal(context("shop", "", "https://A1.gr7.us-east-1.eks.amazonaws.com"), "us-east-1");
  assert.equal(context("shop", "us-east-1", "https://B2.gr7.us-east-1.eks.amazonaws.com"), undefined);
  assert.match(
    target("new", "eu-west-3").gaps![0]!.advice,
    /aws eks update-kubeconfig --name new --region eu-west-3$/,
  );
});
