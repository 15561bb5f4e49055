import { emptyBytes } from '../../base/bytes.ts';
import { readField } from '../../base/errors.ts';
import type { NodeId } from '../../base/ids.ts';
import { bytesToText, textToBytes } from '../../base/text.ts';
import { Listeners, type Unlisten } from '../../base/listeners.ts';
import { partitionName, partitionsMax } from '../../base/partition.ts';
import type { ReplicationOption } from '../../host/replication-factor.ts';
import { countExtraPlaceBytesOf040 } from '../../host/upgrade-from-0.4.ts';
import type { StreamDefinition } from './api.ts';
import type { SharedTable } from '../../cluster/table/api.ts';
import { formatValue, fromStoredDefinition } from './definition.ts';
import { type StoredPartition, partitionOf } from './replication-settings.ts';
import type { RetryingTable } from './retrying-table.ts';

/** The store in which a node remembers the last known leader of each stream. */
type PlaceStore = Pick<RetryingTable, 'get' | 'put' | 'delete' | 'entries'>;

/** The followers of a stream, as its leader announces them. */
export interface FollowerNames {
  /**
   * Set only while the stream has all its replicas, so that any other node may delete its replica. The value is the
   * name of the first follower, or that of the leader if the stream needs no follower.
   */
  readonly copy?: string | undefined;
  /** The followers that have every confirmed record. */
  readonly copies?: readonly string[];
}

/** Returns true if the stream has all its replicas, and `node` is not one of them. */
export function isSpare(node: string, { copy, copies = [] }: FollowerNames): boolean {
  return copy !== undefined && copy !== node && !copies.includes(node);
}

/** The announcement of a node that can hold replicas. */
export interface DataOffer {
  /** The node's number of replicas. See `lacksSinksIn040` for `undefined`. */
  readonly copies: ReplicationOption | undefined;
  /** True if the node is about to stop, and accepts no new replicas. */
  readonly isLeaving: boolean;
}

/** A node that can hold replicas. */
export interface DataNode extends NodeId, DataOffer {}

/** The place of a stream: its leader, followers and definition, as far as this node knows. */
export interface StreamPlace extends FollowerNames {
  /** The leader. */
  readonly home: string;
  readonly definition: StreamDefinition;
  /**
   * When the stream was created, by the wall clock of its leader. In a conflict between two leaders, the older stream
   * wins.
   */
  readonly createdMs: number;
  /**
   * The number of the leader's term (period of leadership), set only for a replicated stream. Between two leaders of
   * the same stream, the higher term wins.
   */
  readonly term?: number;
}

/** A partition of a stream, with its leader and followers. */
export interface PlacedPartition {
  readonly name: string;
  readonly partition: StoredPartition;
  readonly place: StreamPlace & { readonly present: boolean };
}

/** Key of the row that announces a node that can hold replicas. */
const dataRow = '$data';
/** Key prefix of the row that announces a preferred leader. The stream's name follows it. */
const preferredRow = '$wish ';

/**
 * Tracks the leader of each stream, so that any node can route requests to it. Every leader writes a row for each of
 * its streams, its _claim_, into a table that is replicated to all nodes. Rows whose key begins with `$` describe the
 * node itself: whether it can hold replicas, and which streams it prefers to lead.
 *
 * A leader is _present_ while its row is in that table. If several nodes claim one stream, `outranks` picks the winner.
 *
 * A node also remembers the last leader that it has seen, so that nobody creates a stream again while its leader is
 * offline. With a data directory this is persisted, and otherwise it lasts until the node stops.
 */
export class StreamDirectory {
  /** Incremented when `dataNodes` or the preferred leaders may have changed. */
  nodesRevision = 0;
  readonly #self: string;
  readonly #table: SharedTable;
  readonly #lastKnownLeaders: PlaceStore;
  readonly #unlisten: Unlisten;
  /** The streams that this node claims to lead. */
  readonly #ownClaims = new Map<string, StreamPlace>();
  /** The place that was last compared with `#lastKnownLeaders`, by stream, so that the comparison is not repeated. */
  readonly #lastRemembered = new Map<string, StreamPlace>();
  /**
   * Cache of the present leaders, invalidated when a row of their stream changes. The leader is looked up for each
   * batch of records.
   */
  readonly #leaderCache = new Map<string, StreamPlace & { readonly present: true }>();
  readonly #preferredHere = new Set<string>();
  readonly #ownChanges = new Listeners<string>();

  constructor(self: string, table: SharedTable, memory: PlaceStore | undefined) {
    this.#self = self;
    this.#table = table;
    this.#lastKnownLeaders = memory ?? createInMemoryStore();
    for (const name of this.names()) this.find(name);
    this.#unlisten = table.listen((change) => {
      // `gone` means that a node has left the table with all its rows.
      if (change.kind === 'gone') this.#leaderCache.clear();
      if (change.kind === 'gone' || isNodeRow(change.key)) {
        this.nodesRevision += 1;
        return;
      }
      this.#leaderCache.delete(change.key);
      const place = this.find(change.key);
      // A running leader has deleted its row, so the stream was removed. This does not apply to a replicated stream
      // (with a `term`), which may only be changing its leader.
      if (place?.present === false && place.home === change.node.name && place.term === undefined) {
        this.forgetLeader(change.key);
      }
    });
  }

  /** Returns the present leader of a stream, or else the remembered one. If several are present, returns the winner. */
  find(name: string): (StreamPlace & { readonly present: boolean }) | undefined {
    const cached = this.#leaderCache.get(name);
    if (cached !== undefined) return cached;
    let best: StreamPlace | undefined;
    for (const place of this.present(name)) if (best === undefined || outranks(place, best)) best = place;
    if (best !== undefined) {
      this.#remember(name, best);
      const found = Object.assign({}, best, { present: true } as const);
      this.#leaderCache.set(name, found);
      return found;
    }
    const remembered = bytesToPlace(this.#lastKnownLeaders.get(name));
    return remembered === undefined ? undefined : { ...remembered, present: false };
  }

  /** Returns the known partitions of a stream, in index order. */
  findPartitions(group: string): readonly PlacedPartition[] {
    const found: PlacedPartition[] = [];
    // The number of partitions is unknown until the first one is found.
    for (let index = 0; index < (found[0]?.partition.count ?? partitionsMax); index += 1) {
      const name = partitionName(group, index);
      const place = this.find(name);
      const partition = place && partitionOf(place.definition);
      if (place !== undefined && partition !== undefined) found.push({ name, partition, place });
    }
    return found;
  }

  /** Returns the names of a stream's leader and followers. */
  replicasOf(name: string): readonly string[] {
    const place = this.find(name);
    return place === undefined ? [] : [...new Set([place.home, place.copy ?? place.home, ...(place.copies ?? [])])];
  }

  /** Yields the claim of every present node, including this one, that says it leads the stream. */
  *present(name: string): Generator<StreamPlace> {
    for (const node of this.#table.nodes()) {
      const row = this.#table.rowsOf(node).get(name);
      const place = row && readClaim(row, node.name);
      if (place !== undefined) yield place;
    }
    const own = this.#ownClaims.get(name);
    if (own !== undefined) yield own;
  }

  names(): ReadonlySet<string> {
    const names = new Set(this.#ownClaims.keys());
    for (const node of this.#table.nodes()) for (const name of this.#table.rowsOf(node).keys()) names.add(name);
    for (const [name] of this.#lastKnownLeaders.entries()) names.add(name);
    for (const name of names) if (isNodeRow(name)) names.delete(name);
    return names;
  }

  /** Announces that this node can hold replicas, or withdraws that with `undefined`. */
  offerData(offer: DataOffer | undefined): void {
    if (offer === undefined) this.#table.remove(dataRow);
    else this.#table.set(dataRow, textToBytes(JSON.stringify(offer)));
  }

  /** Returns the other nodes that can hold replicas. */
  dataNodes(): readonly DataNode[] {
    return this.#table.nodes().flatMap((node) => {
      const row = node.name === this.#self ? undefined : this.#table.rowsOf(node).get(dataRow);
      return row === undefined ? [] : [{ name: node.name, epoch: node.epoch, ...readOffer(row) }];
    });
  }

  /**
   * Announces that this node has work that only the leader of the stream can do, until the returned function is called.
   * A leader without such work hands the stream over.
   */
  preferAsLeader(name: string): () => void {
    this.#table.set(preferredRow + name, emptyBytes);
    this.#preferredHere.add(name);
    this.nodesRevision += 1;
    return () => {
      this.#preferredHere.delete(name);
      this.nodesRevision += 1;
      this.#table.remove(preferredRow + name);
    };
  }

  /** True if this node has announced work that only the leader of the stream can do. */
  isPreferredLeader(name: string): boolean {
    return this.#preferredHere.has(name);
  }

  /** The other nodes that are preferred leaders of a stream. */
  findPreferredLeaders(name: string): readonly string[] {
    const key = preferredRow + name;
    const nodes = this.#table.nodes().filter((node) => node.name !== this.#self && this.#table.rowsOf(node).has(key));
    return nodes.map((node) => node.name);
  }

  /** Calls `listener` when a node that can hold replicas joins, leaves or changes its announcement. */
  listenToNodes(listener: () => void): Unlisten {
    return this.#table.listen((change) => {
      if (change.kind === 'gone' || change.key === dataRow) listener();
    });
  }

  /** Stops following the table. Nothing is written to the data directory after this. */
  stop(): void {
    this.#unlisten();
  }

  /** Announces that this node leads a stream. */
  claim(name: string, claim: Omit<StreamPlace, 'home'>): void {
    const place = { home: this.#self, ...claim };
    this.#ownClaims.set(name, place);
    this.#leaderCache.delete(name);
    this.#table.set(name, placeToBytes(place));
    this.#remember(name, place);
    this.#ownChanges.tell(name);
  }

  withdraw(name: string): void {
    this.#ownClaims.delete(name);
    this.#leaderCache.delete(name);
    this.#table.remove(name);
    this.#ownChanges.tell(name);
  }

  /** Drops a stream that no longer exists. */
  forget(name: string): void {
    this.withdraw(name);
    this.forgetLeader(name);
  }

  /** Forgets the remembered leader of a stream. A present leader is still found. */
  forgetLeader(name: string): void {
    this.#lastRemembered.delete(name);
    this.#leaderCache.delete(name);
    this.#lastKnownLeaders.delete(name);
  }

  /** Notifies the local listeners that this node has closed a stream. */
  closed(name: string): void {
    this.#ownChanges.tell(name);
  }

  /** Calls `listener` when a node becomes the leader of a stream, or stops being one. */
  listen(listener: (name: string) => void): Unlisten {
    const unlisten = this.#table.listen((change) => {
      if (change.kind !== 'gone' && !isNodeRow(change.key)) listener(change.key);
    });
    const unlistenOwn = this.#ownChanges.add(listener);
    return () => {
      unlisten();
      unlistenOwn();
    };
  }

  /** Calls `done` when every peer knows the streams of this node. */
  whenKnown(done: () => void): Unlisten {
    return this.#table.whenHeld(this.#table.revision, done);
  }

  #remember(name: string, place: StreamPlace): void {
    if (this.#lastRemembered.get(name) === place) return;
    this.#lastRemembered.set(name, place);
    const remembered = bytesToPlace(this.#lastKnownLeaders.get(name));
    // This node's own unreplicated streams need no entry, because it knows them from their files.
    if (remembered === undefined && place.home === this.#self && place.term === undefined) return;
    const isSame = remembered?.home === place.home && remembered.createdMs === place.createdMs;
    if (isSame && formatValue(remembered.definition) === formatValue(place.definition)) return;
    this.#lastKnownLeaders.put(name, placeToBytes(place));
  }
}

/**
 * Returns true if `left` wins a conflict between two leaders of one stream. In order of precedence: replicated, strict,
 * older, higher term, smaller node name.
 */
export function outranks(left: StreamPlace, right: StreamPlace): boolean {
  if ((left.term === undefined) !== (right.term === undefined)) return right.term === undefined;
  if (left.definition.strict !== right.definition.strict) return left.definition.strict === true;
  if (left.createdMs !== right.createdMs) return left.createdMs < right.createdMs;
  if (left.term !== right.term) return (left.term ?? 0) > (right.term ?? 0);
  return left.home < right.home;
}

/** Returns true for a row that describes its node. No stream name begins with `$`. */
function isNodeRow(key: string): boolean {
  return key.startsWith('$');
}

function createInMemoryStore(): PlaceStore {
  const rows = new Map<string, Uint8Array>();
  return {
    get: (name) => rows.get(name),
    put: (name, value) => void rows.set(name, value),
    delete: (name) => void rows.delete(name),
    entries: () => rows,
  };
}

/** Cache of parsed offers, which each leader reads several times a second. */
const offers = new WeakMap<Uint8Array, DataOffer>();

function readOffer(row: Uint8Array): DataOffer {
  const cached = offers.get(row);
  if (cached !== undefined) return cached;
  const parsed = parse(row);
  const copies = ([1, 2, 3] as const).find((one) => one === readField(parsed, 'copies'));
  const offer = { copies, isLeaving: readField(parsed, 'isLeaving') === true };
  offers.set(row, offer);
  return offer;
}

/** Cache of parsed claims, because the leader is looked up for each batch of records. */
const claims = new WeakMap<Uint8Array, StreamPlace>();

function readClaim(row: Uint8Array, leader: string): StreamPlace | undefined {
  const cached = claims.get(row);
  if (cached?.home === leader) return cached;
  const parsed = bytesToPlace(row);
  if (parsed === undefined) return undefined;
  const place = { ...parsed, home: leader };
  claims.set(row, place);
  return place;
}

function placeToBytes(place: StreamPlace): Uint8Array {
  return textToBytes(JSON.stringify(place));
}

/** Returns the size of the row that announces a place to the other nodes. */
export function countPlaceBytes(place: StreamPlace): number {
  return placeToBytes(place).length + countExtraPlaceBytesOf040(place.definition);
}

/** Decodes a place, or returns `undefined`. Rows come from other nodes, and may have a newer format. */
function bytesToPlace(bytes: Uint8Array | undefined): StreamPlace | undefined {
  const row = bytes === undefined ? undefined : parse(bytes);
  if (!isPlace(row)) return undefined;
  // Up to 0.4.0, a stored or announced row may have a simplified `definition`, and the real one in `kept`.
  const { kept, ...place } = row;
  return { ...place, definition: fromStoredDefinition(kept ?? place.definition) };
}

function parse(bytes: Uint8Array): unknown {
  try {
    return JSON.parse(bytesToText(bytes));
  } catch {
    // Not JSON: a row in a newer format, which this node cannot use.
    return undefined;
  }
}

function isPlace(value: unknown): value is StreamPlace & { readonly kept?: StreamDefinition } {
  if (typeof value !== 'object' || value === null) return false;
  const place = value as Partial<Record<keyof StreamPlace, unknown>>;
  return (
    typeof place.home === 'string' &&
    typeof place.createdMs === 'number' &&
    typeof place.definition === 'object' &&
    place.definition !== null
  );
}
