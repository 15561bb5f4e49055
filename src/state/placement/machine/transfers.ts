import type { MonotonicMs } from '../../../base/clock.ts';
import type { RateLimit } from '../../../base/time/rate-limit.ts';
import type { History } from './history.ts';
import type { StoredRecord } from './record-memory.ts';
import type { RoleContext } from './role-context.ts';
import type { SlotState, TransferOrder } from './slot-state.ts';
import type { StepBudget } from './step-budget.ts';

/**
 * The priority of a transfer. `awaited`: calls are waiting for the records, so the rate limit does not apply. `repair`:
 * the slot has no follower. `move`: all others.
 */
export type Urgency = (typeof urgencies)[number];

const urgencies = ['awaited', 'repair', 'move'] as const;

/** Identifies a chunk of a transfer. */
interface ChunkId {
  readonly slot: number;
  readonly attempt: number;
  readonly index: number;
}

/**
 * How far a transfer has got: the iterator over the slot's records, which the first chunk creates, and the index of the
 * next chunk.
 */
interface Progress {
  records: Iterator<readonly [string, StoredRecord]> | undefined;
  index: number;
}

/**
 * The queued transfers and unacknowledged chunks for one node. Each node has its own, so that a slow one does not delay
 * the others.
 */
interface PeerQueue {
  readonly queues: Record<Urgency, Map<TransferOrder, Progress>>;
  readonly inFlight: (ChunkId & { readonly bytes: number; readonly sentAt: MonotonicMs })[];
  inFlightBytes: number;
}

/**
 * Sends all records of a slot (a group of keys) to another node in chunks: to fill a new follower, or for a new owner
 * that collects them. Transfers run by priority and under a rate limit. Few bytes are kept in flight, because new
 * changes queue behind them on the link.
 */
export class Transfers {
  readonly #context: RoleContext;
  readonly #rateLimit: RateLimit;
  /** Limits the records sent in one step, so that other events get their turn. */
  readonly #stepBudget: StepBudget;
  readonly #peerQueues = new Map<string, PeerQueue>();

  constructor(context: RoleContext, rateLimit: RateLimit, step: StepBudget) {
    this.#context = context;
    this.#rateLimit = rateLimit;
    this.#stepBudget = step;
  }

  get isIdle(): boolean {
    return this.#peerQueues.size === 0;
  }

  add(order: TransferOrder, urgency: Urgency): void {
    let peerQueue = this.#peerQueues.get(order.to);
    if (peerQueue === undefined) {
      peerQueue = {
        queues: { awaited: new Map(), repair: new Map(), move: new Map() },
        inFlight: [],
        inFlightBytes: 0,
      };
      this.#peerQueues.set(order.to, peerQueue);
    }
    peerQueue.queues[urgency].set(order, { records: undefined, index: 0 });
    this.#pump();
  }

  /** Raises the priority of a transfer. */
  raise(order: TransferOrder, urgency: Exclude<Urgency, 'move'>): void {
    const queues = this.#peerQueues.get(order.to)?.queues;
    const progress = queues?.move.get(order) ?? queues?.repair.get(order);
    if (queues === undefined || progress === undefined || queues[urgency].has(order)) return;
    queues.move.delete(order);
    queues.repair.delete(order);
    queues[urgency].set(order, progress);
    this.#pump();
  }

  /**
   * Handles the acknowledgement of a chunk. Messages keep their order, so it also releases all earlier chunks for that
   * node.
   */
  acknowledge(from: string, { slot, attempt, index }: ChunkId): void {
    const peerQueue = this.#peerQueues.get(from);
    if (peerQueue === undefined) return;
    const position = peerQueue.inFlight.findIndex(
      (one) => one.slot === slot && one.attempt === attempt && one.index === index,
    );
    for (const { bytes } of peerQueue.inFlight.splice(0, position + 1)) peerQueue.inFlightBytes -= bytes;
    this.#pump();
  }

  /** Milliseconds that the oldest chunk for a node has waited for its acknowledgement. */
  silenceMsOf(node: string): number {
    const { now } = this.#context;
    return now - (this.#peerQueues.get(node)?.inFlight[0]?.sentAt ?? now);
  }

  /** Treats the chunks in flight to a node as lost, which reopens its window. */
  reset(node: string): void {
    const peerQueue = this.#peerQueues.get(node);
    if (peerQueue === undefined) return;
    peerQueue.inFlight.length = 0;
    peerQueue.inFlightBytes = 0;
  }

  tick(): void {
    for (const [node, { inFlight, queues }] of this.#peerQueues) {
      if (this.silenceMsOf(node) > this.#context.limits.restartMs) this.reset(node);
      if (inFlight.length === 0 && urgencies.every((urgency) => queues[urgency].size === 0)) {
        this.#peerQueues.delete(node);
      }
    }
    this.#pump();
  }

  #pump(): void {
    for (const urgency of urgencies) {
      for (const peerQueue of this.#peerQueues.values()) this.#sendQueue(peerQueue, urgency);
    }
  }

  #sendQueue(peerQueue: PeerQueue, urgency: Urgency): void {
    const { limits, now } = this.#context;
    const queue = peerQueue.queues[urgency];
    for (const [order, progress] of queue) {
      let isFinished = !order.isCurrent();
      while (!isFinished) {
        if (peerQueue.inFlightBytes >= limits.windowBytes) return;
        if (urgency !== 'awaited' && this.#rateLimit.available(now) <= 0) return;
        if (!this.#stepBudget.mayWork()) return;
        isFinished = this.#sendChunk(peerQueue, order, progress);
      }
      queue.delete(order);
    }
  }

  /** Sends the next chunk of a transfer. Returns true if it was the last one. */
  #sendChunk(peerQueue: PeerQueue, order: TransferOrder, progress: Progress): boolean {
    const { slot, to, attempt } = order;
    const { records, unchanged, bytes, isLast } = this.#takeChunk(slot, progress, order.receiverHistory);
    const id = { slot: slot.index, attempt, index: progress.index };
    progress.index += 1;
    this.#rateLimit.spend(bytes, this.#context.now);
    this.#stepBudget.spend(records.length + unchanged.length);
    peerQueue.inFlight.push({ ...id, bytes, sentAt: this.#context.now });
    peerQueue.inFlightBytes += bytes;
    // The last chunk carries the slot's history, the summary of its changes, which also marks the end of the transfer.
    const history = isLast ? slot.contents.history : undefined;
    const { number } = slot.contents;
    this.#context.effects.send(to, { kind: 'records', ...id, number, records, unchanged, history, keep: false });
    order.onSent?.(isLast);
    return isLast;
  }

  /** Collects the next chunk. For records that the receiver already has, only the key is sent, in `unchanged`. */
  #takeChunk(slot: SlotState, progress: Progress, receiverHistory: History): Chunk {
    progress.records ??= slot.contents.records.entries();
    const chunk: Chunk = { records: [], unchanged: [], bytes: chunkHeadBytes, isLast: false };
    while (chunk.bytes < this.#context.limits.chunkBytes) {
      const next = progress.records.next();
      if (next.done === true) return { ...chunk, isLast: true };
      const [key, record] = next.value;
      chunk.bytes += key.length + recordHeadBytes;
      if (receiverHistory.contains(record)) chunk.unchanged.push(key);
      else {
        chunk.records.push(next.value);
        chunk.bytes += record.value.length;
      }
    }
    return chunk;
  }
}

interface Chunk {
  readonly records: (readonly [string, StoredRecord])[];
  readonly unchanged: string[];
  readonly isLast: boolean;
  bytes: number;
}

/** Estimated encoding overhead of a chunk. */
const chunkHeadBytes = 64;
/** Estimated encoding overhead of a record. */
const recordHeadBytes = 8;
