/** The column that holds, as JSON, what no other cell can hold without a change. */
export const restTitle = 'more (json)';

/** The end of the title of a setting whose cells are JSON. */
export const jsonMark = ' (json)';

/** A title without that end, in any spelling. It is `undefined` for other titles. */
export function findJsonName(title: string): string | undefined {
  return /^(.*\S)\s*[(（]json[)）]$/i.exec(title)?.[1];
}

/** A spreadsheet takes a cell that begins with `=`, `+`, `-` or `@` for a formula, unless an apostrophe stands before it. */
export function protectCell(text: string): string {
  return /^'*[=+@-]/.test(text) ? `'${text}` : text;
}

/** The opposite of `protectCell`. */
export function unprotectCell(cell: string): string {
  return /^'+[=+@-]/.test(cell) ? cell.slice(1) : cell;
}

/** Says whether a cell looks like a long number that a spreadsheet has shortened. */
export function isRounded(cell = ''): boolean {
  return /^\d([.,]\d+)?E\+\d+$/i.test(cell);
}
