import type { MonotonicMs } from '../../../base/clock.ts';
import { type Backoff, retryDelayMs } from '../../../base/time/backoff.ts';

/** Why a node that still works considers itself degraded. */
export type DegradationCause = 'slow-disk' | 'cut-off' | 'starved';

/** The measurements by which a node judges itself. */
export interface Symptoms {
  /** A running count of slow fsyncs. It grows only while most recent fsyncs are slow. */
  readonly slowSyncs: number;
  /** The mean duration of recent fsyncs. */
  readonly syncMs: number;
  /** The fsync times that the other nodes with a disk have announced; 0 for a fast disk. */
  readonly listPeerSyncsMs: () => readonly number[];
  /** For each linked peer, the time since bytes were last received from it. */
  readonly silencesMs: readonly number[];
}

/** How much a process has waited for a processor. A pause of the process lies within one measurement. */
export interface CpuMeasurement {
  /** The share of the duration, from 0 to 1, in which the process had work but did not run. */
  readonly waitingShare: number;
  readonly durationMs: number;
}

/** What a measurement of the CPU is compared with. */
export interface CpuComparison {
  /** The CPU limit that has stopped this process during the measurement, in cores; 0 if none has. */
  readonly reachedLimitCores: number;
  /** The shares that the peers have announced, by `chooseAnnouncedShare`. Peers that do not measure are omitted. */
  readonly peerShares: readonly number[];
}

/** If all peers have been quiet for this long, they are probed. */
export const probePeersMs = 1000;
/** A node that receives nothing from any peer for this long is partitioned. */
const cutOffMs = 2000;
/** A longer gap between two updates is a pause of this process, during which it could not receive anything. */
const pauseMs = 1000;
/**
 * A disk or a process is slow if it takes this many times as long as the peers' median. The factor is high because a
 * handover pauses writes, and relative because nodes on a shared, busy machine or storage system slow down together.
 */
const slowFactor = 3;
/** Min fsync time that is announced. A peer that is faster than this cannot make a slow disk look normal. */
const announcedMsMin = 25;
/** A process is starved if it waits for a processor for this share of the time. */
export const starvedShare = 0.75;
/**
 * How long the measurements of the CPU must agree, without the longest one. A single pause then does not count, and
 * nodes that are starved together have the time to learn of each other.
 */
const starvedMs = 1500;
/** How many measurements must agree, so that two pauses in a row do not count either. */
const starvedMeasurementsMin = 3;
/**
 * How long a node must be healthy before it is no longer degraded. The initial time outlasts the good seconds of a
 * flapping network.
 */
const recovery: Backoff = { backoffMs: 10_000, backoffMaxMs: 600_000 };

/**
 * Decides whether this node is *degraded*: it works, but has a slow disk, is starved of CPU time or was just cut off
 * from all peers, so that the others should not wait for it as a replica. `DegradedNodes` feeds it with measurements
 * and publishes the result. If a problem returns within 20 minutes, the node must stay healthy for twice as long as
 * before.
 */
export class Degradation {
  /** Set while the node is degraded. */
  cause: DegradationCause | undefined;
  #slowSyncs = 0;
  #updatedAt = Number.NEGATIVE_INFINITY;
  /** Since when this process has run without a pause. Silence before then does not count. */
  #runningSince = 0;
  #unhealthyAt = Number.NEGATIVE_INFINITY;
  /** How often the problem has returned soon after a recovery, for the backoff. */
  #relapses = 0;
  /** The share of the time in which this process has waited for a processor, as last measured. */
  #waitingShare = 0;
  /** The latest measurements in which this process was starved. */
  readonly #starved = new Streak();
  /** The latest measurements in which this process was starved, and much slower than its peers. */
  readonly #slowest = new Streak();

  /** True while this process is starved of CPU time, even if its peers are too, so that it is not degraded. */
  get isStarved(): boolean {
    return this.cause === 'starved' || this.#starved.hasLasted;
  }

  /** True if this node is degraded because it is starved, and is not merely waiting for its recovery to be over. */
  get isStillStarved(): boolean {
    return this.cause === 'starved' && this.#waitingShare >= starvedShare;
  }

  /** Takes a measurement of this process. */
  noteCpu({ waitingShare, durationMs }: CpuMeasurement, comparison: CpuComparison): void {
    const isStarved = waitingShare >= starvedShare;
    // A badly starved node can lose sight of all its peers, which is no recovery.
    const isBehind =
      comparison.peerShares.length === 0 ? this.cause === 'starved' : isFarBehind(waitingShare, comparison);
    this.#waitingShare = waitingShare;
    this.#starved.add(isStarved, durationMs);
    this.#slowest.add(isStarved && isBehind, durationMs);
  }

  /** Called at least twice a second. */
  update(symptoms: Symptoms, now: MonotonicMs): void {
    if (now - this.#updatedAt > pauseMs) this.#runningSince = now;
    const cause = this.#findCause(symptoms, now);
    const healthyMs = now - this.#unhealthyAt;
    this.#updatedAt = now;
    this.#slowSyncs = symptoms.slowSyncs;
    if (cause !== undefined) {
      if (this.cause === undefined) this.#relapses = healthyMs < 2 * recovery.backoffMaxMs ? this.#relapses + 1 : 0;
      this.cause = cause;
      this.#unhealthyAt = now;
    } else if (healthyMs >= retryDelayMs(recovery, this.#relapses)) this.cause = undefined;
  }

  #findCause(
    { slowSyncs, syncMs, listPeerSyncsMs, silencesMs }: Symptoms,
    now: MonotonicMs,
  ): DegradationCause | undefined {
    if (this.#slowest.hasLasted) return 'starved';
    // With only one peer, its silence may be that peer's fault, so two are required. Once cut off, the node stays so
    // even with fewer, because a long partition closes the links. It ends when something is received from a peer.
    const canBeCutOff = silencesMs.length >= 2 || this.cause === 'cut-off';
    if (canBeCutOff && Math.min(now - this.#runningSince, ...silencesMs) >= cutOffMs) return 'cut-off';
    // A starved process learns late that an fsync has ended, which says nothing about its disk.
    if (slowSyncs === this.#slowSyncs || this.#waitingShare >= starvedShare) return undefined;
    return syncMs >= slowFactor * medianOf(listPeerSyncsMs()) ? 'slow-disk' : undefined;
  }
}

/** True if most of the peers can get several times as much CPU time as a process that waits for `waitingShare`. */
export function isFarBehind(waitingShare: number, { reachedLimitCores, peerShares }: CpuComparison): boolean {
  // Processes that share a limit each get only a part of it, as they would under the same limit of a peer.
  // A peer that announces a whole core has more than any smaller limit.
  const peerCores = 1 - medianOf(peerShares);
  const ownCores = Math.max(1 - waitingShare, peerCores === 1 && reachedLimitCores < 1 ? 0 : reachedLimitCores);
  return peerShares.length > 0 && slowFactor * ownCores <= peerCores;
}

/** Consecutive measurements that meet a condition. */
class Streak {
  #count = 0;
  #totalMs = 0;
  #longestMs = 0;

  get hasLasted(): boolean {
    return this.#count >= starvedMeasurementsMin && this.#totalMs - this.#longestMs >= starvedMs;
  }

  add(isMet: boolean, durationMs: number): void {
    this.#count = isMet ? this.#count + 1 : 0;
    this.#totalMs = isMet ? this.#totalMs + durationMs : 0;
    this.#longestMs = isMet ? Math.max(this.#longestMs, durationMs) : 0;
  }
}

/** The upper median, or 0 without values. */
function medianOf(values: readonly number[]): number {
  return values.toSorted((left, right) => left - right)[values.length >> 1] ?? 0;
}

/**
 * The share of the time that a node cannot use a processor, as it announces it to the others. It includes what its CPU
 * limit would withhold, because an idle node does not wait, but would if it took over the work of a starved one. It
 * ignores small changes of the time that is left, because each one is sent to all nodes.
 */
export function chooseAnnouncedShare(waitingShare: number, limitCores: number, announcedShare = 0): number {
  const share = Math.max(waitingShare, 1 - limitCores);
  return share > 0 && announcedShare > 0 && isSimilar(1 - share, 1 - announcedShare) ? announcedShare : share;
}

function isSimilar(left: number, right: number): boolean {
  return left < 1.5 * right && right < 1.5 * left;
}

/**
 * The fsync time that a node announces to the others, or 0 for a fast disk. It ignores small changes, because each one
 * is sent to all nodes.
 */
export function chooseAnnouncedMs(syncMs: number, announcedMs: number): number {
  if (isSimilar(syncMs, announcedMs)) return announcedMs;
  return syncMs < announcedMsMin ? 0 : Math.round(syncMs);
}

/**
 * Chooses the degraded nodes to avoid among those that can hold some data. There are none unless the healthy nodes can
 * do without them: these must be a majority, and must not all be on one machine or in one zone if the full set is not.
 * Each function of `failureDomains` returns such a place for a node.
 */
export function chooseAvoided(
  replicas: readonly string[],
  degraded: readonly string[],
  failureDomains: readonly ((node: string) => string | undefined)[],
): readonly string[] {
  const healthy = replicas.filter((name) => !degraded.includes(name));
  const staysSpread = failureDomains.every((placeOf) => {
    const isSpread = (names: readonly string[]): boolean =>
      new Set(names.flatMap((name) => placeOf(name) ?? [])).size > 1;
    return isSpread(healthy) === isSpread(replicas);
  });
  const canDoWithout = 2 * healthy.length > replicas.length && staysSpread;
  return canDoWithout ? replicas.filter((name) => degraded.includes(name)) : [];
}
