/**
 * The strategies by which a group chooses a member. A *group* is a set of bus subscriptions or responders, on any
 * nodes, of which only one gets each event or request. The same function is used twice: first to choose a node, and
 * then to choose among the members on that node.
 */
import { findRendezvous } from '../../../base/rendezvous.ts';
import type { Random } from '../../../base/random.ts';
import type { CurrentGroupStrategy } from '../api.ts';

/** A possible receiver of a group's event: a node with members of the group, or one member on a node. */
export interface Candidate {
  /** Unique among the candidates: the name of a node, or of a member. */
  readonly name: string;
  /**
   * Candidates are ordered by age: by `epoch`, the number of a node's start, then by `order`, the creation number of a
   * member on its node, then by name. All nodes that know the same candidates get the same order.
   */
  readonly epoch: number;
  readonly order: number;
  /** True if the candidate is on the publishing node. */
  readonly local: boolean;
  /**
   * Number of group members that the candidate represents. Random choice is weighted by it, so each member has the same
   * chance.
   */
  readonly members: number;
  /** Events sent to the candidate that are not known to be done. */
  readonly inFlight: number;
  /** True if the candidate has no capacity for another event. Strategies that may choose any member avoid it. */
  readonly isFull: boolean;
  /** Known only for the events of a `least-pending` group. */
  readonly progress?: Progress | undefined;
}

/** How regularly a candidate finishes events. It is *silent* while it has unfinished events and finishes none. */
export interface Progress {
  /** The length of the current silence, or 0 for an idle candidate. */
  readonly silenceMs: number;
  /** The longest silence that has ended since the candidate last became busy. `Infinity` before its first result. */
  readonly longestSilenceMs: number;
}

/**
 * Chooses the member of a group that gets an event. Returns its index, or -1 without candidates. `key` matters only for
 * `by-key`, which maps equal keys to the same candidate. That strategy and `oldest` ignore the load; the others avoid
 * full candidates as long as one has capacity.
 */
export function chooseCandidate(
  strategy: CurrentGroupStrategy,
  candidates: readonly Candidate[],
  key: string,
  random: Random,
): number {
  if (candidates.length <= 1) return candidates.length - 1;
  if (strategy === 'oldest') return indexOfMin(candidates, isOlder);
  if (strategy === 'by-key') return findRendezvous(key, candidates.map(nameOf));
  if (strategy === 'least-pending') return findLeastPending(candidates, random.below(candidates.length));
  return pickWeighted(candidates, random, findEligible(strategy, candidates));
}

/**
 * Chooses the candidate with the lowest load. Within a burst no event finishes, so the load alone would give a stuck
 * candidate its full share. The load of a *stalled* one, which has been silent for much longer than the fastest
 * candidate needs, is therefore squared. It still gets a few events, with which it can show that it works.
 */
function findLeastPending(candidates: readonly Candidate[], from: number): number {
  const index = indexOfMin(candidates, isLessLoaded, from);
  // Squaring only raises loads, so the choice stands unless this candidate is stalled.
  if ((candidates[index]?.progress?.silenceMs ?? 0) < stallMinMs) return index;
  return findLeastPendingWithStalls(candidates, from);
}

function findLeastPendingWithStalls(candidates: readonly Candidate[], from: number): number {
  let fastestMs = Infinity;
  for (const { progress } of candidates) fastestMs = Math.min(fastestMs, progress?.longestSilenceMs ?? Infinity);
  const stallMs = Math.max(stallMinMs, stallFactor * fastestMs);
  const weighted = candidates.map((candidate) => {
    const { inFlight, members, progress } = candidate;
    if (inFlight <= members || (progress?.silenceMs ?? 0) < stallMs) return candidate;
    return { ...candidate, inFlight: inFlight ** 2 / members };
  });
  return indexOfMin(weighted, isLessLoaded, from);
}

/** Well above the 100 ms by which the report of another node can be late. */
const stallMinMs = 500;
/** Members that are equally slow differ by chance, and must not count as stalled for that. */
const stallFactor = 4;

/** True for strategies that may choose any member. */
export function isFreeStrategy(strategy: CurrentGroupStrategy): boolean {
  return strategy !== 'oldest' && strategy !== 'by-key';
}

/**
 * Returns the filter for a random choice: candidates with capacity if there are any, and among these the local ones for
 * `local-first`.
 */
function findEligible(
  strategy: CurrentGroupStrategy,
  candidates: readonly Candidate[],
): (candidate: Candidate) => boolean {
  const someHaveCapacity = candidates.some(({ isFull }) => !isFull);
  const isAvailable = ({ isFull }: Candidate): boolean => !isFull || !someHaveCapacity;
  const localOnly =
    strategy === 'local-first' && candidates.some((candidate) => candidate.local && isAvailable(candidate));
  return (candidate) => isAvailable(candidate) && (candidate.local || !localOnly);
}

function pickWeighted(
  candidates: readonly Candidate[],
  random: Random,
  isEligible: (candidate: Candidate) => boolean,
): number {
  let total = 0;
  for (const candidate of candidates) if (isEligible(candidate)) total += candidate.members;
  let remainingWeight = random.below(Math.max(1, total));
  for (let index = 0; index < candidates.length; index += 1) {
    const candidate = candidates[index];
    if (candidate === undefined || !isEligible(candidate)) continue;
    remainingWeight -= candidate.members;
    if (remainingWeight < 0) return index;
  }
  return candidates.length - 1;
}

/** The index of the minimum candidate. The search starts at `from`, so a random start breaks ties randomly. */
function indexOfMin(
  candidates: readonly Candidate[],
  isLess: (left: Candidate, right: Candidate) => boolean,
  from = 0,
): number {
  let best = from % candidates.length;
  for (let step = 1; step < candidates.length; step += 1) {
    const index = (from + step) % candidates.length;
    const candidate = candidates[index];
    const currentBest = candidates[best];
    if (candidate !== undefined && currentBest !== undefined && isLess(candidate, currentBest)) best = index;
  }
  return best;
}

function nameOf(candidate: Candidate): string {
  return candidate.name;
}

function isOlder(left: Candidate, right: Candidate): boolean {
  if (left.epoch !== right.epoch) return left.epoch < right.epoch;
  if (left.order !== right.order) return left.order < right.order;
  return left.name < right.name;
}

function isLessLoaded(left: Candidate, right: Candidate): boolean {
  if (left.isFull !== right.isFull) return right.isFull;
  return left.inFlight / left.members < right.inFlight / right.members;
}
