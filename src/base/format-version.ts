// The error message with which every reader rejects a format version that it does not read.

/** `known` is the version that this binary reads. `cairn doctor` matches this message. */
export function otherFormatText(what: string, found: number, known: number): string {
  const advice =
    found > known
      ? "a newer Cairn wrote it. Use that version or a later one; see docs/upgrading.md for how to downgrade"
      : "an older Cairn wrote it. Save a snapshot with that version, and restore it with this one";
  return `${what} has format version ${found}, and this Cairn reads version ${known}: ${advice}`;
}

/**
 * Whether one flipped bit turns the digit 1 into this version. Text files whose checksum does not cover their version
 * never use these numbers, so that such damage is repaired instead of being taken for a newer format.
 */
export function isFlippedVersion(version: number | undefined): boolean {
  return version === 3 || version === 5 || version === 9;
}
