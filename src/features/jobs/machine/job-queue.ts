import type { JobListState } from '../job-states.ts';
import { HeadTable, type RunHead } from './head-table.ts';
import {
  countLosses,
  type EndedRecord,
  findLease,
  isEndedRecord,
  type RunRecord,
  scheduledKey,
} from './run-records.ts';
import { SortedList } from './sorted-list.ts';

export type { Claim, RunHead } from './head-table.ts';

/** A query for a page of runs. */
export interface RunQuery {
  readonly state?: JobListState | undefined;
  /** The result of `toCursor` for the last run of the previous page, or the empty string for the first page. */
  readonly after: string;
  readonly count: number;
}

/**
 * All runs that a schedule starts share the key `scheduledKey`. The newest one that has ended gets this key instead, so
 * that it can coexist with the next unfinished one.
 */
export const lastScheduledKey = '%last';

/**
 * The key of a run in a queue. It is the given key, except for an ended scheduled run, which gets `lastScheduledKey`.
 */
export function toQueueKey(key: string, isEnded: boolean): string {
  return isEnded && key === scheduledKey ? lastScheduledKey : key;
}

/** Builds the head of a record. */
export function toHead(
  record: RunRecord | EndedRecord,
  { key, version, order, claim, size, body }: Pick<RunHead, 'key' | 'version' | 'order' | 'claim' | 'size' | 'body'>,
): RunHead {
  const { attempt } = record;
  if (isEndedRecord(record)) {
    const state = record.isCancelled === true ? 'cancelled' : record.state;
    const [queueKey, atMs] = [toQueueKey(key, true), Math.floor(record.endedAtMs)];
    return { key: queueKey, state, version, order, priority: 0, atMs, attempt, losses: 0, claim, size, body };
  }
  const { dueAtMs: atMs, priority = 0 } = record;
  // A run under a lease has no claim, and becomes due like a delayed one if its worker stops renewing the lease.
  const isRunning = atMs === undefined ? claim !== undefined : findLease(record) !== undefined;
  const state = isRunning ? 'running' : atMs === undefined ? 'waiting' : 'delayed';
  return { key, state, version, order, priority, atMs, attempt, losses: countLosses(record), claim, size, body };
}

export function isEndedState(state: JobListState | undefined): boolean {
  return state === 'done' || state === 'failed' || state === 'cancelled';
}

/**
 * A string that sorts runs in list order: open runs in the order in which they were started, and then ended runs,
 * newest first.
 */
export function toCursor({ state, order, atMs = 0, key }: RunHead): string {
  // The prefix puts open runs before ended ones. Any safe integer has at most 11 digits in base 36.
  const [part, rank] = isEndedState(state) ? ['b', Number.MAX_SAFE_INTEGER - atMs] : ['a', order];
  return `${part}${rank.toString(36).padStart(11, '0')}${key}`;
}

/** True for a result of `toCursor`, and for the empty string, which sorts before all runs. */
export function isCursor(text: string): boolean {
  return text === '' || /^[ab][\da-z]{11}./s.test(text);
}

/**
 * The runs (pieces of work) of one job in memory. A worker has one for the runs in the registry, and the leader of a
 * job's stream has one for the runs in the stream. It holds only heads, the scheduling metadata of the runs. A run is
 * open until it has ended, and claimed while a worker executes it.
 *
 * Each kind of query has an index, so that no operation scans the whole queue. The indexes hold cells, which are the
 * numeric addresses of heads in the `HeadTable`. Cell 0 means none.
 */
export class JobQueue {
  readonly claimed: Map<string, RunHead> = new Map();
  /** Totals of the runs that have not ended. */
  readonly open = { count: 0, size: 0 };
  /** Totals of the ended runs, without the last scheduled run, which never expires. */
  readonly ended = { count: 0, size: 0 };
  readonly #table = new HeadTable();
  /**
   * The waiting runs by priority, in one list for each number of losses (attempts whose node has died). A run with many
   * losses may have to wait until it can be tried alone, and a search then never has to skip over such runs.
   */
  readonly #waitingByLosses = new Map<number, SortedList<number>>();
  /** The delayed runs by due time. */
  readonly #due = this.#createIndex(
    (table, left, right) => table.atMs(left) - table.atMs(right) || byStart(table, left, right),
  );
  /** The ended runs that can expire, newest first. */
  readonly #ended = this.#createIndex(byEnd);
  /** The runs of each state in list order. */
  readonly #lists: Readonly<Record<JobListState, SortedList<number>>> = {
    delayed: this.#createIndex(byStart),
    waiting: this.#createIndex(byStart),
    running: this.#createIndex(byStart),
    done: this.#createIndex(byEnd),
    failed: this.#createIndex(byEnd),
    cancelled: this.#createIndex(byEnd),
  };

  get firstDueAtMs(): number {
    return this.#readHead(this.#due.first)?.atMs ?? Infinity;
  }

  /** The `order` of the first and the last waiting run. */
  get waitingOrders(): readonly [first: number, last: number] | undefined {
    const { first, last } = this.#lists.waiting;
    return first === undefined || last === undefined ? undefined : [this.#table.order(first), this.#table.order(last)];
  }

  get oldestEnded(): RunHead | undefined {
    return this.#readHead(this.#ended.last);
  }

  get(key: string): RunHead | undefined {
    return this.#readHead(this.#table.find(key));
  }

  set(head: RunHead): void {
    const existingCell = this.#table.find(head.key);
    this.#updateIndexes(existingCell, this.#readHead(existingCell), 'delete');
    const cell = existingCell || this.#table.add(head.key);
    this.#table.write(cell, head);
    this.#updateIndexes(cell, head, 'add');
  }

  delete(key: string): void {
    const cell = this.#table.find(key);
    this.#updateIndexes(cell, this.#readHead(cell), 'delete');
    if (cell > 0) this.#table.delete(cell);
  }

  /** Replaces the string body of a head with the sequence at which the stream has stored it, to free memory. */
  noteStored(head: RunHead, sequence: number): void {
    head.body = sequence;
    const cell = this.#table.find(head.key);
    if (this.#readHead(cell) === head) this.#table.write(cell, head);
  }

  /** The first `count` waiting runs for each number of losses, merged in the order in which they should begin. */
  findReady(count: number): readonly RunHead[] {
    const cells = [...this.#waitingByLosses.values()].flatMap((list) => list.slice(count));
    return cells.toSorted(this.#breakTies(byPriority)).map((cell) => this.#table.read(cell));
  }

  /** Up to `count` delayed runs that are due. */
  findDue(nowMs: number, count: number): readonly RunHead[] {
    if (nowMs < this.firstDueAtMs) return [];
    const due = this.#due.slice(count).filter((cell) => this.#table.atMs(cell) <= nowMs);
    return due.map((cell) => this.#table.read(cell));
  }

  count(): Record<JobListState, number> {
    const { delayed, waiting, running, done, failed, cancelled } = this.#lists;
    const open = { delayed: delayed.size, waiting: waiting.size, running: running.size };
    return { ...open, done: done.size, failed: failed.size, cancelled: cancelled.size };
  }

  list({ state, after, count }: RunQuery): readonly RunHead[] {
    return (state === undefined ? Object.values(this.#lists) : [this.#lists[state]])
      .flatMap((list) => list.slice(count, (cell) => toCursor(this.#table.read(cell)) <= after))
      .map((cell) => this.#table.read(cell))
      .toSorted((left, right) => (toCursor(left) < toCursor(right) ? -1 : 1))
      .slice(0, count);
  }

  #readHead(cell = 0): RunHead | undefined {
    return cell === 0 ? undefined : this.#table.read(cell);
  }

  #createIndex(compare: typeof byStart): SortedList<number> {
    return new SortedList(this.#breakTies(compare));
  }

  #breakTies(compare: typeof byStart): (left: number, right: number) => number {
    const table = this.#table;
    return (left, right) =>
      left === right ? 0 : compare(table, left, right) || (table.key(left) < table.key(right) ? -1 : 1);
  }

  #waitingListOf({ losses }: RunHead): SortedList<number> {
    const list = this.#waitingByLosses.get(losses) ?? this.#createIndex(byPriority);
    this.#waitingByLosses.set(losses, list);
    return list;
  }

  #updateIndexes(cell: number, head: RunHead | undefined, action: 'add' | 'delete'): void {
    if (head === undefined) return;
    this.#lists[head.state][action](cell);
    if (head.key === lastScheduledKey) return;
    const sign = action === 'add' ? 1 : -1;
    const sums = isEndedState(head.state) ? this.ended : this.open;
    sums.count += sign;
    sums.size += sign * head.size;
    if (sums === this.ended) this.#ended[action](cell);
    else if (head.claim === undefined) (head.state === 'waiting' ? this.#waitingListOf(head) : this.#due)[action](cell);
    else if (action === 'add') this.claimed.set(head.key, head);
    else this.claimed.delete(head.key);
  }
}

function byPriority(table: HeadTable, left: number, right: number): number {
  return table.priority(right) - table.priority(left) || byStart(table, left, right);
}

function byStart(table: HeadTable, left: number, right: number): number {
  return table.order(left) - table.order(right);
}

function byEnd(table: HeadTable, left: number, right: number): number {
  return table.atMs(right) - table.atMs(left);
}
