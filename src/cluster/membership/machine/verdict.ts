import type { MonotonicMs } from '../../../base/clock.js';
import { deafMembersMin, type SwimParts } from './swim-parts.js';
import type { Suspicion } from './suspicion.js';

/**
 * Decides whether another node's word that a suspect failed is believed: only near the end of our own suspicion, and
 * only if this node's probe failed too or two members agree.
 */
export function isConfirmed(now: MonotonicMs, suspicion: Suspicion, { options, table }: SwimParts): boolean {
  const waitedMs = now - suspicion.startedAt;
  const refusedMs =
    suspicion.refusers.length >= suspicion.refusersNeeded ? options.suspicionRefusedMs : Number.POSITIVE_INFINITY;
  const enoughMs = Math.min(suspicion.times.minMs, refusedMs) * confirmedShare;
  if (waitedMs < enoughMs) return false;
  return suspicion.own || suspicion.accusers.length >= 2 || table.liveCount < 4;
}

/**
 * Decides whether an expired suspicion is extended because nothing at all is heard. That points to this node's own
 * network, but only for a limited time.
 */
export function isExtended(
  now: MonotonicMs,
  suspicion: Suspicion,
  { options, contactCheck, table }: SwimParts,
): boolean {
  if (!options.holdWhenDeaf || table.liveCount < deafMembersMin || suspicion.refusers.length > 0) return false;
  if (!contactCheck.isSilent(now, options.probePeriodMs)) return false;
  return suspicion.extendedMs + contactCheck.silentMs(now) < suspicion.extendableMs;
}

/**
 * Share of the minimum length after which another node's word is believed. Suspicions start at slightly different
 * times on different nodes.
 */
const confirmedShare = 0.8;
