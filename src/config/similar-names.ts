import { readField } from '../base/errors.js';

/** The known name that differs only in letter case, `_` and `-`. */
export function findSpelling(given: string, known: readonly string[]): string | undefined {
  if (known.includes(given)) return given;
  const simple = simplify(given);
  return known.find((name) => simplify(name) === simple);
}

/** Reads a field of an object, in any spelling of its name. */
export function readAnySpelling(fields: unknown, name: string): unknown {
  return readField(fields, findSpelling(name, Object.keys(fields ?? {})) ?? name);
}

/** Quotes an unknown name for an error message, and adds "did you mean …?" if a known name is similar. */
export function suggestName(given: string, known: readonly string[]): string {
  const shown = given.slice(0, 80);
  const similar = findSimilarName(shown, known);
  return `${JSON.stringify(shown)}${similar === undefined ? '' : `; did you mean ${similar}?`}`;
}

/** The known name that a person probably meant. */
export function findSimilarName(given: string, known: readonly string[]): string | undefined {
  const simple = simplify(given);
  return findSpelling(given, known) ?? known.find((name) => isTypo(simple, simplify(name)));
}

/** Normalizes a name to lower case without `_` and `-`. */
export function simplify(name: string): string {
  return name.normalize().toLowerCase().replaceAll(/[_-]/g, '');
}

/** Whether two names differ by one wrong, missing or extra letter, or by two swapped neighbours. */
function isTypo(given: string, name: string): boolean {
  if (given.length < 3) return false;
  let same = 0;
  while (same < given.length && given[same] === name[same]) same += 1;
  const [left, right] = [given.slice(same), name.slice(same)];
  const swapped = left.charAt(1) + left.charAt(0) + left.slice(2);
  return left.slice(1) === right.slice(1) || left.slice(1) === right || left === right.slice(1) || swapped === right;
}

/** A name in camelCase and in snake_case. */
export function bothCases(name: string): readonly string[] {
  return [toCamelCase(name), name.replaceAll(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`)];
}

/** Converts `ack_timeout` or `ack-timeout` to `ackTimeout`. */
export function toCamelCase(name: string): string {
  return name.replaceAll(/[_-]([a-z\d])/g, (_, next: string) => next.toUpperCase());
}
