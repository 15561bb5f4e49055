import { after, type MonotonicMs } from '../../../base/clock.js';
import type { SwimEffects } from './swim-effects.js';
import type { Outbox } from './outbox.js';
import type { SwimParts } from './swim-parts.js';

/** Another life of this node's own name that may be alive. */
export interface OtherLife {
  readonly epoch: number;
  readonly address: string;
}

/** Result of a check. */
export type NameVerdict = { readonly kind: 'answers' | 'silent'; readonly other: OtherLife };

/**
 * Checks whether another life of this node's own name answers at its address: several pings, then silence counts.
 * Only one check runs at a time.
 */
export class NameCheck {
  readonly #parts: SwimParts;
  readonly #outbox: Outbox;
  readonly #drawSeq: () => number;
  #other: OtherLife | undefined;
  #seq = 0;
  #pingAt: MonotonicMs;
  #endAt: MonotonicMs;

  constructor(parts: SwimParts, outbox: Outbox, start: { readonly now: MonotonicMs; drawSeq(): number }) {
    this.#parts = parts;
    this.#outbox = outbox;
    this.#drawSeq = () => start.drawSeq();
    this.#pingAt = start.now;
    this.#endAt = start.now;
  }

  get isRunning(): boolean {
    return this.#other !== undefined;
  }

  get nextAt(): number {
    return this.#other === undefined ? Number.POSITIVE_INFINITY : Math.min(this.#pingAt, this.#endAt);
  }

  /** Starts a check, unless one is running. */
  start(now: MonotonicMs, other: OtherLife, out: SwimEffects): void {
    if (this.#other !== undefined) return;
    this.#parts.counts['name-checked'] += 1;
    this.#other = other;
    this.#seq = this.#drawSeq();
    this.#endAt = after(now, this.#parts.options.nameCheckMs);
    this.#ping(now, out);
  }

  /** Takes an answer. Returns the result if the answer was for this check. */
  acked(seq: number): NameVerdict | undefined {
    return this.#other !== undefined && seq === this.#seq ? this.#end('answers') : undefined;
  }

  /** Takes the answer that another node is at the address. */
  gone(seq: number): NameVerdict | undefined {
    return this.#other !== undefined && seq === this.#seq ? this.#end('silent') : undefined;
  }

  /** Repeats the question, or gives up. */
  tick(now: MonotonicMs, out: SwimEffects): NameVerdict | undefined {
    if (this.#other === undefined) return undefined;
    if (now >= this.#endAt) return this.#end('silent');
    if (now >= this.#pingAt) this.#ping(now, out);
    return undefined;
  }

  slip(byMs: number): void {
    this.#pingAt = after(this.#pingAt, byMs);
    this.#endAt = after(this.#endAt, byMs);
  }

  #ping(now: MonotonicMs, out: SwimEffects): void {
    const other = this.#other;
    if (other === undefined) return;
    this.#pingAt = after(now, this.#parts.options.nameCheckMs / pingsPerCheck);
    const { name } = this.#parts.self.life;
    this.#outbox.toAddress(other.address, -1, [{ kind: 'ping', seq: this.#seq, name, epoch: other.epoch }], out);
  }

  #end(kind: NameVerdict['kind']): NameVerdict | undefined {
    const other = this.#other;
    this.#other = undefined;
    return other === undefined ? undefined : { kind, other };
  }
}

/** If a fifth of the datagrams is lost, one of four pings is answered with a probability of 98 %. */
const pingsPerCheck = 4;
