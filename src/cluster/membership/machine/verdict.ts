/**
 * Rules for the verdict on a suspect: the decision that an unresponsive member has failed and is removed.
 * `MemberStates` applies them, so that neither one faulty node nor an outage of this node's own network removes a
 * healthy member.
 */
import type { MonotonicMs } from '../../../base/clock.ts';
import { deafMembersMin, type SwimParts } from './swim-parts.ts';
import type { Suspicion } from './suspicion.ts';

/**
 * Decides whether to accept another node's report that a suspect has failed. Two conditions must hold:
 *
 * - The local suspicion has lasted nearly its minimum timeout. If enough members saw the suspect's machine refuse a
 *   connection, which suggests that its process is gone, `suspicionRefusedMs` applies if it is shorter.
 * - In a cluster of four or more, this node's own probe has failed too, or two members accuse the suspect.
 */
export function acceptsFailureReport(now: MonotonicMs, suspicion: Suspicion, { options, table }: SwimParts): boolean {
  const waitedMs = now - suspicion.startedAt;
  const refusedMs =
    suspicion.refusalWitnesses.length >= suspicion.refusalWitnessesNeeded
      ? options.suspicionRefusedMs
      : Number.POSITIVE_INFINITY;
  const enoughMs = Math.min(suspicion.times.minMs, refusedMs) * acceptedTimeoutFraction;
  if (waitedMs < enoughMs) return false;
  return suspicion.hasOwnProbeFailed || suspicion.accusers.length >= 2 || table.liveCount < 4;
}

/**
 * Decides whether an expired suspicion is extended because this node is deaf: it receives nothing at all, so its own
 * network is probably down. The extension is limited by `extensionMaxMs`. There is none if a member saw the suspect's
 * machine refuse a connection, because then the suspect is probably the one that failed.
 */
export function shouldExtendSuspicion(
  now: MonotonicMs,
  suspicion: Suspicion,
  { options, contactCheck, table }: SwimParts,
): boolean {
  if (!options.holdWhenDeaf || table.liveCount < deafMembersMin || suspicion.refusalWitnesses.length > 0) return false;
  if (!contactCheck.isSilent(now, options.probePeriodMs)) return false;
  return suspicion.extendedMs + contactCheck.silentMs(now) < suspicion.extensionMaxMs;
}

/**
 * Fraction of the minimum timeout, or of `suspicionRefusedMs`, after which another node's verdict is accepted. It is
 * below 1 because suspicions start at slightly different times on different nodes.
 */
const acceptedTimeoutFraction = 0.8;
