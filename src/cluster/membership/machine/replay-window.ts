/**
 * Detects replayed datagrams and duplicate gossip messages. It remembers which sequence numbers of one sender were
 * accepted (RFC 4303, section 3.4.3): the highest, and one bit for each of the `windowMax` below it. Older numbers
 * count as accepted.
 */
export class ReplayWindow {
  /** A circular bitmap: sequence number n has the bit n % `windowMax`. */
  readonly #bits = new Uint32Array(windowMax / 32);
  /** -1 until a number has been accepted. */
  #highest = -1;

  /** Returns true if a number was not accepted yet. */
  isFresh(number: number): boolean {
    if (number > this.#highest) return true;
    if (this.#highest - number >= windowMax) return false;
    return ((this.#bits[wordOf(number)] ?? 0) & maskOf(number)) === 0;
  }

  /** Accepts a number. Call it only after the datagram was authenticated: a forged number would move the window. */
  accept(number: number): void {
    // When the window advances, the bits of the skipped numbers still belong to older numbers, and must be cleared.
    if (number - this.#highest >= windowMax) this.#bits.fill(0);
    else for (let skipped = this.#highest + 1; skipped < number; skipped += 1) this.#clear(skipped);
    this.#bits[wordOf(number)] = (this.#bits[wordOf(number)] ?? 0) | maskOf(number);
    this.#highest = Math.max(this.#highest, number);
  }

  #clear(number: number): void {
    this.#bits[wordOf(number)] = (this.#bits[wordOf(number)] ?? 0) & ~maskOf(number);
  }
}

/**
 * Size of the window. A sender uses one series of numbers for all members, so a delayed datagram may be far behind. At
 * 400 datagrams per second, the maximum that one node sends, the window covers more than a second. It costs 64 bytes
 * per sender.
 */
const windowMax = 512;

function wordOf(number: number): number {
  return (number % windowMax) >>> 5;
}

function maskOf(number: number): number {
  return 1 << (number & 31);
}
