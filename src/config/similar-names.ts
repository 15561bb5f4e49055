import { readField } from '../base/errors.ts';

/** The known name that differs only in letter case, `_` and `-`. */
export function findSpelling(input: string, knownNames: readonly string[]): string | undefined {
  if (knownNames.includes(input)) return input;
  const simple = simplify(input);
  return knownNames.find((name) => simplify(name) === simple);
}

/** Reads a field of an object, in any spelling of its name. */
export function readAnySpelling(fields: unknown, name: string): unknown {
  return readField(fields, findSpelling(name, Object.keys(fields ?? {})) ?? name);
}

/** Quotes an unknown name for an error message, and adds "did you mean …?" if a known name is similar. */
export function suggestName(input: string, knownNames: readonly string[]): string {
  const shown = input.slice(0, 80);
  const similar = findSimilarName(shown, knownNames);
  return `${JSON.stringify(shown)}${similar === undefined ? '' : `; did you mean ${similar}?`}`;
}

/** The known name that a person probably meant. */
export function findSimilarName(input: string, knownNames: readonly string[]): string | undefined {
  const simple = simplify(input);
  return findSpelling(input, knownNames) ?? knownNames.find((name) => isTypo(simple, simplify(name)));
}

/** Normalizes a name to lower case without `_` and `-`. */
export function simplify(name: string): string {
  return name.normalize().toLowerCase().replaceAll(/[_-]/g, '');
}

/** Whether two names differ by one wrong, missing or extra letter, or by two swapped neighbours. */
function isTypo(input: string, name: string): boolean {
  if (input.length < 3) return false;
  let commonPrefixLength = 0;
  while (commonPrefixLength < input.length && input[commonPrefixLength] === name[commonPrefixLength]) {
    commonPrefixLength += 1;
  }
  const [left, right] = [input.slice(commonPrefixLength), name.slice(commonPrefixLength)];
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
