import type { DateOrder } from '../../../config/table-dates.js';
import type { RepeatedHour } from './repeated-hours.js';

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
  /** The target unit of each property whose cells include a unit. */
  readonly unit?: Readonly<Record<string, string>> | undefined;
  readonly dateFormat?: DateOrder | 'days1900' | 'days1904' | undefined;
  readonly repeatedHour?: RepeatedHour | undefined;
  /** Called with the current line during the survey, the pass that detects the formats. */
  readonly onSurvey?: (line: number) => void;
}

/** Formats a flag such as `--rename 'CO2 (ppm)=co2'`, quoted so that it can be pasted into a shell. */
export function pairToFlag(flag: 'rename' | 'unit', name: string, value: string): string {
  const pair = `${name}=${value}`.replaceAll("'", String.raw`'\''`);
  return `--${flag} '${pair}'`;
}
