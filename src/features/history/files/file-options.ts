import type { DateOrder } from '../../../config/table-dates.ts';
import type { ProductModel } from '../../devices/api/product.ts';
import type { RepeatedHour } from './repeated-hours.ts';

/** The user's options for reading a file with `scalebus readings import`. */
export interface FileOptions {
  readonly device?: string | undefined;
  readonly product?: string | undefined;
  readonly zone?: string | undefined;
  readonly delimiter?: string | undefined;
  readonly sheet?: string | undefined;
  readonly decimalComma?: boolean | undefined;
  readonly decimalPoint?: boolean | undefined;
  /** Title of the time column, or the titles of a date column and a time-of-day column. */
  readonly timeColumn?: readonly string[] | undefined;
  /** New column titles, keyed by the old ones. */
  readonly rename?: Readonly<Record<string, string>> | undefined;
  /** Titles of the columns whose cells are put before the name of each property, with a dot. */
  readonly prefixColumn?: readonly string[] | undefined;
  /** Titles of the columns that are ignored. */
  readonly skipColumn?: readonly string[] | undefined;
  /** The products, whose declared names, types and units apply to the cells as they do to a report. */
  readonly products?: readonly ProductModel[] | undefined;
  /** The target unit of each property whose cells include a unit. */
  readonly unit?: Readonly<Record<string, string>> | undefined;
  readonly dateFormat?: DateOrder | 'days1900' | 'days1904' | undefined;
  readonly repeatedHour?: RepeatedHour | undefined;
  /** Called with the current line during the survey, the pass that detects the formats. */
  readonly onSurvey?: (line: number) => void;
}

/** Formats a flag such as `--rename 'CO2 (ppm)=co2'`, quoted so that it can be pasted into a shell. */
export function pairToFlag(flag: 'rename' | 'unit', name: string, value: string): string {
  return `--${flag} ${quote(`${name}=${value}`)}`;
}

/** Formats a flag that names a column, so that it can be pasted into a shell. */
export function titleToFlag(flag: 'prefix-column' | 'skip-column', title: string): string {
  return `--${flag} ${/^\w+$/.test(title) ? title : quote(title)}`;
}

function quote(text: string): string {
  return `'${text.replaceAll("'", String.raw`'\''`)}'`;
}
