import { after, type MonotonicMs } from '../../../base/clock.ts';
import type { SwimEffects } from './swim-effects.ts';
import type { Outbox } from './outbox.ts';
import type { SwimParts } from './swim-parts.ts';

/** Another generation (run of a node, identified by its epoch) with this node's name, which may be alive. */
export interface OtherGeneration {
  readonly epoch: number;
  readonly address: string;
}

/** Result of a check: whether the other generation responded (`answers`) or not (`silent`). */
export type NameVerdict = { readonly kind: 'answers' | 'silent'; readonly other: OtherGeneration };

/**
 * Detects that two running nodes have the same name. When `Joiner` learns of another generation with this node's name,
 * this class checks whether it responds at its address. It sends several pings, and concludes `silent` if none is
 * acknowledged within `nameCheckMs`. Only one check runs at a time.
 */
export class NameCheck {
  readonly #parts: SwimParts;
  readonly #outbox: Outbox;
  readonly #drawSeq: () => number;
  /** The generation that is being checked. `undefined` while no check runs. */
  #other: OtherGeneration | undefined;
  /** Sequence number of all pings of the check, which a response echoes. */
  #seq = 0;
  #pingAt: MonotonicMs;
  #endAt: MonotonicMs;

  constructor(parts: SwimParts, outbox: Outbox, start: { readonly now: MonotonicMs; nextSeq(): number }) {
    this.#parts = parts;
    this.#outbox = outbox;
    this.#drawSeq = () => start.nextSeq();
    this.#pingAt = start.now;
    this.#endAt = start.now;
  }

  get isRunning(): boolean {
    return this.#other !== undefined;
  }

  /** When `tick` has work to do. Infinity while no check runs. */
  get nextAt(): number {
    return this.#other === undefined ? Number.POSITIVE_INFINITY : Math.min(this.#pingAt, this.#endAt);
  }

  /** Starts a check, unless one is running. */
  start(now: MonotonicMs, other: OtherGeneration, out: SwimEffects): void {
    if (this.#other !== undefined) return;
    this.#parts.counts['name-checked'] += 1;
    this.#other = other;
    this.#seq = this.#drawSeq();
    this.#endAt = after(now, this.#parts.options.nameCheckMs);
    this.#ping(now, out);
  }

  /** Handles an ack. Returns the verdict if the ack belongs to this check. */
  acked(seq: number): NameVerdict | undefined {
    return this.#other !== undefined && seq === this.#seq ? this.#end('answers') : undefined;
  }

  /** Handles a `gone` response (another node is at the address), which counts as silence. */
  gone(seq: number): NameVerdict | undefined {
    return this.#other !== undefined && seq === this.#seq ? this.#end('silent') : undefined;
  }

  /** Repeats the ping when it is due. Returns the verdict `silent` at the deadline. */
  tick(now: MonotonicMs, out: SwimEffects): NameVerdict | undefined {
    if (this.#other === undefined) return undefined;
    if (now >= this.#endAt) return this.#end('silent');
    if (now >= this.#pingAt) this.#ping(now, out);
    return undefined;
  }

  /** Postpones the ping and the deadline by the length of a stall of the event loop. */
  postponeDeadlines(byMs: number): void {
    this.#pingAt = after(this.#pingAt, byMs);
    this.#endAt = after(this.#endAt, byMs);
  }

  #ping(now: MonotonicMs, out: SwimEffects): void {
    const other = this.#other;
    if (other === undefined) return;
    this.#pingAt = after(now, this.#parts.options.nameCheckMs / pingsPerCheck);
    const { name } = this.#parts.self.life;
    // -1: the recipient has no entry in the member table, so no gossip is added to the ping.
    this.#outbox.toAddress(other.address, -1, [{ kind: 'ping', seq: this.#seq, name, epoch: other.epoch }], out);
  }

  #end(kind: NameVerdict['kind']): NameVerdict | undefined {
    const other = this.#other;
    this.#other = undefined;
    return other === undefined ? undefined : { kind, other };
  }
}

/** With 20 % packet loss, at least one of four pings is acknowledged with a probability of 98 %. */
const pingsPerCheck = 4;
