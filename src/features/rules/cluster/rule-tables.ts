import { parse } from 'csv-parse/sync';
import { ClusterError, errorText } from '../../../base/errors.ts';
import { textToValue } from './text-to-value.ts';

const rowsMax = 100_000;
const lengthMax = 16 * 1024 * 1024;

/**
 * Parses a CSV file into rows, keyed by the column `keyName` or else by the first column. The first line names the
 * columns. Throws `invalid-options`.
 */
export function readTable(content: string, keyName?: string): ReadonlyMap<string, unknown> {
  if (content.length > lengthMax) throw tableError(`a table has at most ${lengthMax} characters`);
  // Remove a byte order mark, and the `sep=` line with which Excel may declare the separator.
  const text = content.replace(/^\uFEFF?(?:sep=.(?=\r|\n))?/i, '');
  // The delimiter is the first comma, semicolon or tab outside quotes in the first line.
  const delimiter = /[,;\t]/.exec(/\S.*/.exec(text)?.[0].replaceAll(/"[^"]*"/g, '') ?? '')?.[0] ?? ',';
  const [names, ...lines] = parseLines(text, delimiter);
  if (names === undefined) throw tableError('a table begins with the names of its columns, such as product,max');
  const duplicate = names.find((name, index) => name !== '' && names.indexOf(name) < index);
  if (duplicate !== undefined) throw tableError(`two columns are called ${JSON.stringify(duplicate)}`);
  if (lines.length > rowsMax) throw tableError(`a table has at most ${rowsMax} rows, not ${lines.length}`);
  return linesToRows(
    names,
    lines,
    delimiter,
    names.find((name) => name.toLowerCase() === keyName?.toLowerCase()),
  );
}

function linesToRows(
  names: readonly string[],
  lines: readonly string[][],
  delimiter: string,
  keyName: string | undefined,
): Map<string, unknown> {
  // Without a `keyName`, this finds the first column that has a name.
  const keyAt = names.findIndex((name) => name !== '' && name === (keyName ?? name));
  const rows = new Map<string, unknown>();
  const aliases = findAliases(names);
  for (const cells of lines) {
    const key = cells[keyAt] ?? '';
    if (cells.some((cell, index) => cell !== '' && names[index] === '')) {
      throw tableError('a column has no name; the first line must name all columns');
    }
    if (key === '') throw tableError(`a row has nothing in the key column ${names[keyAt]}`);
    if (rows.has(key)) throw tableError(`two rows have ${JSON.stringify(key)} in the key column ${names[keyAt]}`);
    const values = cells.map((cell, index) => (index === keyAt ? key : cellToValue(cell, delimiter)));
    const row = Object.fromEntries(names.flatMap((name, index) => (name === '' ? [] : [[name, values[index]]])));
    // Not enumerable, so that a rule that publishes the whole row has each column once.
    for (const [alias, index] of aliases) Object.defineProperty(row, alias, { value: values[index] });
    rows.set(key, row);
  }
  return rows;
}

/**
 * Maps alternative spellings of the column titles to column indexes: `max` for `MAX`, and `max_temp` and `maxTemp` for
 * `Max Temp`.
 */
function findAliases(names: readonly string[]): ReadonlyMap<string, number> {
  const aliases = new Map<string, number>();
  for (const [index, name] of names.entries()) {
    const words = name.split(/[\s_]+|(?<=\p{Ll})(?=\p{Lu})/u).map((word) => word.toLowerCase());
    const camel = words.map((word, at) => (at === 0 ? word : word.charAt(0).toUpperCase() + word.slice(1)));
    for (const alias of [name.toLowerCase(), words.join('_'), camel.join('')]) {
      if (!names.includes(alias) && !aliases.has(alias) && alias !== 'constructor') aliases.set(alias, index);
    }
  }
  return aliases;
}

function parseLines(text: string, delimiter: string): string[][] {
  try {
    return parse(text, {
      delimiter,
      record_delimiter: ['\r\n', '\n', '\r'],
      trim: true,
      relax_quotes: true,
      skip_empty_lines: true,
      skip_records_with_empty_values: true,
    });
  } catch (error) {
    throw tableError(errorText(error));
  }
}

/**
 * Infers the type of a cell. `007` and long ids stay strings. If the separator is `;`, a number may have a decimal
 * comma.
 */
function cellToValue(cell: string, delimiter: string): unknown {
  if (delimiter === ';' && /^-?[1-9]\d{0,2}\.\d{3}$/.test(cell)) {
    throw tableError(
      `${cell} has two meanings in a table with ";": write ${cell.replace('.', '')} or ${cell.replace('.', ',')}`,
    );
  }
  return cell === '' ? null : textToValue(cell, delimiter === ';' ? cell.replace(',', '.') : cell);
}

function tableError(why: string): ClusterError {
  return new ClusterError('invalid-options', why);
}
