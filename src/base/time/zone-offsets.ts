/** How far the clocks of a zone are ahead of UTC at a time. */
export type Offsets = (timeMs: number) => number;

const dayMs = 86_400_000;

/** A function that says by how many milliseconds the time in a zone is ahead of UTC. Throws `RangeError` for an unknown zone. */
export function zoneToOffsets(timeZone: string): Offsets {
  if (timeZone === 'UTC') return () => 0;
  const format = new Intl.DateTimeFormat('en', { timeZone, timeZoneName: 'longOffset' });
  return (timeMs) => {
    const [, sign, hours = 0, minutes = 0, seconds = 0] =
      /GMT(\D)(\d+):(\d+)(?::(\d+))?/.exec(format.format(timeMs)) ?? [];
    return (sign === '+' ? 1 : -1) * (Number(hours) * 3600 + Number(minutes) * 60 + Number(seconds)) * 1000;
  };
}

/** The times at which the clocks of a zone show this, earliest first. When the clocks change there are two, or none. */
export function findTimesInZone(clockMs: number, offsetAt: Offsets): readonly number[] {
  const offsets = new Set([offsetAt(clockMs - dayMs), offsetAt(clockMs + dayMs)]);
  const timesMs = Array.from(offsets, (offsetMs) => clockMs - offsetMs);
  return offsets.size === 1 ? timesMs : timesMs.filter((timeMs) => timeMs + offsetAt(timeMs) === clockMs);
}

/** Like `findTimesInZone`, but always the first one. A time that the clocks skip counts by the offset before the change. */
export function toTimeInZone(clockMs: number, offsetAt: Offsets): number {
  return findTimesInZone(clockMs, offsetAt)[0] ?? clockMs - offsetAt(clockMs - dayMs);
}
