/** A time interval that includes `startMs` and excludes `endMs`. */
export interface TimeSpan {
  readonly startMs: number;
  readonly endMs: number;
}

/** Length of a day without a daylight saving transition. */
export const dayMs = 86_400_000;
const hourMs = 3_600_000;
/** Weeks begin on Monday, and 1970 began on a Thursday. */
const firstMondayMs = 4 * dayMs;

/** Computes the bounds of windows that are aligned to the local time of a time zone. */
export class WindowCalendar {
  readonly #sizeMs: number;
  readonly #everyMs: number;
  readonly #offsetAt: (timeMs: number) => number;
  /** Cached result of `spansAt`, valid from `#fromMs` until `#untilMs`. Time zone lookups are slow. */
  #spans: readonly TimeSpan[] = [];
  #fromMs = 0;
  #untilMs = 0;

  /** `everyMs` must divide `sizeMs`. `offsetAt` returns the milliseconds by which local time is ahead of UTC. */
  constructor(sizeMs: number, everyMs: number, offsetAt: (timeMs: number) => number) {
    this.#sizeMs = sizeMs;
    this.#everyMs = everyMs;
    this.#offsetAt = offsetAt;
  }

  /** Returns the windows that contain `timeMs`, sorted by end time. */
  spansAt(timeMs: number): readonly TimeSpan[] {
    if (timeMs >= this.#fromMs && timeMs < this.#untilMs) return this.#spans;
    const everyMs = this.#everyMs;
    const offsetMs = this.#offsetAt(timeMs);
    // Short windows keep their length across a daylight saving transition, so a repeated hour has its windows twice.
    const toTime = (localMs: number): number =>
      hourMs % everyMs === 0 ? localMs - offsetMs : this.#localToTime(localMs);
    // The local time of the last window boundary at or before `timeMs`. The loops correct it near a transition.
    let stepMs = Math.floor((timeMs + offsetMs - firstMondayMs) / everyMs) * everyMs + firstMondayMs;
    while (toTime(stepMs) > timeMs) stepMs -= everyMs;
    while (toTime(stepMs + everyMs) <= timeMs) stepMs += everyMs;
    this.#fromMs = toTime(stepMs);
    this.#untilMs = toTime(stepMs + everyMs);
    // The filter drops duplicates, which arise when a transition skips the local end time of a window.
    this.#spans = Array.from({ length: this.#sizeMs / everyMs }, (_, index) => {
      const endMs = stepMs + (index + 1) * everyMs;
      return { startMs: toTime(endMs - this.#sizeMs), endMs: toTime(endMs) };
    }).filter(({ endMs }, index, all) => endMs !== all[index - 1]?.endMs);
    return this.#spans;
  }

  /**
   * Converts a local time to UTC. An ambiguous local time maps to its first occurrence, and a skipped one to the moment
   * of the transition.
   */
  #localToTime(localMs: number): number {
    const before = localMs - this.#offsetAt(localMs - dayMs);
    if (before + this.#offsetAt(before) === localMs) return before;
    // Find the first minute whose local time is at or after `localMs`.
    let timeMs = localMs - this.#offsetAt(localMs + dayMs);
    while (timeMs + this.#offsetAt(timeMs) < localMs) timeMs = (Math.floor(timeMs / 60_000) + 1) * 60_000;
    return timeMs;
  }
}
