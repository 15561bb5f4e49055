/** A bit set of packet identifiers. Its 8 KB are allocated when the first identifier is added. */
export class PacketIdSet {
  #bits: Uint8Array | undefined;
  #size = 0;

  get size(): number {
    return this.#size;
  }

  has(id: number): boolean {
    return this.#bits !== undefined && ((this.#bits[id >>> 3] ?? 0) & (1 << (id & 7))) !== 0;
  }

  add(id: number): void {
    if (this.has(id)) return;
    this.#bits ??= new Uint8Array(0x1_0000 / 8);
    this.#bits[id >>> 3] = (this.#bits[id >>> 3] ?? 0) | (1 << (id & 7));
    this.#size += 1;
  }

  /** Returns false if the set did not have the id. */
  delete(id: number): boolean {
    if (this.#bits === undefined || !this.has(id)) return false;
    this.#bits[id >>> 3] = (this.#bits[id >>> 3] ?? 0) & ~(1 << (id & 7));
    this.#size -= 1;
    return true;
  }
}
