// The error message that every reader uses to reject a newer format version (decision 193).

/** `known` is the newest version that this binary can read. `cairn doctor` matches this message. */
export function newerFormatText(what: string, found: number, known: number, oldest = 1): string {
  const versions = oldest === known ? `version ${known}` : `versions ${oldest} to ${known}`;
  return (
    `${what} has format version ${found}, and this Cairn reads ${versions}: a newer Cairn wrote it. ` +
    "Use that version or a later one; see docs/upgrading.md for how to downgrade"
  );
}

/**
 * Whether one flipped bit turns the digit 1 into this version. Text files whose checksum does not cover their version
 * never use these numbers, so that such damage is repaired instead of being taken for a newer format.
 */
export function isFlippedVersion(version: number | undefined): boolean {
  return version === 3 || version === 5 || version === 9;
}
