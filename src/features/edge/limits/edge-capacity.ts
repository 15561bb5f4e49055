import { createSerializer } from '../../../base/time/serializer.ts';

/** Maximum estimated memory of the parts of one edge that wait to be stored, over all its channels. */
const bufferedBytesMax = 32 * 1024 * 1024;

/**
 * Limits the memory that the uploaded stream records of one edge can use on a hub until they are stored, however many
 * channels the edge opens. A part is one message with such records. A few compressed bytes can expand to 17 MiB, so the
 * parts of an edge are decompressed one at a time.
 */
export class EdgeCapacity {
  readonly #serialize = createSerializer();
  #bufferedBytes = 0;
  #wake: () => void = () => undefined;

  /** Runs `decompress`, which decompresses and buffers one part, when there is capacity. */
  enter<Result>(decompress: () => Promise<Result>): Promise<Result> {
    return this.#serialize(async () => {
      while (this.#bufferedBytes > bufferedBytesMax) {
        await new Promise<void>((resolve) => {
          this.#wake = resolve;
        });
      }
      return decompress();
    });
  }

  /** Reserves bytes, or releases them if the number is negative. */
  add(bytes: number): void {
    this.#bufferedBytes += bytes;
    if (bytes < 0) this.#wake();
  }
}
