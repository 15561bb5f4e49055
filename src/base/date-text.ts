/** A time in milliseconds since 1970 as a text in UTC, such as `2026-01-31T08:00:00.000Z`. */
export function timeToText(timeMs: number): string {
  return new Date(timeMs).toISOString();
}

/** A time in milliseconds since 1970, for libraries that want a `Date`. */
export function timeToDate(timeMs: number): Date {
  return new Date(timeMs);
}

/** Reads a date; `undefined` for any other text. */
export function textToTime(text: string): number | undefined {
  const timeMs = Date.parse(text);
  return Number.isNaN(timeMs) ? undefined : timeMs;
}

/** The time after a delay, in milliseconds since 1970. */
export function timeFromNow(delayMs: number): number {
  return Date.now() + delayMs;
}
