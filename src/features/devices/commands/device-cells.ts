/** Conventions for the titles and cells of the CSV files that `device export` writes and `device import` reads. */

/** Title of the column that holds, as JSON, the values that no other cell can represent exactly. */
export const restTitle = 'more (json)';

/** Title suffix of a setting column whose cells are JSON. */
export const jsonSuffix = ' (json)';

/** Returns the title without its `(json)` suffix, in any spelling, or `undefined` if it has no such suffix. */
export function findJsonName(title: string): string | undefined {
  return /^(.*\S)\s*[(（]json[)）]$/i.exec(title)?.[1];
}

/**
 * Prevents formula injection. A spreadsheet interprets a cell that begins with `=`, `+`, `-` or `@` as a formula,
 * unless an apostrophe precedes it.
 */
export function protectCell(text: string): string {
  return /^'*[=+@-]/.test(text) ? `'${text}` : text;
}

/** Reverses `protectCell`. */
export function unprotectCell(cell: string): string {
  return /^'+[=+@-]/.test(cell) ? cell.slice(1) : cell;
}

/** Checks whether a cell looks like a long number that a spreadsheet has rounded to scientific notation. */
export function isRounded(cell = ''): boolean {
  return /^\d([.,]\d+)?E\+\d+$/i.test(cell);
}
