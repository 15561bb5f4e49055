import { emptyBytes } from '../../base/bytes.ts';
import { after, type Clock } from '../../base/clock.ts';
import type { Logger } from '../../base/logger.ts';
import { textToBytes } from '../../base/text.ts';
import { cautiousMs } from '../../base/time/cautious-time.ts';
import type { CallResult, PlacedRole } from '../../state/placement/api.ts';
import { Collection, type RecordWrite } from './collection.ts';
import { deleteSome, operations, type OperationResult } from './changes.ts';
import { findRecord, type SharedRecord } from './shared-record.ts';
import { type Cursor, deletesMax, pageToBytes, pollMs, type SharedRequest } from './shared-wire.ts';

/** Time after the last poll of a follower or consumer at which a collection drops its change log. */
const idleMs = 10_000;

export interface OwnerDeps {
  readonly clock: Clock;
  readonly logger: Logger;
  /** Returns an id that is unique in the cluster and never reused. */
  readonly createId: () => string;
}

/** The long polls on one collection: `follow` calls of followers, and `await-item` calls of queue consumers. */
interface Watchers {
  readonly followers: LongPolls;
  readonly consumers: LongPolls;
  /** Monotonic time of the last poll. */
  lastPolledAt: number;
}

/**
 * Serves the shared maps, counters, sets and queues of one slot, while this node owns it. The collections are spread
 * over the cluster by name, and a *slot* is a group of them that moves between nodes as a whole. `SharedOwner` creates
 * this object from the slot's stored records, and passes it the calls of all nodes.
 *
 * Two kinds of calls wait here as long polls: a *follower* keeps a local copy and waits for changes, and a *consumer*
 * waits for an item of a queue.
 */
export class OwnedSlot {
  readonly #deps: OwnerDeps;
  /**
   * Returns true if entries may be missing, because the slot's previous owner and its replica were both unreachable.
   */
  readonly #isPartial: () => boolean;
  /** Returns an error if the store has no space for more data. */
  readonly #findCapacityError: () => Error | undefined;
  readonly #collections = new Map<string, Collection>();
  readonly #watchers = new Map<Collection, Watchers>();
  /** Collections that have entries with a time to live. */
  readonly #expiring = new Set<Collection>();

  constructor(role: PlacedRole, slot: number, deps: OwnerDeps) {
    this.#deps = deps;
    this.#isPartial = () => role.isPartial(slot);
    this.#findCapacityError = () => role.findRoomFault?.(slot);
    const records: { readonly key: string; readonly record: SharedRecord }[] = [];
    for (const [key, bytes] of role.records(slot)) {
      const record = findRecord(bytes);
      if (record === undefined) deps.logger.error('a shared entry has an unknown format: upgrade this node', { key });
      else records.push({ key, record });
    }
    records.sort((left, right) => left.record.writtenAtUs - right.record.writtenAtUs);
    // The key of a record is `collection id/entry key`.
    for (const { key, record } of records) {
      const slash = key.indexOf('/');
      this.#getOrCreate(key.slice(0, slash)).restore(key.slice(slash + 1), record);
    }
    for (const collection of this.#collections.values()) this.#updateTracking(collection);
  }

  /** True if `sweep` and `wakeAll` have nothing to do. */
  get isIdle(): boolean {
    return this.#watchers.size === 0 && this.#expiring.size === 0;
  }

  /**
   * Executes a call to the collection `id`. The caller is placement, the replicated store that holds the slots. It
   * stores the records in the result's `others`, and sends `answer` to the calling node.
   */
  handle(id: string, request: Required<SharedRequest>): CallResult | Promise<CallResult> {
    const { operation } = request;
    if (operation === 'is-partial') return { answer: textToBytes(String(this.#isPartial())) };
    const collection = this.#getOrCreate(id);
    if (operation === 'follow') return this.#follow(collection, request.cursor);
    if (operation === 'await-item') return this.#awaitItem(collection, request.durationMs);
    let outcome: OperationResult;
    try {
      outcome = operations[operation](collection, request, Math.floor(this.#deps.clock.wallMs()));
    } finally {
      this.#updateTracking(collection);
    }
    const { answer, writes } = outcome;
    if (writes === undefined) return { answer: textToBytes(answer) };
    const watchers = this.#watchers.get(collection);
    watchers?.followers.wakeAll();
    if (operation === 'set') watchers?.consumers.wakeFirst();
    return { answer: textToBytes(answer), others: writes };
  }

  /** Drops idle watchers, and deletes a batch of expired entries. Returns the writes to store. */
  sweep(): readonly RecordWrite[] {
    const { clock } = this.#deps;
    for (const [collection, { lastPolledAt }] of this.#watchers) {
      if (clock.now() - lastPolledAt < idleMs) continue;
      collection.dropLog();
      this.#watchers.delete(collection);
      this.#updateTracking(collection);
    }
    const writes: RecordWrite[] = [];
    for (const collection of this.#expiring) {
      // Tell a simulated clock about the next expiry, so that it does not skip past it.
      clock.expect?.(collection.expiries.findNextMs(), 0);
      const deletions = deleteSome(collection, collection.expiries.expiredKeys(cautiousMs(clock)));
      if (deletions.length === 0) continue;
      this.#watchers.get(collection)?.followers.wakeAll();
      this.#updateTracking(collection);
      if (writes.push(...deletions) >= deletesMax) break;
    }
    return writes;
  }

  /** Completes all long polls, because the handover of the slot to another node waits for them. */
  wakeAll(): void {
    for (const { followers, consumers } of this.#watchers.values()) {
      followers.wakeAll();
      consumers.wakeAll();
    }
  }

  async #follow(collection: Collection, cursor: Cursor): Promise<CallResult> {
    const { followers } = this.#touchWatchers(collection);
    const page = collection.page(cursor);
    // Respond immediately if there are changes, or if the follower is reading a snapshot (`snapshotAt` above 0).
    if (page.beginsSnapshot || page.changes.length > 0 || cursor.snapshotAt > 0) return { answer: pageToBytes(page) };
    await followers.wait(this.#deps.clock, pollMs);
    return { answer: pageToBytes(collection.page(cursor)) };
  }

  /** Waits until the queue has an item. It does not take the item, because the caller may be gone by then. */
  async #awaitItem(collection: Collection, waitMs: number): Promise<CallResult> {
    const { consumers } = this.#touchWatchers(collection);
    if (collection.entries.size === 0) await consumers.wait(this.#deps.clock, Math.min(waitMs, pollMs));
    return { answer: emptyBytes };
  }

  #touchWatchers(collection: Collection): Watchers {
    const watchers = this.#watchers.get(collection) ?? {
      followers: new LongPolls(),
      consumers: new LongPolls(),
      lastPolledAt: 0,
    };
    watchers.lastPolledAt = this.#deps.clock.now();
    this.#watchers.set(collection, watchers);
    return watchers;
  }

  #getOrCreate(id: string): Collection {
    const collection = this.#collections.get(id) ?? new Collection(id, this.#deps.createId(), this.#findCapacityError);
    this.#collections.set(id, collection);
    return collection;
  }

  /** Updates `#expiring`, and forgets a collection that is empty and not watched. */
  #updateTracking(collection: Collection): void {
    if (collection.expiries.isEmpty) this.#expiring.delete(collection);
    else this.#expiring.add(collection);
    if (collection.entries.size === 0 && !this.#watchers.has(collection)) this.#collections.delete(collection.id);
  }
}

/** Long polls that wait for a change, in order of arrival. */
class LongPolls {
  readonly #waiting = new Set<() => void>();

  /** Resolves when it is woken, or after `durationMs`. */
  wait(clock: Clock, durationMs: number): Promise<void> {
    return new Promise((resolve) => {
      const wake = (): void => {
        cancel();
        this.#waiting.delete(wake);
        // Resolve after this turn, so that one response carries all its changes.
        clock.afterTurn(resolve);
      };
      const cancel = clock.setTimer(after(clock.now(), durationMs), wake);
      this.#waiting.add(wake);
    });
  }

  wakeFirst(): void {
    const [wake] = this.#waiting;
    wake?.();
  }

  wakeAll(): void {
    for (const wake of this.#waiting) wake();
  }
}
