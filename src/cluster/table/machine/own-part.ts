import { sameBytes } from '../../../base/bytes.ts';
import { ClusterError } from '../../../base/errors.ts';
import type { TableDigest } from '../../membership/api.ts';
import { rowHash } from './row-hash.ts';
import type { TableLimits } from './table-limits.ts';

/** One row of this node, and the revision that last changed it. */
export interface OwnRow {
  readonly value: Uint8Array;
  readonly revision: number;
  readonly hash: number;
}

/**
 * The rows that this node writes in one shared table: its *part*, which all other nodes replicate. Each change
 * increments the revision and is added to a bounded log, from which a peer that is behind catches up.
 *
 * The log stores only the key that each revision changed. Peers always get the current row, so outdated changes are
 * never sent.
 */
export class OwnPart {
  readonly #limits: TableLimits;
  readonly #rows = new Map<string, OwnRow>();
  /** Entry `index` is the key that revision `#logBase + 1 + index` changed. */
  #log: string[] = [];
  #logBase = 0;
  #revision = 0;
  #hash = 0;
  #bytes = 0;

  constructor(limits: TableLimits) {
    this.#limits = limits;
  }

  get revision(): number {
    return this.#revision;
  }

  get rows(): ReadonlyMap<string, OwnRow> {
    return this.#rows;
  }

  /** The revision, and the XOR of all row hashes. Gossip carries them, so that peers can check their replicas. */
  digest(): TableDigest {
    return { revision: this.#revision, hash: this.#hash };
  }

  /** Returns whether anything changed. Throws `too-large` beyond a limit and changes nothing then. */
  set(key: string, value: Uint8Array): boolean {
    const old = this.#rows.get(key);
    if (old !== undefined && sameBytes(old.value, value)) return false;
    this.#checkLimits(key, value, old);
    // A new row adds its key and its value. A changed row adds only the difference between the values.
    this.#bytes += value.length - (old === undefined ? -key.length : old.value.length);
    const hash = rowHash(key, value);
    this.#hash = (this.#hash ^ hash ^ (old?.hash ?? 0)) >>> 0;
    this.#appendToLog(key);
    this.#rows.set(key, { value, revision: this.#revision, hash });
    return true;
  }

  /** Returns whether the row existed. */
  remove(key: string): boolean {
    const old = this.#rows.get(key);
    if (old === undefined) return false;
    this.#rows.delete(key);
    this.#bytes -= key.length + old.value.length;
    this.#hash = (this.#hash ^ old.hash) >>> 0;
    this.#appendToLog(key);
    return true;
  }

  /** True when the log reaches back to this revision. */
  canReplayFrom(revision: number): boolean {
    return revision >= this.#logBase && revision <= this.#revision;
  }

  /** The key that a revision changed; `undefined` when the log no longer reaches back that far. */
  findKeyAt(revision: number): string | undefined {
    return this.#log[revision - this.#logBase - 1];
  }

  #appendToLog(key: string): void {
    this.#revision += 1;
    this.#log.push(key);
    // The log may grow to twice its limit before half is removed, so that each entry is moved only once.
    if (this.#log.length < this.#limits.logMax * 2) return;
    this.#logBase += this.#log.length - this.#limits.logMax;
    this.#log = this.#log.slice(-this.#limits.logMax);
  }

  #checkLimits(key: string, value: Uint8Array, old: OwnRow | undefined): void {
    const { rowsMax, keyBytesMax, valueBytesMax, partBytesMax } = this.#limits;
    // UTF-8 needs at most three bytes for each UTF-16 unit. This bound is cheaper than an exact count.
    if (key.length * 3 > keyBytesMax) throw tooLarge('key characters', key.length, Math.floor(keyBytesMax / 3));
    if (value.length > valueBytesMax) throw tooLarge('value bytes', value.length, valueBytesMax);
    if (old === undefined && this.#rows.size >= rowsMax) throw tooLarge('rows', this.#rows.size + 1, rowsMax);
    const newBytes = this.#bytes + value.length + key.length - (old === undefined ? 0 : old.value.length + key.length);
    if (newBytes > partBytesMax) throw tooLarge('bytes of a part', newBytes, partBytesMax);
  }
}

function tooLarge(what: string, value: number, max: number): ClusterError {
  return new ClusterError('too-large', `a table takes at most ${max} ${what}, not ${value}`, {
    details: { what, max },
  });
}
