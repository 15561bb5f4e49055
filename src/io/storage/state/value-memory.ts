import { must } from '../../../base/assert.ts';
import { emptyBytes } from '../../../base/bytes.ts';

/** A value in memory, as a range of a shared block. A typed array view per value would double the memory use. */
export interface StoredValue {
  block: ValueBlock;
  start: number;
  /** Index of this value in `block.values`. */
  index: number;
  readonly length: number;
  /** Sequence of the log record that holds the value. */
  readonly sequence: number;
}

/** A buffer that holds several values. Written bytes never change, because readers may have views of them. */
interface ValueBlock {
  readonly bytes: Uint8Array;
  /** The live values in this block. `usedBytes` is the sum of their lengths. */
  readonly values: StoredValue[];
  usedBytes: number;
  /** Offset at which the next value is written. */
  end: number;
}

/**
 * An arena allocator for the values of the state store, which are all held in memory. When less than half of a filled
 * block is live, its values are moved to another block, and the garbage collector frees it. The blocks therefore take
 * at most twice the size of their values, apart from the two that are being filled.
 */
export class ValueMemory {
  #blockForNew = createBlock(emptyBytes);
  /**
   * The block for values that were moved out of sparse blocks. These long-lived values are separated from new ones,
   * among which they would be moved repeatedly.
   */
  #blockForMoved = createBlock(emptyBytes);

  store(value: Uint8Array, sequence: number): StoredValue {
    const { length } = value;
    const block = length > largeBytes ? createBlock(new Uint8Array(length)) : this.#getBlockForNew(length);
    const stored = { block, start: 0, index: 0, length, sequence };
    append(block, stored, value);
    return stored;
  }

  /** MUST be called once for each value that is replaced or deleted. */
  release(stored: StoredValue): void {
    const { block, index, length } = stored;
    const last = must(block.values.pop(), 'a value in its block');
    if (last !== stored) {
      block.values[index] = last;
      last.index = index;
    }
    block.usedBytes -= length;
    this.#evacuateIfSparse(block);
  }

  #getBlockForNew(length: number): ValueBlock {
    const block = this.#blockForNew;
    if (hasCapacity(block, length)) return block;
    this.#blockForNew = createBlock(new Uint8Array(blockBytes));
    this.#evacuateIfSparse(block);
    return this.#blockForNew;
  }

  /**
   * Returns a block with room for a moved value. Replacing a full block may evacuate that block into its successor.
   * Those values take less than half a block, so this value still fits.
   */
  #getBlockForMoved(length: number): ValueBlock {
    const block = this.#blockForMoved;
    if (hasCapacity(block, length)) return block;
    this.#blockForMoved = createBlock(new Uint8Array(blockBytes));
    this.#evacuateIfSparse(block);
    return this.#blockForMoved;
  }

  #evacuateIfSparse(block: ValueBlock): void {
    if (2 * block.usedBytes >= block.bytes.length || block === this.#blockForNew || block === this.#blockForMoved) {
      return;
    }
    for (const stored of block.values) append(this.#getBlockForMoved(stored.length), stored, valueToBytes(stored));
  }
}

/** Returns a view of a value. It stays valid when the value is moved or released. */
export function valueToBytes({ block, start, length }: StoredValue): Uint8Array {
  return block.bytes.subarray(start, start + length);
}

function createBlock(bytes: Uint8Array): ValueBlock {
  return { bytes, values: [], usedBytes: 0, end: 0 };
}

function hasCapacity({ bytes, end }: ValueBlock, length: number): boolean {
  return end + length <= bytes.length;
}

function append(block: ValueBlock, stored: StoredValue, value: Uint8Array): void {
  block.bytes.set(value, block.end);
  stored.block = block;
  stored.start = block.end;
  stored.index = block.values.length;
  block.values.push(stored);
  block.end += value.length;
  block.usedBytes += value.length;
}

const blockBytes = 0x1_0000;
/** A larger value gets a block of its own. */
const largeBytes = 0x2000;
