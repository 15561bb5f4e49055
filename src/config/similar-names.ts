import { readField } from '../base/errors.js';

/** The known name that differs only in letter case, `_` and `-`. */
export function findSpelling(given: string, known: readonly string[]): string | undefined {
  if (known.includes(given)) return given;
  const simple = simplify(given);
  return known.find((name) => simplify(name) === simple);
}

/** A field of an object, in any spelling of its name. */
export function readSpelt(fields: unknown, name: string): unknown {
  return readField(fields, findSpelling(name, Object.keys(fields ?? {})) ?? name);
}

/** The given name in quotes, with the known name that a person probably meant. */
export function suggestName(given: string, known: readonly string[]): string {
  const shown = given.slice(0, 80);
  const meant = findMeant(shown, known);
  return `${JSON.stringify(shown)}${meant === undefined ? '' : `; did you mean ${meant}?`}`;
}

/** The known name that a person probably meant. */
export function findMeant(given: string, known: readonly string[]): string | undefined {
  const simple = simplify(given);
  return findSpelling(given, known) ?? known.find((name) => isTypo(simple, simplify(name)));
}

/** A name without letter case, `_` and `-`. */
export function simplify(name: string): string {
  return name.normalize().toLowerCase().replaceAll(/[_-]/g, '');
}

/** One letter is wrong, missing or too many, or two neighbours are swapped. */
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

/** `ackTimeout` for `ack_timeout` and `ack-timeout`. */
export function toCamelCase(name: string): string {
  return name.replaceAll(/[_-]([a-z\d])/g, (_, next: string) => next.toUpperCase());
}
