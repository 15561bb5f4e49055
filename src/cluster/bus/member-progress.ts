import type { Clock } from '../../base/clock.ts';
import type { Progress } from './machine/group.ts';

/**
 * Records when a member of a `least-pending` group finishes events. A *busy period* lasts while the member has
 * unfinished events.
 */
export class MemberProgress implements Progress {
  longestSilenceMs = Infinity;
  readonly #clock: Pick<Clock, 'now'>;
  /** The last progress, or the start of the busy period. `undefined` while the member is idle. */
  #silentSince: number | undefined;
  #hasFinishedInPeriod = false;

  constructor(clock: Pick<Clock, 'now'>) {
    this.#clock = clock;
  }

  get silenceMs(): number {
    return this.#silentSince === undefined ? 0 : this.#clock.now() - this.#silentSince;
  }

  /** Called when the member gets an event. */
  begin(): void {
    if (this.#silentSince !== undefined) return;
    this.#silentSince = this.#clock.now();
    this.#hasFinishedInPeriod = false;
  }

  /** Called when the member has finished an event. */
  finish(nowMs: number, isIdle: boolean): void {
    const silenceMs = nowMs - (this.#silentSince ?? nowMs);
    this.longestSilenceMs = this.#hasFinishedInPeriod ? Math.max(this.longestSilenceMs, silenceMs) : silenceMs;
    this.#hasFinishedInPeriod = true;
    this.#silentSince = isIdle ? undefined : nowMs;
  }
}

/** The progress of a member whose handler has always returned synchronously. */
export const instantProgress: Progress = { silenceMs: 0, longestSilenceMs: 0 };

/** Represents the members of one node by the one that has made progress last. */
export function findLatestProgress(
  members: readonly { readonly progress: Progress | undefined }[],
): Progress | undefined {
  let latest: Progress | undefined;
  for (const { progress } of members) {
    if (progress === undefined) return undefined;
    if (latest === undefined || progress.silenceMs < latest.silenceMs) latest = progress;
  }
  return latest;
}
