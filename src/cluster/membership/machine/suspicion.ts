/**
 * The timing of suspicions. A member that does not respond to a probe becomes suspect, and is declared failed unless it
 * refutes that before a deadline. An accuser is a member that reports the suspicion. Each further one is a
 * confirmation, which brings the deadline forward.
 */
import { after, type MonotonicMs } from '../../../base/clock.ts';
import type { SwimOptions } from './swim-options.ts';

/** Timeout of a suspicion: `maxMs` with a single accuser, down to `minMs` after `confirmations` further accusers. */
export interface SuspicionTimes {
  readonly minMs: number;
  readonly maxMs: number;
  readonly confirmations: number;
}

/**
 * Computes the timeouts for a cluster of n `members`, as in section IV-B of Lifeguard, a paper that extends SWIM: min =
 * alpha * max(1, log10 n) * period, max = beta * min. Unlike in the paper, `suspicionMinMs` is a lower limit for every
 * n, and the number of confirmations does not depend on alpha. If fewer other members could confirm than
 * `suspicionConfirmations`, all of them are enough; if there are none, the suspicion lasts `minMs`.
 */
export function suspicionTimes(options: SwimOptions, members: number): SuspicionTimes {
  const scale = Math.max(1, Math.log10(Math.max(1, members)));
  const minMs = Math.max(options.suspicionMinMs, options.suspicionAlpha * scale * options.probePeriodMs);
  // Neither the suspect nor the first accuser can confirm.
  const confirmations = Math.max(0, Math.min(options.suspicionConfirmations, members - 2));
  return { minMs, maxMs: minMs * options.suspicionBeta, confirmations };
}

/** Timeout of a suspicion, from its start, after `confirmed` further accusers. */
export function suspicionMs(times: SuspicionTimes, confirmed: number): number {
  if (times.confirmations < 1) return times.minMs;
  const share = Math.log(confirmed + 1) / Math.log(times.confirmations + 1);
  return Math.max(times.minMs, Math.floor(times.maxMs - (times.maxMs - times.minMs) * share));
}

/** An open suspicion of one member. */
export interface Suspicion {
  /** The suspect's index in the member table. */
  readonly slot: number;
  /**
   * The suspect's update counter at the time of the accusation. It refutes the suspicion by announcing a higher one.
   */
  readonly incarnation: number;
  times: SuspicionTimes;
  /** Start of the suspicion. Stalls and extensions move it forward together with `dueAt`. */
  startedAt: MonotonicMs;
  dueAt: MonotonicMs;
  /** Names of the accusers, including the first. At most one more than the required confirmations. */
  readonly accusers: string[];
  /** Names of the members that saw the suspect's machine refuse a connection, at most two. */
  readonly refusalWitnesses: string[];
  /**
   * Number of `refusalWitnesses` that shortens the timeout to `suspicionRefusedMs`: two, or one in a cluster of two.
   */
  readonly refusalWitnessesNeeded: number;
  /** Name of a member that has already declared the suspect failed. */
  declaredFailedBy: string | undefined;
  /** True if this node's own probe of the suspect has failed. False if only other members accuse it. */
  hasOwnProbeFailed: boolean;
  /** True if the suspicion has not been gossiped, because this node was receiving nothing and may itself be cut off. */
  isPrivate: boolean;
  /** Limit for all extensions together, so that a node that never receives anything still reaches a verdict. */
  extensionMaxMs: number;
  /** Sum of the extensions for periods in which this node received nothing. */
  extendedMs: number;
  /** Length of the latest extension. */
  lastExtendedMs: number;
}

/**
 * The open suspicions of this node, at most one per member, and their deadlines. This class only keeps time:
 * `MemberStates` opens and closes suspicions, and removes a member when `listExpired` returns its suspicion.
 *
 * A deadline moves earlier when further members confirm the suspicion, when connections to the suspect are refused, or
 * when another node has declared it failed. It moves later only for time in which this node could not have received a
 * refutation: a stall of its event loop, or a period without any datagram. Extensions for such silence are limited by
 * `extensionMaxMs`.
 */
export class Suspicions {
  readonly #options: SwimOptions;
  readonly #suspicionsBySlot = new Map<number, Suspicion>();
  /** Lower bound of the earliest deadline. Exact after `listExpired`. */
  #nextAt = Number.POSITIVE_INFINITY;

  constructor(options: SwimOptions) {
    this.#options = options;
  }

  get size(): number {
    return this.#suspicionsBySlot.size;
  }

  /** When `listExpired` should be called next. Infinity if there are no suspicions. */
  get nextAt(): number {
    return this.#suspicionsBySlot.size === 0 ? Number.POSITIVE_INFINITY : this.#nextAt;
  }

  find(slot: number): Suspicion | undefined {
    return this.#suspicionsBySlot.get(slot);
  }

  /**
   * Starts a suspicion. `wasWronglyRemoved` is set for a member that was recently declared failed by mistake, and so
   * gets more time: its minimum timeout is raised to the maximum, but not above the option `patientMaxMs`.
   */
  start(
    now: MonotonicMs,
    subject: { readonly slot: number; readonly incarnation: number },
    context: { readonly members: number; readonly wasWronglyRemoved?: boolean },
  ): Suspicion {
    const defaultTimes = suspicionTimes(this.#options, context.members);
    const patientMs = Math.max(defaultTimes.minMs, Math.min(defaultTimes.maxMs, this.#options.patientMaxMs));
    const times = context.wasWronglyRemoved === true ? { ...defaultTimes, minMs: patientMs } : defaultTimes;
    const dueAt = after(now, suspicionMs(times, 0));
    const { slot, incarnation } = subject;
    const timing = {
      times,
      startedAt: now,
      dueAt,
      extensionMaxMs: defaultTimes.minMs * extensionFactorMax,
      refusalWitnessesNeeded: context.members === 2 ? 1 : 2,
      extendedMs: 0,
      lastExtendedMs: 0,
    };
    const evidence = { accusers: [], refusalWitnesses: [], declaredFailedBy: undefined, hasOwnProbeFailed: false };
    const suspicion = { slot, incarnation, ...timing, ...evidence, isPrivate: false };
    this.#suspicionsBySlot.set(slot, suspicion);
    this.#nextAt = Math.min(this.#nextAt, dueAt);
    return suspicion;
  }

  /**
   * Adds an accuser. `refused` means that it saw the suspect's machine refuse a connection. Returns true if that
   * changed the suspicion: the accuser is new and more were needed.
   */
  confirm(suspicion: Suspicion, accuser: string, refused: boolean): boolean {
    const { accusers, refusalWitnesses: refusers, times } = suspicion;
    const isNewRefusal = refused && refusers.length < 2 && !refusers.includes(accuser);
    if (isNewRefusal) refusers.push(accuser);
    const isNewAccuser = accusers.length <= times.confirmations && !accusers.includes(accuser);
    if (isNewAccuser) accusers.push(accuser);
    if (isNewRefusal || isNewAccuser) this.#recompute(suspicion);
    return isNewAccuser || isNewRefusal;
  }

  /**
   * Counts another member's report that the suspect has failed as a second refused connection, if this node has seen a
   * refusal itself.
   *
   * Two refusals shorten the timeout, but the other member's report of its refusal may never arrive here. That report
   * reaches only a few members, which may be dead too, before the member's failure report replaces it in the gossip
   * queue. Without this rule, this node would then wait for the full timeout.
   */
  countVerdictAsRefusal(suspicion: Suspicion, ownName: string): void {
    const { declaredFailedBy: remover, refusalWitnesses: refusers } = suspicion;
    if (remover !== undefined && refusers.includes(ownName)) this.confirm(suspicion, remover, true);
  }

  /** Shortens a suspicion to its minimum timeout, because another node's suspicion has already expired. */
  shorten(suspicion: Suspicion): void {
    const dueAt = after(suspicion.startedAt, suspicion.times.minMs);
    if (dueAt < suspicion.dueAt) this.#moveTo(suspicion, dueAt);
  }

  /** Limits the required confirmations to the members that can still confirm. */
  limitConfirmations(possibleConfirmers: number): void {
    for (const suspicion of this.#suspicionsBySlot.values()) {
      if (suspicion.times.confirmations <= possibleConfirmers) continue;
      suspicion.times = { ...suspicion.times, confirmations: Math.max(0, possibleConfirmers) };
      this.#recompute(suspicion);
    }
  }

  close(slot: number): void {
    this.#suspicionsBySlot.delete(slot);
  }

  /** Returns the expired suspicions. They stay open, and the caller must pass each to `close` or `delay`. */
  listExpired(now: MonotonicMs): readonly Suspicion[] {
    if (now < this.nextAt) return noSuspicions;
    const due: Suspicion[] = [];
    this.#nextAt = Number.POSITIVE_INFINITY;
    for (const suspicion of this.#suspicionsBySlot.values()) {
      if (suspicion.dueAt <= now) due.push(suspicion);
      else this.#nextAt = Math.min(this.#nextAt, suspicion.dueAt);
    }
    return due;
  }

  /** Moves the deadline of a suspicion to a later time. */
  delay(suspicion: Suspicion, until: MonotonicMs): void {
    this.#moveTo(suspicion, until);
  }

  /** Extends all suspicions by a period in which this node received nothing, within the limit of each. */
  extendBySilence(now: MonotonicMs, silentMs: number): void {
    for (const suspicion of this.#suspicionsBySlot.values()) {
      const leftMs = suspicion.extensionMaxMs - suspicion.extendedMs;
      const byMs = Math.max(0, Math.min(silentMs, now - suspicion.startedAt, leftMs));
      suspicion.extendedMs += byMs;
      suspicion.lastExtendedMs = byMs;
      postpone(suspicion, byMs);
    }
    this.#nextAt = this.#earliestDueAt();
  }

  /**
   * Postpones all deadlines by `byMs`, the length of a stall of this node's event loop. No datagram is received during
   * a stall, so `extendBySilence` may already have added the same period. The caller then sets `wasExtendedForSilence`,
   * and the latest extension is subtracted, so that the period is not counted twice.
   */
  postponeDeadlines(byMs: number, wasExtendedForSilence = false): void {
    for (const suspicion of this.#suspicionsBySlot.values()) {
      postpone(suspicion, Math.max(0, byMs - (wasExtendedForSilence ? suspicion.lastExtendedMs : 0)));
    }
    this.#nextAt = this.#earliestDueAt();
  }

  /** Shortens the deadline according to the accusers and refusals so far. It never extends it. */
  #recompute(suspicion: Suspicion): void {
    const { times, accusers } = suspicion;
    let lengthMs = suspicionMs(times, Math.min(times.confirmations, Math.max(0, accusers.length - 1)));
    if (suspicion.refusalWitnesses.length >= suspicion.refusalWitnessesNeeded) {
      lengthMs = Math.min(lengthMs, this.#options.suspicionRefusedMs);
    }
    const dueAt = after(suspicion.startedAt, lengthMs);
    if (dueAt < suspicion.dueAt) this.#moveTo(suspicion, dueAt);
  }

  #earliestDueAt(): number {
    let earliest = Number.POSITIVE_INFINITY;
    for (const { dueAt } of this.#suspicionsBySlot.values()) earliest = Math.min(earliest, dueAt);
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
 * Limit for the extensions of a suspicion, as a multiple of its minimum timeout. That gives 34 s with the defaults, a
 * little more than the longest time for which nodes are blocked in the experiments of the Lifeguard paper.
 */
const extensionFactorMax = 8;
