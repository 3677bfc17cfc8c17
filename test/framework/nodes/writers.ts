// Clients on cp1 that write through the API server of every running node, and record what was acknowledged.
import { equal, say } from "../case.ts";
import { LOCAL_KUBECTL } from "./kubeadm.ts";
import { API_PORT } from "./layout.ts";
import type { Nodes } from "./nodes.ts";

/** Each API server is asked to create an object every second. A line of /shared/written is a time and a name. */
export async function startWriters(nodes: Nodes, names = nodes.running): Promise<void> {
  const script = `for part in certificate key; do grep client-$part-data /etc/kubernetes/admin.conf | awk '{print $2}' | base64 -d; done > /root/$1.pem
    for ((n = 0; ; n++)); do
      curl -fsk -m 5 -o /dev/null --cert /root/$1.pem -H content-type:application/json -d '{"metadata":{"name":"'$1-$n'"}}' \\
        https://$2:${API_PORT}/api/v1/namespaces/default/configmaps && echo $EPOCHREALTIME $1-$n >> /shared/written
      sleep 1
    done`;
  await nodes.write("cp1", "/root/writer.sh", script);
  for (const node of names)
    await nodes.on(
      "cp1",
      `setsid --fork bash /root/writer.sh ${node} ${nodes.address(node)} &> /dev/null < /dev/null`,
    );
}

/** Waits for a new write through every API server, and returns all acknowledged writes. */
export async function written(nodes: Nodes): Promise<{ time: number; name: string }[]> {
  const before = await nodes.until("cp1", "wc -l < /shared/written");
  for (const node of nodes.running)
    await nodes.until("cp1", `tail -n +${Number(before) + 1} /shared/written | grep -c ${node}`);
  return (await nodes.on("cp1", "cat /shared/written"))
    .split("\n")
    .map((line) => ({ time: Number(line.split(" ")[0]), name: line.split(" ")[1]! }));
}

/** The longest time without a write, of those that ended after `since`. */
export function longestGap(writes: readonly { time: number }[], since: number): string {
  const gaps = writes.slice(1).map(({ time }, at) => (time > since ? time - writes[at]!.time : 0));
  return `${Math.max(...gaps).toFixed(1)} s`;
}

export async function requireAllWrites(nodes: Nodes): Promise<void> {
  const writes = await written(nodes);
  for (const node of nodes.running) {
    const names = new Set((await nodes.until(node, `${LOCAL_KUBECTL} get configmaps -o name`)).split("\n"));
    equal(
      writes.filter(({ name }) => !names.has(`configmap/${name}`)),
      [],
      `acknowledged writes that ${node} lacks`,
    );
  }
  say(`all ${writes.length} acknowledged writes are there`);
}
