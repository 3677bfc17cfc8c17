// Formats sizes like etcd's tools (go-humanize's Bytes): powers of 1000, one decimal below ten.
const UNITS = ["B", "kB", "MB", "GB", "TB", "PB", "EB"];

export function humanBytes(size: number): string {
  if (size < 10) return `${size} B`;
  const unit = UNITS.findLastIndex((_, power) => size >= 1000 ** power);
  const tenths = Math.round((size / 1000 ** unit) * 10);
  return `${tenths < 100 ? (tenths / 10).toFixed(1) : roundHalfEven(tenths / 10)} ${UNITS[unit]}`;
}

/** Go's %.0f rounds halves to the even neighbor: 20.5 kB is printed as 20 kB. */
function roundHalfEven(value: number): number {
  const whole = Math.floor(value);
  return value - whole === 0.5 ? whole + (whole % 2) : Math.round(value);
}
