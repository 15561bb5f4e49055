import { emptyBytes } from '../../core/bytes.js';
import type { NodeId } from '../../core/ids.js';
import { bytesToText, textToBytes } from '../../core/text.js';
import { Listeners, type Unlisten } from '../../core/listeners.js';
import type { StreamDefinition } from './api.js';
import type { SharedTable } from '../../cluster/table/api.js';
import { textOf } from './definition.js';
import type { PatientTable } from './patient-table.js';

/** Where a node remembers the homes that it saw. */
type PlaceMemory = Pick<PatientTable, 'get' | 'put' | 'delete' | 'entries'>;

/** Where a stream lives, as far as this node knows. */
export interface StreamPlace {
  readonly home: string;
  readonly definition: StreamDefinition;
  /** When the home made it, by its wall clock: of two homes the older one keeps the stream. */
  readonly createdMs: number;
  /** For a stream with copies: of two homes the one with the higher term goes on. */
  readonly term?: number;
  readonly copy?: string | undefined;
}

/** The row of a node that can keep copies. */
const dataRow = '$data';

/**
 * Knows the home of each stream. Homes write their streams into a table that all nodes share. A node with a data folder also remembers what it saw,
 * so that a restarted node does not take the place of a home that is away;
 * others remember it until they stop.
 */
export class StreamDirectory {
  readonly #self: string;
  readonly #table: SharedTable;
  readonly #memory: PlaceMemory;
  readonly #unlisten: Unlisten;
  readonly #own = new Map<string, StreamPlace>();
  readonly #ownChanges = new Listeners<string>();

  constructor(self: string, table: SharedTable, memory: PlaceMemory | undefined) {
    this.#self = self;
    this.#table = table;
    this.#memory = memory ?? createMemory();
    for (const name of this.names()) this.find(name);
    this.#unlisten = table.listen((change) => {
      if (change.kind === 'gone' || isNodeRow(change.key)) return;
      const place = this.find(change.key);
      // The home is there and has removed it. A stream with copies may only be moving.
      if (place?.present === false && place.home === change.node.name && place.term === undefined) {
        this.forgetHome(change.key);
      }
    });
  }

  /** The home that is present, else the one that is remembered. Of several, the one that keeps the stream. */
  find(name: string): (StreamPlace & { readonly present: boolean }) | undefined {
    let best: StreamPlace | undefined;
    for (const place of this.present(name)) if (best === undefined || isBefore(place, best)) best = place;
    if (best !== undefined) {
      this.#remember(name, best);
      return { ...best, present: true };
    }
    const remembered = read(this.#memory.get(name));
    return remembered === undefined ? undefined : { ...remembered, present: false };
  }

  /** Every present node that says it is the home, this one included. */
  *present(name: string): Generator<StreamPlace> {
    for (const node of this.#table.nodes()) {
      const place = read(this.#table.rowsOf(node).get(name));
      if (place !== undefined) yield { ...place, home: node.name };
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

  /** Says whether this node can keep copies. */
  offerData(isOffered: boolean): void {
    if (isOffered) this.#table.set(dataRow, emptyBytes);
    else this.#table.remove(dataRow);
  }

  /** The other nodes that can keep copies. */
  dataNodes(): readonly NodeId[] {
    return this.#table.nodes().filter((node) => node.name !== this.#self && this.#table.rowsOf(node).has(dataRow));
  }

  /** Nothing is written to the data folder after this. */
  stop(): void {
    this.#unlisten();
  }

  /** Says that this node is the home. */
  claim(name: string, claim: Omit<StreamPlace, 'home'>): void {
    const place = { home: this.#self, ...claim };
    this.#own.set(name, place);
    this.#table.set(name, write(place));
    this.#remember(name, place);
    this.#ownChanges.tell(name);
  }

  withdraw(name: string): void {
    this.#own.delete(name);
    this.#table.remove(name);
    this.#ownChanges.tell(name);
  }

  /** The stream does not exist any more. */
  forget(name: string): void {
    this.withdraw(name);
    this.forgetHome(name);
  }

  /** Forgets the home that is remembered. A home that is present still counts. */
  forgetHome(name: string): void {
    this.#memory.delete(name);
  }

  /** Tells the listeners of this node that it has closed a stream. */
  closed(name: string): void {
    this.#ownChanges.tell(name);
  }

  /** Calls `see` when a node becomes the home of a stream, or stops to be one. */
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
    const known = read(this.#memory.get(name));
    // This node knows its own streams from their files.
    if (known === undefined && place.home === this.#self && place.term === undefined) return;
    const isSame = known?.home === place.home && known.createdMs === place.createdMs;
    if (isSame && textOf(known.definition) === textOf(place.definition)) return;
    this.#memory.put(name, write(place));
  }
}

/** Says whether `left` keeps a stream that both homes have. */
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

function write(place: StreamPlace): Uint8Array {
  return textToBytes(JSON.stringify(place));
}

/** Rows come from other nodes and may have a newer form. */
function read(bytes: Uint8Array | undefined): StreamPlace | undefined {
  if (bytes === undefined) return undefined;
  try {
    const place: unknown = JSON.parse(bytesToText(bytes));
    return isPlace(place) ? place : undefined;
  } catch {
    // Not JSON: a row of another release, which this one cannot use.
    return undefined;
  }
}

function isPlace(value: unknown): value is StreamPlace {
  if (typeof value !== 'object' || value === null) return false;
  const place = value as Partial<Record<keyof StreamPlace, unknown>>;
  return (
    typeof place.home === 'string' &&
    typeof place.createdMs === 'number' &&
    typeof place.definition === 'object' &&
    place.definition !== null
  );
}
