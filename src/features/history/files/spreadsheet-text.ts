/**
 * Protects the strings in CSV files from spreadsheets. A spreadsheet evaluates a cell that begins with `=`, and
 * converts one that looks like a number or a date. A leading apostrophe prevents both.
 */

/**
 * Matches a separator inside a cell that is followed by the start of a formula. A spreadsheet may split cells at
 * semicolons, tabs and line breaks, regardless of our quotes, so a formula after one of these needs an apostrophe too.
 */
const innerStart = /([;\t\r\n])(?=[=+\-@'"])/g;
/**
 * Matches a string that needs no apostrophe: it starts with a letter, does not end in whitespace, and is not a boolean.
 */
const plainText = /^(?!(?:true|false)$)\p{L}(?:.*\S)?$/isu;

/** Escapes a string so that a spreadsheet treats it as literal text. */
export function protectText(text: string): string {
  const inner = text.replaceAll(innerStart, "$1'");
  return inner === text && plainText.test(text) ? text : `'${inner}`;
}

/** Reverses `protectText`. */
export function unprotectText(cell: string): string {
  return cell.startsWith("'") ? cell.slice(1).replaceAll(/([;\t\r\n])'/g, '$1') : cell;
}
