import { type Clock, type MonotonicMs, after } from '../../../base/clock.js';
import { errorText, withoutCode } from '../../../base/errors.js';
import type { Sliced } from '../../../base/time/slices.js';
import { finishSoon } from '../../../io/codec/codec-queue.js';
import type { BridgeContext, BridgeFailure, BridgeMessage } from '../api/bridge.js';

/** Why a server did not take something. */
export type Refusal = Omit<BridgeFailure, 'index'>;

/** A message in the form that its client needs, with its place in the batch. */
export interface Item<Data> {
  readonly index: number;
  readonly message: BridgeMessage;
  readonly data: Data;
}

/** Sends items as one request. Resolves with the reason if the server refuses the request because of its content. */
export type Attempt<Data> = (items: readonly Item<Data>[]) => Promise<Refusal | undefined>;

/** Collects the messages of one batch that the server did not take. */
export class Outcome {
  readonly #batch: readonly BridgeMessage[];
  readonly #refusals = new Map<number, Refusal>();
  /** The lanes of messages that have failed without a clear reason, or wait for their server. */
  readonly #unclear = new Map<string, Refusal>();
  readonly #clock: Clock;
  readonly #searchEnd: MonotonicMs;
  readonly #onRepeated: BridgeContext['onRepeated'];
  #hasStored = false;

  constructor(
    batch: readonly BridgeMessage[],
    { clock, sendTimeoutMs, onRepeated }: Pick<BridgeContext, 'clock' | 'sendTimeoutMs' | 'onRepeated'>,
  ) {
    this.#batch = batch;
    this.#clock = clock;
    this.#onRepeated = onRepeated;
    this.#searchEnd = after(clock.now(), sendTimeoutMs / 2);
  }

  /** Converts each message. If that throws, only this message is refused. */
  encode<Data>(convert: (message: BridgeMessage) => Data): Item<Data>[] {
    const items: Item<Data>[] = [];
    for (const [index, message] of this.#batch.entries()) {
      try {
        items.push({ index, message, data: convert(message) });
      } catch (error) {
        this.#refusals.set(index, errorToRefusal(error));
      }
    }
    return items;
  }

  /** The same for a conversion that pauses in a long message. */
  async encodeInSlices<Data>(convert: (message: BridgeMessage) => Sliced<Data>): Promise<Item<Data>[]> {
    const items: Item<Data>[] = [];
    for (const [index, message] of this.#batch.entries()) {
      try {
        const data = finishSoon(this.#clock, convert(message));
        items.push({ index, message, data: data instanceof Promise ? await data : data });
      } catch (error) {
        this.#refusals.set(index, errorToRefusal(error));
      }
    }
    return items;
  }

  fail(items: readonly Item<unknown>[], refusal: Refusal): void {
    for (const { index, message } of items) {
      this.#refusals.set(index, refusal);
      if (refusal.kind === 'unclear' || refusal.kind === 'wait') this.#unclear.set(laneOf(message), refusal);
    }
  }

  /** An earlier message of its key and topic comes again, so this one must not be sent now. It counts as failed too. */
  waits({ message }: Item<unknown>): boolean {
    return this.#unclear.size > 0 && this.#unclear.has(laneOf(message));
  }

  /** Sends items. If the server refuses them together, it sends halves, in order, until the bad ones are found. */
  async send<Data>(all: readonly Item<Data>[], attempt: Attempt<Data>, isRepeated = false): Promise<void> {
    const items = this.#unclear.size === 0 ? all : all.filter((item) => !this.waits(item));
    if (items.length === 0) return;
    // A batch that needs many requests would miss its deadline again and again.
    if ((this.#hasStored || this.#refusals.size > 0) && this.#clock.now() > this.#searchEnd) {
      this.fail(items, { kind: 'retry', reason: 'the batch needs too many requests: lower batch.messages' });
      return;
    }
    if (isRepeated) this.#onRepeated?.(items.length);
    const refusal = await attempt(items);
    if (refusal === undefined) this.#hasStored = true;
    else await this.split(items, refusal, attempt);
  }

  /** Continues like `send` with items that were refused together. */
  async split<Data>(items: readonly Item<Data>[], refusal: Refusal, attempt: Attempt<Data>): Promise<void> {
    if (items.length === 1 || comesAgain(refusal)) {
      this.fail(items, refusal);
      return;
    }
    const half = items.length >> 1;
    await this.send(items.slice(0, half), attempt, true);
    await this.send(items.slice(half), attempt, true);
  }

  /** The result of the batch. After a message that comes again, the later ones of its key and topic come again too, so the last one arrives last. */
  failures(): BridgeFailure[] {
    if (this.#refusals.size === 0) return [];
    const waiting = new Map<string, Refusal>();
    return this.#batch.flatMap((message, index) => {
      const lane = laneOf(message);
      const refusal = this.#refusals.get(index) ?? waiting.get(lane);
      if (refusal !== undefined && comesAgain(refusal)) waiting.set(lane, refusal);
      return refusal === undefined ? [] : [{ index, ...refusal }];
    });
  }
}

/** The refusal of a message whose conversion has thrown. */
export function errorToRefusal(error: unknown): Refusal {
  return { kind: 'refused', reason: withoutCode(errorText(error)) };
}

function laneOf({ route, topic, key }: BridgeMessage): string {
  return JSON.stringify([route, topic, key]);
}

function comesAgain({ kind }: Refusal): boolean {
  return kind === 'retry' || kind === 'unclear' || kind === 'wait';
}

/** Groups values by a key, and keeps their order. */
export function groupBy<Value, Key>(values: Iterable<Value>, keyOf: (value: Value) => Key): Map<Key, Value[]> {
  const groups = new Map<Key, Value[]>();
  for (const value of values) {
    const key = keyOf(value);
    const group = groups.get(key);
    if (group === undefined) groups.set(key, [value]);
    else group.push(value);
  }
  return groups;
}
