/**
 * Python's string and time formatting, for the Jinja templates of Home Assistant devices. `run.chargeFor` counts the
 * output against the template's work budget, and returns its argument.
 */
import { timeToText } from '../../../../../base/date-text.ts';
import { failure, type Run, toNumber, toText } from './values.ts';

/** Fills a format string such as `%02x`, like Python's `%` operator. */
export function formatWithPercent(run: Run, text: string, values: readonly unknown[]): string {
  let next = 0;
  return text.replaceAll(/%(\d{0,2}(?:\.\d{1,2})?[a-zX%])/g, (_all, spec: string) =>
    spec === '%' ? '%' : run.chargeFor(formatValue(values[(next += 1) - 1], spec)),
  );
}

/** Fills a format string such as `{:.1f}`, like Python's `format`. */
export function formatWithBraces(run: Run, text: string, values: readonly unknown[]): string {
  let next = 0;
  return text.replaceAll(/\{\{|\}\}|\{(\d{0,2})(?::([^{}]{0,8}))?\}/g, (all, position?: string, spec?: string) =>
    // `{{` and `}}` are escaped braces. An empty position takes the next value.
    position === undefined
      ? all.charAt(0)
      : run.chargeFor(formatValue(values[position === '' ? (next += 1) - 1 : Number(position)], spec ?? '')),
  );
}

function formatValue(value: unknown, spec: string): string {
  const [, zero, width, digits = '6', kind] = /^(0?)(\d{0,2})(?:\.(\d{1,2}))?([sdifxX]?)$/.exec(spec) ?? [];
  if (kind === undefined) throw failure(`the format ${spec} is not supported`);
  if (kind === 's' || kind === '') return toText(value).padStart(Number(width), zero === '0' ? '0' : ' ');
  const number = toNumber(value);
  if (Number.isNaN(number)) throw failure(`the format ${spec} needs a number`);
  const magnitude = Math.abs(number);
  const plain =
    kind === 'f' ? magnitude.toFixed(Number(digits)) : Math.trunc(magnitude).toString(/x/i.test(kind) ? 16 : 10);
  const [sign, text] = [number < 0 ? '-' : '', kind === 'X' ? plain.toUpperCase() : plain];
  return zero === '0' ? sign + text.padStart(Number(width) - sign.length, '0') : (sign + text).padStart(Number(width));
}

/**
 * Converts a time to its representation in templates, an ISO 8601 string in UTC. Returns `undefined` outside the years
 * 1970 to 9999.
 */
export function timeToValue(timeMs: number): string | undefined {
  return timeMs >= 0 && timeMs < 253_402_300_800_000 ? timeToText(timeMs).replace(/(?:\.000)?Z$/, '+00:00') : undefined;
}

/** The start and end offsets of each `strftime` field in an ISO 8601 string. */
const fieldOffsets: Readonly<Record<string, readonly [number, number]>> = {
  Y: [0, 4],
  y: [2, 4],
  m: [5, 7],
  d: [8, 10],
  H: [11, 13],
  M: [14, 16],
  S: [17, 19],
};

/** Formats a result of `timeToValue`, like Python's `strftime`. */
export function formatTime(time: string, format: string): string {
  return format.replaceAll(/%([YymdHMS%])/g, (_all, letter: string) =>
    letter === '%' ? '%' : time.slice(...(fieldOffsets[letter] ?? [])),
  );
}
