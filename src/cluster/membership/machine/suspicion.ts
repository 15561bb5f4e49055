import { after, type MonotonicMs } from '../../../base/clock.js';
import type { SwimOptions } from './swim-options.js';

/** Length of a suspicion: `maxMs` with a single accuser, `minMs` after `confirmations` further ones. */
export interface SuspicionTimes {
  readonly minMs: number;
  readonly maxMs: number;
  readonly confirmations: number;
}

/**
 * Lifeguard's dynamic suspicion (section IV-B): min = alpha * max(1, log10 n) * period, max = beta * min. Two
 * differences: `suspicionMinMs` is a lower limit for every n, and the number of confirmations does not depend on
 * alpha. If fewer other members could confirm than `suspicionConfirmations`, all of them are enough; if there are
 * none, the suspicion lasts `minMs`.
 */
export function suspicionTimes(options: SwimOptions, members: number): SuspicionTimes {
  const scale = Math.max(1, Math.log10(Math.max(1, members)));
  const minMs = Math.max(options.suspicionMinMs, options.suspicionAlpha * scale * options.probePeriodMs);
  const confirmations = Math.max(0, Math.min(options.suspicionConfirmations, members - 2));
  return { minMs, maxMs: minMs * options.suspicionBeta, confirmations };
}

/** Total length after `confirmed` further accusers. */
export function suspicionMs(times: SuspicionTimes, confirmed: number): number {
  if (times.confirmations < 1) return times.minMs;
  const share = Math.log(confirmed + 1) / Math.log(times.confirmations + 1);
  return Math.max(times.minMs, Math.floor(times.maxMs - (times.maxMs - times.minMs) * share));
}

/** One suspected member. */
export interface Suspicion {
  readonly slot: number;
  readonly incarnation: number;
  times: SuspicionTimes;
  startedAt: MonotonicMs;
  dueAt: MonotonicMs;
  /** Names, including the first accuser. At most one more than the required confirmations. */
  readonly accusers: string[];
  /** Members that saw its machine refuse a connection, at most two. */
  readonly refusers: string[];
  /** Refusers that shorten the suspicion: two, or one if there is no other member. */
  readonly refusersNeeded: number;
  /** A member that has removed the suspect already. */
  remover: string | undefined;
  /** True if this node's own probe failed too. */
  own: boolean;
  /** True if other nodes were not told: see `PrivateSuspicions`. */
  isPrivate: boolean;
  /** Limit for all extensions together. A node that never hears anything must decide by what it sees. */
  extendableMs: number;
  /** Extensions because this node heard nothing: all of them, and the last one. */
  extendedMs: number;
  lastExtendedMs: number;
}

/** All suspicions of this node, each with its deadline. */
export class Suspicions {
  readonly #options: SwimOptions;
  readonly #open = new Map<number, Suspicion>();
  /** Not later than the earliest deadline. Exact after `takeDue`. */
  #nextAt = Number.POSITIVE_INFINITY;

  constructor(options: SwimOptions) {
    this.#options = options;
  }

  get size(): number {
    return this.#open.size;
  }

  /** When `takeDue` should be called next. Infinity if there are no suspicions. */
  get nextAt(): number {
    return this.#open.size === 0 ? Number.POSITIVE_INFINITY : this.#nextAt;
  }

  find(slot: number): Suspicion | undefined {
    return this.#open.get(slot);
  }

  /** Starts a suspicion. A patient one has the maximum length, but confirmations shorten it to `patientMaxMs`. */
  start(
    now: MonotonicMs,
    subject: { readonly slot: number; readonly incarnation: number },
    about: { readonly members: number; readonly isPatient?: boolean },
  ): Suspicion {
    const usual = suspicionTimes(this.#options, about.members);
    const patientMs = Math.max(usual.minMs, Math.min(usual.maxMs, this.#options.patientMaxMs));
    const times = about.isPatient === true ? { ...usual, minMs: patientMs } : usual;
    const dueAt = after(now, suspicionMs(times, 0));
    const { slot, incarnation } = subject;
    const when = {
      times,
      startedAt: now,
      dueAt,
      extendableMs: usual.minMs * extensionMax,
      refusersNeeded: about.members === 2 ? 1 : 2,
      extendedMs: 0,
      lastExtendedMs: 0,
    };
    const voices = { accusers: [], refusers: [], remover: undefined, own: false };
    const made = { slot, incarnation, ...when, ...voices, isPrivate: false };
    this.#open.set(slot, made);
    this.#nextAt = Math.min(this.#nextAt, dueAt);
    return made;
  }

  /** Adds an accuser. Returns true if that changed the suspicion: the accuser is new and more were needed. */
  confirm(suspicion: Suspicion, accuser: string, refused: boolean): boolean {
    const { accusers, refusers, times } = suspicion;
    const refuses = refused && refusers.length < 2 && !refusers.includes(accuser);
    if (refuses) refusers.push(accuser);
    const counts = accusers.length <= times.confirmations && !accusers.includes(accuser);
    if (counts) accusers.push(accuser);
    if (refuses || counts) this.#recompute(suspicion);
    return counts || refuses;
  }

  /**
   * Lets the verdict of another member count as the second refusal beside that of this node. The refusal of that member may never arrive: it goes to
   * only some members, which may be dead too, and then the verdict replaces it.
   */
  countRemover(suspicion: Suspicion, self: string): void {
    const { remover, refusers } = suspicion;
    if (remover !== undefined && refusers.includes(self)) this.confirm(suspicion, remover, true);
  }

  /** Shortens a suspicion to its minimum, because another node has waited already. */
  shorten(suspicion: Suspicion): void {
    const dueAt = after(suspicion.startedAt, suspicion.times.minMs);
    if (dueAt < suspicion.dueAt) this.#moveTo(suspicion, dueAt);
  }

  /** Limits the required confirmations to the members that can still confirm. */
  limitConfirmations(others: number): void {
    for (const suspicion of this.#open.values()) {
      if (suspicion.times.confirmations <= others) continue;
      suspicion.times = { ...suspicion.times, confirmations: Math.max(0, others) };
      this.#recompute(suspicion);
    }
  }

  close(slot: number): void {
    this.#open.delete(slot);
  }

  /** The suspicions whose time is over. They stay open until `close` or `putOff`. */
  takeDue(now: MonotonicMs): readonly Suspicion[] {
    if (now < this.nextAt) return noSuspicions;
    const due: Suspicion[] = [];
    this.#nextAt = Number.POSITIVE_INFINITY;
    for (const suspicion of this.#open.values()) {
      if (suspicion.dueAt <= now) due.push(suspicion);
      else this.#nextAt = Math.min(this.#nextAt, suspicion.dueAt);
    }
    return due;
  }

  /** Moves the deadline of a suspicion to a later time. */
  delay(suspicion: Suspicion, until: MonotonicMs): void {
    this.#moveTo(suspicion, until);
  }

  /** Extends all suspicions by a time in which this node heard nothing, within the limit of each. */
  extendBySilence(now: MonotonicMs, silentMs: number): void {
    for (const suspicion of this.#open.values()) {
      const leftMs = suspicion.extendableMs - suspicion.extendedMs;
      const byMs = Math.max(0, Math.min(silentMs, now - suspicion.startedAt, leftMs));
      suspicion.extendedMs += byMs;
      suspicion.lastExtendedMs = byMs;
      postpone(suspicion, byMs);
    }
    this.#nextAt = this.#earliestDueAt();
  }

  /**
   * Extends all suspicions by a stall of this node's event loop. `isExtended` subtracts what `extendBySilence` already added
   * for that time.
   */
  slip(byMs: number, isExtended = false): void {
    for (const suspicion of this.#open.values()) {
      postpone(suspicion, Math.max(0, byMs - (isExtended ? suspicion.lastExtendedMs : 0)));
    }
    this.#nextAt = this.#earliestDueAt();
  }

  #recompute(suspicion: Suspicion): void {
    const { times, accusers } = suspicion;
    let lengthMs = suspicionMs(times, Math.min(times.confirmations, Math.max(0, accusers.length - 1)));
    if (suspicion.refusers.length >= suspicion.refusersNeeded) {
      lengthMs = Math.min(lengthMs, this.#options.suspicionRefusedMs);
    }
    const dueAt = after(suspicion.startedAt, lengthMs);
    if (dueAt < suspicion.dueAt) this.#moveTo(suspicion, dueAt);
  }

  #earliestDueAt(): number {
    let earliest = Number.POSITIVE_INFINITY;
    for (const { dueAt } of this.#open.values()) earliest = Math.min(earliest, dueAt);
    return earliest;
  }

  #moveTo(suspicion: Suspicion, dueAt: MonotonicMs): void {
    suspicion.dueAt = dueAt;
    this.#nextAt = Math.min(this.#nextAt, dueAt);
  }
}

function postpone(suspicion: Suspicion, byMs: number): void {
  suspicion.startedAt = after(suspicion.startedAt, byMs);
  suspicion.dueAt = after(suspicion.dueAt, byMs);
}

const noSuspicions: readonly Suspicion[] = [];
/**
 * Times the minimum length. That gives 34 s with the defaults, a little more than the longest block in Lifeguard's
 * experiments.
 */
const extensionMax = 8;
