import { ClusterError } from '../../../base/errors.ts';
import type { Registry, RegistryReadOptions } from '../../../state/registry/api.ts';
import type { RegistryCondition, RegistryWrite } from '../../../state/registry/api/registry-backend.ts';
import { JobPaths, jobsRoot, keyToName, requireKnownFormat, putRecord, shardCount } from '../job-records.ts';
import { isEndedState, JobQueue, lastScheduledKey, type RunHead, type RunQuery } from '../machine/job-queue.ts';
import { isEndedRecord, recordToText, type RunChange, scheduledKey } from '../machine/run-records.ts';
import { findEndedHead, findOpenHead, JobBoard, runsPerCommit } from './job-board.ts';

/**
 * Limit on the total size, in characters, of a job's unfinished runs that are not delayed. Above it, `start` is
 * rejected, because each worker must be able to list them all.
 */
export const boardSizeMax = 16_000_000;
/**
 * Size of the delayed runs above which `start` with a delay is rejected. They are counted separately, so that they
 * leave capacity for immediate work.
 */
export const delayedSizeMax = 8_000_000;
/**
 * Maximum characters of the records in one commit. ZooKeeper accepts about 450 KB, and a character can take three
 * bytes.
 */
const commitSizeMax = 100_000;
/** Maximum runs in a commit that replaces ended runs. Each has two conditions and two writes, of etcd's 128. */
const replacementsPerCommit = 30;
/** Maximum deletions in one commit, to stay within etcd's limit. */
const deletionsMax = 50;
/**
 * How often a start is tried when its commit fails but the following read finds no cause. It is then rejected with
 * `overloaded`.
 */
const triesMax = 10;
/**
 * `#isFullWithoutWorkers` measures the size of a job after this node has added `sizePerMeasure` characters. If the job
 * is full, it measures again after `measureAgainMs`.
 */
const [sizePerMeasure, measureAgainMs] = [2_000_000, 2000];

/**
 * Stores the runs (pieces of work) of one job as registry keys, on behalf of `JobStore`. A marker is a registry key
 * whose existence acts as a flag. Every change is conditional on the marker `moved` being absent, so none succeeds once
 * the runs have moved to a stream. Starting a run also requires that the `full` markers are absent, which the job's
 * workers set when it exceeds a size limit.
 *
 * An open (unfinished) run has a key, and while a worker executes it, also a claim key. Ended runs are hashed over
 * several paths, the shards. Reads return a run as a head (`RunHead`), which is its scheduling metadata with its stored
 * JSON. A board is a snapshot of a job's workers and open runs.
 */
export class RegistryRuns {
  readonly paths: JobPaths;
  readonly #name: string;
  readonly #registry: Registry;
  /** Characters of the runs that this node has added since it last found that the job is not full. */
  #sizeAddedSinceMeasurement = 0;
  /** The measurement that is in progress, or the last one if it found the job full. */
  #measured: { readonly atMs: number; readonly isFull: Promise<boolean> } | undefined;

  constructor(name: string, registry: Registry) {
    this.paths = new JobPaths(name);
    this.#name = name;
    this.#registry = registry;
  }

  async isMoved(): Promise<boolean> {
    return (await this.#registry.get(this.paths.moved)) !== undefined;
  }

  /**
   * Starts runs, and adds the keys of the new ones to `added`. Returns false if the job has moved before all were
   * stored.
   */
  async add(runs: readonly RunChange[], added: Set<string>, nowMs: number): Promise<boolean> {
    for (let batch of toBatches(runs)) {
      const isFull = await this.#isFullWithoutWorkers(nowMs);
      for (let tries = 1; batch.length > 0; tries += 1) {
        if (!isFull && (await this.#commit(batch))) break;
        // The commit has failed or was skipped, and the registry does not say why. Drop the runs that already exist,
        // and try the others again. If none of them exists, the job may be full.
        const found = await Promise.all(batch.map(({ key }) => this.read(key)));
        if (await this.isMoved()) return false;
        const unstored = batch.filter(({ version }, index) => (found[index]?.version ?? 0) === version);
        if (unstored.length === batch.length) await this.#checkCapacity(unstored, isFull || tries >= triesMax);
        batch = unstored;
      }
      for (const { key, record } of batch) {
        added.add(key);
        this.#sizeAddedSinceMeasurement += this.paths.run(key).length + recordToText(record).length;
      }
    }
    return true;
  }

  async change(change: RunChange): Promise<boolean> {
    if (await this.#commit([change])) return true;
    // The commit has failed. That normally means that the run has changed, but a change that restarts an ended run also
    // fails if the job is full. So if the run is unchanged and the job has not moved, throw `overloaded`.
    if (change.expected !== 'ended') return false;
    const isUnchanged = (await this.read(change.key))?.version === change.version;
    if (isUnchanged && !(await this.isMoved())) await this.#checkCapacity([change], true);
    return false;
  }

  /** Removes a run that no worker holds. Returns false if it has changed, or the job has moved. */
  async remove(run: RunHead): Promise<boolean> {
    const path = this.#toPath(run);
    const conditions = [...absent(this.paths.moved), { path, revision: run.version }];
    return (await this.#registry.commit({ conditions, writes: [{ type: 'delete', path }] })).committed;
  }

  async read(key: string): Promise<RunHead | undefined> {
    // Scheduled runs share one key. `lastScheduledKey` is the queue's alias for the one that has ended.
    if (key === lastScheduledKey) return this.#readEnded(scheduledKey);
    // Read the open key twice, so that a run is found even if it ends or is retried between two reads.
    return (await this.#readOpen(key)) ?? (await this.#readEnded(key)) ?? this.#readOpen(key);
  }

  /** Lists a page of runs. Keys of an unknown format are skipped. */
  async list(query: RunQuery): Promise<readonly RunHead[]> {
    const isEnded = isEndedState(query.state);
    let page = isEnded ? [] : (await this.readBoard()).queue.list(query);
    if ((!isEnded && query.state !== undefined) || page.length >= query.count) return page;
    // The registry has no index by time, so all shards are read. Reading one at a time keeps each response small.
    for (let shard = 0; shard < shardCount; shard += 1) {
      const queue = new JobQueue();
      for (const head of [...page, ...(await this.readShard(shard))]) queue.set(head);
      page = queue.list(query);
    }
    return page;
  }

  async readBoard(): Promise<JobBoard> {
    const board = new JobBoard(this.paths.live);
    board.apply({ type: 'snapshot', ...(await this.#registry.list(this.paths.live)) });
    return board;
  }

  async readShard(shard: number): Promise<readonly RunHead[]> {
    return (await this.#registry.list(this.paths.shard(shard))).entries.flatMap((entry) => findEndedHead(entry) ?? []);
  }

  /**
   * Deletes the records of runs, but not their claims. If an ended run has changed, it stays, and so do the other runs
   * of its commit.
   */
  async delete(runs: readonly RunHead[]): Promise<void> {
    for (let start = 0; start < runs.length; start += deletionsMax) {
      const part = runs.slice(start, start + deletionsMax);
      await this.#registry.commit({
        conditions: part.flatMap((run) =>
          isEndedState(run.state) ? { path: this.#toPath(run), revision: run.version } : [],
        ),
        writes: part.map((run) => ({ type: 'delete', path: this.#toPath(run) })),
      });
    }
  }

  #toPath({ key, state }: RunHead): string {
    return isEndedState(state) ? this.paths.ended(key === lastScheduledKey ? scheduledKey : key) : this.paths.run(key);
  }

  /**
   * Whether a job without workers is full. Only workers set the marker `full`, so nothing else would keep such a job
   * from filling the registry.
   */
  async #isFullWithoutWorkers(nowMs: number): Promise<boolean> {
    if (this.#sizeAddedSinceMeasurement < sizePerMeasure) return false;
    const measure = async (): Promise<boolean> =>
      (await this.#registry.list(this.paths.nodes)).entries.length === 0 &&
      (await this.readBoard()).queue.open.size > boardSizeMax + delayedSizeMax;
    if (this.#measured === undefined || nowMs > this.#measured.atMs + measureAgainMs) {
      this.#measured = { atMs: nowMs, isFull: measure() };
    }
    if (await this.#measured.isFull) return true;
    this.#sizeAddedSinceMeasurement = 0;
    this.#measured = undefined;
    return false;
  }

  async #commit(changes: readonly RunChange[]): Promise<boolean> {
    const markers = absent(this.paths.moved, ...this.#listFullMarkers(changes));
    const conditions = [...markers, ...changes.flatMap((change) => this.#toConditions(change))];
    const writes = changes.flatMap((change) => this.#toWrites(change));
    return (await this.#registry.commit({ conditions, writes })).committed;
  }

  #toConditions({ key, expected, version: revision }: RunChange): readonly RegistryCondition[] {
    const { paths } = this;
    if (expected === 'claimed') return [{ path: paths.claim(key), revision }];
    if (expected === 'unclaimed') return [{ path: paths.run(key), revision }];
    return [{ path: paths.ended(key), revision }, ...absent(paths.run(key))];
  }

  #toWrites({ key, expected, record, keepsClaim }: RunChange): readonly RegistryWrite[] {
    const { paths } = this;
    const isEnded = isEndedRecord(record);
    const writes = [putRecord(isEnded ? paths.ended(key) : paths.run(key), record)];
    if (isEnded) writes.push({ type: 'delete', path: paths.run(key) });
    if (expected === 'ended') writes.push({ type: 'delete', path: paths.ended(key) });
    if (expected === 'claimed' && keepsClaim !== true) writes.push({ type: 'delete', path: paths.claim(key) });
    return writes;
  }

  /**
   * The `full` markers that must be absent for these changes. Changes to open runs add no run, and need none. A new
   * delayed run needs both markers to be absent. It stops counting as delayed when it is due, so with only the limit on
   * delayed runs, the waiting runs could grow without limit.
   */
  #listFullMarkers(changes: readonly RunChange[]): readonly string[] {
    if (changes.every(opensNoRun)) return [];
    const isDelayed = changes.some(({ record }) => !isEndedRecord(record) && record.dueAtMs !== undefined);
    return isDelayed ? [this.paths.full, this.paths.fullOfDelayed] : [this.paths.full];
  }

  /** Throws `overloaded` if a `full` marker blocks these changes. With `isKnownFull`, it always throws. */
  async #checkCapacity(changes: readonly RunChange[], isKnownFull: boolean): Promise<void> {
    const markers = await Promise.all(this.#listFullMarkers(changes).map((path) => this.#registry.get(path)));
    if (!isKnownFull && markers.every((marker) => marker === undefined)) return;
    const limits = `a job holds ${delayedSizeMax / 1e6} MB of delayed runs, and ${boardSizeMax / 1e6} MB of others`;
    const advice = markers.length === 1 ? 'try later, or raise concurrency' : `${limits}; try later, or cancel some`;
    throw new ClusterError('overloaded', `too many runs of ${this.#name} wait: ${advice}`, { ran: false });
  }

  async #readOpen(key: string): Promise<RunHead | undefined> {
    const path = this.paths.run(key);
    const [entry, claim] = (await this.#registry.list(path)).entries;
    return entry?.path === path ? requireKnownFormat(path, findOpenHead(entry, claim)) : undefined;
  }

  async #readEnded(key: string): Promise<RunHead | undefined> {
    const entry = await this.#registry.get(this.paths.ended(key));
    return entry && requireKnownFormat(entry.path, findEndedHead(entry));
  }
}

/** The boards of all jobs, with their ended runs. */
export async function readBoards(registry: Registry): Promise<ReadonlyMap<string, JobBoard>> {
  const boards = new Map<string, JobBoard>();
  for (const entry of (await registry.list(jobsRoot)).entries) {
    const [, key] = /^\/jobs\/([^/]+)\/(?:live|ended)\//.exec(entry.path) ?? [];
    if (key === undefined) continue;
    const name = keyToName(key);
    const board = boards.get(name) ?? new JobBoard(new JobPaths(name).live);
    boards.set(name, board);
    board.add(entry);
  }
  return boards;
}

/** The nodes that have registered a worker for a job. */
export async function listWorkerNodes(
  paths: JobPaths,
  registry: Registry,
  options?: RegistryReadOptions,
): Promise<readonly string[]> {
  const board = new JobBoard(paths.live);
  for (const entry of (await registry.list(paths.nodes, options)).entries) board.add(entry);
  return board.listNodes();
}

function* toBatches(runs: readonly RunChange[]): Generator<readonly RunChange[], void> {
  let batch: RunChange[] = [];
  let size = 0;
  const runsMax = runs.some(({ expected }) => expected === 'ended') ? replacementsPerCommit : runsPerCommit;
  for (const run of runs) {
    const { length } = recordToText(run.record);
    size += length;
    if (batch.length === runsMax || size > commitSizeMax) {
      yield batch;
      [batch, size] = [[], length];
    }
    // `index` preserves the order of the runs within a commit. A missing one means 0.
    batch.push(batch.length === 0 ? run : { ...run, record: { ...run.record, index: batch.length } });
  }
  yield batch;
}

function opensNoRun({ expected, record }: RunChange): boolean {
  return expected === 'claimed' || expected === 'unclaimed' || isEndedRecord(record);
}

function absent(...paths: readonly string[]): readonly RegistryCondition[] {
  return paths.map((path) => ({ path, revision: 0 }));
}
