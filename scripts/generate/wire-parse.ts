// Turns a .proto file, parsed by protobufjs, into plain data for the emitter. The emitter supports only messages,
// nested enums, oneofs, services, and the option `jstype`. Any other kind of field or type must be an error.
import protobuf from "protobufjs";

export type Field = {
  /** The name in the .proto file. */
  readonly name: string;
  /** The name in TypeScript. */
  readonly property: string;
  readonly number: number;
  readonly type: string;
  readonly repeated: boolean;
  /** For 64-bit types: a number instead of a bigint. */
  readonly asNumber: boolean;
  /** The name of its oneof, or "". */
  readonly oneof: string;
};

export type Message = { readonly name: string; readonly fields: Field[]; readonly oneofs: string[] };
export type Enum = {
  /** The name in TypeScript, where nested enums are at the top level. */
  readonly name: string;
  /** The name in the .proto file, prefixed with the message that contains it. */
  readonly protoName: string;
  readonly values: { name: string; number: number }[];
};
export type Method = {
  readonly name: string;
  readonly request: string;
  readonly response: string;
  readonly requestStream: boolean;
  readonly responseStream: boolean;
};
export type Service = { readonly name: string; readonly methods: Method[] };

export type ProtoFile = {
  /** The file name without its extension. */
  readonly name: string;
  readonly package: string;
  readonly proto3: boolean;
  readonly imports: string[];
  readonly messages: Message[];
  readonly enums: Enum[];
  readonly services: Service[];
};

/**
 * `peerURLs` → peerUrls, `member_ID` → memberId, `TTL` → ttl, `LeaseTimeToLiveRequest` →
 * leaseTimeToLiveRequest.
 */
export function propertyName(name: string): string {
  const words = name
    .replace(/([A-Z]{2,})(s?)(?=$|_|[A-Z][a-z])/g, (_, upper: string, plural: string) => {
      return `_${upper.toLowerCase()}${plural}_`;
    })
    .replace(/([a-z0-9])([A-Z])/g, "$1_$2")
    .split("_")
    .filter((word) => word !== "")
    .map((word) => word.toLowerCase());
  return words.map((word, i) => (i === 0 ? word : word[0]!.toUpperCase() + word.slice(1))).join("");
}

export function parseProto(name: string, text: string): ProtoFile {
  const { root, package: packageName = "", imports = [] } = parse(name, text);
  const file: ProtoFile = {
    name,
    package: packageName,
    // protobufjs does not report the syntax.
    proto3: /^syntax\s*=\s*"proto3"/m.test(text),
    imports: imports.map((path) => path.slice(0, -".proto".length)),
    messages: [],
    enums: [],
    services: [],
  };
  for (const item of (packageName === "" ? root : root.define(packageName)).nestedArray) {
    if (item instanceof protobuf.Type) {
      file.messages.push(messageOf(item));
      file.enums.push(...item.nestedArray.map((nested) => enumOf(nested, item.name)));
    } else if (item instanceof protobuf.Service)
      file.services.push({ name: item.name, methods: item.methodsArray.map(methodOf) });
    else file.enums.push(enumOf(item, ""));
  }
  return file;
}

function parse(name: string, text: string): protobuf.IParserResult {
  try {
    return protobuf.parse(text, { keepCase: true });
  } catch (cause) {
    throw new Error(`${name}.proto cannot be parsed`, { cause });
  }
}

function unsupported(item: protobuf.ReflectionObject): never {
  throw new Error(
    `${item.fullName}: add support for this declaration to scripts/generate/wire-emit.ts first`,
  );
}

function messageOf(type: protobuf.Type): Message {
  return {
    name: type.name,
    fields: type.fieldsArray.map(fieldOf),
    oneofs: type.oneofsArray.map(({ name }) => name),
  };
}

function fieldOf(field: protobuf.Field): Field {
  const { name, id, type, repeated, partOf } = field;
  const { jstype, ...otherOptions } = field.options ?? {};
  const asNumber = jstype === "JS_NUMBER";
  if (field.map || field.toJSON().rule === "required") unsupported(field);
  if (Object.keys(otherOptions).length > 0 || (jstype !== undefined && !asNumber)) unsupported(field);
  return {
    name,
    property: propertyName(name),
    number: id,
    type,
    repeated,
    asNumber,
    oneof: partOf?.name ?? "",
  };
}

function enumOf(item: protobuf.ReflectionObject, message: string): Enum {
  if (!(item instanceof protobuf.Enum)) unsupported(item);
  return {
    name: item.name === "Type" ? `${message}Type` : item.name,
    protoName: message === "" ? item.name : `${message}.${item.name}`,
    values: Object.entries(item.values).map(([name, number]) => ({ name, number })),
  };
}

function methodOf(method: protobuf.Method): Method {
  return {
    name: method.name,
    request: method.requestType,
    response: method.responseType,
    requestStream: method.requestStream === true,
    responseStream: method.responseStream === true,
  };
}
