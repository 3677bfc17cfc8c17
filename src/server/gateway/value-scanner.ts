// Finds where a JSON value ends in bytes that arrive in parts, and reports syntax errors with the messages of Go's
// encoding/json (Go 1.26), which reads the requests of etcd's gateway.
import { hexDigit } from "../../base/bytes.ts";
import { goQuoteRune } from "../../base/go/quote.ts";

/** encoding/json's maxNestingDepth. */
const DEPTH_MAX = 10_000;

/** Innermost open object or array, and what comes next in it. */
type Nesting = "key" | "member" | "item";
/** Consumes one byte and returns the state for the next byte. */
type State = (scanner: ValueScanner, byte: number) => State;

export class ValueScanner {
  /** Why the value is invalid. */
  error: string | undefined;
  readonly #open: Nesting[] = [];
  #state: State = beginValue;
  #started = false;
  #ended: "with this byte" | "before this byte" | undefined;

  /** Returns the offset after the value, or -1 if it has not ended or is invalid. */
  scan(bytes: Uint8Array, from: number): number {
    for (let at = from; at < bytes.length; at++) {
      const byte = bytes[at]!;
      // Fast path: most bytes are base64 characters inside a string.
      if (byte > QUOTE && byte !== BACKSLASH && this.#state === inString) continue;
      if (!isSpace(byte)) this.#started = true;
      this.#state = this.#state(this, byte);
      if (this.error !== undefined) return -1;
      if (this.#ended !== undefined) return this.#ended === "with this byte" ? at + 1 : at;
    }
    return -1;
  }

  /** Call at the end of the input. Returns true if a number or a literal ends there. */
  finish(): boolean {
    if (this.#started) this.#state(this, 0x20);
    return this.#ended !== undefined;
  }

  /** True if nothing but white space was scanned. */
  get isEmpty(): boolean {
    return !this.#started;
  }

  fail(byte: number, context: string): State {
    this.error = `invalid character ${goQuoteRune(String.fromCharCode(byte))} ${context}`;
    return beginValue;
  }

  enter(byte: number, nesting: Nesting, next: State): State {
    this.#open.push(nesting);
    return this.#open.length <= DEPTH_MAX ? next : this.fail(byte, "exceeded max depth");
  }

  leave(): State {
    this.#open.pop();
    if (this.#open.length === 0) this.#ended = "with this byte";
    return endValue;
  }

  /** Handles the byte after a complete value. */
  afterValue(byte: number): State {
    const nesting = this.#open.at(-1);
    if (nesting === undefined) {
      this.#ended = "before this byte";
      return endValue;
    }
    if (isSpace(byte)) return endValue;
    if (nesting === "key")
      return byte === COLON ? this.#expect("member", beginValue) : this.fail(byte, "after object key");
    if (nesting === "member") {
      if (byte === COMMA) return this.#expect("key", beginKey);
      return byte === CLOSE_OBJECT ? this.leave() : this.fail(byte, "after object key:value pair");
    }
    if (byte === COMMA) return beginValue;
    return byte === CLOSE_ARRAY ? this.leave() : this.fail(byte, "after array element");
  }

  #expect(nesting: Nesting, next: State): State {
    this.#open[this.#open.length - 1] = nesting;
    return next;
  }
}

const QUOTE = 0x22;
const COMMA = 0x2c;
const MINUS = 0x2d;
const DOT = 0x2e;
const ZERO = 0x30;
const COLON = 0x3a;
const OPEN_ARRAY = 0x5b;
const BACKSLASH = 0x5c;
const CLOSE_ARRAY = 0x5d;
const OPEN_OBJECT = 0x7b;
const CLOSE_OBJECT = 0x7d;

export function isSpace(byte: number): boolean {
  return byte === 0x20 || byte === 0x0a || byte === 0x0d || byte === 0x09;
}

function isDigit(byte: number): boolean {
  return byte >= ZERO && byte <= 0x39;
}

function isExponent(byte: number): boolean {
  return byte === 0x65 || byte === 0x45;
}

const endValue: State = (scanner, byte) => scanner.afterValue(byte);

const beginValue: State = (scanner, byte) => {
  if (isSpace(byte)) return beginValue;
  if (byte === OPEN_OBJECT) return scanner.enter(byte, "key", beginFirstKey);
  if (byte === OPEN_ARRAY) return scanner.enter(byte, "item", beginFirstItem);
  if (byte === QUOTE) return inString;
  if (byte === MINUS) return afterMinus;
  if (byte === ZERO) return afterInteger;
  if (isDigit(byte)) return inInteger;
  return LITERALS.get(byte) ?? scanner.fail(byte, "looking for beginning of value");
};

const beginFirstItem: State = (scanner, byte) => {
  if (isSpace(byte)) return beginFirstItem;
  return byte === CLOSE_ARRAY ? scanner.leave() : beginValue(scanner, byte);
};

const beginFirstKey: State = (scanner, byte) => {
  if (isSpace(byte)) return beginFirstKey;
  return byte === CLOSE_OBJECT ? scanner.leave() : beginKey(scanner, byte);
};

const beginKey: State = (scanner, byte) => {
  if (isSpace(byte)) return beginKey;
  return byte === QUOTE ? inString : scanner.fail(byte, "looking for beginning of object key string");
};

const inString: State = (scanner, byte) => {
  if (byte === QUOTE) return endValue;
  if (byte === BACKSLASH) return inEscape;
  return byte < 0x20 ? scanner.fail(byte, "in string literal") : inString;
};

const ESCAPED = new Set([...'bfnrt\\/"'].map((char) => char.charCodeAt(0)));

const inEscape: State = (scanner, byte) => {
  if (ESCAPED.has(byte)) return inString;
  return byte === 0x75 ? HEX_DIGITS : scanner.fail(byte, "in string escape code");
};

function inHex(next: State): State {
  return (scanner, byte) =>
    hexDigit(byte) >= 0 ? next : scanner.fail(byte, "in \\u hexadecimal character escape");
}

const HEX_DIGITS = inHex(inHex(inHex(inHex(inString))));

const afterMinus: State = (scanner, byte) => {
  if (byte === ZERO) return afterInteger;
  return isDigit(byte) ? inInteger : scanner.fail(byte, "in numeric literal");
};

const inInteger: State = (scanner, byte) => (isDigit(byte) ? inInteger : afterInteger(scanner, byte));

const afterInteger: State = (scanner, byte) => {
  if (byte === DOT) return afterDot;
  return isExponent(byte) ? inExponent : endValue(scanner, byte);
};

const afterDot: State = (scanner, byte) =>
  isDigit(byte) ? inFraction : scanner.fail(byte, "after decimal point in numeric literal");

const inFraction: State = (scanner, byte) => {
  if (isDigit(byte)) return inFraction;
  return isExponent(byte) ? inExponent : endValue(scanner, byte);
};

const inExponent: State = (scanner, byte) =>
  byte === 0x2b || byte === MINUS ? afterSign : afterSign(scanner, byte);

const afterSign: State = (scanner, byte) =>
  isDigit(byte) ? inExponentDigits : scanner.fail(byte, "in exponent of numeric literal");

const inExponentDigits: State = (scanner, byte) =>
  isDigit(byte) ? inExponentDigits : endValue(scanner, byte);

/** The state after the word's first letter. */
function literal(word: string): State {
  let state = endValue;
  for (let i = word.length - 1; i > 0; i--) {
    const next = state;
    state = (scanner, byte) =>
      byte === word.charCodeAt(i) ? next : scanner.fail(byte, `in literal ${word} (expecting '${word[i]}')`);
  }
  return state;
}

const LITERALS: ReadonlyMap<number, State> = new Map(
  ["true", "false", "null"].map((word) => [word.charCodeAt(0), literal(word)]),
);
