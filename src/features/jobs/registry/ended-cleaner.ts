import { cautiousMs } from '../../../base/time/cautious-time.js';
import { createSerializer } from '../../../base/time/serializer.js';
import { nameToPath } from '../../../state/registry/api/registry-checks.js';
import { createExpiryWarning } from '../early-expiry.js';
import type { JobsDeps } from '../job-deps.js';
import { shards, sizesRoot } from '../job-records.js';
import { JobQueue } from '../machine/job-queue.js';
import { expireRuns } from '../machine/job-rules.js';
import type { RegistryRuns } from './registry-runs.js';

/** The ended runs of all jobs share this many characters of the registry. Above it, the oldest runs of the largest jobs go early. */
const endedKeysSizeMax = 48_000_000;
/** The same for the number of ended runs of one job. */
const endedKeysMax = 200_000;
/** A node cleans a shard each time that it has stored this much, so the cleaning keeps up with any load. */
const sizePerCleaning = 128_000;
/** Sizes are published in these steps, so that a small job writes none. */
const sizeStep = 250_000;

/** Deletes the ended runs of one job from the registry, one shard at a time. */
export class EndedCleaner {
  readonly #name: string;
  readonly #keys: RegistryRuns;
  readonly #deps: JobsDeps;
  readonly #warnEarly: () => void;
  readonly #inTurn = createSerializer();
  #written = 0;
  #round: number;

  constructor(name: string, keys: RegistryRuns, deps: JobsDeps) {
    this.#name = name;
    this.#keys = keys;
    this.#deps = deps;
    this.#warnEarly = createExpiryWarning(name, deps);
    this.#round = Math.floor(deps.clock.wallMs());
  }

  /** This node has ended a run. */
  count(size: number): void {
    this.#written += size;
    if (this.#written < sizePerCleaning) return;
    this.#written = 0;
    this.clean((this.#round += 1), Infinity, true);
  }

  /** Cleans the shard of this round in the background. */
  clean(round: number, keepMs: number, hasLimits: boolean): void {
    const { calls, logger } = this.#deps;
    // An upgrade must not lose runs for which a stream will have room.
    const isLimited = hasLimits && !calls.isUpgrading();
    this.#inTurn(() => this.#clean(round % shards, keepMs, isLimited)).catch((error: unknown) => {
      if (calls.isRunning) logger.warn('the old runs of a job are not deleted yet', { job: this.#name, error });
    });
  }

  async #clean(shard: number, keepMs: number, isLimited: boolean): Promise<void> {
    const { registry, clock } = this.#deps;
    const queue = new JobQueue();
    for (const head of await this.#keys.readShard(shard)) queue.set(head);
    const path = nameToPath(sizesRoot, this.#name);
    const { entries } = await registry.list(sizesRoot);
    const others = entries.flatMap((entry) => (entry.path === path ? [] : Number(entry.value) || 0));
    const rest = others.reduce((left, size) => left - size, endedKeysSizeMax);
    const share = Math.max(rest, endedKeysSizeMax / 2 / (others.length + 1));
    const [countMax, sizeMax] = isLimited ? [endedKeysMax / shards, share / shards] : [Infinity, Infinity];
    const { runs, isEarly } = expireRuns(queue, { sinceMs: cautiousMs(clock) - keepMs, countMax, sizeMax });
    if (isEarly) this.#warnEarly();
    await this.#keys.delete(runs);
    const value = String(Math.round((queue.ended.size * shards) / sizeStep) * sizeStep);
    if (value === (entries.find((entry) => entry.path === path)?.value ?? '0')) return;
    await registry.commit({
      conditions: [{ path: this.#keys.paths.moved, revision: 0 }],
      writes: [value === '0' ? { type: 'delete', path } : { type: 'put', path, value }],
    });
  }
}
