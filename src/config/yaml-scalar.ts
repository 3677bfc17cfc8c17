// Decides what an unquoted YAML scalar means to Go's YAML library, whose rules are those of neither YAML 1.1 nor 1.2:
// `yes` is true, and integers are written as in Go, but dates and base-60 numbers are strings.

/** An integer is a bigint, and a float is a number. */
export type ScalarValue = string | boolean | bigint | number | null;

const WORDS: ReadonlyMap<string, ScalarValue> = new Map([
  ...spellings(true, "y Y yes Yes YES on On ON true True TRUE"),
  ...spellings(false, "n N no No NO off Off OFF false False FALSE"),
  ...spellings(null, "~ null Null NULL"),
  ...spellings(Number.NaN, ".nan .NaN .NAN"),
  ...spellings(Number.POSITIVE_INFINITY, ".inf .Inf .INF +.inf +.Inf +.INF"),
  ...spellings(Number.NEGATIVE_INFINITY, "-.inf -.Inf -.INF"),
  ["", null],
]);
const INTEGER = /^([-+]?)(0x[\da-f]+|0o[0-7]+|0b[01]+|0[0-7]*|[1-9]\d*)$/i;
const FLOAT = /^[-+]?(?:\d+(?:\.\d*)?|\.\d+)(?:e[-+]?\d+)?$/i;

function spellings(value: ScalarValue, words: string): [string, ScalarValue][] {
  return words.split(" ").map((word) => [word, value]);
}

/** Returns the text itself if it is not null, a boolean or a number. */
export function scalarValue(text: string): ScalarValue {
  const word = WORDS.get(text);
  if (word !== undefined) return word;
  // After a leading point, an underscore must stand between digits. In other numbers it may stand anywhere.
  if (text.startsWith(".")) return floatOf(text.replace(/(?<=\d)_(?=\d)/g, "")) ?? text;
  if (!/^[-+\d]/.test(text)) return text;
  const bare = text.replaceAll("_", "");
  return integerOf(bare) ?? floatOf(bare) ?? text;
}

function integerOf(text: string): bigint | undefined {
  // Go also accepts the sign of a binary number after its prefix.
  const [, sign, digits] = INTEGER.exec(text.replace(/^0b([-+])/, (_, late) => `${late}0b`)) ?? [];
  // Parsing a huge integer would take more than linear time.
  if (digits === undefined || Number(digits) === Number.POSITIVE_INFINITY) return undefined;
  const size = BigInt(digits.replace(/^0(?=\d)/, "0o"));
  const value = sign === "-" ? -size : size;
  const truncated = sign === "" ? BigInt.asUintN(64, value) : BigInt.asIntN(64, value);
  return truncated === value ? value : undefined;
}

function floatOf(text: string): number | undefined {
  return FLOAT.test(text) && Number.isFinite(Number(text)) ? Number(text) : undefined;
}
