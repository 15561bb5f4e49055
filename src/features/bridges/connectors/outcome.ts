import { type Clock, type MonotonicMs, after } from '../../../base/clock.ts';
import { errorText, withoutCode } from '../../../base/errors.ts';
import type { BridgeContext, BridgeFailure, BridgeMessage } from '../api/bridge.ts';

/**
 * The reason why a server did not accept a message or a request. The kinds `refused` and `too-large` are final. The
 * bridge sends a message again after `retry`, `wait` (a part of the server is down) and `unclear` (either the message
 * or the server may be the cause).
 */
export type Refusal = Omit<BridgeFailure, 'index'>;

/** A message in the form that the client library needs, with its index in the batch. */
export interface EncodedMessage<Data> {
  readonly index: number;
  readonly message: BridgeMessage;
  readonly data: Data;
}

/** Sends items as one request. Resolves with the reason if the server rejects the request because of its content. */
export type SendRequest<Data> = (items: readonly EncodedMessage<Data>[]) => Promise<Refusal | undefined>;

/**
 * Collects the messages of one batch that the server did not accept. The connector of a bridge, which speaks the
 * server's protocol, creates one for each batch, and returns its `failures`. If a server rejects a whole request,
 * `send` bisects it to find the bad messages, so that they do not block the good ones.
 *
 * A *lane* is a sequence of messages whose order must be preserved. They have the same topic, the same key, and the
 * same `route`, which is the index of the item of the bridge's `forwards` that has selected them.
 */
export class BatchOutcome {
  readonly #batch: readonly BridgeMessage[];
  readonly #refusals = new Map<number, Refusal>();
  /** Lanes in which a message has failed with `unclear` or `wait`. Their later messages are not sent. */
  readonly #blockedLanes = new Map<string, Refusal>();
  readonly #clock: Clock;
  /** Deadline for bisecting, which is half of the send timeout. */
  readonly #bisectDeadline: MonotonicMs;
  readonly #onRepeated: BridgeContext['onRepeated'];
  /** True once the server has accepted a request of this batch. */
  #hasStored = false;

  constructor(
    batch: readonly BridgeMessage[],
    { clock, sendTimeoutMs, onRepeated }: Pick<BridgeContext, 'clock' | 'sendTimeoutMs' | 'onRepeated'>,
  ) {
    this.#batch = batch;
    this.#clock = clock;
    this.#onRepeated = onRepeated;
    this.#bisectDeadline = after(clock.now(), sendTimeoutMs / 2);
  }

  /** Converts each message. If a conversion throws, only that message is rejected. */
  encode<Data>(convert: (message: BridgeMessage) => Data): EncodedMessage<Data>[] {
    const items: EncodedMessage<Data>[] = [];
    for (const [index, message] of this.#batch.entries()) {
      try {
        items.push({ index, message, data: convert(message) });
      } catch (error) {
        this.#refusals.set(index, errorToRefusal(error));
      }
    }
    return items;
  }

  fail(items: readonly EncodedMessage<unknown>[], refusal: Refusal): void {
    for (const { index, message } of items) {
      this.#refusals.set(index, refusal);
      if (refusal.kind === 'unclear' || refusal.kind === 'wait') this.#blockedLanes.set(laneOf(message), refusal);
    }
  }

  /**
   * True if an earlier message of the item's lane will be retried, so this one must not be sent now. `failures` reports
   * it as failed too.
   */
  isBlocked({ message }: EncodedMessage<unknown>): boolean {
    return this.#blockedLanes.size > 0 && this.#blockedLanes.has(laneOf(message));
  }

  /**
   * Sends items. If the server rejects them together, sends the halves in order, until the bad ones are found.
   * `isRepeated` means that the items were sent before, and counts them as repeated.
   */
  async send<Data>(
    all: readonly EncodedMessage<Data>[],
    attempt: SendRequest<Data>,
    isRepeated = false,
  ): Promise<void> {
    const items = this.#blockedLanes.size === 0 ? all : all.filter((item) => !this.isBlocked(item));
    if (items.length === 0) return;
    // A batch that needs many requests would miss the send timeout on every retry. So once some messages have a result
    // and the time is up, the others are left for a later batch.
    if ((this.#hasStored || this.#refusals.size > 0) && this.#clock.now() > this.#bisectDeadline) {
      this.fail(items, { kind: 'retry', reason: 'the batch needs too many requests: lower batch.messages' });
      return;
    }
    if (isRepeated) this.#onRepeated?.(items.length);
    const refusal = await attempt(items);
    if (refusal === undefined) this.#hasStored = true;
    else await this.bisect(items, refusal, attempt);
  }

  /** Bisects items that the server has already rejected together. */
  async bisect<Data>(
    items: readonly EncodedMessage<Data>[],
    refusal: Refusal,
    attempt: SendRequest<Data>,
  ): Promise<void> {
    if (items.length === 1 || isRetryable(refusal)) {
      this.fail(items, refusal);
      return;
    }
    const half = items.length >> 1;
    await this.send(items.slice(0, half), attempt, true);
    await this.send(items.slice(half), attempt, true);
  }

  /**
   * Returns the failures of the batch. After a message that will be retried, all later messages of its lane fail too,
   * so that the newest one arrives last.
   */
  failures(): BridgeFailure[] {
    if (this.#refusals.size === 0) return [];
    const retriedLanes = new Map<string, Refusal>();
    return this.#batch.flatMap((message, index) => {
      const lane = laneOf(message);
      const refusal = this.#refusals.get(index) ?? retriedLanes.get(lane);
      if (refusal !== undefined && isRetryable(refusal)) retriedLanes.set(lane, refusal);
      return refusal === undefined ? [] : [{ index, ...refusal }];
    });
  }
}

/** Converts the error of a message's conversion to a refusal. */
export function errorToRefusal(error: unknown): Refusal {
  return { kind: 'refused', reason: withoutCode(errorText(error)) };
}

function laneOf({ route, topic, key }: BridgeMessage): string {
  return JSON.stringify([route, topic, key]);
}

function isRetryable({ kind }: Refusal): boolean {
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
