import { ClusterError } from '../../core/errors.js';
import { readChunk, type Transfer } from '../../state/streams/api/engine.js';
import type { Compressor } from '../../io/codec/compressor.js';
import type { LineMessage } from './edge-contract.js';
import { PushQueue } from '../../core/collections/push-queue.js';

/** Bytes of one chunk after it was unpacked: the largest record and its head. */
const chunkBytesMax = 17 * 1024 * 1024;
/** Bytes of one edge that wait for the disk of the hub. The edge sends no more until they are stored. */
const waitingBytesMax = 4 * 1024 * 1024;

/** What the receiving side of a line needs. */
export interface StorePartsDeps {
  /** Returns what stores parts in this stream. Throws when the edge may not write to it. */
  readonly open: (stream: string) => (transfer: Transfer) => Promise<number>;
  readonly compressor: Compressor | undefined;
}

/** A part with its size as it came. */
interface WaitingPart {
  readonly transfer: Transfer;
  readonly bytes: number;
}

/** Stores the parts that an edge sends, and yields the position after each step. What comes while the disk works is stored together. */
export async function* storeParts(
  messages: AsyncIterable<LineMessage>,
  { open, compressor }: StorePartsDeps,
): AsyncGenerator<number, undefined> {
  const iterator = messages[Symbol.asyncIterator]();
  const first = await iterator.next();
  if (first.done === true || first.value.kind !== 'open') {
    throw new ClusterError('protocol', 'the first message of a transfer must open it');
  }
  const { stream, log } = first.value;
  const store = open(stream);
  const waiting = new WaitingParts();
  void receive(iterator, { log, waiting, compressor }).then(
    () => waiting.end(),
    (error: unknown) => waiting.end(error),
  );
  try {
    for (let parts = await waiting.take(); parts.length > 0; parts = await waiting.take()) {
      for (const transfer of joinParts(parts)) yield await store(transfer);
    }
  } finally {
    waiting.end();
  }
  return undefined;
}

async function receive(
  messages: AsyncIterator<LineMessage>,
  {
    log,
    waiting,
    compressor,
  }: { readonly log: string; readonly waiting: WaitingParts } & Pick<StorePartsDeps, 'compressor'>,
): Promise<void> {
  for (let next = await messages.next(); next.done !== true; next = await messages.next()) {
    const message = next.value;
    if (message.kind !== 'part') throw new ClusterError('protocol', 'a transfer is opened once');
    const { from, chunk, packed } = message;
    const bytes = packed === undefined ? chunk : await unpack(chunk, packed, compressor);
    await waiting.add({ transfer: { log, from, ...readChunk(bytes) }, bytes: bytes.length });
  }
}

function unpack(chunk: Uint8Array, method: string, compressor: Compressor | undefined): Promise<Uint8Array> {
  if (compressor?.name === method) return compressor.unpack(chunk, chunkBytesMax);
  return Promise.reject(
    new ClusterError('protocol', `an edge sent records packed with ${method}, which was not agreed`),
  );
}

/** Parts between the link and the disk. */
class WaitingParts {
  readonly #signals = new PushQueue<true>();
  #parts: WaitingPart[] = [];
  #bytes = 0;
  #failure: ClusterError | undefined;
  #wake: () => void = () => undefined;
  #isEnded = false;

  /** Resolves when there is room for the next one. */
  async add(part: WaitingPart): Promise<void> {
    this.#parts.push(part);
    this.#bytes += part.bytes;
    if (this.#parts.length === 1) this.#signals.push(true);
    while (this.#bytes > waitingBytesMax && !this.#isEnded) {
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
    }
  }

  /** Resolves with all parts that wait, and with none at the end. Rejects with the error that ended them. */
  async take(): Promise<readonly Transfer[]> {
    if (this.#parts.length === 0) await this.#signals.next();
    this.#signals.clear();
    const parts = this.#parts;
    if (parts.length === 0 && this.#failure !== undefined) throw this.#failure;
    this.#parts = [];
    this.#bytes = 0;
    this.#wake();
    return parts.map(({ transfer }) => transfer);
  }

  end(error?: unknown): void {
    if (error !== undefined) this.#failure ??= ClusterError.from(error, 'link-lost');
    this.#isEnded = true;
    this.#signals.end();
    this.#wake();
  }
}

/** Joins parts that follow each other, so that one sync makes all of them safe. */
function joinParts(parts: readonly Transfer[]): readonly Transfer[] {
  const joined: Transfer[] = [];
  for (const part of parts) {
    const last = joined.at(-1);
    if (last?.next === part.from) {
      joined[joined.length - 1] = { ...last, batches: [...last.batches, ...part.batches], next: part.next };
    } else joined.push(part);
  }
  return joined;
}
