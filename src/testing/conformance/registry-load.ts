import type { Subscription } from 'rxjs/internal/Subscription';
import type { Clock } from '../../base/clock.ts';
import { ClusterError, mayHaveRun } from '../../base/errors.ts';
import type { Random } from '../../base/random.ts';
import { sleep } from '../../base/time/waiting.ts';
import type { RegistryEntry } from '../../state/registry/api/registry-backend.ts';
import type { Registry, RegistryEvent } from '../../state/registry/api.ts';
import type { RegisterCall } from '../linearizability.ts';
import { RegistryChecker } from './registry-checker.ts';

/** The error codes that an outage may cause. Any other error is a violation. */
const outageCodes = new Set(['unavailable', 'quorum-lost', 'link-lost', 'deadline-exceeded', 'overloaded']);

/** A client with the clock of its process. */
export interface LoadClient {
  readonly registry: Registry;
  readonly clock: Clock;
}

const paths = ['/load/keys/a', '/load/keys/b'] as const;

/**
 * The workload of the `registry` simulation scenario: clients of the cluster's key-value store that read, write,
 * compare-and-set, lock and watch, and report to a `RegistryChecker`. Each written value is unique.
 */
export class RegistryLoad {
  /**
   * Statistics of the run. A failed call counts as `unknown` if it may have taken effect, and as `refused` if it has
   * not. `fenced` counts the writes that the registry rejected because their client had lost the lock.
   */
  readonly counts = { reads: 0, writes: 0, conflicts: 0, unknown: 0, refused: 0, locks: 0, fenced: 0, snapshots: 0 };
  readonly #random: Random;
  readonly #pauseMsMax: number;
  readonly #checker = new RegistryChecker();
  readonly #watches: RegistryEvent[][] = [];
  readonly #subscriptions: Subscription[] = [];
  readonly #loops: Promise<void>[] = [];
  /** Logical clock that orders the starts and ends of calls for the linearizability check. */
  #logicalTime = 0;
  #isRunning = true;

  constructor(random: Random, pauseMsMax: number) {
    this.#random = random;
    this.#pauseMsMax = pauseMsMax;
  }

  /** True if each watch has reached the last known write. */
  get isWatched(): boolean {
    const last = this.#checker.lastRevision;
    return this.#watches.every((events) => (events.at(-1)?.revision ?? -1) >= last);
  }

  add(client: LoadClient): void {
    const events: RegistryEvent[] = [];
    const watching = client.registry.watch('/load/keys').subscribe({
      next: (event) => void events.push(event),
      error: (error: unknown) => void this.#checker.faults.push(`a watch failed: ${String(error)}`),
    });
    this.#watches.push(events);
    this.#subscriptions.push(watching);
    this.#loops.push(
      this.#loop(client, () => this.#useKey(client.registry)),
      this.#loop(client, () => this.#useLock(client)),
    );
  }

  /** Stops the workload, and reads each key once more. */
  async stop(registry: Registry): Promise<void> {
    this.#isRunning = false;
    await Promise.all(this.#loops);
    for (const path of paths) await this.#read(registry, path);
  }

  /** Ends the watches, runs the final checks, and returns all violations. */
  findViolations(): readonly string[] {
    for (const subscription of this.#subscriptions) subscription.unsubscribe();
    this.counts.snapshots = this.#watches.flat().filter(({ type }) => type === 'snapshot').length;
    return this.#checker.findViolations(this.#watches);
  }

  async #loop({ clock }: LoadClient, step: () => Promise<void>): Promise<void> {
    while (this.#isRunning) {
      await step().catch((error: unknown) => {
        const isOutage = outageCodes.has(ClusterError.from(error, 'internal').code);
        if (!isOutage) this.#checker.faults.push(`a call failed: ${String(error)}`);
        this.counts[mayHaveRun(ClusterError.from(error, 'internal')) ? 'unknown' : 'refused'] += 1;
      });
      await sleep(clock, 1 + this.#random.below(this.#pauseMsMax));
    }
  }

  /** Reads or writes a random key. In the recorded history, the empty string stands for a key that does not exist. */
  async #useKey(registry: Registry): Promise<void> {
    const path = paths[this.#random.below(paths.length)] ?? paths[0];
    // 0 writes unconditionally, 1 only reads, and 2 reads and then does a compare-and-set.
    const kind = this.#random.below(3);
    const entry = kind === 0 ? undefined : await this.#read(registry, path);
    if (kind === 1) return;
    const start = this.#nextLogicalTime();
    const value = `value ${start}`;
    const expected = entry?.value ?? '';
    const call: RegisterCall = kind === 0 ? { type: 'write', value } : { type: 'write', value, expected };
    try {
      this.#checker.recordRevision(
        value,
        await registry.put(path, value, kind === 0 ? {} : { ifRevision: entry?.revision ?? 0 }),
      );
      this.#checker.recordCall(path, { start, end: this.#nextLogicalTime(), call });
      this.counts.writes += 1;
    } catch (cause) {
      const error = ClusterError.from(cause, 'internal');
      // A write with an unknown outcome may take effect at any later time, so its call never ends in the history. Any
      // other failed write must have had no effect. Its value is recorded with revision 0, so that the checker reports
      // a violation if a client later sees the value with a real revision.
      if (mayHaveRun(error)) this.#checker.recordCall(path, { start, end: Infinity, call });
      else this.#checker.recordRevision(value, 0);
      if (error.code !== 'conflict') throw error;
      this.#checker.recordCall(path, { start, end: this.#nextLogicalTime(), call: { type: 'refused', expected } });
      this.counts.conflicts += 1;
    }
  }

  async #read(registry: Registry, path: string): Promise<RegistryEntry | undefined> {
    const start = this.#nextLogicalTime();
    const entry = await registry.get(path);
    if (entry !== undefined) this.#checker.recordRevision(entry.value, entry.revision);
    this.#checker.recordCall(path, {
      start,
      end: this.#nextLogicalTime(),
      call: { type: 'read', value: entry?.value ?? '' },
    });
    this.counts.reads += 1;
    return entry;
  }

  /**
   * Takes the lock, waits, and writes without checking that it still holds the lock, as a careless program would. If
   * the lock has expired meanwhile, the registry must reject the write with `conflict`.
   */
  async #useLock({ registry, clock }: LoadClient): Promise<void> {
    const lock = await registry.lock('load', { waitMs: 4000 });
    const { token } = lock;
    this.#checker.recordLockAcquired(lock);
    this.counts.locks += 1;
    try {
      await sleep(clock, this.#random.below(2 * this.#pauseMsMax));
      this.#checker.recordAcceptedWrite(token, await registry.put('/load/guarded', String(token), { lock }));
    } catch (error) {
      if (ClusterError.from(error, 'internal').code !== 'conflict') throw error;
      this.#checker.recordRefusedWrite(lock);
      this.counts.fenced += 1;
    } finally {
      await lock.release();
    }
  }

  #nextLogicalTime(): number {
    this.#logicalTime += 1;
    return this.#logicalTime;
  }
}
