/** From a start up to an end, without the end. */
export interface TimeSpan {
  readonly startMs: number;
  readonly endMs: number;
}

/** A day without a change of the clocks. */
export const dayMs = 86_400_000;
const hourMs = 3_600_000;
/** Weeks begin on Monday, and 1970 began on a Thursday. */
const firstMondayMs = 4 * dayMs;

/** Windows that end on round times of a time zone. */
export class WindowCalendar {
  readonly #sizeMs: number;
  readonly #everyMs: number;
  readonly #offsetAt: (timeMs: number) => number;
  /** The last answer, and the times for which it holds. Time zones are slow. */
  #spans: readonly TimeSpan[] = [];
  #fromMs = 0;
  #untilMs = 0;

  /** `everyMs` divides `sizeMs`. `offsetAt` gives the milliseconds by which local time is ahead of UTC. */
  constructor(sizeMs: number, everyMs: number, offsetAt: (timeMs: number) => number) {
    this.#sizeMs = sizeMs;
    this.#everyMs = everyMs;
    this.#offsetAt = offsetAt;
  }

  /** The windows that contain a time, in the order of their ends. */
  spansAt(timeMs: number): readonly TimeSpan[] {
    if (timeMs >= this.#fromMs && timeMs < this.#untilMs) return this.#spans;
    const everyMs = this.#everyMs;
    const offsetMs = this.#offsetAt(timeMs);
    // Short windows keep their length when the clocks change, so the hour that comes twice has its windows twice.
    const toTime = (localMs: number): number =>
      hourMs % everyMs === 0 ? localMs - offsetMs : this.#localToTime(localMs);
    let stepMs = Math.floor((timeMs + offsetMs - firstMondayMs) / everyMs) * everyMs + firstMondayMs;
    while (toTime(stepMs) > timeMs) stepMs -= everyMs;
    while (toTime(stepMs + everyMs) <= timeMs) stepMs += everyMs;
    this.#fromMs = toTime(stepMs);
    this.#untilMs = toTime(stepMs + everyMs);
    this.#spans = Array.from({ length: this.#sizeMs / everyMs }, (_, index) => {
      const endMs = stepMs + (index + 1) * everyMs;
      return { startMs: toTime(endMs - this.#sizeMs), endMs: toTime(endMs) };
    }).filter(({ endMs }, index, all) => endMs !== all[index - 1]?.endMs);
    return this.#spans;
  }

  /** A local time that comes twice is the first one. A skipped one is the moment of the change. */
  #localToTime(localMs: number): number {
    const before = localMs - this.#offsetAt(localMs - dayMs);
    if (before + this.#offsetAt(before) === localMs) return before;
    // The first minute that shows this local time or a later one.
    let timeMs = localMs - this.#offsetAt(localMs + dayMs);
    while (timeMs + this.#offsetAt(timeMs) < localMs) timeMs = (Math.floor(timeMs / 60_000) + 1) * 60_000;
    return timeMs;
  }
}
