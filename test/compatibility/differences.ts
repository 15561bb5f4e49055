/** Compares what a release has returned with what today's code returns, which may have more fields. */
import assert from 'node:assert/strict';

/** Says whether two different values at a path count as equal. */
type Tolerance = (path: string, expected: unknown, actual: unknown) => boolean;

/** Describes each place at which `actual` has lost or changed something. */
export function findDifferences(
  expected: unknown,
  actual: unknown,
  path: string,
  isTolerated?: Tolerance,
): readonly string[] {
  if (expected === actual || isTolerated?.(path, expected, actual) === true) return [];
  const difference = [`${path} was ${JSON.stringify(expected)}, and is ${JSON.stringify(actual)}`];
  if (typeof expected !== 'object' || expected === null || typeof actual !== 'object' || actual === null) {
    return difference;
  }
  if (Array.isArray(expected) && (!Array.isArray(actual) || actual.length !== expected.length)) return difference;
  return Object.entries(expected).flatMap(([name, value]) =>
    findDifferences(value, Reflect.get(actual, name), `${path}.${name}`, isTolerated),
  );
}

/** Asserts that a value has all that a release has recorded as JSON. */
export function assertAsRecorded(actual: unknown, recorded: unknown): void {
  assert.notEqual(recorded, undefined);
  assert.deepEqual(findDifferences(recorded, JSON.parse(JSON.stringify(actual ?? null)), 'value'), []);
}
