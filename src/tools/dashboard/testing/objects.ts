// Kubernetes objects in the protobuf format in which the API server stores them.

function field(number: number, ...parts: (string | Buffer)[]): Buffer {
  const body = Buffer.concat(parts.map((part) => Buffer.from(part)));
  const length = body.length < 128 ? [body.length] : [body.length | 0x80, body.length >> 7];
  return Buffer.concat([Buffer.of((number << 3) | 2, ...length), body]);
}

export function storedObject(kind: string, name: string, content: string): Buffer {
  const label = (key: string, value: string): Buffer => field(11, field(1, key), field(2, value));
  const metadata = field(1, field(1, name), field(3, "shop"), label("app", "web"), label("tier", "front"));
  const body = field(2, metadata, field(2, field(1, "web"), field(2, content)));
  return Buffer.concat([Buffer.from("k8s\0"), field(1, field(1, "v1"), field(2, kind)), body]);
}
