import type { SnapshotPart } from './raft-message.js';

/** Largest snapshot that a voter accepts. */
const snapshotBytesMax = 0x1000_0000;

/** Puts the parts of a snapshot together. */
export class SnapshotReceiver {
  #index = 0;
  #term = 0;
  #bytes: Uint8Array[] = [];
  #received = 0;

  /** Where the next part begins. */
  get offset(): number {
    return this.#received;
  }

  /** Takes a part. Returns the data when it is complete. A part that does not follow is ignored, and `offset` says what is wanted. */
  take(part: SnapshotPart): Uint8Array | undefined {
    const isOther = part.lastIndex !== this.#index || part.term !== this.#term;
    if (isOther || part.offset === 0) this.#restart(part);
    if (part.offset !== this.#received || part.totalBytes > snapshotBytesMax) return undefined;
    this.#bytes.push(part.bytes.slice());
    this.#received += part.bytes.length;
    if (this.#received < part.totalBytes) return undefined;
    const data = new Uint8Array(this.#received);
    let at = 0;
    for (const bytes of this.#bytes) {
      data.set(bytes, at);
      at += bytes.length;
    }
    this.#restart({ lastIndex: 0, term: 0 });
    return data;
  }

  #restart({ lastIndex, term }: Pick<SnapshotPart, 'lastIndex' | 'term'>): void {
    this.#index = lastIndex;
    this.#term = term;
    this.#bytes = [];
    this.#received = 0;
  }
}
