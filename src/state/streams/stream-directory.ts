import { emptyBytes } from '../../base/bytes.js';
import { readField } from '../../base/errors.js';
import type { NodeId } from '../../base/ids.js';
import { bytesToText, textToBytes } from '../../base/text.js';
import { Listeners, type Unlisten } from '../../base/listeners.js';
import { partitionName, partitionsMax } from '../../base/partition.js';
import type { CopiesOption } from '../../host/copies.js';
import type { StreamDefinition } from './api.js';
import type { SharedTable } from '../../cluster/table/api.js';
import { textOf } from './definition.js';
import { type KeptPartition, partitionOf, toEarlier } from './keeping.js';
import type { PatientTable } from './patient-table.js';

/** Where a node remembers the leaders that it saw. */
type PlaceMemory = Pick<PatientTable, 'get' | 'put' | 'delete' | 'entries'>;

/** What a leader says about the followers of its stream. */
export interface CopyNames {
  /** Set while the stream has all its followers: the first of them, or the leader if it needs none. Other nodes may then delete theirs. */
  readonly copy?: string | undefined;
  /** The nodes that have every confirmed record. Earlier releases have only `copy`. */
  readonly copies?: readonly string[];
}

/** True if the stream has all its replicas, and this node is none of them. */
export function isSpare(node: string, { copy, copies = [] }: CopyNames): boolean {
  return copy !== undefined && copy !== node && !copies.includes(node);
}

/** What a node that can keep replicas says about itself. */
export interface DataOffer {
  /** Its option `copies`. */
  readonly copies: CopiesOption | undefined;
  /** It stops soon, and takes no new replica. */
  readonly isLeaving: boolean;
}

/** A node that can keep replicas. */
export interface DataNode extends NodeId, DataOffer {
  /** False for an earlier release, which knows no third replica and no change of `copies` or `strict`. */
  readonly isCurrent: boolean;
}

/** Where a stream lives, as far as this node knows. */
export interface StreamPlace extends CopyNames {
  /** The leader. */
  readonly home: string;
  readonly definition: StreamDefinition;
  /** When the leader made it, by its wall clock: of two leaders the older one keeps the stream. */
  readonly createdMs: number;
  /** For a replicated stream: of two leaders the one with the higher term goes on. */
  readonly term?: number;
}

/** A partition of a stream, and where it lives. */
export interface PlacedPartition {
  readonly name: string;
  readonly partition: KeptPartition;
  readonly place: StreamPlace & { readonly present: boolean };
}

/** The row of a node that can keep replicas. */
const dataRow = '$data';
/** With the name of a stream, the row of a node that is its preferred leader. */
const preferredRow = '$wish ';

/**
 * Knows the leader of each stream. Leaders write their streams into a table that all nodes share. A node with a data folder also remembers what it saw,
 * so that a restarted node does not take the place of a leader that is away;
 * others remember it until they stop.
 */
export class StreamDirectory {
  /** Grows when `dataNodes` or the preferred leaders may have changed. */
  nodesRevision = 0;
  readonly #self: string;
  readonly #table: SharedTable;
  readonly #memory: PlaceMemory;
  readonly #unlisten: Unlisten;
  readonly #own = new Map<string, StreamPlace>();
  /** The place that the memory was last compared with. */
  readonly #compared = new Map<string, StreamPlace>();
  /** The leaders that are present, until a row of their stream changes. Each batch of records asks for its leader. */
  readonly #found = new Map<string, StreamPlace & { readonly present: true }>();
  readonly #preferredHere = new Set<string>();
  readonly #ownChanges = new Listeners<string>();

  constructor(self: string, table: SharedTable, memory: PlaceMemory | undefined) {
    this.#self = self;
    this.#table = table;
    this.#memory = memory ?? createMemory();
    for (const name of this.names()) this.find(name);
    this.#unlisten = table.listen((change) => {
      if (change.kind === 'gone') this.#found.clear();
      if (change.kind === 'gone' || isNodeRow(change.key)) {
        this.nodesRevision += 1;
        return;
      }
      this.#found.delete(change.key);
      const place = this.find(change.key);
      // The leader is there and has removed it. A replicated stream may only be moving.
      if (place?.present === false && place.home === change.node.name && place.term === undefined) {
        this.forgetLeader(change.key);
      }
    });
  }

  /** The leader that is present, else the one that is remembered. Of several, the one that keeps the stream. */
  find(name: string): (StreamPlace & { readonly present: boolean }) | undefined {
    const known = this.#found.get(name);
    if (known !== undefined) return known;
    let best: StreamPlace | undefined;
    for (const place of this.present(name)) if (best === undefined || isBefore(place, best)) best = place;
    if (best !== undefined) {
      this.#remember(name, best);
      const found = Object.assign({}, best, { present: true } as const);
      this.#found.set(name, found);
      return found;
    }
    const remembered = read(this.#memory.get(name));
    return remembered === undefined ? undefined : { ...remembered, present: false };
  }

  /** The partitions of a stream that this node knows, in their order. */
  findPartitions(group: string): readonly PlacedPartition[] {
    const found: PlacedPartition[] = [];
    for (let index = 0; index < (found[0]?.partition.count ?? partitionsMax); index += 1) {
      const name = partitionName(group, index);
      const place = this.find(name);
      const partition = place && partitionOf(place.definition);
      if (place !== undefined && partition !== undefined) found.push({ name, partition, place });
    }
    return found;
  }

  /** The leader that `find` gives, and its followers. */
  replicasOf(name: string): readonly string[] {
    const place = this.find(name);
    return place === undefined ? [] : [...new Set([place.home, place.copy ?? place.home, ...(place.copies ?? [])])];
  }

  /** Every present node that says it is the leader, this one included. */
  *present(name: string): Generator<StreamPlace> {
    for (const node of this.#table.nodes()) {
      const row = this.#table.rowsOf(node).get(name);
      const place = row && readClaim(row, node.name);
      if (place !== undefined) yield place;
    }
    const own = this.#own.get(name);
    if (own !== undefined) yield own;
  }

  names(): ReadonlySet<string> {
    const names = new Set(this.#own.keys());
    for (const node of this.#table.nodes()) for (const name of this.#table.rowsOf(node).keys()) names.add(name);
    for (const [name] of this.#memory.entries()) names.add(name);
    for (const name of names) if (isNodeRow(name)) names.delete(name);
    return names;
  }

  /** Says that this node can keep replicas; with `undefined`, that it cannot any more. */
  offerData(offer: DataOffer | undefined): void {
    if (offer === undefined) this.#table.remove(dataRow);
    else this.#table.set(dataRow, textToBytes(JSON.stringify(offer)));
  }

  /** The other nodes that can keep replicas. */
  dataNodes(): readonly DataNode[] {
    return this.#table.nodes().flatMap((node) => {
      const row = node.name === this.#self ? undefined : this.#table.rowsOf(node).get(dataRow);
      return row === undefined ? [] : [{ name: node.name, epoch: node.epoch, ...readOffer(row) }];
    });
  }

  /** Says that this node has work that only the leader of a stream can do, until the result is called. A leader without such work hands over. */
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

  /** True if this node is a preferred leader of a stream; see `preferAsLeader`. */
  isPreferredLeader(name: string): boolean {
    return this.#preferredHere.has(name);
  }

  /** The other nodes that are preferred leaders of a stream. */
  findPreferredLeaders(name: string): readonly string[] {
    const key = preferredRow + name;
    const nodes = this.#table.nodes().filter((node) => node.name !== this.#self && this.#table.rowsOf(node).has(key));
    return nodes.map((node) => node.name);
  }

  /** Calls `see` when a node that can keep replicas comes, goes or says something new. */
  listenToNodes(see: () => void): Unlisten {
    return this.#table.listen((change) => {
      if (change.kind === 'gone' || change.key === dataRow) see();
    });
  }

  /** Nothing is written to the data folder after this. */
  stop(): void {
    this.#unlisten();
  }

  /** Says that this node is the leader. */
  claim(name: string, claim: Omit<StreamPlace, 'home'>): void {
    const place = { home: this.#self, ...claim };
    this.#own.set(name, place);
    this.#found.delete(name);
    this.#table.set(name, write(place));
    this.#remember(name, place);
    this.#ownChanges.tell(name);
  }

  withdraw(name: string): void {
    this.#own.delete(name);
    this.#found.delete(name);
    this.#table.remove(name);
    this.#ownChanges.tell(name);
  }

  /** The stream does not exist any more. */
  forget(name: string): void {
    this.withdraw(name);
    this.forgetLeader(name);
  }

  /** Forgets the leader that is remembered. A leader that is present still counts. */
  forgetLeader(name: string): void {
    this.#compared.delete(name);
    this.#found.delete(name);
    this.#memory.delete(name);
  }

  /** Tells the listeners of this node that it has closed a stream. */
  closed(name: string): void {
    this.#ownChanges.tell(name);
  }

  /** Calls `see` when a node becomes the leader of a stream, or stops to be one. */
  listen(see: (name: string) => void): Unlisten {
    const unlisten = this.#table.listen((change) => {
      if (change.kind !== 'gone' && !isNodeRow(change.key)) see(change.key);
    });
    const unlistenOwn = this.#ownChanges.add(see);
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
    if (this.#compared.get(name) === place) return;
    this.#compared.set(name, place);
    const known = read(this.#memory.get(name));
    // This node knows its own streams from their files.
    if (known === undefined && place.home === this.#self && place.term === undefined) return;
    const isSame = known?.home === place.home && known.createdMs === place.createdMs;
    if (isSame && textOf(known.definition) === textOf(place.definition)) return;
    this.#memory.put(name, write(place));
  }
}

/** Says whether `left` keeps a stream that both leaders have. */
export function isBefore(left: StreamPlace, right: StreamPlace): boolean {
  if ((left.term === undefined) !== (right.term === undefined)) return right.term === undefined;
  if (left.definition.strict !== right.definition.strict) return left.definition.strict === true;
  if (left.createdMs !== right.createdMs) return left.createdMs < right.createdMs;
  if (left.term !== right.term) return (left.term ?? 0) > (right.term ?? 0);
  return left.home < right.home;
}

/** Such rows say something about their node. No stream has such a name. */
function isNodeRow(key: string): boolean {
  return key.startsWith('$');
}

function createMemory(): PlaceMemory {
  const rows = new Map<string, Uint8Array>();
  return {
    get: (name) => rows.get(name),
    put: (name, value) => void rows.set(name, value),
    delete: (name) => void rows.delete(name),
    entries: () => rows,
  };
}

/** Each leader reads the offers several times in a second. */
const offers = new WeakMap<Uint8Array, Omit<DataNode, keyof NodeId>>();

function readOffer(row: Uint8Array): Omit<DataNode, keyof NodeId> {
  const known = offers.get(row);
  if (known !== undefined) return known;
  const said = parse(row);
  const copies = ([1, 2, 3] as const).find((one) => one === readField(said, 'copies'));
  const offer = { copies, isLeaving: readField(said, 'isLeaving') === true, isCurrent: said !== undefined };
  offers.set(row, offer);
  return offer;
}

/** Each batch of records asks for the leader. */
const claims = new WeakMap<Uint8Array, StreamPlace>();

function readClaim(row: Uint8Array, leader: string): StreamPlace | undefined {
  const known = claims.get(row);
  if (known?.home === leader) return known;
  const said = read(row);
  if (said === undefined) return undefined;
  const place = { ...said, home: leader };
  claims.set(row, place);
  return place;
}

/** Earlier releases read `definition`. If they would misread the real one, that is in `kept`. */
function write(place: StreamPlace): Uint8Array {
  const definition = toEarlier(place.definition);
  const row = definition === place.definition ? place : { ...place, definition, kept: place.definition };
  return textToBytes(JSON.stringify(row));
}

/** The length of the row that tells a place to the other nodes. */
export function countPlaceBytes(place: StreamPlace): number {
  return write(place).length;
}

/** Rows come from other nodes and may have a newer form. */
function read(bytes: Uint8Array | undefined): StreamPlace | undefined {
  const row = bytes === undefined ? undefined : parse(bytes);
  if (!isPlace(row)) return undefined;
  const { kept, ...place } = row;
  return kept === undefined ? place : { ...place, definition: kept };
}

function parse(bytes: Uint8Array): unknown {
  if (bytes.length === 0) return undefined;
  try {
    return JSON.parse(bytesToText(bytes));
  } catch {
    // Not JSON: a row of another release, which this one cannot use.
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
