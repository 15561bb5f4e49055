import { ClusterError } from '../../base/errors.ts';
import { chunkToBytes, type Transfer } from '../../state/streams/api/engine.ts';
import type { PartChannel } from './hub-connection.ts';
import type { ChunkCompressor } from './packer.ts';
import { SendWindow } from './send-window.ts';

export interface GenerationSenderParts {
  readonly channel: PartChannel;
  /**
   * Compresses the chunks, and measures the throughput to decide whether that is worth it. Undefined if they are sent
   * uncompressed.
   */
  readonly packer: ChunkCompressor | undefined;
  /**
   * Called when the hub has stored all records before `position`. `bytes` is the size of the chunks that this
   * acknowledges. If it throws, the sender fails.
   */
  readonly onStored: (position: number, bytes: number) => void;
  readonly onFailure: () => void;
}

/**
 * Sends the records of an edge's stream to its hub over one channel, with several chunks in flight. The hub
 * acknowledges them with its position, the first sequence that it has not stored. `Upstream` creates one sender for
 * each generation of the log, which is the records that were appended during one opening.
 */
export class GenerationSender {
  /** The id of the generation. */
  readonly generation: string;
  readonly #parts: GenerationSenderParts;
  /**
   * Limits the bytes in flight: `reserve` waits for room for a chunk, and `acknowledge` frees the acknowledged ones.
   */
  readonly #window = new SendWindow();
  #failure: ClusterError | undefined;
  #isClosed = false;

  constructor(generation: string, parts: GenerationSenderParts) {
    this.generation = generation;
    this.#parts = parts;
    this.#receive().catch((error: unknown) => this.#fail(error));
  }

  /** The error that ended the channel. It is `undefined` while the channel works, and after `close`. */
  get failure(): ClusterError | undefined {
    return this.#failure;
  }

  /**
   * Sends a transfer, which is one chunk of records. Resolves when it has been sent, not when it is stored. Rejects if
   * the channel has ended.
   */
  async send(transfer: Transfer): Promise<void> {
    const { channel, packer } = this.#parts;
    const bytes = chunkToBytes(transfer);
    const part = packer === undefined ? { chunk: bytes } : await packer.pack(bytes);
    // Restart the throughput measurement after an idle period.
    if (this.#window.isEmpty) packer?.restartMeasurement();
    if (!(await this.#window.reserve(transfer.next, part.chunk.length))) throw this.#endError();
    channel.send({ from: transfer.from, ...part });
  }

  /** Waits until the hub has stored everything, and closes the channel. Rejects if the channel ends first. */
  async finish(): Promise<void> {
    if (!(await this.#window.waitUntilEmpty())) throw this.#endError();
    this.close();
  }

  close(): void {
    this.#isClosed = true;
    this.#window.close();
    this.#parts.channel.close();
  }

  async #receive(): Promise<void> {
    const { channel, packer, onStored } = this.#parts;
    for await (const position of channel.positions) {
      if (this.#isClosed) return;
      const bytes = this.#window.acknowledge(position);
      onStored(position, bytes);
      packer?.recordStored(bytes);
    }
    throw new ClusterError('unavailable', 'the hub ended the transfer');
  }

  #fail(error: unknown): void {
    // Ignore the error that closing the channel causes.
    if (this.#isClosed) return;
    this.#failure = ClusterError.from(error, 'link-lost');
    this.close();
    this.#parts.onFailure();
  }

  #endError(): ClusterError {
    return this.#failure ?? new ClusterError('cancelled', 'the transfer was closed');
  }
}
