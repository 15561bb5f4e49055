const plain = new Intl.NumberFormat('en', { maximumFractionDigits: 1 });
const exact = new Intl.NumberFormat('en', { maximumSignificantDigits: 7 });
const small = new Intl.NumberFormat('en', { maximumSignificantDigits: 3 });

/** A number for people. */
export function numberToText(value: number | undefined): string {
  if (value === undefined) return '–';
  return (Math.abs(value) < 1 ? small : plain).format(value);
}

/** A measured value. One decimal would hide the changes of a voltage or a position. */
export function readingToText(value: number | undefined): string {
  return value === undefined ? '–' : (Math.abs(value) < 1e6 ? exact : plain).format(value);
}

/** Events a second. */
export function rateToText(value: number | undefined): string {
  return value === undefined ? '–' : `${plain.format(value < 100 ? value : Math.round(value))}/s`;
}

/** A size with its unit. */
export function bytesToText(bytes: number | undefined): string {
  if (bytes === undefined) return '–';
  const power = Math.min(4, Math.floor(Math.log2(Math.max(1, bytes)) / 10));
  return `${plain.format(bytes / 1024 ** power)} ${['B', 'KiB', 'MiB', 'GiB', 'TiB'][power]}`;
}

const units = [
  [86_400_000, 'd'],
  [3_600_000, 'h'],
  [60_000, 'min'],
] as const;

/** A duration in its largest unit. */
export function durationToText(ms: number | undefined): string {
  if (ms === undefined) return '–';
  const [size, name] = units.find(([one]) => ms >= 2 * one) ?? [1000, 's'];
  return `${Math.max(0, Math.floor(ms / size))} ${name}`;
}

/** A local time, with the date unless it is today. */
export function timeToText(ms: number | undefined): string {
  if (ms === undefined) return '–';
  const date = new Date(ms);
  return date.toDateString() === new Date().toDateString() ? date.toLocaleTimeString('sv') : date.toLocaleString('sv');
}

/** Cuts a text from outside, and shows the characters that would be invisible or turn other text around. */
export function toVisible(text: string, lengthMax = 200): string {
  const cut = text.length > lengthMax ? `${text.slice(0, lengthMax)}… (${numberToText(text.length)} characters)` : text;
  return cut.replaceAll(
    /(?![\n\t])[\p{Cc}\p{Bidi_Control}\u200b\ufeff]/gu,
    (one) => `\\u${one.charCodeAt(0).toString(16).padStart(4, '0')}`,
  );
}

/** The sum of one number of each row. */
export function sumOf<T>(rows: readonly T[], read: (row: T) => number | undefined): number {
  return rows.reduce((sum, row) => sum + (read(row) ?? 0), 0);
}

/** What a person has typed as a value. Throws if it is not JSON. */
export function readValue(text: string): unknown {
  try {
    return text.trim() === '' ? undefined : JSON.parse(text);
  } catch (cause) {
    throw new Error('The value is not JSON. Write a string in quotes, or an object such as {"on": true}.', { cause });
  }
}

/** Puts r2 before r10. */
export const compareNames: (left: string, right: string) => number = new Intl.Collator('en', { numeric: true }).compare;
