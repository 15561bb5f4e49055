import { after, type MonotonicMs } from '../../../base/clock.ts';
import type { SwimEffects } from './swim-effects.ts';
import type { RecordMessage } from './messages.ts';
import type { Outbox } from './outbox.ts';
import type { PacketHead } from './packet.ts';
import type { SwimParts } from './swim-parts.ts';

interface PendingCheck {
  /** The report to verify, with the name, epoch and address of the new generation. */
  readonly report: RecordMessage;
  readonly endAt: MonotonicMs;
  /** When the ping is repeated. Infinity once it has been repeated. */
  repeatAt: number;
}

/**
 * Verifies a gossiped report that a live member has restarted, before its new generation (its new run, with a higher
 * epoch) replaces the old one. The new generation must acknowledge a ping at its address, even if that address is
 * unchanged. Otherwise one faulty node could remove any member immediately, and without a cluster key anyone could. A
 * report that is not confirmed in time is dropped and not forwarded; it may come again. A member that has already
 * failed or left needs no check.
 */
export class RestartCheck {
  readonly #parts: SwimParts;
  readonly #outbox: Outbox;
  readonly #drawSeq: () => number;
  /** Checks in progress, by the sequence number of their ping. */
  readonly #pendingChecks = new Map<number, PendingCheck>();
  /**
   * The report that was confirmed last. Applying it to the member table calls `isUnconfirmed` again, which must let it
   * pass instead of starting a second check.
   */
  #confirmed: RecordMessage | undefined;

  constructor(parts: SwimParts, outbox: Outbox, drawSeq: () => number) {
    this.#parts = parts;
    this.#outbox = outbox;
    this.#drawSeq = drawSeq;
  }

  /** When `tick` has work to do. */
  get nextAt(): number {
    let next = Number.POSITIVE_INFINITY;
    for (const { endAt, repeatAt } of this.#pendingChecks.values()) next = Math.min(next, endAt, repeatAt);
    return next;
  }

  /**
   * Called before a report of a restart is applied to the member at `slot`, its index in the member table. Returns
   * false if the report may be applied now. Otherwise starts a check, unless one is running or there are too many, and
   * returns true.
   */
  isUnconfirmed(now: MonotonicMs, slot: number, report: RecordMessage, out: SwimEffects): boolean {
    const { table, counts, options } = this.#parts;
    const { name, epoch } = report.life;
    const needsCheck = options.proveClaims && table.isLive(slot);
    if (report === this.#confirmed || !needsCheck) return false;
    for (const check of this.#pendingChecks.values()) {
      if (check.report.life.name === name && check.report.life.epoch === epoch) return true;
    }
    if (this.#pendingChecks.size >= checksMax) {
      counts['drop-claim-full'] += 1;
      return true;
    }
    const seq = this.#drawSeq();
    const endAt = after(now, options.nameCheckMs);
    this.#pendingChecks.set(seq, { report, endAt, repeatAt: after(now, options.nameCheckMs / 2) });
    this.#ping(seq, report, out);
    return true;
  }

  /**
   * Handles an ack. Returns the report that it confirms, if any. The caller must pass it to `MemberStates.applyRecord`
   * immediately, because only the last confirmed report is remembered.
   */
  onAck(seq: number, { name, epoch }: PacketHead): RecordMessage | undefined {
    const generation = this.#pendingChecks.get(seq)?.report.life;
    if (generation === undefined || generation.name !== name || generation.epoch !== epoch) return undefined;
    this.#confirmed = this.#pendingChecks.get(seq)?.report;
    this.#pendingChecks.delete(seq);
    return this.#confirmed;
  }

  /**
   * Handles the response that another node has the pinged address. Returns true if it belongs to one of these checks.
   */
  onAddressTaken(seq: number): boolean {
    return this.#drop(seq);
  }

  tick(now: MonotonicMs, out: SwimEffects): void {
    for (const [seq, check] of this.#pendingChecks) {
      if (now >= check.endAt) this.#drop(seq);
      else if (now >= check.repeatAt) {
        check.repeatAt = Number.POSITIVE_INFINITY;
        this.#ping(seq, check.report, out);
      }
    }
  }

  #drop(seq: number): boolean {
    const wasOpen = this.#pendingChecks.delete(seq);
    if (wasOpen) this.#parts.counts['claim-unproved'] += 1;
    return wasOpen;
  }

  #ping(seq: number, { life }: RecordMessage, out: SwimEffects): void {
    const { name, epoch, address } = life;
    // -1: the new generation is not in the member table yet, so no gossip is added to the ping.
    this.#outbox.toAddress(address, -1, [{ kind: 'ping', seq, name, epoch }], out);
  }
}

/**
 * Maximum number of checks in progress. With two pings each, forged reports cannot make a node send more than 128 pings
 * per second.
 */
const checksMax = 64;
