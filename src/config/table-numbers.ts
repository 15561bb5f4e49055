/**
 * Parses the numbers in CSV files and workbooks from which devices or readings are imported. Depending on the country,
 * `1.250` means 1.25 or 1250, so the other cells serve as evidence for the decimal separator. For example, a cell `0.5`
 * in the same column shows that it is the point.
 */

/** The decimal separator. */
export type DecimalSeparator = '.' | ',';

/** Prior knowledge about the numbers of a table. */
export interface NumberHints {
  readonly decimalSeparator?: DecimalSeparator | undefined;
  /** The cell delimiter of a CSV file. */
  readonly delimiter?: string | undefined;
  /**
   * The values of a workbook's numeric cells. They always use a decimal point, so they are no evidence for the numbers
   * in its text cells.
   */
  readonly numericCellValues?: ReadonlySet<string> | undefined;
}

/** Number of cells for each separator. */
type Tally = Map<DecimalSeparator, number>;

const separators: readonly DecimalSeparator[] = ['.', ','];
/** The numbers that are valid with each decimal separator, with an optional exponent or grouped thousands. */
const numberPatterns = {
  '.': /^[+-]?(?:(?:\d+(?:\.\d*)?|\.\d+)(?:e[+-]?\d+)?|[1-9]\d{0,2}([,'’\s])\d{3}(?:\1\d{3})*(?:\.\d+)?)$/i,
  ',': /^[+-]?(?:(?:\d+(?:,\d*)?|,\d+)(?:e[+-]?\d+)?|[1-9]\d{0,2}([.'’\s])\d{3}(?:\1\d{3})*(?:,\d+)?)$/i,
};
/**
 * The default decimal separator for each CSV delimiter. Spreadsheets separate cells with semicolons where the comma is
 * the decimal separator.
 */
const defaultSeparators: Readonly<Record<string, DecimalSeparator>> = { ',': '.', ';': ',' };
const numberLengthMax = 400;
/** Maximum number of columns with their own tally. Further columns use the tally of the whole table. */
const columnsMax = 100_000;

/**
 * Infers the decimal separator of each column from all its numbers. Pass every cell to `learn` before the first `read`.
 */
export class TableNumbers {
  readonly #hints: NumberHints;
  /**
   * Evidence per column. `unambiguous` counts the cells that allow only one decimal separator. `ambiguous` counts cells
   * such as `1.250`, by the separator in them.
   */
  readonly #columnTallies = new Map<string, { readonly unambiguous: Tally; readonly ambiguous: Tally }>();
  readonly #tableTally: Tally = new Map();

  constructor(hints: NumberHints) {
    this.#hints = hints;
  }

  /** True if any number unambiguously has a decimal comma. */
  get hasComma(): boolean {
    return this.#tableTally.has(',');
  }

  /** Adds a cell to the evidence, and returns whether it is a number. */
  learn(column: string, cell: string): boolean {
    if (this.#isPlain(cell)) return true;
    const text = normalize(cell);
    const [separator, other] = this.#findPossibleSeparators(text);
    if (separator === undefined) return false;
    if (!this.#columnTallies.has(column) && this.#columnTallies.size < columnsMax) {
      this.#columnTallies.set(column, { unambiguous: new Map(), ambiguous: new Map() });
    }
    const columnTally = this.#columnTallies.get(column);
    if (other === undefined) {
      // A number with both a point and a comma, such as 1.200,5, cannot be a typo, and outweighs any ambiguous cells.
      const weight = text.includes(toOther(separator)) ? Infinity : 1;
      for (const tally of [this.#tableTally, columnTally?.unambiguous]) count(tally, separator, weight);
    } else if (/[.,]/.test(text)) count(columnTally?.ambiguous, text.includes('.') ? '.' : ',', 1);
    return true;
  }

  /**
   * Returns the numbers that a cell can mean, formatted like `-1234.5`. If there are two, the first treats the point as
   * the decimal separator.
   */
  read(column: string, cell: string): readonly string[] {
    if (this.#isPlain(cell)) return [cell];
    const text = normalize(cell);
    const possible = this.#findPossibleSeparators(text);
    const chosenSeparator = possible.length > 1 ? this.#chooseSeparator(column, text) : undefined;
    return (chosenSeparator === undefined ? possible : [chosenSeparator]).map((separator) =>
      text.replaceAll(/[.,'’\s]/g, (found) => (found === separator ? '.' : '')),
    );
  }

  #isPlain(cell: string): boolean {
    return /^-?\d{1,20}$/.test(cell) || this.#hints.numericCellValues?.has(cell) === true;
  }

  #findPossibleSeparators(text: string): readonly DecimalSeparator[] {
    return separators.filter(
      (separator) => separator === (this.#hints.decimalSeparator ?? separator) && numberPatterns[separator].test(text),
    );
  }

  /**
   * Chooses the decimal separator for a cell that is valid with both, or returns `undefined` if the evidence does not
   * decide. The column's own evidence is preferred to that of the whole table.
   */
  #chooseSeparator(column: string, text: string): DecimalSeparator | undefined {
    if (!/[.,]/.test(text)) return '.';
    const defaultSeparator = defaultSeparators[this.#hints.delimiter ?? ''];
    const columnTally = this.#columnTallies.get(column);
    const evidence =
      columnTally !== undefined && columnTally.unambiguous.size > 0 ? columnTally.unambiguous : this.#tableTally;
    const [sign, other] = evidence.keys();
    // Without any evidence, accept only the default separator, and only if the cell contains it.
    if (sign === undefined) return [defaultSeparator ?? '.'].find((separator) => text.includes(separator));
    if (other !== undefined) return undefined;
    if (text.includes(sign)) return sign;
    // From here on, the separator in the cell would be read as grouping thousands, which makes the number a thousand
    // times larger. Evidence from other columns, which may hold versions such as 1.2, is not enough for that if the CSV
    // delimiter suggests the opposite.
    if (evidence === this.#tableTally && defaultSeparator === toOther(sign)) return undefined;
    return isWeakEvidence(sign, evidence, columnTally?.ambiguous) ? undefined : sign;
  }
}

/**
 * Whether the evidence for `separator` is too weak: a few cells such as `1,5` among many such as `1.250` may be typos.
 */
function isWeakEvidence(separator: DecimalSeparator, unambiguous: Tally, ambiguous: Tally | undefined): boolean {
  return 2 * (unambiguous.get(separator) ?? 0) <= (ambiguous?.get(toOther(separator)) ?? 0);
}

function count(tally: Tally | undefined, separator: DecimalSeparator, weight: number): void {
  tally?.set(separator, (tally.get(separator) ?? 0) + weight);
}

function toOther(separator: DecimalSeparator): DecimalSeparator {
  return separator === '.' ? ',' : '.';
}

/** Converts full-width digits and the typographic minus to ASCII, and `(3)` or `3-` to `-3`. */
function normalize(cell: string): string {
  if (cell.length > numberLengthMax) return '';
  if (/^-?[\d.,]*$/.test(cell)) return cell;
  return cell
    .replaceAll(/[＋-９]/g, (character) => character.normalize('NFKC'))
    .replaceAll('\u2212', '-')
    .replace(/^\((.*)\)$|^(.*)-$/, '-$1$2');
}
