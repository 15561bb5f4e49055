import { after, type MonotonicMs } from '../../../base/clock.js';
import type { SwimEffects } from './swim-effects.js';
import type { RecordMessage } from './messages.js';
import type { Outbox } from './outbox.js';
import type { PacketHead } from './packet.js';
import type { SwimParts } from './swim-parts.js';

interface NewLife {
  readonly record: RecordMessage;
  readonly endAt: MonotonicMs;
  /** When the question is repeated. Infinity after that. */
  repeatAt: number;
}

/**
 * Checks reports that a live member was restarted, before the new life replaces the old one. The new life must answer
 * at its address, even if that address is unchanged. Otherwise one faulty node could remove any member at once, and
 * without a cluster key anyone could. A report that is not confirmed in time is dropped and not passed on; it may
 * come again. A member that is already gone needs no such check.
 */
export class NewLifeCheck {
  readonly #parts: SwimParts;
  readonly #outbox: Outbox;
  readonly #drawSeq: () => number;
  readonly #open = new Map<number, NewLife>();
  #confirmed: RecordMessage | undefined;

  constructor(parts: SwimParts, outbox: Outbox, drawSeq: () => number) {
    this.#parts = parts;
    this.#outbox = outbox;
    this.#drawSeq = drawSeq;
  }

  /** When `tick` has work to do. */
  get nextAt(): number {
    let next = Number.POSITIVE_INFINITY;
    for (const { endAt, repeatAt } of this.#open.values()) next = Math.min(next, endAt, repeatAt);
    return next;
  }

  /** Returns true while a later life of the member at `slot` is unconfirmed, and asks that life to answer. */
  isUnconfirmed(now: MonotonicMs, slot: number, record: RecordMessage, out: SwimEffects): boolean {
    const { table, counts, options } = this.#parts;
    const { name, epoch } = record.life;
    const needsCheck = options.proveClaims && table.isLive(slot);
    if (record === this.#confirmed || !needsCheck) return false;
    for (const open of this.#open.values()) {
      if (open.record.life.name === name && open.record.life.epoch === epoch) return true;
    }
    if (this.#open.size >= checksMax) {
      counts['drop-claim-full'] += 1;
      return true;
    }
    const seq = this.#drawSeq();
    const endAt = after(now, options.nameCheckMs);
    this.#open.set(seq, { record, endAt, repeatAt: after(now, options.nameCheckMs / 2) });
    this.#ping(seq, record, out);
    return true;
  }

  /** Takes an answer. Returns the report that it confirms; the caller must pass it to `learn` before anything else. */
  acked(seq: number, { name, epoch }: PacketHead): RecordMessage | undefined {
    const life = this.#open.get(seq)?.record.life;
    if (life === undefined || life.name !== name || life.epoch !== epoch) return undefined;
    this.#confirmed = this.#open.get(seq)?.record;
    this.#open.delete(seq);
    return this.#confirmed;
  }

  /** Takes the answer that another node is at the address. Returns true if the question came from here. */
  gone(seq: number): boolean {
    return this.#drop(seq);
  }

  tick(now: MonotonicMs, out: SwimEffects): void {
    for (const [seq, newLife] of this.#open) {
      if (now >= newLife.endAt) this.#drop(seq);
      else if (now >= newLife.repeatAt) {
        newLife.repeatAt = Number.POSITIVE_INFINITY;
        this.#ping(seq, newLife.record, out);
      }
    }
  }

  #drop(seq: number): boolean {
    const wasOpen = this.#open.delete(seq);
    if (wasOpen) this.#parts.counts['claim-unproved'] += 1;
    return wasOpen;
  }

  #ping(seq: number, { life }: RecordMessage, out: SwimEffects): void {
    const { name, epoch, address } = life;
    this.#outbox.toAddress(address, -1, [{ kind: 'ping', seq, name, epoch }], out);
  }
}

/** Checks in progress. With two pings each, forged reports cannot make a node send more than 128 pings per second. */
const checksMax = 64;
