import type { Chunk } from '../machine/chunk.ts';
import type { ChunkSource } from '../stream-host.ts';

/** A source that is opened by the first read. */
export class PendingSource implements ChunkSource {
  readonly #open: () => Promise<ChunkSource>;
  #source: ChunkSource | undefined;
  #isClosed = false;

  constructor(open: () => Promise<ChunkSource>) {
    this.#open = open;
  }

  async next(): Promise<Chunk | undefined> {
    this.#source ??= await this.#open();
    if (!this.#isClosed) return this.#source.next();
    // `close` was called while the source was being opened.
    this.#source.close();
    return undefined;
  }

  close(): void {
    this.#isClosed = true;
    this.#source?.close();
  }
}
