/** A time with its unit, such as `500ms`, `30s`, `5m`, `2h` or `30d`. */
export type Duration = `${number}${'ms' | 's' | 'm' | 'h' | 'd'}`;

/**
 * A size with its unit, such as `64KiB` or `1GB`. Each unit is 1024 times the one before it, with or without the `i`.
 */
export type Size = `${number}${'B' | `${'K' | 'M' | 'G' | 'T'}${'B' | 'iB'}`}`;

/** The unit of a number that is given without one, or `refused` if a unit is required. */
export type BareUnit = 'ms' | 's' | 'refused';

/** Each entry is the unit's symbol, its length in milliseconds, and its accepted spellings. */
const timeUnits = [
  ['d', 86_400_000, /^(?:d|days?)$/i],
  ['h', 3_600_000, /^(?:h|hours?)$/i],
  ['m', 60_000, /^(?:m|mins?|minutes?)$/i],
  ['s', 1000, /^(?:s|secs?|seconds?)$/i],
  ['ms', 1, /^ms$/i],
] as const;

/** Parses a duration such as `30s`, `1.5h` or `2 min` into whole milliseconds. Returns `undefined` if it is invalid. */
export function findDurationMs(text: string, bare: BareUnit = 'refused'): number | undefined {
  const [, amount, unitText = bare] = /^(\d+(?:\.\d+)?)\s?([a-z]+)?$/i.exec(text.trim()) ?? [];
  // `M` may mean months.
  if (amount === undefined || unitText === 'M') return undefined;
  const unitMs = timeUnits.find(([, , spelling]) => spelling.test(unitText))?.[1];
  const ms = Math.round(Number(amount) * (unitMs ?? Number.NaN));
  return Number.isSafeInteger(ms) ? ms : undefined;
}

/** Parses a size such as `64KiB`, `1.5 GB` or `4096` into bytes. Returns `undefined` if it is invalid. */
export function findSizeBytes(text: string): number | undefined {
  const [, amount, unit = ' '] = /^(\d+(?:\.\d+)?)\s?(?:([kmgt])i?)?b?$/.exec(text.trim().toLowerCase()) ?? [];
  // `1.024` may be a thousand and twenty-four, as many countries write it.
  if (amount === undefined || (unit === ' ' && amount.includes('.'))) return undefined;
  // The position in `' kmgt'` is the power of 1024. A space stands for plain bytes.
  const bytes = Math.round(Number(amount) * 1024 ** ' kmgt'.indexOf(unit));
  return Number.isSafeInteger(bytes) ? bytes : undefined;
}

/** Writes a time with the largest unit that needs no fraction. */
export function durationToText(ms: number): string {
  const [unit, unitMs] = timeUnits.find(([, length]) => ms >= length && ms % length === 0) ?? ['ms', 1];
  return `${ms / unitMs}${unit}`;
}

/** Writes a size with the largest unit that needs no fraction. */
export function sizeToText(bytes: number): string {
  const power = [4, 3, 2, 1].find((exponent) => bytes > 0 && bytes % 1024 ** exponent === 0);
  return power === undefined ? String(bytes) : `${bytes / 1024 ** power}${' KMGT'.charAt(power)}iB`;
}
