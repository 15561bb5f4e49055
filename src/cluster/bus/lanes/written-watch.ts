import { after, type CancelTimer, type Clock } from '../../../base/clock.ts';
import type { Link } from '../../link/api.ts';
import type { LaneConfirms } from './lane-confirms.ts';

/**
 * Settles the `publishConfirmed` calls with the level `written`, which wait until the operating system has accepted the
 * event for one peer. An event counts as written once the link's send buffer is seen empty after the event was passed
 * to it, normally at the end of the event loop turn. While the operating system accepts no data, the buffer is polled
 * every millisecond.
 */
export class WrittenWatch {
  readonly #clock: Clock;
  readonly #confirms: LaneConfirms;
  #link: Link | undefined;
  /** Highest sequence number passed to the link. */
  #sent = 0;
  #isCheckScheduled = false;
  #cancelTimer: CancelTimer | undefined;

  constructor(clock: Clock, confirms: LaneConfirms) {
    this.#clock = clock;
    this.#confirms = confirms;
  }

  /**
   * Records that all events up to `sent` have been passed to the link, and schedules a check if a confirmation waits
   * for one.
   */
  recordSent(link: Link, sent: number): void {
    this.#link = link;
    this.#sent = sent;
    if (this.#isCheckScheduled || !this.#confirms.awaitsWritten(sent)) return;
    this.#isCheckScheduled = true;
    this.#clock.afterTurn(this.#check);
  }

  /** Stops polling because the link is down. */
  end(): void {
    this.#link = undefined;
    this.#cancelTimer?.();
    this.#cancelTimer = undefined;
  }

  readonly #check = (): void => {
    this.#isCheckScheduled = false;
    const link = this.#link;
    if (link === undefined || !this.#confirms.awaitsWritten(this.#sent)) return;
    // A link that has ended has an empty buffer too.
    if (link.up && link.bufferedBytes === 0) this.#confirms.written(this.#sent);
    else this.#checkLater();
  };

  #checkLater(): void {
    if (this.#cancelTimer !== undefined) return;
    this.#cancelTimer = this.#clock.setTimer(after(this.#clock.now(), writtenCheckMs), () => {
      this.#cancelTimer = undefined;
      this.#check();
    });
  }
}

const writtenCheckMs = 1;
