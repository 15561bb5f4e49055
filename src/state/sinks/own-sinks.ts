import type { Clock } from '../../base/clock.ts';
import { ClusterError } from '../../base/errors.ts';
import type { Logger } from '../../base/logger.ts';
import { Pending } from '../../base/pending.ts';
import { endsInTime } from '../../base/time/waiting.ts';
import type { Registry } from '../registry/api.ts';
import type { RegistryCondition, RegistryWrite } from '../registry/api/registry-backend.ts';
import { nameToPath } from '../registry/api/registry-checks.ts';
import type { Claim, SinkClaim } from './api.ts';
import {
  awaitedRoot,
  earlierRoot,
  entryToPath,
  entryToText,
  type SinkEntry,
  sinkId,
  sinksRoot,
  toAwaited,
} from './sink-entry.ts';
import { type SinkSnapshot, leaseMs, type SinkList } from './sink-list.ts';

export interface OwnSinksDeps {
  readonly self: string;
  /** True if this node has no data directory. It then writes nothing until `startRegistering` is called. */
  readonly isPlain: boolean;
  readonly isMember: (node: string) => boolean;
  readonly registry: () => Pick<Registry, 'commit' | 'list'>;
  /**
   * This node's cache of the registry's list of sinks. If the registry was lost and recreated, `list.earlier` has the
   * sinks that the old one listed, until they are carried over.
   */
  readonly list: SinkList;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Returns a random string with which to identify a registry that has no list of sinks yet. */
  readonly newSalt: () => string;
  /** Resolves when no other node can still acknowledge reports by an older list of sinks. */
  readonly waitForAllNodes: () => Promise<void>;
  /** Returns true if the stream with this id is known to be removed, and no other stream has its name. */
  readonly isRemoved: (stream: string, id: string) => boolean;
}

/**
 * How long an entry of this node may stay unclaimed before it is deleted. After a restart, the registry may list a
 * bridge or rule that the program no longer has.
 */
export const unclaimedMaxMs = 60_000;
/** How long the entry of a bridge or rule stays after a handover, so that other nodes can start it. */
const handOverMs = 10_000;
/**
 * How long a stream waits before it overwrites the entry of another stream with the same name. In a network partition
 * both can reach the registry, and would otherwise overwrite each other every second.
 */
const replacedMaxMs = 10_000;
/**
 * How long a caller waits for a claim or a removal to take effect. It is longer than `leaseMs`, because
 * `waitForAllNodes` waits that long if a node does not respond.
 */
const waitMaxMs = leaseMs + 2000;
/** Maximum number of entries in one commit. */
const writesMax = 32;

/** A sink that runs on this node, with its registry entry. */
interface LocalSink {
  readonly claim: SinkClaim;
  readonly entry: SinkEntry;
  readonly path: string;
  /** Since when the registry entry has belonged to another stream with the same name. */
  replacedSinceMs?: number | undefined;
}

/** A pending deletion of a sink's entries. */
interface PendingRemoval {
  /** If true, the entries of all nodes are deleted, and otherwise only that of this node. */
  readonly isEverywhere: boolean;
  /** Set if the sink was removed deliberately, so that its awaited entry (see `OwnSinks`) is deleted too. */
  readonly isDeliberate?: true;
  /** The entries stay until this time, on the monotonic clock. 0 means that they are deleted in the next round. */
  readonly dueMs: number;
}

/**
 * Registers the *sinks* that run on this node in the registry: the streams, rules and bridges that must have a report
 * before it is acknowledged. Each has an *entry*, a registry key with its topic patterns. A stream has one entry, and a
 * rule or bridge has one for each node that runs it. A sink *claims* its entry when it starts. The entry outlives a
 * crash, so that reports keep waiting for the sink.
 *
 * Claims and removals are recorded in memory, and written in rounds, one round at a time. If a round fails, a later
 * `sync` retries it. A node without a data directory writes nothing until `startRegistering` is called.
 *
 * A registry that was lost and recreated lists no sinks, so reports would be acknowledged without them. A node
 * recognizes such a registry by its different *salt*, the random value of the list's root key. It then *carries over*
 * the sinks that it remembers: it writes a placeholder, an *awaited* entry, for each. Reports wait for those sinks
 * until they run again, or an operator deletes the placeholders.
 *
 * A marker key below `earlierRoot` records which revision of the old list was carried over. Without it, a node that
 * returns later would write the placeholders again after the operator has deleted them.
 */
export class OwnSinks {
  /** Nodes that an operator has declared lost. Their entries are deleted. */
  lostNodes: ReadonlySet<string> = new Set();
  /**
   * Ids of the rules and bridges whose YAML documents are missing from a recreated registry, although nobody deleted
   * them. When such a sink stops on this node, its entry is replaced with an awaited one.
   */
  readonly forgotten: Set<string> = new Set();
  readonly #deps: OwnSinksDeps;
  /** The sinks that run on this node, by id. */
  readonly #localSinks = new Map<string, LocalSink>();
  /**
   * The claims that still have to be written. A claim that was written once is not written again merely because its
   * entry differs, or nodes with different versions of a sink would overwrite each other forever. It is rewritten only
   * if its entry is missing, or has belonged to another stream with the same name for `replacedMaxMs`.
   */
  readonly #unwritten = new Set<LocalSink>();
  /** Pending deletions, by sink id. */
  readonly #removals = new Map<string, PendingRemoval>();
  /**
   * Ids of the sinks that this node remembers from the old registry, but that somebody has deleted since another node
   * carried them over. This node may still run them from the documents on its disk. When they stop, they must not get
   * an awaited entry again.
   */
  #abandoned: ReadonlySet<string> = new Set();
  /** When each entry of this node was first seen without a claim, by registry path. */
  #unclaimedSinceMs = new Map<string, number>();
  /** The promises that the next successful round resolves. */
  readonly #syncWaiters: Pending[] = [];
  #isSyncing = false;
  /** If true, the next round compares all entries. Otherwise it checks only the sinks that were claimed or removed. */
  #needsFullSync = false;
  /** True on a node without a data directory until `startRegistering` is called. Nothing is written meanwhile. */
  #isDormant: boolean;

  constructor(deps: OwnSinksDeps) {
    this.#deps = deps;
    this.#isDormant = deps.isPlain;
  }

  /** Starts writing to the registry, beginning with the sinks claimed so far. */
  startRegistering(): void {
    if (!this.#isDormant) return;
    this.#isDormant = false;
    for (const localSink of this.#localSinks.values()) this.#unwritten.add(localSink);
    void this.#requestSync();
  }

  find(id: string): SinkClaim | undefined {
    return this.#localSinks.get(id)?.claim;
  }

  /** Registers a sink that starts on this node, and returns the handle with which it stops. */
  claim(claim: SinkClaim): Claim {
    const id = sinkId(claim);
    const { self: node, isPlain } = this.#deps;
    const entry = claim.kind === 'stream' ? claim : { ...claim, node, isPlain: isPlain || undefined };
    const localSink = { claim, entry, path: entryToPath(entry) };
    this.#localSinks.set(id, localSink);
    if (!this.#isDormant) this.#unwritten.add(localSink);
    this.#removals.delete(id);
    const synced = this.#requestSync();
    // Returns false if a later claim of the same sink has replaced this one.
    const dropClaim = (): boolean => this.#localSinks.get(id) === localSink && this.#localSinks.delete(id);
    return {
      known: () => this.#waitForSync(synced),
      release: () => {
        // Normally the entry stays. For a sink in `forgotten`, the removal makes the next round replace it with an
        // awaited one.
        if (dropClaim() && this.forgotten.has(id)) this.#removals.set(id, { isEverywhere: false, dueMs: 0 });
      },
      handOver: () => {
        if (dropClaim() && !this.#isDormant) {
          this.#removals.set(id, { isEverywhere: false, dueMs: this.#deps.clock.now() + handOverMs });
        }
      },
      withdraw: async () => (dropClaim() ? this.unregister(id, false) : undefined),
    };
  }

  /** Deletes this node's entry of a sink, or with `isEverywhere` all of its entries. */
  unregister(id: string, isEverywhere: boolean): Promise<void> {
    this.#localSinks.delete(id);
    if (!this.#isDormant) this.#removals.set(id, { isEverywhere, isDeliberate: true, dueMs: 0 });
    return this.#waitForSync(this.#requestSync());
  }

  /** Starts a round if the registry differs from this node's sinks, or if earlier work is still pending. */
  sync(): void {
    this.#needsFullSync ||= this.#findAllWrites().length > 0 || this.#findRemovedStreams().length > 0;
    if (this.#needsFullSync || this.#syncWaiters.length > 0 || this.#deps.list.earlier !== undefined) this.#startSync();
  }

  /**
   * Releases the waiting callers. The entries stay in the registry, because reports must still wait for the sinks of a
   * stopped node.
   */
  stop(): void {
    for (const waiting of this.#syncWaiters.splice(0)) waiting.resolve();
  }

  #requestSync(): Promise<void> {
    if (this.#isDormant) return Promise.resolve();
    const pending = this.#syncWaiters[0] ?? new Pending();
    if (this.#syncWaiters.length === 0) this.#syncWaiters.push(pending);
    this.#startSync();
    return pending.promise;
  }

  #startSync(): void {
    if (this.#isSyncing) return;
    this.#isSyncing = true;
    void this.#syncAll();
  }

  async #waitForSync(synced: Promise<void>): Promise<void> {
    if (!this.#isDormant) await endsInTime(this.#deps.clock, waitMaxMs, synced);
  }

  async #syncAll(): Promise<void> {
    // Many sinks are claimed together, as at startup. Waiting for a microtask lets them share their commits.
    await Promise.resolve();
    let waiting: Pending[] = [];
    try {
      do {
        waiting = this.#syncWaiters.splice(0);
        const knownEverywhere = (await this.#runRound()) ? this.#deps.waitForAllNodes() : Promise.resolve();
        for (const pending of waiting) void knownEverywhere.then(pending.resolve);
      } while (this.#syncWaiters.length > 0);
    } catch (error) {
      this.#syncWaiters.push(...waiting);
      this.#deps.logger.debug('the registry has not taken the sinks of this node yet', { error });
    }
    this.#isSyncing = false;
  }

  /**
   * Runs one round of writes. Returns true if it has written an entry, so that callers must wait until all nodes know
   * it.
   */
  async #runRound(): Promise<boolean> {
    const { list, clock } = this.#deps;
    const claims = [...this.#unwritten];
    const dueRemovals = [...this.#removals].filter(([, { dueMs }]) => dueMs <= clock.now());
    // Bring the cached list up to date before comparing with it.
    await list.check();
    const hasCarriedOver = list.earlier !== undefined && (await this.#carryOver(list.earlier));
    const removedStreams = this.#needsFullSync ? this.#findRemovedStreams() : [];
    const writes = this.#needsFullSync
      ? this.#findAllWrites()
      : this.#findWrites(
          this.#unwritten,
          dueRemovals.flatMap(([id]) => [...list.entriesOf(id)]),
        );
    this.#needsFullSync = false;
    await this.#commit(writes);
    for (const localSink of claims) this.#unwritten.delete(localSink);
    for (const [id, removal] of dueRemovals) if (this.#removals.get(id) === removal) this.#removals.delete(id);
    // Each deletion is conditional on the revision that was seen, because a new stream may have taken the name
    // meanwhile.
    for (const condition of removedStreams) await this.#commit([{ type: 'delete', path: condition.path }], [condition]);
    if (writes.length + removedStreams.length > 0) await list.check();
    return hasCarriedOver || writes.some(({ type }) => type === 'put');
  }

  /**
   * Registers the sinks of an earlier registry as awaited. Returns false if another node has already carried over this
   * revision or a later one, because an operator may have deleted those entries since.
   */
  async #carryOver(earlier: SinkSnapshot): Promise<boolean> {
    const { list, registry } = this.#deps;
    const path = nameToPath(earlierRoot, earlier.salt);
    const { entries: markers } = await registry().list(earlierRoot);
    const marker = markers.find((one) => one.path === path);
    // Without a marker, the comparison with `NaN` is false, so the carry-over is needed then too.
    const needsCarryOver = !(Number(marker?.value) >= earlier.revision);
    await list.read();
    const missing = [...earlier.sinks].filter(([id]) => [...list.entriesOf(id)].length === 0);
    this.#abandoned = new Set(needsCarryOver ? [] : missing.map(([id]) => id));
    if (needsCarryOver) {
      const writes = missing.map(([, entry]) => toPut(entry));
      // An existing marker means that a node with an older revision of the list has carried over first. Its list may
      // have had sinks that were deleted before the registry was lost, so delete the awaited entries that this newer
      // list does not have. But if there is a second marker, such entries may come from another lost registry, and must
      // stay.
      if (marker !== undefined && markers.length === 1) writes.push(...this.#findObsoleteAwaited(earlier));
      writes.push({ type: 'put', path, value: String(earlier.revision) });
      // If another node has changed the marker meanwhile, start over.
      if (!(await this.#commit(writes, [{ path, revision: marker?.revision ?? 0 }]))) return this.#carryOver(earlier);
      await list.check();
    }
    list.releaseEarlier(earlier);
    return needsCarryOver;
  }

  /** Returns deletions for the awaited entries that are not among the given sinks of the earlier registry. */
  #findObsoleteAwaited({ sinks }: SinkSnapshot): readonly RegistryWrite[] {
    return [...this.#deps.list.entries].flatMap(([path, entry]) =>
      entry.isAwaited === true && !sinks.has(sinkId(entry)) ? { type: 'delete' as const, path } : [],
    );
  }

  /**
   * Commits the writes in batches. Each batch also rewrites the root key, whose revision tells other nodes that the
   * list has changed. Returns false if one of `extraConditions` does not hold.
   */
  async #commit(
    writes: readonly RegistryWrite[],
    extraConditions: readonly RegistryCondition[] = [],
  ): Promise<boolean> {
    const { list, registry, newSalt } = this.#deps;
    for (let start = 0; start < writes.length;) {
      const batch = writes.slice(start, start + writesMax);
      const hasAwaited = batch.some(({ type, path }) => type === 'put' && path.startsWith(`${awaitedRoot}/`));
      // Awaited entries count only while their parent key exists. An operator abandons them all by deleting it.
      if (hasAwaited) batch.push({ type: 'put', path: awaitedRoot, value: '' });
      const { salt } = list;
      // Several nodes may find the registry empty. Only the first may set the salt, because nodes interpret a changed
      // salt as a new registry.
      const conditions = salt === undefined ? [...extraConditions, { path: sinksRoot, revision: 0 }] : extraConditions;
      const root = { type: 'put', path: sinksRoot, value: salt ?? newSalt() } as const;
      const { committed } = await registry().commit({ conditions, writes: [...batch, root] });
      if (committed) start += writesMax;
      else if (salt !== undefined) return false;
      // This commit tried to set the salt. Read which one has won, and repeat the batch if it was another node's.
      if (salt !== undefined) continue;
      await list.check();
      if (list.salt === undefined) throw new ClusterError('unavailable', 'the list of sinks was deleted meanwhile');
    }
    return true;
  }

  /** Returns the entries of removed streams, which an interrupted removal has left behind. */
  #findRemovedStreams(): readonly RegistryCondition[] {
    const { list, isRemoved } = this.#deps;
    return [...list.entries]
      .filter(([, { name, streamId }]) => streamId !== undefined && isRemoved(name, streamId))
      .map(([path]) => ({ path, revision: list.revisionOf(path) }));
  }

  /**
   * Compares the whole list with this node's sinks, and returns the writes that reconcile them. Also tracks since when
   * each entry of this node has been unclaimed.
   */
  #findAllWrites(): readonly RegistryWrite[] {
    const { list, clock, self } = this.#deps;
    if (!list.isLoaded) return [];
    const others = [...list.entries].filter(([path, entry]) => !this.#isClaimedHere(path, entry));
    const unclaimed = others.filter(([, { node }]) => node === self);
    this.#unclaimedSinceMs = new Map(
      unclaimed.map(([path]) => [path, this.#unclaimedSinceMs.get(path) ?? clock.now()]),
    );
    return this.#findWrites(this.#localSinks.values(), others);
  }

  /** Returns the writes that add the entries of `claims` where needed, and delete the obsolete ones among `listed`. */
  #findWrites(claims: Iterable<LocalSink>, listed: Iterable<[string, SinkEntry]>): readonly RegistryWrite[] {
    const puts = [...claims].filter((localSink) => this.#needsWrite(localSink)).map(({ entry }) => toPut(entry));
    const obsolete = [...listed].filter(
      ([path, entry]) => !this.#isClaimedHere(path, entry) && this.#isObsolete(path, entry),
    );
    for (const [, entry] of obsolete) {
      if (entry.node === this.#deps.self && this.#mustAwait(sinkId(entry))) puts.push(toPut(toAwaited(entry)));
    }
    const written = new Set(puts.map(({ path }) => path));
    // The deletions come last, so that no sink is without an entry between two commits.
    return [...puts, ...obsolete.flatMap(([path]) => (written.has(path) ? [] : { type: 'delete' as const, path }))];
  }

  /**
   * Whether a sink that stops here leaves an awaited entry: its document was lost with the registry, and nobody has
   * removed the sink deliberately.
   */
  #mustAwait(id: string): boolean {
    return this.forgotten.has(id) && !this.#abandoned.has(id) && this.#removals.get(id)?.isDeliberate !== true;
  }

  #isClaimedHere(path: string, entry: SinkEntry): boolean {
    return this.#localSinks.get(sinkId(entry))?.path === path;
  }

  /**
   * Returns true if an entry must be deleted. Also schedules the deletion of an entry that has been unclaimed for
   * `unclaimedMaxMs`.
   */
  #isObsolete(path: string, entry: SinkEntry): boolean {
    const { clock, logger, list } = this.#deps;
    const sink = sinkId(entry);
    if (entry.isAwaited === true && (!list.has(awaitedRoot) || this.#isRunningAgain(sink))) return true;
    if (!this.#removals.has(sink) && clock.now() - (this.#unclaimedSinceMs.get(path) ?? Infinity) >= unclaimedMaxMs) {
      logger.warn('this node has not started a bridge or rule again, so reports wait for it no more', { taker: sink });
      this.#removals.set(sink, { isEverywhere: false, dueMs: 0 });
    }
    return this.#isRemovalDue(entry) || this.lostNodes.has(entry.node ?? '') || this.#isSuperseded(entry);
  }

  /**
   * Whether a pending removal covers this entry. An awaited entry is deleted only by a deliberate removal. Any other is
   * deleted if it is this node's, or if the removal is for all nodes.
   */
  #isRemovalDue(entry: SinkEntry): boolean {
    const { clock, self } = this.#deps;
    const removal = this.#removals.get(sinkId(entry));
    if (removal === undefined || removal.dueMs > clock.now()) return false;
    return entry.isAwaited === true ? removal.isDeliberate === true : removal.isEverywhere || entry.node === self;
  }

  /**
   * True for the entry of a node without a data directory that is gone, if the sink is listed for this node. That node
   * holds nothing, and often returns under another name, so its entries would accumulate.
   */
  #isSuperseded(entry: SinkEntry): boolean {
    const { isMember, list } = this.#deps;
    if (entry.isPlain !== true || isMember(entry.node ?? '')) return false;
    const localSink = this.#localSinks.get(sinkId(entry));
    return localSink !== undefined && list.entries.has(localSink.path);
  }

  /**
   * Returns true if an awaited sink runs on this node again. A `forgotten` one does not count: it was started from the
   * resources on this disk, and will stop because the new registry does not have them.
   */
  #isRunningAgain(id: string): boolean {
    const localSink = this.#localSinks.get(id);
    return localSink !== undefined && !this.forgotten.has(id) && this.#deps.list.entries.has(localSink.path);
  }

  /** Returns true if the entry of a claim must be written. */
  #needsWrite(localSink: LocalSink): boolean {
    const { entry, path } = localSink;
    const { entries, newest } = this.#deps.list;
    const id = sinkId(entry);
    if (this.#localSinks.get(id) !== localSink) return false;
    if (!entries.has(path)) return !this.lostNodes.has(entry.node ?? '');
    // Another stream with this name may have replaced the entry. Wait `replacedMaxMs` for one of the two to give way.
    const isReplaced = entry.streamId !== undefined && entries.get(path)?.streamId !== entry.streamId;
    const nowMs = this.#deps.clock.now();
    localSink.replacedSinceMs = isReplaced ? (localSink.replacedSinceMs ?? nowMs) : undefined;
    if (nowMs - (localSink.replacedSinceMs ?? nowMs) >= replacedMaxMs) return true;
    const isSame = (other: SinkEntry | undefined): boolean =>
      other !== undefined && entryToText({ ...other, node: '' }) === entryToText({ ...entry, node: '' });
    // Skip the write only if both this node's entry and the sink's newest entry, which all nodes use, already match.
    return this.#unwritten.has(localSink) && !(isSame(entries.get(path)) && isSame(newest.get(id)));
  }
}

function toPut(entry: SinkEntry): RegistryWrite {
  return { type: 'put', path: entryToPath(entry), value: entryToText(entry) };
}
