import { ClusterError } from '../../base/errors.ts';
import { readChunk, type Transfer } from '../../state/streams/api/engine.ts';
import type { Compressor } from '../../io/codec/compressor.ts';
import type { ChannelMessage } from './edge-contract.ts';
import type { EdgeCapacity } from './limits/edge-capacity.ts';
import type { RecordThrottle } from './record-throttle.ts';
import { RecordCursor } from '../../io/storage/machine/record-cursor.ts';
import { PushQueue } from '../../base/collections/push-queue.ts';

/** Maximum size of a decompressed chunk: the largest record plus its head. */
const chunkBytesMax = 17 * 1024 * 1024;
/**
 * Maximum number of batches, and of records, in one chunk. A correct edge stays far below it: it reads 256 KiB at a
 * time, which is at most a third of this number of records.
 */
const itemsMax = 65_536;
/**
 * Bytes that each part and each batch count against `waitingBytesMax` in addition to their size. Without this, an edge
 * could fill the heap with tiny messages, each of which creates an object.
 */
const objectBytes = 64;
/**
 * Estimated heap size of a batch object. It is also counted for each record, because the hub may later drop some
 * records of a batch, which in the worst case leaves one batch per record.
 */
const itemHeapBytes = 256;
/** Maximum number of bytes of one channel that wait to be stored. Above it, the hub stops reading the channel. */
const waitingBytesMax = 4 * 1024 * 1024;

export interface StorePartsDeps {
  /**
   * Returns the function that appends records to a stream of the hub, and resolves with the new position (see
   * `storeParts`). `log` is the id of the edge's log from which the records come. Throws if the edge may not write to
   * the stream.
   */
  readonly open: (stream: string, log: string) => (transfer: Transfer) => Promise<number>;
  readonly compressor: Compressor | undefined;
  /** Memory budget of the edge, shared by all its channels. */
  readonly capacity: EdgeCapacity;
  /** Rate limit of the edge, shared by all its channels. If undefined, parts are stored immediately. */
  readonly throttle?: RecordThrottle | undefined;
}

/** A decompressed part that waits to be stored. */
interface WaitingPart {
  readonly transfer: Transfer;
  /** Size that counts against `waitingBytesMax`. */
  readonly bytes: number;
  /** Estimated memory, which counts against the `EdgeCapacity`. */
  readonly memoryBytes: number;
}

/**
 * The hub side of the `send` channel, on which an edge uploads the records of one stream. After an `open` message, the
 * edge sends *parts*. Each part carries one *chunk*, which is a list of record batches and may be compressed. A
 * `Transfer` is a decoded chunk together with its place in the edge's log.
 *
 * This stores the parts, and after each write yields the position: the sequence number in the edge's log before which
 * the hub has stored all records. Parts that arrive during a write are stored together in the next one.
 */
export async function* storeParts(
  messages: AsyncIterable<ChannelMessage>,
  { open, compressor, capacity, throttle }: StorePartsDeps,
): AsyncGenerator<number, undefined> {
  const iterator = messages[Symbol.asyncIterator]();
  const first = await iterator.next();
  if (first.done === true || first.value.kind !== 'open') {
    throw new ClusterError('protocol', 'the first message of a transfer must open it');
  }
  const { stream, log } = first.value;
  const store = open(stream, log);
  const waiting = new WaitingParts(capacity);
  void receive(iterator, { log, waiting, compressor, capacity }).then(
    () => waiting.end(),
    (error: unknown) => waiting.end(error),
  );
  try {
    for (let parts = await waiting.take(); parts.length > 0; parts = await waiting.take()) {
      for (const transfer of joinParts(parts)) {
        // The throttle splits a transfer into smaller ones, and yields each when the rate limit allows it.
        for await (const slice of throttle?.(transfer) ?? [transfer]) yield await store(slice);
      }
    }
  } finally {
    waiting.close();
  }
  return undefined;
}

/** Reads the parts of a channel into `waiting`, and pauses while that buffer or the edge's memory budget is full. */
async function receive(
  messages: AsyncIterator<ChannelMessage>,
  {
    log,
    waiting,
    compressor,
    capacity,
  }: Omit<StorePartsDeps, 'open'> & { readonly log: string; readonly waiting: WaitingParts },
): Promise<void> {
  for (let next = await messages.next(); next.done !== true; next = await messages.next()) {
    const message = next.value;
    if (message.kind !== 'part') throw new ClusterError('protocol', 'a transfer is opened once');
    const { from, chunk, packed: compression } = message;
    // `enter` waits until the edge is within its memory budget, and runs one decompression at a time.
    await capacity.enter(async () => {
      if (waiting.isEnded) return;
      waiting.add(
        readPart(compression === undefined ? chunk : await decompress(chunk, compression, compressor), log, from),
      );
    });
    await waiting.waitForRoom();
  }
}

function readPart(bytes: Uint8Array, log: string, from: number): WaitingPart {
  const chunk = readChunk(bytes, itemsMax);
  const cursor = new RecordCursor();
  let records = 0;
  for (const batch of chunk.batches) {
    if (batch.kind === 'gap') continue;
    cursor.open(batch);
    while (records <= itemsMax && cursor.move()) records += 1;
  }
  if (records > itemsMax) throw new ClusterError('protocol', `an edge sent more than ${itemsMax} records in one part`);
  const { length } = chunk.batches;
  return {
    transfer: { log, from, ...chunk },
    bytes: bytes.length + objectBytes * (1 + length),
    memoryBytes: bytes.length + itemHeapBytes * (1 + Math.max(length, records)),
  };
}

function decompress(chunk: Uint8Array, method: string, compressor: Compressor | undefined): Promise<Uint8Array> {
  if (compressor?.name === method) return compressor.unpack(chunk, chunkBytesMax);
  return Promise.reject(
    new ClusterError('protocol', `an edge sent records packed with ${method}, which was not agreed`),
  );
}

/** Buffer of the parts that were received but are not yet stored. */
class WaitingParts {
  readonly #capacity: EdgeCapacity;
  /** Wakes a waiting `take` when the first part arrives or the channel ends. Its values have no meaning. */
  readonly #arrivals = new PushQueue<true>();
  #parts: WaitingPart[] = [];
  #bytes = 0;
  #failure: ClusterError | undefined;
  /** Wakes the receiver that waits in `waitForRoom`. */
  #wake: () => void = () => undefined;
  #isEnded = false;
  /** Capacity held by the parts that `take` returned last. The next `take` releases it. */
  #writingBytes = 0;

  constructor(capacity: EdgeCapacity) {
    this.#capacity = capacity;
  }

  get isEnded(): boolean {
    return this.#isEnded;
  }

  add(part: WaitingPart): void {
    if (this.#isEnded) return;
    this.#parts.push(part);
    this.#bytes += part.bytes;
    this.#capacity.add(part.memoryBytes);
    if (this.#parts.length === 1) this.#arrivals.push(true);
  }

  /** Resolves when the buffer has room for the next part. */
  async waitForRoom(): Promise<void> {
    while (this.#bytes > waitingBytesMax && !this.#isEnded) {
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
    }
  }

  /**
   * Resolves with all buffered parts, or with none at the end. Rejects with the error that ended the channel. The parts
   * of the previous call must be stored by now.
   */
  async take(): Promise<readonly Transfer[]> {
    this.#release();
    if (this.#parts.length === 0) await this.#arrivals.next();
    this.#arrivals.clear();
    const parts = this.#parts;
    if (parts.length === 0 && this.#failure !== undefined) throw this.#failure;
    this.#moveBufferToWriting();
    this.#wake();
    return parts.map(({ transfer }) => transfer);
  }

  /** Drops all parts. */
  close(): void {
    this.end();
    this.#moveBufferToWriting();
    this.#release();
  }

  end(error?: unknown): void {
    if (error !== undefined) this.#failure ??= ClusterError.from(error, 'link-lost');
    this.#isEnded = true;
    this.#arrivals.end();
    this.#wake();
  }

  /** Empties the buffer. The memory of its parts stays reserved in the `EdgeCapacity` until `#release`. */
  #moveBufferToWriting(): void {
    for (const { memoryBytes } of this.#parts) this.#writingBytes += memoryBytes;
    this.#parts = [];
    this.#bytes = 0;
  }

  #release(): void {
    this.#capacity.add(-this.#writingBytes);
    this.#writingBytes = 0;
  }
}

/** Merges consecutive parts, so that one sync makes all of them durable. */
function joinParts(parts: readonly Transfer[]): readonly Transfer[] {
  const joined: { log: string; from: number; next: number; batches: Transfer['batches'][number][] }[] = [];
  for (const part of parts) {
    const last = joined.at(-1);
    if (last?.next === part.from) {
      for (const batch of part.batches) last.batches.push(batch);
      last.next = part.next;
    } else joined.push({ ...part, batches: [...part.batches] });
  }
  return joined;
}
