import { isDateCell } from '../../../config/table-dates.ts';
import { type NumberHints, TableNumbers } from '../../../config/table-numbers.ts';
import { describeGiven } from '../../../base/option-checks.ts';
import type { ValueModel } from '../../devices/api/product.ts';
import { unitToText } from '../../devices/api/unit-text.ts';
import type { HistoryValue } from '../api.ts';
import { invalid } from './file-columns.ts';
import { type FileOptions, pairToFlag } from './file-options.ts';
import { unprotectText } from './spreadsheet-text.ts';

/** Markers that spreadsheets, databases and data frames write for a missing value. */
const missingPattern = /^(?:|-|n\/?a|#n\/a|nan|null|\\N)$/i;
/**
 * Python's marker for a missing value. It is case-sensitive, because other spellings are a common state, for example of
 * an error.
 */
const missingInPython = 'None';
/** Markers that only mean a missing value in a numeric column. */
const missingAmongNumbers = /^(?:unavailable|unknown|undefined|-{2,})$/i;
/** Strings that look like numbers but cannot be parsed as one, such as `1,23,4` or `1 2`. */
const malformedNumber = /^[(\p{Sc}\s+−–-]*\p{Nd}[\p{Nd}\s.,'’．，]*(?:e[+-]?\d+)?[)%\p{Sc}\s-]*$/iu;
/** Results of a failed calculation, such as `inf` or `#DIV/0!`. */
const calculationErrorPattern = /^(?:[+-]?inf(?:inity)?|#[A-Z/\d]+[!?]|#{3,})$/i;
/** Identifiers such as `007` or `10.0.0.1`, which would lose information as numbers. */
const identifierPattern = /^(?:0\d+|\d{1,3}(?:\.\d{1,3}){3})$/;

/** Maximum number of properties with a `Tally`. The cells of further properties are each interpreted on their own. */
const propertiesMax = 100_000;
/** Maximum number of properties that the notes of one kind mention. */
const propertiesPerNoteMax = 20;

/** Statistics on the cells of one property. */
interface Tally {
  numbers: number;
  strings: number;
  /**
   * Whether the property has an integer below 1000, such as `980`. Next to it, `1.250` may well mean 1250. Without one,
   * the file probably comes from a program that always writes three decimals, and `1.250` is read as 1.25.
   */
  hasSmallInteger: boolean;
  /** The first number whose separator is ambiguous, such as `1.250` or `1,250`. */
  firstAmbiguous?: string;
  /** The unit of the first non-numeric cell, if that cell is like `950 W`. */
  unit?: string | undefined;
}

/**
 * Parses the value cells of a file for `scalebus readings import`. The meaning of a cell can depend on the others:
 * `1.250` may have a decimal point or a thousands separator. So first pass every cell to `learn`, and only then call
 * `read`. `path` names the property, and `type` is empty unless the row specifies one, and `model` is what the product
 * declares for the property.
 */
export class ValueReader {
  readonly #numbers: TableNumbers;
  readonly #hints: NumberHints;
  readonly #tallies = new Map<string, Tally>();
  readonly #units: ReadonlyMap<string, string>;
  /** Caches `#toSymbols`, because a number format is slow to create. */
  readonly #symbolsByUnit = new Map<string, string>();

  constructor(hints: NumberHints, units: FileOptions['unit'] = {}) {
    this.#units = new Map(Object.entries(units));
    this.#hints = hints;
    this.#numbers = new TableNumbers(hints);
  }

  learn(path: string, cell: string, type: string, model?: ValueModel): void {
    if ((type !== '' && type !== 'number') || cell.startsWith("'") || this.isText(path, type, model)) return;
    if (
      isMissing(cell) ||
      missingAmongNumbers.test(cell) ||
      identifierPattern.test(cell) ||
      findBoolean(cell) !== undefined
    ) {
      return;
    }
    this.#count(path, this.#findTargetUnit(path, model) === undefined ? cell : splitUnit(cell)[0]);
  }

  /** Whether `--unit` names the property, so that even a string is read as a number. */
  hasUnitFlag(path: string): boolean {
    return this.#units.has(path);
  }

  /** Whether the row or the product says that a cell is a string, so that even `NA` or `007` is the value itself. */
  isText(path: string, type: string, model: ValueModel | undefined): boolean {
    return type === 'text' || (type === '' && model?.type === 'text' && !this.#units.has(path));
  }

  #findTargetUnit(path: string, model: ValueModel | undefined): string | undefined {
    return this.#units.get(path) ?? (isNumeric(model) ? model?.unit : undefined);
  }

  #count(path: string, cell: string): void {
    const tally: Tally = this.#tallies.get(path) ?? { numbers: 0, strings: 0, hasSmallInteger: false };
    if (this.#tallies.size < propertiesMax) this.#tallies.set(path, tally);
    const text = withoutSymbol(cell);
    if (this.#numbers.learn(path, text)) tally.numbers += 1;
    else if (!isBadNumber(cell)) {
      if (tally.strings === 0) tally.unit = splitUnit(cell)[1];
      tally.strings += 1;
    }
    tally.hasSmallInteger ||= /^[+-]?\d{1,3}$/.test(text);
    if (/^[+-]?[1-9]\d{0,2}[.,]\d{3}$/.test(text)) tally.firstAmbiguous ??= text;
  }

  /** Parses a cell. Returns `undefined` if it has no value. Throws `invalid-value`. */
  read(path: string, cell: string, type: string, model?: ValueModel): HistoryValue | undefined {
    // A leading apostrophe marks a cell as a literal string, as in a spreadsheet. `unprotectText` removes it.
    if (this.isText(path, type, model)) return cell === '' ? undefined : unprotectText(cell);
    if (type === '' && cell.startsWith("'")) return unprotectText(cell);
    const text = unprotectText(cell).trim();
    if (isMissing(text)) return undefined;
    if (type !== '' && type !== 'number') return readTyped(text, type);
    const converted = this.#convertToTargetUnit(path, text, model);
    if (converted !== undefined) return converted;
    if (type === 'number') return Number(this.#findNumber(path, text) ?? this.#refuse(text));
    if (!isNumeric(model)) return findBoolean(text) ?? this.#readUntyped(path, text);
    // A declared number is no identifier, so its leading zeros mean nothing.
    return findBoolean(text) ?? this.#readUntyped(path, text.replace(/^0+(?=\d+$)/, ''));
  }

  /** Yields notes on how values are interpreted, wherever the user might expect something else. */
  *describe(): Generator<string> {
    if (this.#numbers.hasComma) yield 'numbers: with a decimal comma';
    const tallies = [...this.#tallies];
    yield* tallies
      .flatMap(([path, { firstAmbiguous: grouped = '' }]) => this.#describeAmbiguous(path, grouped))
      .slice(0, propertiesPerNoteMax);
    const stringPaths = tallies.filter(([, tally]) => tally.strings > tally.numbers).map(([path]) => path);
    if (stringPaths.length > 0) {
      yield `stored as text: ${stringPaths.slice(0, propertiesPerNoteMax).join(', ')}${stringPaths.length > propertiesPerNoteMax ? ', …' : ''}`;
    }
    const flags = tallies.flatMap(([path, { unit }]) => (unit === undefined ? [] : pairToFlag('unit', path, unit)));
    if (flags.length > 0) {
      yield `to store values with units as numbers, give ${flags.slice(0, propertiesPerNoteMax).join(' ')}`;
    }
    for (const path of this.#units.keys()) {
      if (!this.#tallies.has(path)) yield `warning: --unit has found no cells of a property ${path} to convert`;
    }
  }

  #convertToTargetUnit(path: string, text: string, model: ValueModel | undefined): number | undefined {
    const target = this.#findTargetUnit(path, model);
    if (target === undefined) return undefined;
    const symbol = findSymbol(text);
    // Units spell a percentage or a currency in many ways, such as `%RH` and `EUR/kWh`, so only their symbol is compared.
    if (symbol !== undefined && this.#toSymbols(target).includes(symbol.normalize('NFKC'))) return undefined;
    const [number, unit] = symbol === undefined ? splitUnit(text) : [text, symbol];
    if (unit === undefined) return undefined;
    const value = convertUnit(Number(this.#findNumber(path, number) ?? this.#refuse(text)), unit, target);
    if (value !== undefined) return value;
    if (this.#units.has(path)) throw invalid(`--unit cannot convert ${describeGiven(text)} to ${target}`);
    const advice = `if that is the same unit, give ${pairToFlag('unit', path, unit)}`;
    throw invalid(
      `${describeGiven(text)} cannot be converted to ${unitToText(target)}, the unit in the product; ${advice}`,
    );
  }

  /** Returns a unit with symbols in place of its codes, such as `%` for `percent` and `€` for `EUR`. */
  #toSymbols(unit: string): string {
    const symbols =
      this.#symbolsByUnit.get(unit) ??
      unitToText(unit)
        .replaceAll(/\b[a-z]{3}\b/gi, currencyToSymbol)
        .normalize('NFKC');
    this.#symbolsByUnit.set(unit, symbols);
    return symbols;
  }

  #describeAmbiguous(path: string, text: string): readonly string[] {
    const [plain = text, alternative] = this.#numbers.read(path, text);
    if (alternative === undefined) return plain === text ? [] : [`${path}: ${text} is ${Number(plain)}`];
    if (!this.#assumesPoint(path, text)) return [];
    return [
      `warning: ${path}: ${text} is read with a decimal point; give --decimal-comma if it is ${alternative}, or else --decimal-point`,
    ];
  }

  #readUntyped(path: string, text: string): HistoryValue | undefined {
    const isIdentifier = identifierPattern.test(text);
    const plain = isIdentifier ? undefined : this.#findNumber(path, text);
    if (plain !== undefined) return /^-?\d{16,}$/.test(plain) ? BigInt(plain) : Number(plain);
    if (!isIdentifier && isBadNumber(text)) this.#refuse(text);
    const { numbers = 0, strings: texts = 0 } = this.#tallies.get(path) ?? {};
    // A few strings among numbers are more likely mistakes than a change of type.
    if (numbers < Math.max(1, texts)) return text;
    if (missingAmongNumbers.test(text)) return undefined;
    throw invalid(`${describeGiven(text)} is no number, as the other values are; a string begins with '`);
  }

  #findNumber(path: string, text: string): string | undefined {
    // `alternative` is only set for an ambiguous number. `plain` then assumes a decimal point, and `alternative` a
    // decimal comma.
    const [plain, alternative] = this.#numbers.read(path, withoutSymbol(text));
    if (alternative === undefined || this.#assumesPoint(path, text)) return plain;
    throw invalid(`${text} has two meanings: give --decimal-point for ${plain}, or --decimal-comma for ${alternative}`);
  }

  #assumesPoint(path: string, text: string): boolean {
    return text.includes('.') && !this.#numbers.hasComma && this.#tallies.get(path)?.hasSmallInteger === false;
  }

  #refuse(text: string): never {
    const example = `1234${this.#hints.decimalSeparator ?? '.'}5`;
    throw invalid(`${describeGiven(text)} is no plain number: write it as ${example}; a string begins with '`);
  }
}

/** Whether a cell with this content has no value. */
export function isMissing(text: string): boolean {
  return missingPattern.test(text) || text === missingInPython;
}

/**
 * Converts a cell that holds a name or a time to a string. Returns an empty string unless it is a string or a number.
 */
export function cellToText(cell: unknown): string {
  if (typeof cell === 'number' || typeof cell === 'bigint') return String(cell);
  return typeof cell === 'string' ? cell : '';
}

function isNumeric(model: ValueModel | undefined): boolean {
  return model?.type === 'number' || model?.type === 'integer';
}

function readTyped(text: string, type: string): HistoryValue {
  if (type === 'long') {
    if (/^-?\d{1,20}$/.test(text)) return BigInt(text);
    throw invalid(
      `${describeGiven(text)} is not an integer; if a spreadsheet has rounded it, format the column as text`,
    );
  }
  if (type !== 'boolean') throw invalid(`give number, long, text or boolean as type, not ${describeGiven(type)}`);
  const value = findBoolean(text);
  if (value === undefined) throw invalid(`${describeGiven(text)} is neither true nor false`);
  return value;
}

function findBoolean(text: string): boolean | undefined {
  return /^(?:true|false)$/i.test(text) ? text.toLowerCase() === 'true' : undefined;
}

function isBadNumber(text: string): boolean {
  return text.length <= 40 && (malformedNumber.test(text) || calculationErrorPattern.test(text)) && !isDateCell(text);
}

/** Matches a currency or percent sign, as in `$4` and `45 %`. */
const symbolPattern = /^(-?)(\p{Sc})\s?|\s?([%\p{Sc}])$/u;

function findSymbol(text: string): string | undefined {
  const [, , leading, trailing] = symbolPattern.exec(text) ?? [];
  return leading ?? trailing;
}

function withoutSymbol(text: string): string {
  return text.replace(symbolPattern, '$1');
}

/** Returns `$` for `USD`. Three letters that are no currency give no symbol. */
function currencyToSymbol(currency: string): string {
  const format = new Intl.NumberFormat('en', { style: 'currency', currency, currencyDisplay: 'narrowSymbol' });
  return format.formatToParts(0).find(({ type }) => type === 'currency')?.value ?? currency;
}

const numberWithUnit =
  /^([+−-]?\d(?:[\d.,'’\s]{0,40}\d)?(?:[eE][+-]?\d+)?)\s?((?![eE]\d)[\p{L}°%℃℉][\p{L}\p{N}°/]{0,9})$/u;
/**
 * The units that can have an SI prefix. Others cannot: `min` is not a thousandth of an inch, and `km²` is not 1,000
 * `m²`.
 */
const prefixedUnit = /^([µμmhkMG]?)(Wh?|VA|var|V|Ah?|J|Hz|Pa|bar|Ω|[gmslL])$/;
const powers: Readonly<Record<string, number>> = { µ: -6, μ: -6, m: -3, h: 2, k: 3, M: 6, G: 9 };

/** Splits a cell such as `1.2 kW` into number and unit. Any other cell is returned whole. */
function splitUnit(cell: string): readonly [number: string, unit: string | undefined] {
  const [, number = cell, unit] = numberWithUnit.exec(cell) ?? [];
  return [number, unit];
}

/** Converts between units. Returns `undefined` if they differ in more than their prefixes. */
function convertUnit(value: number, from: string, to: string): number | undefined {
  const [source, target] = [splitPrefix(from), splitPrefix(to)];
  if (source.base === target.base && source.power === target.power) return value;
  // Without rounding, 1.005 kW would be 1004.9999999999999 W.
  return source.base === target.base
    ? Number((value * 10 ** (source.power - target.power)).toPrecision(15))
    : undefined;
}

function splitPrefix(written: string): { readonly base: string; readonly power: number } {
  // One unit has several spellings, such as `Cel`, `°C` and `℃`.
  const unit = unitToText(written).normalize('NFKC');
  const [, prefix = '', base = unit] = prefixedUnit.exec(unit) ?? [];
  return { base, power: powers[prefix] ?? 0 };
}
