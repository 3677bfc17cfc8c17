// Keeps track of what a reader of another program's files could not determine. An unknown value is carried along as a
// mark, so that it causes a refusal only if it reaches something that matters. A mark must never reach a user.

/** A line that cannot be read with certainty. The message begins with the file and the line, and quotes no value. */
export class NotUnderstood extends Error {
  constructor(place: string, why: string) {
    super(`${place}: ${why}`);
  }
}

/** No argument or variable can contain a NUL. */
const MARK = /\0(\d+)\0/g;

export class Doubts {
  readonly #all: { readonly written: string; readonly error: NotUnderstood }[] = [];

  /** Returns the text that stands for the unknown value of `written`, such as `%b`. */
  mark(written: string, place: string, why = `the value of ${written} is not known`): string {
    return `\0${this.#all.push({ written, error: new NotUnderstood(place, why) }) - 1}\0`;
  }

  firstIn(texts: readonly string[]): NotUnderstood | undefined {
    const [found] = texts.join(" ").matchAll(MARK);
    return found && this.#all[Number(found[1])]?.error;
  }

  /** Replaces each mark with what the file has in its place. */
  asWritten(text: string): string {
    return text.replace(MARK, (_, index) => this.#all[Number(index)]?.written ?? "");
  }
}
