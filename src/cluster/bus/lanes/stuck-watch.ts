import type { StreamFault } from '../../link/api.js';

/**
 * Notices a lane that makes no progress: the peer ended two connections in a row at the same place, with events on
 * their way. Those events are then given up, so that one event that the peer never accepts cannot block the others for
 * ever.
 */
export class StuckWatch {
  #refusals = 0;
  #place = 0;

  /** A connection ended before the peer had acknowledged everything. */
  ended(fault: StreamFault): void {
    if (fault.kind === 'remote' || fault.reason === 'protocol') this.#refusals += 1;
  }

  /** The next connection continues after `received`. Returns true, once, when the sent events should be given up. */
  isStuckAt(received: number): boolean {
    if (received !== this.#place) this.#refusals = Math.min(this.#refusals, 1);
    this.#place = received;
    if (this.#refusals < refusalsMax) return false;
    this.#refusals = 0;
    return true;
  }
}

/** A single refusal may be an accident. */
const refusalsMax = 2;
