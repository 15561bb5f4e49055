/** Formats a time in milliseconds since 1970 in UTC, such as `2026-01-31T08:00:00.000Z`. */
export function timeToText(timeMs: number): string {
  return new Date(timeMs).toISOString();
}

/** Converts milliseconds since 1970 to a `Date`, for libraries that need one. */
export function timeToDate(timeMs: number): Date {
  return new Date(timeMs);
}

/** Parses a date to milliseconds since 1970; `undefined` if the string is not a date. */
export function textToTime(text: string): number | undefined {
  const timeMs = Date.parse(text);
  return Number.isNaN(timeMs) ? undefined : timeMs;
}

/** The time after a delay, in milliseconds since 1970. */
export function timeFromNow(delayMs: number): number {
  return Date.now() + delayMs;
}
