import type { MonotonicMs } from '../../../base/clock.js';
import { type Backoff, retryDelayMs } from '../../../base/time/backoff.js';

/** What a node can find wrong with itself while it still works. */
export type DegradationCause = 'slow-disk' | 'cut-off';

/** What a node sees of itself. */
export interface Symptoms {
  /** See `DiskSpeed`. */
  readonly slowSyncs: number;
  readonly syncMs: number;
  /** What the other nodes with a disk say about their syncs: see `chooseAnnouncedMs`. */
  readonly listPeerSyncsMs: () => readonly number[];
  /** For each peer with a link, the time since its last bytes. */
  readonly silencesMs: readonly number[];
}

/** Peers that are all quiet for this time are asked for a sign of life. */
export const askPeersMs = 1000;
/** A node that hears no peer for this time is partitioned. */
const cutOffMs = 2000;
/** A longer time between two updates is a pause of this process, in which it could hear nobody. */
const pauseMs = 1000;
/** A handover pauses writes, so it must gain much. Disks that share a busy storage system slow down together. */
const slowFactor = 3;
/** A faster sync cannot excuse a slow one. */
const announcedMsMin = 25;
/** The first time outlasts the good seconds of a network that flaps. */
const recovery: Backoff = { backoffMs: 10_000, backoffMaxMs: 600_000 };

/** Decides whether this node is degraded. If a fault returns within 20 minutes, the node must be well twice as long as before. */
export class Degradation {
  /** Set while the node is degraded. */
  cause: DegradationCause | undefined;
  #slowSyncs = 0;
  #updatedAt = Number.NEGATIVE_INFINITY;
  #runningSince = 0;
  #faultAt = Number.NEGATIVE_INFINITY;
  #relapses = 0;

  /** Called at least twice a second. */
  update(symptoms: Symptoms, now: MonotonicMs): void {
    if (now - this.#updatedAt > pauseMs) this.#runningSince = now;
    const fault = this.#findFault(symptoms, now);
    const wellMs = now - this.#faultAt;
    this.#updatedAt = now;
    this.#slowSyncs = symptoms.slowSyncs;
    if (fault !== undefined) {
      if (this.cause === undefined) this.#relapses = wellMs < 2 * recovery.backoffMaxMs ? this.#relapses + 1 : 0;
      this.cause = fault;
      this.#faultAt = now;
    } else if (wellMs >= retryDelayMs(recovery, this.#relapses)) this.cause = undefined;
  }

  #findFault(
    { slowSyncs, syncMs, listPeerSyncsMs, silencesMs }: Symptoms,
    now: MonotonicMs,
  ): DegradationCause | undefined {
    // The silence of one peer may be its own fault. But a long cut ends the links, and lasts until a peer is heard.
    const isTelling = silencesMs.length >= 2 || this.cause === 'cut-off';
    if (isTelling && Math.min(now - this.#runningSince, ...silencesMs) >= cutOffMs) return 'cut-off';
    if (slowSyncs === this.#slowSyncs) return undefined;
    const peersMs = listPeerSyncsMs().toSorted((left, right) => left - right);
    return syncMs >= slowFactor * (peersMs[peersMs.length >> 1] ?? 0) ? 'slow-disk' : undefined;
  }
}

/** The time of its syncs that a node tells the others, or 0 for a fast disk. It ignores small changes, because each one is sent to all nodes. */
export function chooseAnnouncedMs(syncMs: number, announcedMs: number): number {
  if (syncMs < 1.5 * announcedMs && announcedMs < 1.5 * syncMs) return announcedMs;
  return syncMs < announcedMsMin ? 0 : Math.round(syncMs);
}

/**
 * The degraded ones among the nodes that can hold some data. There are none unless the others can do without them: these must be a majority,
 * and one machine or zone must not get all disks of a record. Each of `places` names such a place of a node.
 */
export function chooseAvoided(
  replicas: readonly string[],
  degraded: readonly string[],
  places: readonly ((node: string) => string | undefined)[],
): readonly string[] {
  const sound = replicas.filter((name) => !degraded.includes(name));
  const staysSpread = places.every((placeOf) => {
    const isSpread = (names: readonly string[]): boolean =>
      new Set(names.flatMap((name) => placeOf(name) ?? [])).size > 1;
    return isSpread(sound) === isSpread(replicas);
  });
  const canDoWithout = 2 * sound.length > replicas.length && staysSpread;
  return canDoWithout ? replicas.filter((name) => degraded.includes(name)) : [];
}
