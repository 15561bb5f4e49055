import { after, type CancelTimer, type Clock } from '../../../base/clock.js';
import type { Link } from '../../link/api.js';
import type { LaneConfirms } from './lane-confirms.js';

/**
 * Confirms the level `written`: the link's buffer was seen empty after the event was handed over. Usually that is at
 * the end of the turn. While the operating system accepts no data, it checks again every millisecond.
 */
export class WrittenWatch {
  readonly #clock: Clock;
  readonly #confirms: LaneConfirms;
  #link: Link | undefined;
  /** Events up to this number were handed over. */
  #sent = 0;
  #isLooking = false;
  #cancelTimer: CancelTimer | undefined;

  constructor(clock: Clock, confirms: LaneConfirms) {
    this.#clock = clock;
    this.#confirms = confirms;
  }

  /** Everything up to `sent` has been handed to the link, in this turn or earlier. */
  handedOver(link: Link, sent: number): void {
    this.#link = link;
    this.#sent = sent;
    if (this.#isLooking || !this.#confirms.awaitsWritten(sent)) return;
    this.#isLooking = true;
    this.#clock.afterTurn(this.#look);
  }

  /** The link is down. */
  end(): void {
    this.#link = undefined;
    this.#cancelTimer?.();
    this.#cancelTimer = undefined;
  }

  readonly #look = (): void => {
    this.#isLooking = false;
    const link = this.#link;
    if (link === undefined || !this.#confirms.awaitsWritten(this.#sent)) return;
    // A link that has ended has an empty buffer too.
    if (link.up && link.bufferedBytes === 0) this.#confirms.written(this.#sent);
    else this.#lookLater();
  };

  #lookLater(): void {
    if (this.#cancelTimer !== undefined) return;
    this.#cancelTimer = this.#clock.setTimer(after(this.#clock.now(), writtenCheckMs), () => {
      this.#cancelTimer = undefined;
      this.#look();
    });
  }
}

const writtenCheckMs = 1;
