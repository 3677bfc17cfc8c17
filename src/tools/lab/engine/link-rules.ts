// Rules for the connections of the lab's network, as data. `from` and `to` are names of members, "client", or
// "*" for all.

/** The effects of several rules for a connection are added up. */
export type LinkEffect =
  /** Like a firewall that rejects: connections from `from` to `to` are reset. */
  | { readonly kind: "reject" }
  /** Like a firewall that drops packets: nothing from `from` reaches `to`, and neither side gets an error. */
  | { readonly kind: "drop" }
  | { readonly kind: "delay"; readonly millis: number }
  | { readonly kind: "throttle"; readonly bytesPerSecond: number }
  /** Shifts the clock of `from` in its messages. */
  | { readonly kind: "clock"; readonly seconds: number };

export type LinkRule = { readonly from: string; readonly to: string; readonly effect: LinkEffect };

/** The sum of all rules for one direction. */
export type LinkState = {
  readonly rejects: boolean;
  readonly drops: boolean;
  readonly delayMillis: number;
  /** Infinity means no limit. */
  readonly bytesPerSecond: number;
  readonly clockSeconds: number;
};

export function linkState(rules: readonly LinkRule[], from: string, to: string): LinkState {
  const effects = rules
    .filter((rule) => matches(rule.from, from) && matches(rule.to, to))
    .map(({ effect }) => effect);
  const all = <K extends LinkEffect["kind"]>(kind: K): Extract<LinkEffect, { kind: K }>[] =>
    effects.filter((effect): effect is Extract<LinkEffect, { kind: K }> => effect.kind === kind);
  const sum = (numbers: readonly number[]): number => numbers.reduce((total, each) => total + each, 0);
  return {
    rejects: all("reject").length > 0,
    drops: all("drop").length > 0,
    delayMillis: sum(all("delay").map(({ millis }) => millis)),
    // Math.min() without arguments is Infinity, so there is no limit if no rule applies.
    bytesPerSecond: Math.min(...all("throttle").map(({ bytesPerSecond }) => bytesPerSecond)),
    clockSeconds: sum(all("clock").map(({ seconds }) => seconds)),
  };
}

function matches(pattern: string, name: string): boolean {
  return pattern === "*" || pattern === name;
}

/**
 * Shifts `Now` in the response of etcd's peer probe, and `Date` in HTTP responses. The length does not
 * change.
 */
export function shiftClock(bytes: Buffer, seconds: number): Buffer {
  const text = bytes.toString("latin1");
  const shifted = text
    .replace(/"Now":"(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)/g, (_whole, time: string) => {
      const moved = new Date(Date.parse(`${time}Z`) + seconds * 1000).toISOString();
      return `"Now":"${moved.slice(0, 19)}`;
    })
    .replace(
      /\r\n([Dd]ate: )(\w{3}, \d\d \w{3} \d{4} \d\d:\d\d:\d\d GMT)/g,
      (_whole, name: string, time: string) => {
        return `\r\n${name}${new Date(Date.parse(time) + seconds * 1000).toUTCString()}`;
      },
    );
  return Buffer.from(shifted, "latin1");
}
