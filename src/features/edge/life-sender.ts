import { ClusterError } from '../../base/errors.js';
import { chunkToBytes, type Transfer } from '../../state/streams/api/engine.js';
import type { PartChannel } from './hub-connection.js';
import type { Packer } from './packer.js';
import { SendWindow } from './send-window.js';

/** What a sender needs. */
export interface LifeSenderParts {
  readonly channel: PartChannel;
  readonly packer: Packer | undefined;
  /** The hub has everything before the position, which completes parts of these bytes. If it throws, the sender fails. */
  readonly onStored: (position: number, bytes: number) => void;
  readonly onFailure: () => void;
}

/** Sends the records of one life of a log over one channel, several parts at once. */
export class LifeSender {
  readonly life: string;
  readonly #parts: LifeSenderParts;
  readonly #window = new SendWindow();
  #failure: ClusterError | undefined;
  #isClosed = false;

  constructor(life: string, parts: LifeSenderParts) {
    this.life = life;
    this.#parts = parts;
    this.#receive().catch((error: unknown) => this.#fail(error));
  }

  /** Why the channel has ended; `undefined` while it works, and after `close`. */
  get failure(): ClusterError | undefined {
    return this.#failure;
  }

  /** Resolves when the transfer is on its way. Rejects when the channel has ended. */
  async send(transfer: Transfer): Promise<void> {
    const { channel, packer } = this.#parts;
    const bytes = chunkToBytes(transfer);
    const part = packer === undefined ? { chunk: bytes } : await packer.pack(bytes);
    if (this.#window.isEmpty) packer?.begin();
    if (!(await this.#window.enter(transfer.next, part.chunk.length))) throw this.#endError();
    channel.send({ from: transfer.from, ...part });
  }

  /** Closes the channel when the hub has stored everything. Rejects when the channel ends before. */
  async finish(): Promise<void> {
    if (!(await this.#window.emptied())) throw this.#endError();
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
      const bytes = this.#window.leave(position);
      onStored(position, bytes);
      packer?.stored(bytes);
    }
    throw new ClusterError('unavailable', 'the hub ended the transfer');
  }

  #fail(error: unknown): void {
    // Closing ends the channel with an error of its own.
    if (this.#isClosed) return;
    this.#failure = ClusterError.from(error, 'link-lost');
    this.close();
    this.#parts.onFailure();
  }

  #endError(): ClusterError {
    return this.#failure ?? new ClusterError('cancelled', 'the transfer was closed');
  }
}
