// Parses a time that a user has typed, or pasted from `date`, a log or a database. It must never guess a zone, or move a
// date that does not exist.

const MONTHS = ["jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"];

const WEEKDAY = /^(?:mon|tue|wed|thu|fri|sat|sun),? /;
/** Go prints the zone's abbreviation after the offset. Some are numbers. */
const CLOCK =
  /(?<hour>\d\d?):(?<minute>\d\d)(?::(?<second>\d\d)(?:[.,](?<fraction>\d{1,9}))?)?(?: ?(?<half>[ap])m)? ?(?:(?<offset>[+-]\d\d(?::?\d\d)?)(?: [a-z]{3,5}| [+-]\d\d(?:\d\d)?)?|(?<zone>[a-z]{1,5}))/;
/** What is left without those two. `date` prints the time before or after the year, depending on the locale. */
const DATES = [
  /^(?<year>\d{4})-(?<month>\d\d)-(?<day>\d\d)t?$/,
  /^(?<month>[a-z]{3}) (?<day>\d\d?) {1,3}(?<year>\d{4})$/,
  /^(?<day>\d\d?) (?<month>[a-z]{3}) {1,3}(?<year>\d{4})$/,
];

/** Hours east of UTC, for the abbreviations that have one meaning in the time zone database. */
const ZONES: Readonly<Record<string, number>> = {
  ...{ z: 0, utc: 0, gmt: 0, wet: 0, west: 1, bst: 1, cet: 1, cest: 2, eet: 2, eest: 3, msk: 3 },
  ...{ wat: 1, cat: 2, sast: 2, eat: 3, pkt: 5, wib: 7, wita: 8, hkt: 8, wit: 9, jst: 9, kst: 9 },
  ...{ awst: 8, acst: 9.5, acdt: 10.5, aest: 10, aedt: 11, nzst: 12, nzdt: 13 },
  ...{ nst: -3.5, ndt: -2.5, ast: -4, adt: -3, est: -5, edt: -4, mst: -7, mdt: -6, pdt: -7 },
  ...{ akst: -9, akdt: -8, hst: -10, idt: 3 },
};
/** The others are accepted only if this machine's time zone shows which one is meant. */
const LOCAL_ZONES: readonly (readonly [RegExp, Readonly<Record<string, number>>])[] = [
  [/^(America\/Havana|Cuba)$/, { cst: -5, cdt: -4 }],
  [/^(America|US|Canada)\//, { cst: -6, cdt: -5, pst: -8 }],
  [/^(Asia\/(Shanghai|Taipei|Macau)|PRC)$/, { cst: 8 }],
  [/^Asia\/(Kolkata|Calcutta)$/, { ist: 5.5 }],
  [/^(Asia\/Jerusalem|Israel)$/, { ist: 2 }],
  [/^Europe\/Dublin$/, { ist: 1 }],
  [/^Asia\/Manila$/, { pst: 8 }],
];

/** What a flag that takes a time asks for. */
export const TIME_FORMS = "a date, a time and a zone, as date -R prints them, or as in 2026-03-01T09:30:00Z";

/** Returns the milliseconds since 1970, or undefined if the text is invalid or its zone is not certain. */
export function parseTime(text: string): number | undefined {
  const plain = text.trim().toLowerCase().replace(/\s+/g, " ");
  const rest = plain.replace(WEEKDAY, "").replace(CLOCK, " ").trim();
  const [clock, calendar] = [
    CLOCK.exec(plain)?.groups,
    DATES.map((form) => form.exec(rest)?.groups).find(Boolean),
  ];
  if (clock === undefined || calendar === undefined) return undefined;
  const parts = { ...clock, ...calendar };
  const { year, month = "", day, hour, minute, second = "0", fraction = "", half, offset, zone = "" } = parts;
  const minutesEast = offset === undefined ? 60 * hoursOf(zone) : minutesOf(offset);
  if (Number.isNaN(minutesEast) || (half !== undefined && (Number(hour) < 1 || Number(hour) > 12)))
    return undefined;
  const hours = half === undefined ? Number(hour) : (Number(hour) % 12) + (half === "p" ? 12 : 0);
  const two = (value: unknown): string => `${value}`.padStart(2, "0");
  const date = `${year}-${two(MONTHS.indexOf(month) + 1 || month)}-${two(day)}`;
  const iso = `${date}T${two(hours)}:${minute}:${two(second)}.${fraction.padEnd(3, "0").slice(0, 3)}Z`;
  // Date turns February 30 into a day in March.
  return new Date(iso).toJSON() === iso ? Date.parse(iso) - 60_000 * minutesEast : undefined;
}

function hoursOf(zone: string): number {
  if (Object.hasOwn(ZONES, zone)) return ZONES[zone]!;
  const { timeZone } = new Intl.DateTimeFormat().resolvedOptions();
  return LOCAL_ZONES.find(([pattern]) => pattern.test(timeZone))?.[1][zone] ?? Number.NaN;
}

function minutesOf(offset: string): number {
  const [hours, minutes] = [Number(offset.slice(1, 3)), Number(offset.slice(3).replace(":", ""))];
  return hours > 23 || minutes > 59 ? Number.NaN : (offset[0] === "-" ? -1 : 1) * (60 * hours + minutes);
}
