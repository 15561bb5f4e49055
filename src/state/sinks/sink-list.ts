import { isHistoryRecordTopic, namesHistoryTopics } from '../../cluster/bus/followers.ts';
import type { Clock } from '../../base/clock.ts';
import { Listeners } from '../../base/listeners.ts';
import type { Logger } from '../../base/logger.ts';
import { waitFor } from '../../base/time/waiting.ts';
import type { Registry } from '../registry/api.ts';
import type { RegistryChange, RegistryListing } from '../registry/api/registry-backend.ts';
import {
  type BacklogState,
  findBacklogId,
  isEntryPath,
  type SinkEntry,
  sinkId,
  sinksRoot,
  textToBacklogState,
  textToEntry,
  toAwaited,
} from './sink-entry.ts';
import { SinkIndex, type TopicSinks } from './sink-index.ts';

/**
 * How long a node trusts its list after it has queried the registry. A new sink therefore waits at most this long for a
 * partitioned node.
 */
export const leaseMs = 5000;

/** How long to wait for the watch to deliver a known change, before reading all entries instead. */
const catchUpMs = 250;

/** Stands for a root key that does not exist. */
const noRoot = { revision: 0, value: undefined };

/** A snapshot of the sinks of one registry. */
export interface SinkSnapshot {
  /** Identifies the registry. */
  readonly salt: string;
  /** Revision of the key `sinksRoot`. */
  readonly revision: number;
  /** The sinks, by id. */
  readonly sinks: ReadonlyMap<string, SinkEntry>;
}

export interface SinkListDeps {
  readonly registry: () => Pick<Registry, 'get' | 'list' | 'watch'>;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Called after each change of the cached list. */
  readonly changed: () => void;
}

/**
 * This node's cache of the list of *sinks* in the registry: the streams, rules and bridges that must have a report
 * before it is acknowledged. A stream has one entry, and a rule or bridge has one for each node that runs it. The list
 * also has the state of each *backlog*, a stream that stores the events of a stuck sink. A watch applies changes
 * incrementally, so the cost of a new sink does not depend on the number of sinks.
 *
 * The cache is trusted (`isFresh`) for `leaseMs` from the start of the last successful `check` or `read`. `ListLease`
 * calls these periodically. Every change of the list also rewrites the root key, so `check` only has to compare that
 * key's revision.
 *
 * The value of the root key is a salt that identifies the registry. If it changes, the registry was lost and recreated.
 * The sinks of the old registry are then held as `earlier`, and still match topics until `OwnSinks` has carried them
 * over. They are marked as *awaited* until they run again.
 */
export class SinkList {
  /** A random string that identifies the registry. `undefined` until the first sink is listed. */
  salt: string | undefined;
  /** Incremented whenever the result of `find` may change. */
  changeCount = 0;
  readonly #deps: SinkListDeps;
  readonly #entries = new Map<string, SinkEntry>();
  readonly #newest = new Map<string, SinkEntry>();
  readonly #backlogs = new Map<string, BacklogState>();
  /** The entries of each sink, by sink id and then by registry key, the newest last. */
  readonly #bySink = new Map<string, Map<string, SinkEntry>>();
  /** The revision of every key, including the root and the keys that are not sink entries. */
  readonly #revisions = new Map<string, number>();
  readonly #index = new SinkIndex();
  readonly #ids = new WeakMap<SinkEntry, string>();
  readonly #updates = new Listeners<void>();
  /** The list has all changes up to this revision of the registry. */
  #revision: number | undefined;
  #earlier: SinkSnapshot | undefined;
  /** Number of updates applied so far. It reveals whether the list changed while a request was in flight. */
  #updateCount = 0;
  #watch: { readonly closed: boolean; unsubscribe(): void } | undefined;
  /** When the lease expires, on the monotonic clock. */
  #freshUntilMs = -Infinity;
  #isStopped = false;

  constructor(deps: SinkListDeps) {
    this.#deps = deps;
  }

  /** All entries, by registry key. */
  get entries(): ReadonlyMap<string, SinkEntry> {
    return this.#entries;
  }

  /** The newest entry of each sink, by sink id. The entry of an offline node may have older patterns. */
  get newest(): ReadonlyMap<string, SinkEntry> {
    return this.#newest;
  }

  /** The state of each backlog, by sink id. */
  get backlogs(): ReadonlyMap<string, BacklogState> {
    return this.#backlogs;
  }

  get isLoaded(): boolean {
    return this.#revision !== undefined;
  }

  /** True while the lease is valid. Otherwise there may be a sink that this node does not know. */
  get isFresh(): boolean {
    return this.#deps.clock.now() < this.#freshUntilMs;
  }

  /** The sinks of an earlier, lost registry. This node still waits for them until `releaseEarlier`. */
  get earlier(): SinkSnapshot | undefined {
    return this.#earlier;
  }

  /** The snapshot to persist across a restart. */
  get known(): SinkSnapshot | undefined {
    // Until an earlier registry is carried over, save its salt and revision, so that a restart still carries it over.
    const { salt, revision = this.#revisions.get(sinksRoot) ?? 0 } = this.#earlier ?? { salt: this.salt };
    return salt === undefined ? undefined : { salt, revision, sinks: this.#newest };
  }

  has(path: string): boolean {
    return this.#revisions.has(path);
  }

  /** Returns the revision of a key, or 0 if it does not exist. */
  revisionOf(path: string): number {
    return this.#revisions.get(path) ?? 0;
  }

  /**
   * Includes the sinks of an earlier registry in the list until `releaseEarlier`, or until the registry turns out to
   * have the same salt.
   */
  holdEarlier(snapshot: SinkSnapshot): void {
    const sinks = new Map(Array.from(snapshot.sinks, ([id, entry]) => [id, toAwaited(entry)]));
    // Hold even an empty list. Another node may have carried over sinks from an older revision of the same registry,
    // and this list then shows that they had been deleted.
    this.#earlier = { ...snapshot, sinks };
    for (const id of sinks.keys()) this.#updateNewest(id);
  }

  /** Drops the earlier sinks, because the registry now has them or an operator has abandoned them. */
  releaseEarlier(earlier: SinkSnapshot): void {
    if (this.#earlier !== earlier) return;
    this.#earlier = undefined;
    for (const id of earlier.sinks.keys()) this.#updateNewest(id);
    this.#deps.changed();
  }

  /** Returns the entries of one sink, with their registry keys. */
  entriesOf(id: string): Iterable<[string, SinkEntry]> {
    return this.#bySink.get(id) ?? [];
  }

  /** The entries of the nodes that run one sink, the newest last. */
  runningEntriesOf(id: string): readonly SinkEntry[] {
    return Array.from(this.entriesOf(id), ([, entry]) => entry).filter(({ isAwaited }) => !isAwaited);
  }

  /** The entries of one sink on nodes with a data directory, the newest last. */
  dataNodeEntriesOf(id: string): readonly SinkEntry[] {
    return this.runningEntriesOf(id).filter(({ isPlain }) => !isPlain);
  }

  /**
   * A cached `sinkId`. Each report looks up its sinks in maps, and V8 would have to hash a newly built string each
   * time.
   */
  idOf(sink: SinkEntry): string {
    let id = this.#ids.get(sink);
    if (id === undefined) this.#ids.set(sink, (id = sinkId(sink)));
    return id;
  }

  /** Returns the entry of a bridge or rule on the given node. */
  findEntry(id: string, node: string): SinkEntry | undefined {
    for (const entry of this.#bySink.get(id)?.values() ?? []) if (entry.node === node) return entry;
    return undefined;
  }

  /** Returns the sinks of a topic. Throws `invalid-topic`. */
  find(topic: string): TopicSinks {
    const match = this.#index.find(topic);
    if (!isHistoryRecordTopic(topic)) return match;
    // *Note topics* are internal, and carry commands and alarms to a history. As on the bus, only a pattern that names
    // them explicitly matches, and a catch-all pattern does not.
    return { ...match, sinks: match.sinks.filter(({ patterns }) => patterns.some((text) => namesHistoryTopics(text))) };
  }

  /**
   * Renews the lease. When it resolves, the list has every change from before the call. It reads all entries only if
   * the watch is behind.
   */
  async check(): Promise<void> {
    if (!this.isLoaded) return this.read();
    const { clock, registry } = this.#deps;
    const [requestedAtMs, updateCount] = [clock.now(), this.#updateCount];
    const { revision: rootRevision, value: salt } = (await registry().get(sinksRoot)) ?? noRoot;
    if (this.salt !== undefined && salt !== this.salt) return this.read();
    const untilMs = clock.now() + catchUpMs;
    for (;;) {
      const cachedRevision = this.#revisions.get(sinksRoot) ?? 0;
      // The cache may be ahead of the response if the watch has delivered a change meanwhile. If it is ahead without
      // such a change, the cache belongs to an earlier registry, and is read again.
      if (cachedRevision === rootRevision || (cachedRevision > rootRevision && this.#updateCount > updateCount)) {
        return this.#renew(requestedAtMs);
      }
      const mayCatchUp = cachedRevision < rootRevision && this.#watch?.closed === false && clock.now() < untilMs;
      if (!mayCatchUp) return this.read();
      await waitFor(clock, untilMs - clock.now(), (done) => this.#updates.add(done));
    }
  }

  /** Reads all entries, and renews the lease. */
  async read(): Promise<void> {
    const [requestedAtMs, updateCount] = [this.#deps.clock.now(), this.#updateCount];
    const listing = await this.#deps.registry().list(sinksRoot);
    const isWatchAhead = this.#updateCount > updateCount && listing.revision <= (this.#revision ?? 0);
    this.#renew(requestedAtMs);
    if (isWatchAhead) return;
    const changes = this.#findChanges(listing);
    if (changes.length === 0 && this.#watch?.closed === false) return;
    this.#apply(listing.revision, changes);
    this.#startWatch(listing.revision);
  }

  stop(): void {
    this.#isStopped = true;
    this.#watch?.unsubscribe();
  }

  #renew(requestedAtMs: number): void {
    this.#freshUntilMs = Math.max(this.#freshUntilMs, requestedAtMs + leaseMs);
  }

  #startWatch(afterRevision: number): void {
    const { registry, logger } = this.#deps;
    this.#watch?.unsubscribe();
    if (this.#isStopped) return;
    this.#watch = registry()
      .watch(sinksRoot, { afterRevision })
      .subscribe({
        next: (event) =>
          this.#apply(event.revision, event.type === 'changes' ? event.changes : this.#findChanges(event)),
        error: (error: unknown) =>
          logger.debug('the watch of the sinks has ended, and the next reading starts it', { error }),
      });
  }

  /**
   * Returns the changes that turn the cache into this listing: the deletions, and then the puts from oldest to newest.
   */
  #findChanges({ entries }: RegistryListing): RegistryChange[] {
    const listed = new Set(entries.map(({ path }) => path));
    // A new registry counts its revisions from the start, so an equal revision no longer means an equal value.
    const isNewRegistry = entries.find(({ path }) => path === sinksRoot)?.value !== this.salt;
    const changed = entries.filter(({ path, revision }) => isNewRegistry || this.#revisions.get(path) !== revision);
    return [
      ...[...this.#revisions.keys()]
        .filter((path) => !listed.has(path))
        .map((path) => ({ type: 'delete', path }) as const),
      ...changed
        .toSorted((left, right) => left.revision - right.revision)
        .map((entry) => Object.assign({ type: 'put' } as const, entry)),
    ];
  }

  #apply(revision: number, changes: readonly RegistryChange[]): void {
    const root = changes.findLast(({ path }) => path === sinksRoot);
    if (root !== undefined && (root.type === 'delete' || root.value !== this.salt)) this.#onRegistryReplaced();
    for (const change of changes) {
      const { path } = change;
      const value = change.type === 'put' ? change.value : undefined;
      if (change.type === 'put') this.#revisions.set(path, change.revision);
      else this.#revisions.delete(path);
      const backlog = findBacklogId(path);
      if (path === sinksRoot) this.salt = value;
      else if (backlog !== undefined) this.#setBacklog(backlog, value);
      else if (isEntryPath(path)) this.#setEntry(path, value === undefined ? undefined : this.#toEntry(path, value));
    }
    this.#revision = revision;
    this.#updateCount += 1;
    if (this.#earlier !== undefined && this.#earlier.salt === this.salt) this.releaseEarlier(this.#earlier);
    this.#updates.tell();
    this.#deps.changed();
  }

  #setBacklog(id: string, value: string | undefined): void {
    if (value === undefined) this.#backlogs.delete(id);
    else this.#backlogs.set(id, textToBacklogState(value));
  }

  /**
   * Holds the current sinks as `earlier` when the salt changes. A new registry does not know the sinks of the old one,
   * but they may still exist.
   */
  #onRegistryReplaced(): void {
    const snapshot = this.salt === undefined ? undefined : this.known;
    if (snapshot === undefined) return;
    this.holdEarlier(snapshot);
    // No key has the revision -1, so the next full read replaces all of them.
    for (const path of this.#revisions.keys()) this.#revisions.set(path, -1);
  }

  #toEntry(path: string, value: string): SinkEntry | undefined {
    try {
      return textToEntry(value);
    } catch (error) {
      this.#deps.logger.warn('a key of the registry names no sink, and is ignored', { path, error });
      return undefined;
    }
  }

  #setEntry(path: string, entry: SinkEntry | undefined): void {
    const previous = this.#entries.get(path);
    if (previous !== undefined) {
      this.#entries.delete(path);
      this.#bySink.get(sinkId(previous))?.delete(path);
      this.#updateNewest(sinkId(previous));
    }
    if (entry === undefined) return;
    const id = sinkId(entry);
    this.#entries.set(path, entry);
    this.#bySink.set(id, (this.#bySink.get(id) ?? new Map<string, SinkEntry>()).set(path, entry));
    this.#updateNewest(id);
  }

  #updateNewest(id: string): void {
    const previous = this.#newest.get(id);
    const entries = Array.from(this.entriesOf(id), ([, entry]) => entry);
    // Prefer the entry of a running sink to an awaited one, and either of them to that of the earlier registry.
    const newest = entries.findLast(({ isAwaited }) => !isAwaited) ?? entries.at(-1) ?? this.#earlier?.sinks.get(id);
    if (newest === previous) return;
    this.changeCount += 1;
    if (previous !== undefined) this.#index.remove(previous);
    if (newest === undefined) {
      this.#newest.delete(id);
      this.#bySink.delete(id);
      return;
    }
    this.#newest.set(id, newest);
    this.#index.add(newest);
  }
}
