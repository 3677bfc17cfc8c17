// Gives the YAML library the syntax of Go's, which is older than YAML 1.2: a quoted string or a [list] may continue in any
// column, a lone CR ends a line, and only the first document counts.
import { createRequire } from "node:module";
import type * as Yaml from "yaml";

/** With this schema, the library leaves every scalar a string, so that Go's rules can be applied afterwards. */
const OPTIONS = {
  version: "1.1",
  schema: "failsafe",
  customTags: (tags: Yaml.Tags): Yaml.Tags => [...tags, "binary"],
  merge: false,
  uniqueKeys: false,
  strict: false,
  logLevel: "silent",
} as const;

export type Parsed = {
  readonly yaml: typeof Yaml;
  readonly document: Yaml.Document.Parsed;
  /** The text to which the offsets in the document refer. */
  readonly text: string;
};

export function firstDocument(given: string): Parsed {
  // Loading the library takes longer than starting a member.
  const yaml: typeof Yaml = createRequire(import.meta.url)("yaml");
  const text = given.replace(/\r\n?|\x85/g, "\n");
  const parser = new yaml.Parser();
  function* tokens(): Generator<Yaml.CST.Token> {
    let before = "";
    for (const lexeme of lexerOf(yaml).lex(text)) {
      const isQuoted = lexeme.startsWith('"') && before !== yaml.CST.SCALAR;
      // Go also has the escape \'. Spaces after the string keep the offsets.
      const usual = isQuoted ? lexeme.replace(/\\./gs, (one) => (one === "\\'" ? "'" : one)) : lexeme;
      yield* parser.next(usual);
      if (usual !== lexeme) yield* parser.next(" ".repeat(lexeme.length - usual.length));
      before = lexeme;
    }
    yield* parser.end();
  }
  const [document] = new yaml.Composer(OPTIONS).compose(tokens(), true, text.length);
  return { yaml, document: document!, text };
}

type Step = () => Generator<string, unknown>;
/** The private part of the library's lexer. Its version is pinned, and yaml-text.test.ts fails if these names change. */
type LexerState = { indentNext: number; parseFlowCollection: Step; parseQuotedScalar: Step };

/** The library has no option for this: it ends a string or a collection at a line that is not indented enough. */
function lexerOf(yaml: typeof Yaml): Yaml.Lexer {
  const lexer = new yaml.Lexer();
  const state = lexer as unknown as LexerState;
  for (const name of ["parseFlowCollection", "parseQuotedScalar"] as const) {
    const step = state[name].bind(state);
    state[name] = function* () {
      const required = state.indentNext;
      state.indentNext = 0;
      const next = yield* step();
      state.indentNext = required;
      return next;
    };
  }
  return lexer;
}
