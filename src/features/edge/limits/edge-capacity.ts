import { createSerializer } from '../../../base/time/serializer.js';

/** Estimated bytes of memory that the parts of all channels of one edge may take while they wait for the disk. */
const heldBytesMax = 32 * 1024 * 1024;

/** Limits what one edge makes a hub hold, however many channels it opens. A few packed bytes can become 17 MiB, so its parts are opened one at a time. */
export class EdgeCapacity {
  readonly #inTurn = createSerializer();
  #heldBytes = 0;
  #wake: () => void = () => undefined;

  /** Runs `open` when there is capacity. */
  enter<Result>(open: () => Promise<Result>): Promise<Result> {
    return this.#inTurn(async () => {
      while (this.#heldBytes > heldBytesMax) {
        await new Promise<void>((resolve) => {
          this.#wake = resolve;
        });
      }
      return open();
    });
  }

  /** Negative bytes give them back. */
  add(bytes: number): void {
    this.#heldBytes += bytes;
    if (bytes < 0) this.#wake();
  }
}
