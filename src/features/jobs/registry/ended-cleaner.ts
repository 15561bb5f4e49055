import { cautiousMs } from '../../../base/time/cautious-time.ts';
import { createSerializer } from '../../../base/time/serializer.ts';
import { nameToPath } from '../../../state/registry/api/registry-checks.ts';
import { createExpiryWarning } from '../early-expiry.ts';
import type { JobsDeps } from '../job-deps.ts';
import { shardCount, sizesRoot } from '../job-records.ts';
import { JobQueue } from '../machine/job-queue.ts';
import { expireRuns } from '../machine/job-rules.ts';
import type { RegistryRuns } from './registry-runs.ts';

/**
 * Limit on the total size, in characters, of the ended runs of all jobs in the registry. Above it, the oldest runs of
 * the largest jobs are deleted before they expire.
 */
const endedKeysSizeMax = 48_000_000;
/** Maximum number of ended runs of one job in the registry. */
const endedKeysMax = 200_000;
/**
 * A node cleans a shard each time it has stored this many characters of ended runs, so that cleaning keeps up with any
 * load.
 */
const sizePerCleaning = 128_000;
/**
 * The size that a job publishes is rounded to a multiple of this. The size of a small job rounds to 0, so it needs no
 * registry key.
 */
const sizeStep = 250_000;

/**
 * Deletes the records of a job's ended runs from the registry, when they have expired or use too much space. The
 * records are hashed over `shardCount` registry paths, the shards, and each round cleans one of them. Each job
 * publishes the size of its ended runs in the registry, so that all jobs can share one size limit.
 */
export class EndedCleaner {
  readonly #name: string;
  readonly #registryRuns: RegistryRuns;
  readonly #deps: JobsDeps;
  readonly #warnEarly: () => void;
  readonly #serialize = createSerializer();
  /** Characters of ended runs that this node has stored since `noteEnded` last started a cleaning. */
  #sizeSinceCleaning = 0;
  /** Selects the next shard for `noteEnded`. It starts from the clock, so that nodes begin with different shards. */
  #shardCounter: number;

  constructor(name: string, registryRuns: RegistryRuns, deps: JobsDeps) {
    this.#name = name;
    this.#registryRuns = registryRuns;
    this.#deps = deps;
    this.#warnEarly = createExpiryWarning(name, deps);
    this.#shardCounter = Math.floor(deps.clock.wallMs());
  }

  /** Records that this node has stored an ended run of this size, and cleans a shard when enough have accumulated. */
  noteEnded(size: number): void {
    this.#sizeSinceCleaning += size;
    if (this.#sizeSinceCleaning < sizePerCleaning) return;
    this.#sizeSinceCleaning = 0;
    // A `keepMs` of `Infinity` applies only the count and size limits.
    this.clean((this.#shardCounter += 1), Infinity, true);
  }

  /** Cleans the shard of this round in the background. The count and size limits apply only with `hasLimits`. */
  clean(round: number, keepMs: number, hasLimits: boolean): void {
    const { calls, logger } = this.#deps;
    this.#serialize(() => this.#clean(round % shardCount, keepMs, hasLimits)).catch((error: unknown) => {
      if (calls.isRunning) logger.warn('the old runs of a job are not deleted yet', { job: this.#name, error });
    });
  }

  async #clean(shard: number, keepMs: number, isLimited: boolean): Promise<void> {
    const { registry, clock } = this.#deps;
    const queue = new JobQueue();
    for (const head of await this.#registryRuns.readShard(shard)) queue.set(head);
    const path = nameToPath(sizesRoot, this.#name);
    const { entries } = await registry.list(sizesRoot);
    const otherJobSizes = entries.flatMap((entry) => (entry.path === path ? [] : Number(entry.value) || 0));
    const unusedSize = otherJobSizes.reduce((left, size) => left - size, endedKeysSizeMax);
    // A job may use the space that the other jobs leave. So that large jobs cannot squeeze it out, half of the limit is
    // divided equally among the jobs as a guaranteed minimum.
    const share = Math.max(unusedSize, endedKeysSizeMax / 2 / (otherJobSizes.length + 1));
    const [countMax, sizeMax] = isLimited ? [endedKeysMax / shardCount, share / shardCount] : [Infinity, Infinity];
    // `cautiousMs` is the current time minus a margin for clock errors.
    const { runs, isEarly } = expireRuns(queue, { sinceMs: cautiousMs(clock) - keepMs, countMax, sizeMax });
    if (isEarly) this.#warnEarly();
    await this.#registryRuns.delete(runs);
    // Publish the job's total size, extrapolated from this shard.
    const value = String(Math.round((queue.ended.size * shardCount) / sizeStep) * sizeStep);
    if (value === (entries.find((entry) => entry.path === path)?.value ?? '0')) return;
    await registry.commit({
      // Publish nothing if the job's runs have moved to a stream. The key `moved` exists then, and revision 0 requires
      // that it does not.
      conditions: [{ path: this.#registryRuns.paths.moved, revision: 0 }],
      writes: [value === '0' ? { type: 'delete', path } : { type: 'put', path, value }],
    });
  }
}
