import type { Observable } from 'rxjs';
import { share } from 'rxjs/internal/operators/share';
import { onAbort } from '../../base/abort-listener.ts';
import { markAsMayHaveRun, ClusterError } from '../../base/errors.ts';
import type { RegistryEvent } from '../../state/registry/api.ts';
import type { RegistryEntry } from '../../state/registry/api/registry-backend.ts';
import type { JobsDeps } from './job-deps.ts';
import { headToEnded, idToKey, type JobPaths, requireKnownFormat } from './job-records.ts';
import type { JobListState } from './job-states.ts';
import { isEndedState, lastScheduledKey, type RunHead, type RunQuery } from './machine/job-queue.ts';
import { isEndedRecord, recordToText, type RunChange, scheduledKey } from './machine/run-records.ts';
import { IsolationTracker } from './machine/isolation-tracker.ts';
import { EndedCleaner } from './registry/ended-cleaner.ts';
import { findEndedHead } from './registry/job-board.ts';
import { RegistryRuns } from './registry/registry-runs.ts';
import { StreamRuns } from './stream/stream-runs.ts';

/**
 * Number of runs that this node starts before it requests the job's move to a stream. A job's workers request the move
 * themselves, so this matters only for a job that has none. Requesting it at the first start would leave a stream
 * behind for every misspelt job name.
 */
const startsBeforeMove = 100;
/** Maximum number of concurrent reads with which a start checks whether its ids are free again. */
const readsMax = 64;

/**
 * Reads and changes the runs (the pieces of work) of one job, wherever they are stored. They start out in the registry,
 * and may move permanently to a stream, which has room for many more. Until this node knows of a move, each operation
 * tries the registry first, and falls back to the stream if the marker `moved` exists.
 *
 * A run is addressed by its key, which is its escaped id. It is returned as a head, the queue's entry for it, with the
 * stored JSON loaded as its `body`. A claim is a worker's exclusive right to execute a run.
 */
export class JobStore {
  readonly name: string;
  readonly paths: JobPaths;
  /** The runs as keys of the registry, before a move. */
  readonly registryRuns: RegistryRuns;
  /** The runs in the stream, after a move. */
  readonly stream: StreamRuns;
  readonly cleaner: EndedCleaner;
  /**
   * Tracks which runs in the registry are being tried alone, because they may have crashed their workers. It belongs to
   * the store and not to a worker, because a worker can be short-lived: an external process that polls for runs over
   * HTTP gets a new one for each poll.
   */
  readonly isolations: IsolationTracker = new IsolationTracker();
  readonly #deps: JobsDeps;
  /** A shared watch of the marker `moved`. */
  readonly #movedMarker$: Observable<RegistryEvent>;
  #isMoved = false;
  /** Number of runs that this node has started while the job was in the registry. */
  #starts = 0;

  constructor(name: string, deps: JobsDeps) {
    this.name = name;
    this.#deps = deps;
    this.registryRuns = new RegistryRuns(name, deps.registry);
    this.paths = this.registryRuns.paths;
    this.stream = new StreamRuns(name, deps);
    this.cleaner = new EndedCleaner(name, this.registryRuns, deps);
    this.#movedMarker$ = deps.registry.watch(this.paths.moved).pipe(share());
  }

  /** False until this node has learned of the move. */
  get isMoved(): boolean {
    return this.#isMoved;
  }

  noteMoved(): void {
    this.#isMoved = true;
  }

  /** Starts runs with distinct keys, and returns the keys that were new. A key in `reused` replaces an ended run. */
  async add(runs: readonly RunChange[], reused: ReadonlySet<string>): Promise<Set<string>> {
    const added = new Set<string>();
    try {
      const changes = reused.size === 0 ? runs : await this.#expectEnded(runs, reused);
      await this.#add(changes, added);
      // A replacement fails if another start was faster, but also if the ended run has just been deleted.
      const missed = runs.filter(({ key }, index) => changes[index]?.expected === 'ended' && !added.has(key));
      if (missed.length > 0) await this.#add(missed, added);
      return added;
    } catch (error) {
      // Some runs are already stored, so the error must not say that the call had no effect.
      throw added.size > 0 ? markAsMayHaveRun(ClusterError.from(error, 'internal')) : error;
    }
  }

  async #add(runs: readonly RunChange[], added: Set<string>): Promise<void> {
    if (!this.#isMoved) {
      this.#starts += runs.length;
      if (this.#starts >= startsBeforeMove) this.stream.requestMove();
      if (await this.registryRuns.add(runs, added, this.#deps.clock.now())) return;
      this.noteMoved();
    }
    await this.stream.add(
      runs.filter(({ key }) => !added.has(key)),
      added,
    );
  }

  /** Turns each start whose key is in `reused`, and belongs to an ended run, into a replacement of that run. */
  async #expectEnded(runs: readonly RunChange[], reused: ReadonlySet<string>): Promise<readonly RunChange[]> {
    const convert = async (run: RunChange): Promise<RunChange> => {
      const head = reused.has(run.key) ? await this.read(run.key) : undefined;
      return head !== undefined && isEndedState(head.state)
        ? { ...run, expected: 'ended', version: head.version }
        : run;
    };
    const changes: RunChange[] = [];
    for (let start = 0; start < runs.length; start += readsMax) {
      changes.push(...(await Promise.all(runs.slice(start, start + readsMax).map(convert))));
    }
    return changes;
  }

  /** Moves the job to a stream for the sake of a large input. Throws `too-large` if the cluster cannot host one. */
  async requireStream(): Promise<void> {
    const { calls } = this.#deps;
    if (!(await this.#checkMoved())) await calls.move(this.name);
    if (await this.#checkMoved()) return;
    const message = `an input of more than 16 KiB needs a stream, but the runs of ${this.name} are in the registry: pass a key instead, or give the nodes data directories`;
    throw new ClusterError('too-large', message, { ran: false });
  }

  /** Sets or clears the marker `paused`. After a pause has resolved, no worker gets another run. */
  async setPaused(isPaused: boolean): Promise<void> {
    const { registry } = this.#deps;
    if (!isPaused) {
      await registry.delete(this.paths.paused);
      return;
    }
    const revision = await registry.put(this.paths.paused, '');
    if (await this.#checkMoved()) await this.stream.catchUp(revision);
  }

  /** Removes a run that no worker holds. Returns false if it has changed. */
  async remove(run: RunHead): Promise<boolean> {
    if (!this.#isMoved && (await this.registryRuns.remove(run))) return true;
    return (await this.#checkMoved()) && this.stream.remove(run);
  }

  /**
   * Applies a compare-and-set, and returns false if the run is not as expected. Versions stay valid across a move.
   * `beforeStream` runs before a change is sent to the stream.
   */
  async change(change: RunChange, beforeStream?: () => Promise<unknown>): Promise<boolean> {
    if (change.key === scheduledKey && isEndedRecord(change.record)) await this.#keepFailedScheduledRun();
    if (!this.#isMoved && (await this.registryRuns.change(change))) {
      const { key, record } = change;
      if (isEndedRecord(record)) this.cleaner.noteEnded(this.paths.ended(key).length + recordToText(record).length);
      return true;
    }
    if (!this.#isMoved && !(await this.#checkMoved())) return false;
    await beforeStream?.();
    return this.stream.change(change);
  }

  /**
   * The end of a scheduled run overwrites the previous one. If that has failed, it is first moved to the key of its
   * id, where it expires like a run that was given to `start`.
   */
  async #keepFailedScheduledRun(): Promise<void> {
    const last = await this.read(lastScheduledKey);
    if (last?.state !== 'failed') return;
    const record = headToEnded(last);
    await this.change({ key: idToKey(record.id), expected: 'unknown', version: 0, record });
    // The change that would overwrite the original may still fail.
    await this.remove(last);
  }

  /**
   * Stores the outcome of an attempt whose claim had ended before the outcome arrived, so that `change` has rejected
   * it. The work is done, so the outcome is still accepted, unless the run has had another attempt or was cancelled in
   * the meantime. Returns whether the outcome is stored.
   */
  async storeLateOutcome({ order, attempt }: RunHead, change: RunChange): Promise<boolean> {
    const head = await this.read(change.key);
    if (head === undefined || head.claim !== undefined) return false;
    // An earlier write may have succeeded, and only its response was lost.
    if (isEndedState(head.state)) return head.body === recordToText(change.record);
    // The attempt count alone would not show that the run has changed, because `jobs.retry` resets it. A retry also
    // moves the run to the end of the queue, so its `order` is compared too.
    if (head.order !== order || head.attempt !== attempt) return false;
    return this.change({ ...change, expected: 'unclaimed', version: head.version });
  }

  /**
   * Makes the conditional writes of a cancelled run's handler fail. A handler can make its registry writes depend on
   * `run.condition`, which checks a registry key. While the runs are in the registry, the commit that ends the claim
   * also deletes that key. After a move, the claim ends in the stream, so the key is deleted here. This cannot be left
   * to the worker, whose process may be paused.
   */
  async endCondition({ key, claim }: RunHead): Promise<void> {
    if (claim === undefined || !this.#isMoved) return;
    // A claim from the stream has its own key for the condition, the fence. A claim from before the move uses its claim
    // key.
    const { worker, fence } = claim;
    try {
      await this.#deps.registry.delete(fence === undefined ? this.paths.claim(key) : this.paths.fence(worker, fence));
    } catch (cause) {
      throw new ClusterError('link-lost', 'the run is cancelled, but the registry may not know it yet', { cause });
    }
  }

  read(key: string): Promise<RunHead | undefined> {
    return this.#query((runs) => runs.read(key));
  }

  list(query: RunQuery): Promise<readonly RunHead[]> {
    return this.#query((runs) => runs.list(query));
  }

  /** The number of runs in a state of unfinished runs. */
  async countOpen(state: JobListState): Promise<number> {
    const counts = await this.#query(async (runs) =>
      runs instanceof StreamRuns ? runs.count() : (await runs.readBoard()).queue.count(),
    );
    return counts[state];
  }

  /** True if the job has a worker, a run, a stream or any other key in the registry. */
  async exists(): Promise<boolean> {
    return this.#isMoved || (await this.#deps.registry.children(this.paths.root)).length > 0;
  }

  /** Waits until a run has ended. */
  async wait(key: string, signal: AbortSignal): Promise<RunHead> {
    const entry = this.#isMoved ? undefined : await this.#watchEnd(key, signal);
    if (entry === undefined || (await this.#checkMoved())) return this.stream.wait(key, signal);
    return requireKnownFormat(entry.path, findEndedHead(entry));
  }

  /** Waits for the ended record of a run in the registry. Resolves with `undefined` if the job moves to a stream. */
  #watchEnd(key: string, signal: AbortSignal): Promise<RegistryEntry | undefined> {
    const cleanups: (() => void)[] = [];
    return new Promise<RegistryEntry | undefined>((resolve, reject) => {
      cleanups.push(onAbort(signal, reject));
      for (const events of [this.#deps.registry.watch(this.paths.ended(key)), this.#movedMarker$]) {
        const watch = events.subscribe({
          next: (event) => {
            const entry =
              event.type === 'snapshot' ? event.entries[0] : event.changes.find((one) => one.type === 'put');
            if (entry?.path === this.paths.moved) this.noteMoved();
            if (entry !== undefined) resolve(this.#isMoved ? undefined : entry);
          },
          error: reject,
          complete: () => reject(new ClusterError('stopped', 'the node has stopped')),
        });
        cleanups.push(() => watch.unsubscribe());
      }
    }).finally(() => {
      for (const cleanup of cleanups) cleanup();
    });
  }

  /**
   * Runs a query where the runs are. A result from the registry counts only if the job has still not moved afterwards.
   */
  async #query<T>(query: (runs: RegistryRuns | StreamRuns) => Promise<T>): Promise<T> {
    if (this.#isMoved) return query(this.stream);
    const result = await query(this.registryRuns);
    return (await this.#checkMoved()) ? query(this.stream) : result;
  }

  async #checkMoved(): Promise<boolean> {
    if (!this.#isMoved && (await this.registryRuns.isMoved())) this.noteMoved();
    return this.#isMoved;
  }
}
