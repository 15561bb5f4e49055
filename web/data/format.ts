const oneDecimalFormat = new Intl.NumberFormat('en', { maximumFractionDigits: 1 });
const sevenDigitFormat = new Intl.NumberFormat('en', { maximumSignificantDigits: 7 });
const threeDigitFormat = new Intl.NumberFormat('en', { maximumSignificantDigits: 3 });

/** Formats a number for display. */
export function numberToText(value: number | undefined): string {
  if (value === undefined) return '–';
  return (Math.abs(value) < 1 ? threeDigitFormat : oneDecimalFormat).format(value);
}

/**
 * Formats a measured value with up to 7 significant digits. One decimal would hide the changes of a voltage or a
 * position.
 */
export function readingToText(value: number | undefined): string {
  return value === undefined ? '–' : (Math.abs(value) < 1e6 ? sevenDigitFormat : oneDecimalFormat).format(value);
}

/** Formats a rate per second. */
export function rateToText(value: number | undefined): string {
  return value === undefined ? '–' : `${oneDecimalFormat.format(value < 100 ? value : Math.round(value))}/s`;
}

/** Formats a size with a binary unit. */
export function bytesToText(bytes: number | undefined): string {
  if (bytes === undefined) return '–';
  const power = Math.min(4, Math.floor(Math.log2(Math.max(1, bytes)) / 10));
  return `${oneDecimalFormat.format(bytes / 1024 ** power)} ${['B', 'KiB', 'MiB', 'GiB', 'TiB'][power]}`;
}

const units = [
  [86_400_000, 'd'],
  [3_600_000, 'h'],
  [60_000, 'min'],
] as const;

/** Formats a duration in the largest unit that fits at least twice. */
export function durationToText(ms: number | undefined): string {
  if (ms === undefined) return '–';
  const [size, name] = units.find(([one]) => ms >= 2 * one) ?? [1000, 's'];
  return `${Math.max(0, Math.floor(ms / size))} ${name}`;
}

/** Formats a local time, with the date unless it is today. */
export function timeToText(ms: number | undefined): string {
  if (ms === undefined) return '–';
  const date = new Date(ms);
  // The Swedish locale gives the ISO format, such as `2026-01-31 14:05:00`.
  return date.toDateString() === new Date().toDateString() ? date.toLocaleTimeString('sv') : date.toLocaleString('sv');
}

/** Truncates an untrusted string, and escapes invisible and bidirectional control characters. */
export function toVisible(text: string, lengthMax = 200): string {
  const truncated =
    text.length > lengthMax ? `${text.slice(0, lengthMax)}… (${numberToText(text.length)} characters)` : text;
  return truncated.replaceAll(
    /(?![\n\t])[\p{Cc}\p{Bidi_Control}\u200b\ufeff]/gu,
    (one) => `\\u${one.charCodeAt(0).toString(16).padStart(4, '0')}`,
  );
}

/** Sums one number over all rows. */
export function sumOf<T>(rows: readonly T[], read: (row: T) => number | undefined): number {
  return rows.reduce((sum, row) => sum + (read(row) ?? 0), 0);
}

/** Parses a value that the user has typed. Throws if it is not JSON. */
export function readValue(text: string): unknown {
  try {
    return text.trim() === '' ? undefined : JSON.parse(text);
  } catch (cause) {
    throw new Error('The value is not JSON. Write a string in quotes, or an object such as {"on": true}.', { cause });
  }
}

/** Compares names in natural order, so that `r2` comes before `r10`. */
export const compareNames: (left: string, right: string) => number = new Intl.Collator('en', { numeric: true }).compare;
