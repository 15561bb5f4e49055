import { ClusterError } from '../../base/errors.js';
import { readChunk, type Transfer } from '../../state/streams/api/engine.js';
import type { Compressor } from '../../io/codec/compressor.js';
import type { ChannelMessage } from './edge-contract.js';
import type { EdgeCapacity } from './limits/edge-capacity.js';
import type { RecordThrottle } from './record-throttle.js';
import { RecordCursor } from '../../io/storage/machine/record-cursor.js';
import { PushQueue } from '../../base/collections/push-queue.js';

/** Bytes of one chunk after it was unpacked: the largest record and its head. */
const chunkBytesMax = 17 * 1024 * 1024;
/** Batches of one chunk, and its records. An edge reads 256 KiB at a time, which hold a third of that at most. */
const itemsMax = 65_536;
/** What a part and a batch count as beside their bytes, because a few bytes can make one. */
const objectBytes = 64;
/** The heap that a batch takes. A record becomes one if its neighbours are left out. */
const itemHeapBytes = 256;
/** Bytes of one channel that wait for the disk of the hub. The edge sends no more until they are stored. */
const waitingBytesMax = 4 * 1024 * 1024;

/** What the receiving side of a channel needs. */
export interface StorePartsDeps {
  /** Returns what stores parts in this stream. Throws when the edge may not write to it. */
  readonly open: (stream: string, log: string) => (transfer: Transfer) => Promise<number>;
  readonly compressor: Compressor | undefined;
  /** That of the edge, which all its channels share. */
  readonly capacity: EdgeCapacity;
  /** They share this too. Without it, parts are stored at once. */
  readonly throttle?: RecordThrottle | undefined;
}

/** A part that was unpacked. */
interface WaitingPart {
  readonly transfer: Transfer;
  readonly bytes: number;
  /** What it counts in the capacity of its edge. */
  readonly memoryBytes: number;
}

/** Stores the parts that an edge sends, and yields the position after each step. What comes while the disk works is stored together. */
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
        for await (const step of throttle?.(transfer) ?? [transfer]) yield await store(step);
      }
    }
  } finally {
    waiting.close();
  }
  return undefined;
}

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
    const { from, chunk, packed } = message;
    await capacity.enter(async () => {
      if (waiting.isEnded) return;
      waiting.add(readPart(packed === undefined ? chunk : await unpack(chunk, packed, compressor), log, from));
    });
    await waiting.whenFree();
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

function unpack(chunk: Uint8Array, method: string, compressor: Compressor | undefined): Promise<Uint8Array> {
  if (compressor?.name === method) return compressor.unpack(chunk, chunkBytesMax);
  return Promise.reject(
    new ClusterError('protocol', `an edge sent records packed with ${method}, which was not agreed`),
  );
}

/** Parts between the link and the disk. */
class WaitingParts {
  readonly #capacity: EdgeCapacity;
  readonly #signals = new PushQueue<true>();
  #parts: WaitingPart[] = [];
  #bytes = 0;
  #failure: ClusterError | undefined;
  #wake: () => void = () => undefined;
  #isEnded = false;
  /** What the parts that were taken last hold in the capacity. */
  #takenBytes = 0;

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
    if (this.#parts.length === 1) this.#signals.push(true);
  }

  /** Resolves when this channel may bring the next part. */
  async whenFree(): Promise<void> {
    while (this.#bytes > waitingBytesMax && !this.#isEnded) {
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
    }
  }

  /** Resolves with all parts that wait, and with none at the end. Rejects with the error that ended them. Those of the last call are stored by now. */
  async take(): Promise<readonly Transfer[]> {
    this.#release();
    if (this.#parts.length === 0) await this.#signals.next();
    this.#signals.clear();
    const parts = this.#parts;
    if (parts.length === 0 && this.#failure !== undefined) throw this.#failure;
    this.#takeAll();
    this.#wake();
    return parts.map(({ transfer }) => transfer);
  }

  /** Drops all parts. */
  close(): void {
    this.end();
    this.#takeAll();
    this.#release();
  }

  end(error?: unknown): void {
    if (error !== undefined) this.#failure ??= ClusterError.from(error, 'link-lost');
    this.#isEnded = true;
    this.#signals.end();
    this.#wake();
  }

  #takeAll(): void {
    for (const { memoryBytes } of this.#parts) this.#takenBytes += memoryBytes;
    this.#parts = [];
    this.#bytes = 0;
  }

  #release(): void {
    this.#capacity.add(-this.#takenBytes);
    this.#takenBytes = 0;
  }
}

/** Joins parts that follow each other, so that one sync makes all of them safe. */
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
