import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import { ClusterError } from '../../../base/errors.ts';
import { copyText, utf8Length } from '../../../base/text.ts';
import { type Claim, isEndedState, JobQueue, type RunHead, toHead, toQueueKey } from './job-queue.ts';
import {
  addClaims,
  chooseClaims,
  type ClaimLimits,
  expireRuns,
  findAllowance,
  type Retention,
  toClaimed,
  toWaiting,
} from './job-rules.ts';
import type { JournalEntry, QueueState } from './journal-entry.ts';
import {
  findEnded,
  findRun,
  recordToText,
  type RunChange,
  type RunRecord,
  scheduledKey,
  type ScheduleRecord,
} from './run-records.ts';

/** Whether a run is `unknown` (does not exist), `unclaimed`, `claimed` by a worker, or `ended`. */
type ClaimState = RunChange['expected'];

/**
 * The wire form of a `RunChange`: if the run `key` is in the state `expected` at `version`, it gets the state `next`
 * and the serialized `record`. The state `unknown` removes it.
 */
export type SentChange = readonly [
  key: string,
  expected: ClaimState,
  version: number,
  next: ClaimState,
  record: string,
];

/** True if a change is applied, false if the run is not as expected, and `full` if no more runs may be opened. */
export type ChangeResult = boolean | 'full';

/** Approximate size at which an entry is ended. Entries are small, because reading one run reads its whole entry. */
const entrySize = 32_000;
/** Approximate size of a head in an entry, without its key. */
const headSize = 64;
/**
 * Number of batches that are remembered for deduplication. A retry of an older batch is still harmless, but gets
 * `false` for its own changes.
 */
const batchesMax = 1000;

/**
 * The queue of a job at the leader of its stream. Each change is applied immediately and recorded in a journal entry,
 * which the driver (`QueueJournal`) appends to the stream before the leader responds. A new leader rebuilds the queue
 * with `replay`.
 *
 * A run is one piece of work, and is open until it has ended. Its head is its scheduling metadata, and its body is the
 * JSON with its input or result. The rows of an entry are new heads, and the keys of deleted runs.
 */
export class JournaledQueue {
  readonly queue: JobQueue = new JobQueue();
  state: QueueState = { version: 0, claims: [] };
  /** For each recent batch, the indexes of the changes that were applied. */
  readonly #applied = new BoundedMap<string, number[]>(batchesMax);
  /** Complete entries that the driver has not taken yet. */
  readonly #entries: JournalEntry[] = [];
  /** The rows of the entry that is being built. */
  #rows: (RunHead | string)[] = [];
  /** The batch indexes of the entry that is being built. */
  #batches = new Map<string, number[]>();
  /** The approximate size of the entry that is being built. It is 0 only if that entry has no changes. */
  #size = 0;

  get hasChanges(): boolean {
    return this.#size > 0 || this.#entries.length > 0;
  }

  /** Removes and returns the entries with all changes since the last call. */
  takeEntries(): JournalEntry[] {
    this.#endEntry(0);
    return this.#entries.splice(0);
  }

  replay({ state, rows, batches }: JournalEntry): void {
    this.state = state;
    for (const row of rows) {
      if (typeof row === 'string') this.queue.delete(row);
      else this.queue.set(row);
    }
    for (const [id, indexes] of batches) this.#applied.set(id, [...(this.#applied.get(id) ?? []), ...indexes]);
  }

  /**
   * Applies the changes of a batch, each at most once even if the batch is retried. A change that would open a run gets
   * `full` while `openMax` runs are open.
   */
  change(id: string, changes: readonly SentChange[], openMax: number): ChangeResult[] {
    const applied = this.#applied.get(id) ?? [];
    const alreadyApplied = new Set(applied);
    this.#applied.set(copyText(id), applied);
    return changes.map((change, index) => {
      if (alreadyApplied.has(index)) return true;
      const result = this.#check(change, openMax);
      if (result !== true) return result;
      this.#apply(change);
      applied.push(index);
      if (this.#batches.get(id)?.push(index) === undefined) this.#batches.set(id, [index]);
      this.#endEntry();
      return true;
    });
  }

  /** Imports a run from the registry with its version and claim, unless its key is already known. */
  importRun(head: RunHead): void {
    if (this.queue.get(head.key) !== undefined) return;
    this.state.version = Math.max(this.state.version, head.version);
    this.#set({ ...head, order: this.#nextVersion(), size: estimateSize(head.key, String(head.body)) });
    this.#endEntry();
  }

  /**
   * Gives a worker as many of its assigned runs as its limits allow. Each claim uses one of the worker's `fences`.
   * These are ephemeral registry keys that it has created in advance, on which a handler can make its writes
   * conditional.
   */
  claim(
    assigned: readonly RunHead[],
    offer: ClaimLimits & Claim & { readonly fences: readonly number[] },
    nowMs: number,
  ): readonly RunHead[] {
    const { node, worker, fences } = offer;
    const { count } = findAllowance(this.state.claims, offer, nowMs);
    const runs = chooseClaims(assigned, offer, Math.min(count, fences.length));
    this.state.claims = addClaims(this.state.claims, offer, runs.length, nowMs);
    return runs.map((run, index) => {
      this.#endEntry();
      return this.#set(toClaimed(run, { node, worker, fence: fences[index], atMs: nowMs }, this.#nextVersion()));
    });
  }

  /** Makes runs wait for a worker, because they are due or have lost their workers. */
  release(runs: readonly RunHead[]): void {
    for (const run of runs) {
      this.#set(toWaiting(run, this.#nextVersion()));
      this.#endEntry();
    }
  }

  /** Stores the progress of the schedule, and starts its next run if one is due. All scheduled runs share one key. */
  schedule(schedule: ScheduleRecord, run: RunRecord | undefined): void {
    this.update({ schedule });
    if (run !== undefined) this.#apply([scheduledKey, 'unknown', 0, 'unclaimed', recordToText(run)]);
  }

  update(state: Partial<QueueState>): void {
    Object.assign(this.state, state);
    // Any size above 0 makes sure that an entry is written, even without rows.
    this.#size += 1;
  }

  /** Deletes up to `stepMax` of the oldest ended runs that exceed the retention, and returns them. */
  expire(retention: Retention, stepMax: number): ReturnType<typeof expireRuns> {
    const expired = expireRuns(this.queue, retention, stepMax);
    for (const { key } of expired.runs) this.#delete(key);
    this.#endEntry();
    return expired;
  }

  /** Appends again the bodies of an old entry that are still in use, so that the entry can be deleted. */
  rewriteBodies(sequence: number, bodies: ReadonlyMap<string, string>): void {
    for (const [key, body] of bodies) {
      const head = this.queue.get(key);
      if (head?.body === sequence) this.#set({ ...head, body });
      this.#endEntry();
    }
  }

  #check([key, expected, version, next]: SentChange, openMax: number): ChangeResult {
    // An ended scheduled run is stored under another key, which `toQueueKey` returns.
    const head = this.queue.get(key) ?? this.queue.get(toQueueKey(key, true));
    if (toClaimState(head) !== expected || (head?.version ?? 0) !== version) return false;
    const opens = next === 'unclaimed' && (expected === 'unknown' || expected === 'ended');
    return opens && this.queue.open.count >= openMax ? 'full' : true;
  }

  #apply([key, expected, , next, body]: SentChange): void {
    if (next === 'unknown') {
      this.#delete(key);
      return;
    }
    const record = next === 'ended' ? findEnded(body) : findRun(body);
    if (record === undefined) throw new ClusterError('incompatible', 'a run has an unknown format: upgrade this node');
    const before = this.queue.get(toQueueKey(key, expected === 'ended'));
    // Only a progress update leaves a run claimed. It keeps the version, which is the claim's fencing token.
    const { version, claim } =
      next === 'claimed' && before ? before : { version: this.#nextVersion(), claim: undefined };
    // A new or retried run goes to the end of the queue.
    const order = before === undefined || expected === 'ended' ? version : before.order;
    const head = this.#set(toHead(record, { key, version, order, claim, size: estimateSize(key, body), body }));
    if (before !== undefined && before.key !== head.key) this.#delete(before.key);
  }

  #nextVersion(): number {
    return (this.state.version += 1);
  }

  #set(head: RunHead): RunHead {
    this.queue.set(head);
    this.#rows.push(head);
    this.#size += typeof head.body === 'string' ? head.size : headSize + head.key.length;
    return head;
  }

  #delete(key: string): void {
    this.queue.delete(key);
    this.#rows.push(key);
    this.#size += key.length;
  }

  /**
   * Ends the current entry if it exceeds `sizeMax`. Only called between two changes, so that no change is split across
   * entries.
   */
  #endEntry(sizeMax = entrySize): void {
    if (this.#size <= sizeMax) return;
    this.#entries.push({ state: { ...this.state }, rows: this.#rows, batches: [...this.#batches] });
    this.#rows = [];
    this.#batches = new Map();
    this.#size = 0;
  }
}

function toClaimState(head: RunHead | undefined): ClaimState {
  if (head === undefined) return 'unknown';
  if (isEndedState(head.state)) return 'ended';
  return head.claim === undefined ? 'unclaimed' : 'claimed';
}

function estimateSize(key: string, body: string): number {
  return headSize + utf8Length(key) + utf8Length(body);
}
