/**
 * Says whether a contract of version `offered` has everything that one of version `expected` has. That is the caret range
 * of semantic versioning: `offered` is at least `expected`, and has the same numbers up to the first that is not zero.
 * So 1.2.0 satisfies 1.1.0, but 0.8.0 does not satisfy 0.7.0.
 */
export function satisfiesVersion(offered: string, expected: string): boolean {
  if (offered === expected) return true;
  const [left, right] = [parseVersion(offered), parseVersion(expected)];
  const differsAt = right.numbers.findIndex((number, index) => number !== left.numbers[index]);
  if (differsAt === -1) return comparePrereleases(left.prerelease, right.prerelease) >= 0;
  const isCompatibleChange = right.numbers.slice(0, differsAt).some((number) => number > 0);
  return isCompatibleChange && (left.numbers[differsAt] ?? 0) > (right.numbers[differsAt] ?? 0);
}

/** Says whether `version` comes before `other` in the order of Semantic Versioning. */
export function isEarlierVersion(version: string, other: string): boolean {
  const [left, right] = [parseVersion(version), parseVersion(other)];
  const differences = left.numbers.map((number, index) => number - (right.numbers[index] ?? 0));
  return (differences.find((one) => one !== 0) ?? comparePrereleases(left.prerelease, right.prerelease)) < 0;
}

/** Ignores build metadata, and anything else after the three numbers that is not a prerelease. */
function parseVersion(version: string): {
  readonly numbers: readonly number[];
  readonly prerelease: readonly string[];
} {
  const [, major, minor, patch, prerelease] = /^(\d+)\.(\d+)\.(\d+)(?:-([^+]+))?/.exec(version) ?? [];
  return { numbers: [major, minor, patch].map(Number), prerelease: prerelease?.split('.') ?? [] };
}

/** Orders the identifiers of two prereleases by section 11 of Semantic Versioning 2.0.0. A release has none, and comes last. */
function comparePrereleases(left: readonly string[], right: readonly string[]): number {
  if (left.length === 0 || right.length === 0) return right.length - left.length;
  for (const [index, one] of left.entries()) {
    const other = right[index];
    if (other === undefined) return 1;
    if (one !== other) return compareIdentifiers(one, other);
  }
  return left.length - right.length;
}

/** Numbers are compared by value, and come before other identifiers. */
function compareIdentifiers(left: string, right: string): number {
  const [isLeftNumber, isRightNumber] = [/^\d+$/.test(left), /^\d+$/.test(right)];
  if (isLeftNumber && isRightNumber) return Number(left) - Number(right);
  if (isLeftNumber !== isRightNumber) return isLeftNumber ? -1 : 1;
  return left < right ? -1 : 1;
}
