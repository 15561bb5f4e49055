import { type ByteReader, emptyBytes, sameBytes } from '../../../base/bytes.ts';
import type { NodeId } from '../../../base/ids.ts';
import type { TableDigest } from '../../membership/api.ts';
import { rowHash } from './row-hash.ts';
import type { TableLimits } from './table-limits.ts';
import { rowOps } from './table-wire.ts';

/** Is notified of each changed row. */
export interface ReplicaListener {
  set(node: NodeId, key: string, value: Uint8Array): void;
  removed(node: NodeId, key: string): void;
}

/** The result of applying a message. `gap` means that it was out of order, so the rows must be requested again. */
export type ReplicaOutcome = 'applied' | 'gap' | 'malformed';

/** A snapshot whose chunks are still arriving. `base` is the revision that the replica has after the last one. */
interface IncomingSnapshot {
  readonly base: number;
  nextIndex: number;
  /** Keys in this snapshot. Only needed if there were rows before; rows that are not in the snapshot are removed. */
  readonly seen: Set<string> | undefined;
}

/**
 * This node's replica of the rows that another node, the *writer*, has in one shared table. It is valid until that node
 * restarts with a new epoch. `TableMachine` passes it the writer's messages: either the changes between two revisions,
 * or the numbered chunks of a snapshot. `table-wire.ts` describes their format.
 */
export class Replica {
  readonly node: NodeId;
  readonly #limits: TableLimits;
  readonly #rows = new Map<string, Uint8Array>();
  #revision = 0;
  #hash = 0;
  #bytes = 0;
  #droppedCount = 0;
  #incoming: IncomingSnapshot | undefined;
  /** The value of the last row that was set. */
  #lastValue: Uint8Array = emptyBytes;

  constructor(node: NodeId, limits: TableLimits) {
    this.node = { name: node.name, epoch: node.epoch };
    this.#limits = limits;
  }

  get rows(): ReadonlyMap<string, Uint8Array> {
    return this.#rows;
  }

  /** The revision of the writer's rows that this replica matches. */
  get revision(): number {
    return this.#revision;
  }

  /**
   * Number of rows dropped because they exceeded the limits. While it is above 0, the hash cannot match the writer's.
   */
  get dropped(): number {
    return this.#droppedCount;
  }

  digest(): TableDigest {
    return { revision: this.#revision, hash: this.#hash };
  }

  /** Discards the progress of an incomplete snapshot. */
  abandonSnapshot(): void {
    this.#incoming = undefined;
  }

  applyChanges(reader: ByteReader, listener: ReplicaListener): ReplicaOutcome {
    const from = reader.varint();
    const through = reader.varint();
    if (!reader.ok || through < from) return 'malformed';
    if (from !== this.#revision || this.#incoming !== undefined) return 'gap';
    while (reader.remaining > 0) {
      const op = reader.u8();
      const key = reader.text(this.#limits.keyBytesMax);
      const value = op === rowOps.set ? reader.block(this.#limits.valueBytesMax) : undefined;
      if (isTruncated(reader) || (op !== rowOps.set && op !== rowOps.remove)) return 'malformed';
      if (value === undefined) this.#remove(key, listener);
      else this.#set(key, value, listener);
    }
    this.#revision = through;
    return 'applied';
  }

  applySnapshot(reader: ByteReader, listener: ReplicaListener): ReplicaOutcome {
    const base = reader.varint();
    const index = reader.varint();
    const lastChunkFlag = reader.u16();
    if (!reader.ok || lastChunkFlag > 1) return 'malformed';
    if (index === 0) {
      this.#droppedCount = 0;
      this.#incoming = { base, nextIndex: 0, seen: this.#rows.size > 0 ? new Set() : undefined };
    }
    const incoming = this.#incoming;
    if (incoming === undefined || incoming.base !== base || incoming.nextIndex !== index) {
      this.#incoming = undefined;
      return 'gap';
    }
    incoming.nextIndex += 1;
    while (reader.remaining > 0) {
      const key = reader.text(this.#limits.keyBytesMax);
      const value = reader.block(this.#limits.valueBytesMax);
      if (isTruncated(reader)) return 'malformed';
      incoming.seen?.add(key);
      if ((incoming.seen?.size ?? 0) > this.#limits.rowsMax) return 'malformed';
      this.#set(key, value, listener);
    }
    if (lastChunkFlag === 1) this.#finish(incoming, listener);
    return 'applied';
  }

  #finish(incoming: IncomingSnapshot, listener: ReplicaListener): void {
    const seen = incoming.seen;
    if (seen !== undefined) for (const key of this.#rows.keys()) if (!seen.has(key)) this.#remove(key, listener);
    this.#incoming = undefined;
    this.#revision = incoming.base;
  }

  /** `borrowed` is a view of the received message, so it must be copied before it is stored. */
  #set(key: string, borrowed: Uint8Array, listener: ReplicaListener): void {
    const old = this.#rows.get(key);
    if (old !== undefined && sameBytes(old, borrowed)) return;
    const newBytes = this.#bytes + borrowed.length + (old === undefined ? key.length : -old.length);
    if ((old === undefined && this.#rows.size >= this.#limits.rowsMax) || newBytes > this.#limits.partBytesMax) {
      this.#droppedCount += 1;
      return;
    }
    // Most rows have the same value. Sharing one array saves memory: an array of three bytes takes about 200.
    const value = sameBytes(this.#lastValue, borrowed) ? this.#lastValue : borrowed.slice();
    this.#lastValue = value;
    if (old !== undefined) this.#hash ^= rowHash(key, old);
    this.#hash = (this.#hash ^ rowHash(key, value)) >>> 0;
    this.#bytes = newBytes;
    this.#rows.set(key, value);
    listener.set(this.node, key, value);
  }

  #remove(key: string, listener: ReplicaListener): void {
    const old = this.#rows.get(key);
    if (old === undefined) return;
    this.#rows.delete(key);
    this.#bytes -= key.length + old.length;
    this.#hash = (this.#hash ^ rowHash(key, old)) >>> 0;
    listener.removed(this.node, key);
  }
}

/**
 * True if the reader ran out of valid input. This is a function, because TypeScript assumes that `reader.ok` does not
 * change between two reads.
 */
function isTruncated(reader: ByteReader): boolean {
  return !reader.ok;
}
