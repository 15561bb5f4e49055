import type { DateOrder } from '../../../config/table-dates.js';
import type { RepeatedHour } from './repeated-hours.js';

/** What a person says about a file. */
export interface FileOptions {
  readonly device?: string | undefined;
  readonly product?: string | undefined;
  readonly zone?: string | undefined;
  readonly delimiter?: string | undefined;
  readonly sheet?: string | undefined;
  readonly decimalComma?: boolean | undefined;
  readonly decimalPoint?: boolean | undefined;
  /** One title, or those of the date and of the time of day. */
  readonly timeColumn?: readonly string[] | undefined;
  /** The new titles of columns, by their old ones. */
  readonly rename?: Readonly<Record<string, string>> | undefined;
  /** The unit of each property whose cells have one. */
  readonly unit?: Readonly<Record<string, string>> | undefined;
  readonly dateFormat?: DateOrder | 'days1900' | 'days1904' | undefined;
  readonly repeatedHour?: RepeatedHour | undefined;
  /** Hears how far the file is surveyed. */
  readonly onSurvey?: (line: number) => void;
}

/** A flag such as `--rename 'CO2 (ppm)=co2'`, quoted so that it can be pasted into a shell. */
export function pairToFlag(flag: 'rename' | 'unit', name: string, value: string): string {
  const pair = `${name}=${value}`.replaceAll("'", String.raw`'\''`);
  return `--${flag} '${pair}'`;
}
