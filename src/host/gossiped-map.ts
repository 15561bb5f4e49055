import type { CancelTimer } from '../base/clock.ts';
import { LimitedLog } from '../base/limited-log.ts';
import type { Unlisten } from '../base/listeners.ts';
import { bytesToText, textToBytes } from '../base/text.ts';
import { onGrid } from '../base/time/grid.ts';
import { outsideCalls } from '../cluster/rpc/call-scope.ts';
import type { StateTable } from '../io/storage/state-store.ts';
import { createExemptTable } from '../io/storage/state/exempt-table.ts';
import type { HostNode } from './host-node.ts';

type MapNode = Pick<HostNode, 'name' | 'rpc' | 'parts'>;

const comparePeriodMs = 5000;

/** The part of a gossiped map that its owner supplies: the in-memory entries and the messages to peers. */
interface MapParts<Entry> {
  /** State table that stores the entries as JSON. */
  readonly table: string;
  /** The peers are the other nodes that serve this method. */
  readonly peers: { readonly service: string; readonly method: string };
  readonly logLines: { readonly notStored: string; readonly notCompared: string };
  readonly warningsPerMinute?: number;
  /**
   * If true, a change rejects when the disk write fails. Either way, the change takes effect in memory and the write is
   * retried later.
   */
  readonly needsDisk: boolean;
  parse(json: string): Entry;
  keyOf(entry: Entry): string;
  /**
   * Merges an entry into the map, and returns false if that changed nothing. The resulting map MUST NOT depend on the
   * order of the entries.
   */
  merge(entry: Entry): boolean;
  /** Removes the expired entries, and returns their keys. */
  sweep(): readonly string[];
  send(node: string, entry: Entry): Promise<unknown>;
  /** Compares digests with a peer and, if they differ, passes the peer's entries to `mergeEntries`. */
  compare(node: string): Promise<void>;
  /**
   * While true, this node initiates no comparisons after its start. `compare` MUST therefore also send the entries that
   * the peer is missing.
   */
  readonly isIdle?: () => boolean;
  /** Called with the entries that have changed the map. */
  onChange(changes: readonly Entry[]): Promise<void> | void;
  /** Called in each periodic round of anti-entropy. */
  onRound?(): void;
}

/**
 * Replicates a small map, such as the broker's deny list or the mutes of alarms, across several nodes and their disks.
 * It has no leader, so both sides of a partition can change it. A change is sent to all peers immediately. Anti-entropy
 * repairs lost updates: a node compares with all peers when it starts, with each new peer, and with one peer in each
 * periodic round.
 */
export class GossipedMap<Entry> {
  readonly #node: MapNode;
  readonly #parts: MapParts<Entry>;
  readonly #log: LimitedLog;
  readonly #table: StateTable | undefined;
  /**
   * Changes not yet written to disk; `undefined` deletes the key. They are already merged in memory, so no peer would
   * send them again.
   */
  readonly #pendingWrites = new Map<string, Entry | undefined>();
  #unlisten: Unlisten | undefined;
  #cancelRounds: CancelTimer | undefined;
  #round = 0;
  #isStopped = false;

  constructor(node: MapNode, parts: MapParts<Entry>) {
    this.#node = node;
    this.#parts = parts;
    this.#log = new LimitedLog(node.parts.logger, node.parts.clock, parts.warningsPerMinute);
    // This table accepts writes even when the store is full.
    this.#table = node.parts.storage && createExemptTable(node.parts.storage.state, parts.table);
  }

  /** Loads the stored entries. MUST be called before the node responds to its peers. */
  load(): void {
    for (const [key, bytes] of this.#table?.entries() ?? []) {
      // A stored entry that does not change the map is obsolete, so delete it from disk.
      if (!this.#parts.merge(this.#parts.parse(bytesToText(bytes)))) this.#pendingWrites.set(key, undefined);
    }
    void this.#storeOrWarn();
  }

  /** Starts anti-entropy. Resolves when the first comparison with each peer has finished or failed. */
  async start(): Promise<void> {
    const { rpc, name } = this.#node;
    const { peers, isIdle } = this.#parts;
    this.#unlisten = rpc.listen(({ kind, instance: { node, service } }) => {
      const isPeer = service.name === peers.service && peers.method in service.methods && node !== name;
      if (kind === 'added' && isPeer && isIdle?.() !== true) void this.#compare(node);
    });
    await Promise.all(this.#findPeers().map((peer) => this.#compare(peer)));
    this.#scheduleRounds();
  }

  stop(): void {
    this.#isStopped = true;
    this.#unlisten?.();
    this.#cancelRounds?.();
  }

  /** Applies a change on all nodes. Returns the peers that did not confirm it. */
  async broadcast(entry: Entry): Promise<readonly string[]> {
    const peers = this.#findPeers();
    const sent = Promise.allSettled(peers.map((node) => this.#parts.send(node, entry)));
    await this.mergeEntries([entry]);
    const results = await sent;
    return peers.filter((_peer, index) => results[index]?.status === 'rejected');
  }

  /** Merges entries. Resolves when they are in effect on this node and stored. */
  async mergeEntries(entries: readonly Entry[]): Promise<void> {
    const changes = entries.filter((entry) => this.#parts.merge(entry));
    if (changes.length === 0) return;
    for (const entry of changes) this.#pendingWrites.set(this.#parts.keyOf(entry), entry);
    this.#scheduleRounds();
    await Promise.all([this.#parts.onChange(changes), this.#parts.needsDisk ? this.#store() : this.#storeOrWarn()]);
  }

  sweep(): void {
    for (const key of this.#parts.sweep()) this.#pendingWrites.set(key, undefined);
    void this.#storeOrWarn();
    this.#scheduleRounds();
  }

  #scheduleRounds(): void {
    if (this.#isStopped) return;
    if (this.#parts.isIdle?.() === true) {
      this.#cancelRounds?.();
      this.#cancelRounds = undefined;
    } else this.#cancelRounds ??= onGrid(this.#node.parts.clock, comparePeriodMs, () => this.#runRound());
  }

  #runRound(): void {
    this.sweep();
    this.#parts.onRound?.();
    const peers = this.#findPeers();
    this.#round += 1;
    const peer = peers[this.#round % peers.length];
    if (peer !== undefined) void this.#compare(peer);
  }

  #compare(node: string): Promise<void> {
    // `outsideCalls` keeps the comparison from inheriting the deadline of the call that triggered it.
    return outsideCalls(() => this.#parts.compare(node)).catch((error: unknown) => {
      this.#node.parts.logger.info(this.#parts.logLines.notCompared, { node, error });
    });
  }

  async #store(): Promise<void> {
    if (this.#pendingWrites.size === 0) return;
    for (const [key, entry] of this.#pendingWrites) {
      if (entry === undefined) this.#table?.delete(key);
      else this.#table?.put(key, textToBytes(JSON.stringify(entry)));
      this.#pendingWrites.delete(key);
    }
    await this.#node.parts.storage?.state.stored();
  }

  #storeOrWarn(): Promise<void> {
    return this.#store().catch((error: unknown) => this.#log.warn(this.#parts.logLines.notStored, { error }));
  }

  #findPeers(): readonly string[] {
    const { service, method } = this.#parts.peers;
    const capable = this.#node.rpc.instances(service).filter((instance) => method in instance.service.methods);
    return capable.map(({ node }) => node).filter((node) => node !== this.#node.name);
  }
}
