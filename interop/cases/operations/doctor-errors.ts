// Provokes errors in the real kubectl and etcdctl, so that a new wording cannot leave the doctor's error table behind.
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { lookUpError } from "../../../src/tools/doctor/rules/errors/table.ts";
import { type Case, equal, type Suite, withServer } from "../../../test/framework/case.ts";
import { kubectl, peer } from "../../../test/framework/peers/go-programs.ts";
import { runCommand } from "../../../test/framework/process/command.ts";
import { realEtcd, type Server } from "../../../test/framework/server.ts";

/** The expected meaning, a command line whose words have no spaces, and its environment. */
type Trial = readonly [RegExp, string, Record<string, string>?];

function kubeconfigs(server: string): Record<string, unknown> {
  const config = (user: object): object => ({
    "current-context": "a",
    contexts: [{ name: "a", context: { cluster: "a", user: "a" } }],
    clusters: [{ name: "a", cluster: { server } }],
    users: [{ name: "a", user }],
  });
  const plugin = (command: string, version = "v1beta1"): object =>
    config({
      exec: { command, apiVersion: `client.authentication.k8s.io/${version}`, interactiveMode: "Never" },
    });
  return {
    config: config({ token: "a" }),
    broken: [1],
    anonymous: config({}),
    absent: plugin("no-such-plugin"),
    failing: plugin("false"),
    old: plugin("true", "v1alpha1"),
    gcp: config({ "auth-provider": { name: "gcp" } }),
  };
}

/** etcd serves as kubectl's TLS server. `web` is a web server, and a proxy that refuses everything. */
function trials(etcd: Server, web: string): Trial[] {
  const get = "kubectl get nodes";
  const trusting = `${get} --certificate-authority=tls/ca.crt`;
  const ctl = `etcdctl --endpoints=${etcd.clientUrl}`;
  const admin = `${ctl} --cacert=tls/ca.crt --cert=tls/client.crt --key=tls/client.key`;
  return [
    [/command line/, `${get} --al`],
    [/no manifest/, "kubectl apply -f none.yaml"],
    [/does not exist/, `${get} --kubeconfig=none`],
    [/cannot be parsed/, `${get} --kubeconfig=broken`],
    [/no credentials/, `${get} --kubeconfig=anonymous`],
    [/not installed/, `${get} --kubeconfig=absent`],
    [/fails to return/, `${get} --kubeconfig=failing`],
    [/API versions/, `${get} --kubeconfig=old`],
    [/auth-provider/, `${get} --kubeconfig=gcp`],
    [/selected context/, `${get} --context=none`],
    [/cannot be read/, `${get} --certificate-authority=none`],
    [/not a PEM/, `${get} --certificate-authority=config`],
    [/not a pair/, `${trusting} --client-certificate=tls/client.crt --client-key=tls/server.key`],
    [/contradict/, `${trusting} --insecure-skip-tls-verify`],
    [/does not trust/, get],
    [/include the name/, `${trusting} --tls-server-name=other`],
    [/nothing listens/, `${get} --server=https://127.0.0.1:1`],
    [/cannot be resolved/, `${get} --server=https://a..invalid`],
    [/does not use TLS/, `${get} --server=https://${web}`],
    [/web server/, `${get} --server=http://${web}/404`],
    [/web server/, `${get} --server=http://${web}/200`],
    [/load balancer/, `${get} --server=http://${web}/502`],
    [/client's proxy/, `${get} --server=https://a.invalid`, { HTTPS_PROXY: "127.0.0.1:1" }],
    [/client's proxy/, `${get} --server=https://a.invalid`, { HTTPS_PROXY: web }],
    [/environment variable/, `${ctl} get a`, { ETCDCTL_ENDPOINTS: "a" }],
    [/command line/, `${admin} get`],
    [/cannot be opened/, `${ctl} --cacert=none get a`],
    [/and its key/, `${ctl} --cert=tls/client.crt get a`],
    [/CA of etcd/, `${ctl} get a`],
    // In TLS 1.3, the client's first write races with the server's alert.
    [/client('s)? certificate/, `${ctl} --cacert=tls/ca.crt get a`],
    [/wrong scheme/, `etcdctl --endpoints=${etcd.clientUrl.replace("https", "http")} get a`],
    [/port does not/, `etcdctl --endpoints=https://${web} get a`],
    [/no connection/, "etcdctl --endpoints=127.0.0.1:1 endpoint health"],
    [/requested revision/, `${admin} get a --rev=99`],
    [/users, roles/, `${admin} user get none`],
  ];
}

async function provoke(etcd: Server, cwd: string): Promise<void> {
  const programs: Record<string, string> = { kubectl: await kubectl(), etcdctl: await peer("etcdctl") };
  for (const [name, content] of Object.entries(kubeconfigs(etcd.clientUrl)))
    writeFileSync(join(cwd, name), JSON.stringify(content));
  const web = createServer(({ url }, response) => {
    response.writeHead(Number(url!.split("/")[1]), { "content-type": "text/html" });
    response.end(`<html><title>${response.statusCode} ${response.statusMessage}</title></html>`);
  }).on("connect", (_, socket) =>
    socket.on("error", () => socket.destroy()).end("HTTP/1.1 403 Forbidden\r\n\r\n"),
  );
  await once(web.listen(0, "127.0.0.1"), "listening");
  const waiting = trials(etcd, `127.0.0.1:${(web.address() as AddressInfo).port}`).values();
  const wrong: string[] = [];
  const work = async (): Promise<void> => {
    for (const [expected, line, variables] of waiting) {
      const [program, ...args] = line.split(" ");
      const env = { HOME: cwd, KUBECONFIG: "config", HTTPS_PROXY: "", https_proxy: "", ...variables };
      const { stderr } = await runCommand([programs[program!]!, ...args], { cwd, env });
      const meaning = lookUpError(stderr)?.row.meaning ?? "no row";
      if (!expected.test(meaning)) wrong.push(`${line}: ${meaning}: ${stderr.slice(-700)}`);
    }
  };
  // etcdctl waits five seconds for each connection that fails.
  await Promise.all([work(), work(), work()]).finally(() => web.close());
  equal(wrong, [], "errors that select another row");
}

export const suite: Suite = { schedule: "weekly/doctor", covers: ["src/tools/doctor/"] };
export const cases: readonly Case[] = [
  {
    name: "doctor: the errors of the real kubectl and etcdctl select their rows",
    longOnly: true,
    limitMs: 120_000,
    run: async () => withServer(await realEtcd(), { tls: true }, provoke),
  },
];
