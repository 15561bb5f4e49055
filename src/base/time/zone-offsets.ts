/** Returns how many milliseconds the local time of a zone is ahead of UTC at a given instant. */
export type Offsets = (timeMs: number) => number;

const dayMs = 86_400_000;

/** Creates the offset function of a time zone. Throws `RangeError` for an unknown zone. */
export function zoneToOffsets(timeZone: string): Offsets {
  if (timeZone === 'UTC') return () => 0;
  const format = new Intl.DateTimeFormat('en', { timeZone, timeZoneName: 'longOffset' });
  return (timeMs) => {
    const [, sign, hours = 0, minutes = 0, seconds = 0] =
      /GMT(\D)(\d+):(\d+)(?::(\d+))?/.exec(format.format(timeMs)) ?? [];
    return (sign === '+' ? 1 : -1) * (Number(hours) * 3600 + Number(minutes) * 60 + Number(seconds)) * 1000;
  };
}

/**
 * Returns the instants at which the local time of a zone is `clockMs`, earliest first. `clockMs` is a local date and
 * time, converted to milliseconds as if it were UTC. Around a daylight saving change there may be two instants, or
 * none.
 */
export function findTimesInZone(clockMs: number, offsetAt: Offsets): readonly number[] {
  // The offsets a day before and a day after differ only if a change lies between them.
  const offsets = new Set([offsetAt(clockMs - dayMs), offsetAt(clockMs + dayMs)]);
  const timesMs = Array.from(offsets, (offsetMs) => clockMs - offsetMs);
  return offsets.size === 1 ? timesMs : timesMs.filter((timeMs) => timeMs + offsetAt(timeMs) === clockMs);
}

/**
 * Returns the first result of `findTimesInZone`. A skipped local time is converted with the offset before the change.
 */
export function toTimeInZone(clockMs: number, offsetAt: Offsets): number {
  return findTimesInZone(clockMs, offsetAt)[0] ?? clockMs - offsetAt(clockMs - dayMs);
}
