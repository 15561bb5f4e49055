/** A value in memory: a part of a block that it shares with others. A view for each value would take twice the memory. */
export interface StoredValue {
  readonly block: Uint8Array;
  readonly start: number;
  readonly length: number;
  /** The record that holds the value in the log. */
  readonly sequence: number;
}

/**
 * Copies values into blocks. A block is free when none of its values is used any more; since the log is cleaned from its old end, which writes old
 * values again, no block is kept for long by a single one.
 */
export class ValueMemory {
  #block: Uint8Array = new Uint8Array(0);
  #end = 0;

  store(value: Uint8Array, sequence: number): StoredValue {
    const { length } = value;
    if (length > largeBytes) return { block: value.slice(), start: 0, length, sequence };
    if (this.#end + length > this.#block.length) {
      this.#block = new Uint8Array(blockBytes);
      this.#end = 0;
    }
    const start = this.#end;
    this.#block.set(value, start);
    this.#end = start + length;
    return { block: this.#block, start, length, sequence };
  }
}

const blockBytes = 0x1_0000;
const largeBytes = 0x2000;
