import { must } from '../../../base/assert.js';
import { emptyBytes } from '../../../base/bytes.js';

/** A value in memory: a part of a block that it shares with others. A view for each value would take twice the memory. */
export interface StoredValue {
  block: ValueBlock;
  start: number;
  /** Its place among the values of its block. */
  index: number;
  readonly length: number;
  /** The record that holds the value in the log. */
  readonly sequence: number;
}

/** Written bytes never change, because readers may have views of them. */
interface ValueBlock {
  readonly bytes: Uint8Array;
  /** Those that are still in use, and the sum of their lengths. */
  readonly values: StoredValue[];
  usedBytes: number;
  end: number;
}

/**
 * Copies values into blocks. When less than half of a filled block is in use, its values move to another one, and the garbage collector frees it.
 * So all blocks take at most twice the bytes of their values, apart from the two that are being filled.
 */
export class ValueMemory {
  #fresh = createBlock(emptyBytes);
  /** Values that have outlived their neighbours. Among fresh ones they would have to move again and again. */
  #moved = createBlock(emptyBytes);

  store(value: Uint8Array, sequence: number): StoredValue {
    const { length } = value;
    const block = length > largeBytes ? createBlock(new Uint8Array(length)) : this.#openFresh(length);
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
    this.#emptyIfSparse(block);
  }

  #openFresh(length: number): ValueBlock {
    const block = this.#fresh;
    if (hasCapacity(block, length)) return block;
    this.#fresh = createBlock(new Uint8Array(blockBytes));
    this.#emptyIfSparse(block);
    return this.#fresh;
  }

  /** The values of a sparse block take less than half of the new one, so space is left for one more. */
  #openMoved(length: number): ValueBlock {
    const block = this.#moved;
    if (hasCapacity(block, length)) return block;
    this.#moved = createBlock(new Uint8Array(blockBytes));
    this.#emptyIfSparse(block);
    return this.#moved;
  }

  #emptyIfSparse(block: ValueBlock): void {
    if (2 * block.usedBytes >= block.bytes.length || block === this.#fresh || block === this.#moved) return;
    for (const stored of block.values) append(this.#openMoved(stored.length), stored, valueToBytes(stored));
  }
}

/** A view, which stays as it is when the value moves or is released. */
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
const largeBytes = 0x2000;
