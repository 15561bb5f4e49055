import { type Retry, retryDelayMs } from '../../../base/time/backoff.ts';
import type { BridgeCounters, BridgeDropReason, BridgeFailure } from '../api/bridge-results.ts';
import { type BlameItem, Blame } from './blame.ts';
import { Outages } from './outages.ts';
import { countSpans, type SendProgress, type Span } from './progress.ts';

/** Limits of batches, rate and attempts. */
export interface SendRules extends Retry {
  readonly batchMessages: number;
  readonly batchBytes: number;
  readonly batchWaitMs: number;
  /** Messages per second. May be infinite. */
  readonly rate: number;
  /**
   * True if the connector uses the failure kind `wait` in normal operation, and not only when a part of the server is
   * down. Such failures are then reported as an error only when the window is full, because that blocks the other keys.
   */
  readonly isWaitingNormal?: boolean;
}

/** A message in the window. Only the window changes its fields. */
export interface WindowItem extends BlameItem {
  readonly bytes: number;
  /** Memory that the item retains in addition to `bytes`, such as its value before the mapping. */
  readonly keptBytes?: number;
  attempts: number;
  /**
   * Attempts after the first that failed while no other message was delivered. The server may have caused them, so they
   * do not count towards the attempt limit.
   */
  excused?: number;
  /** Maximum size of a batch with this message. Set when a batch is bisected after an `unclear` failure. */
  batchMax?: number;
  /** True if the message was sent more than once. */
  isRepeated?: boolean;
  /**
   * `new` until the first attempt, and then `sent`, also while the message waits for a retry. It is `skipped` from
   * `takeOldestFailed` until `drop`, while an operator's command moves it to the dead letters.
   */
  stage: 'new' | 'sent' | 'skipped' | 'finished';
}

/** A message to be written to the dead letters. It counts as waiting until `drop` is called. */
export interface DroppedMessage<Item> {
  readonly item: Item;
  readonly reason: BridgeDropReason;
  readonly text: string;
}

/**
 * Limits of the window's memory. When one is reached, no more records are read, so all keys wait behind those that are
 * being retried.
 */
const itemsMax = 100_000;
const bytesMax = 64 * 1024 * 1024;
/** Retry delay of a message that fails while others are delivered. */
const suspectRetryMs = 250;
/**
 * How many steps further along the exponential backoff a refused message starts while it waits for a witness. Each
 * attempt may make the server close the connection, so attempts should be rare. The long delay does no harm, because it
 * is cut short as soon as another message is delivered.
 */
const refusedBackoffSteps = 4;

/**
 * The in-memory part of a bridge's queue of outgoing messages. It builds batches, preserves the order within each key,
 * and counts the outcome of each record. It does no I/O: the sender feeds it with `add`, sends the batches from `take`,
 * and passes each result to `settle`.
 *
 * A message is *finished* when it was delivered or dropped. Until then it is ready, in flight, held, or on its way to
 * the dead letters. A failed message is *held* until its retry, and later messages of its key are held behind it, while
 * other keys continue.
 *
 * The connector gives each failure a kind:
 * - `retry`: the message is held with exponential backoff, until its attempts are used up.
 * - `refused` and `too-large`: it goes to the dead letters.
 * - `wait`: a part of the server is down. The key is held until that outage ends, and uses no attempts.
 * - `unclear`: either a message or the server is the cause. The batch is bisected until one message, the *suspect*,
 *   fails alone. The next batch is then a *witness*: a single message of another key for the same destination
 *   (`route`). Its result helps `Blame` to decide which is the cause.
 *
 * A failure with the flag `needsWitness` likewise drops a message only after another one with its `route` was
 * delivered.
 *
 * Every sequence before `#position` is finished, in `#items`, or in `#unreadRanges`. So each record counts as exactly
 * one of delivered, dropped, waiting and in flight.
 */
export class SendWindow<Item extends WindowItem> {
  readonly #rules: SendRules;
  readonly #counts: { delivered: number; repeated: number; readonly dropped: Record<BridgeDropReason, number> };
  /** The progress that the previous sender stored. */
  readonly #initialProgress: SendProgress;
  /** Ranges that the previous sender left unfinished and this one has not read yet, newest first. */
  readonly #unreadRanges: [first: number, next: number][];
  readonly #batchesInFlight = new Set<readonly Item[]>();
  /**
   * The blocked keys, each with its held messages in order and the time of its retry. That time is `Infinity` while the
   * key waits for an outage to end, and `-Infinity` once it is released. With `isSuspect`, the key is retried sooner if
   * another message of the same forward is delivered.
   */
  readonly #blockedKeys = new Map<string, { untilMs: number; readonly items: Item[]; readonly isSuspect: boolean }>();
  /** Has the first message of each key that is held after a failure of the kind `wait`, and schedules their retries. */
  readonly #outages = new Outages<Item>();
  readonly #blame = new Blame();
  /**
   * The error of the last failure for which `Blame` held the server responsible, until `takeFailoverError` takes it.
   */
  #failoverError: string | undefined;
  /** The message that has just failed alone. While it is set, the next batch is a witness. */
  #suspect: Item | undefined;
  /** The last witness. Its own failure does not trigger another witness, so that the oldest messages are tried next. */
  #witness: Item | undefined;
  /** All unfinished messages, ordered by sequence. Finished ones are removed lazily. */
  #items: Item[] = [];
  /** Messages that wait for a batch, ordered by sequence. Those before `#readyStart` have already been taken. */
  #ready: Item[] = [];
  #readyStart = 0;
  #readyBytes = 0;
  /**
   * Start of the `batchWaitMs` delay. It is `-Infinity` after messages were put back, so that they are sent without
   * that delay.
   */
  #readySinceMs = 0;
  /** Earliest time at which a held key may be due. */
  #nextReleaseMs = Infinity;
  /** Earliest time at which the rate limit allows the next batch. */
  #rateAllowsAtMs = -Infinity;
  /** Number of unfinished messages in `#items`. */
  #size = 0;
  #bytes = 0;
  /** The first sequence that no sender has read yet. */
  #position: number;
  /** The sequence after the highest one that was sent. */
  #sentEnd: number;

  constructor(rules: SendRules, stored: SendProgress) {
    // With a rate limit, a batch has at most the messages of 100 ms, so that sending is smooth.
    this.#rules = { ...rules, batchMessages: Math.min(rules.batchMessages, Math.ceil(rules.rate / 10)) };
    this.#initialProgress = stored;
    this.#counts = { delivered: stored.delivered, repeated: stored.repeated, dropped: { ...stored.dropped } };
    this.#unreadRanges = stored.open.toReversed().map(([first, next]) => [first, next]);
    this.#position = stored.position;
    this.#sentEnd = stored.sent;
  }

  /** The sequence that `add` expects next. All earlier records are finished or in the window. */
  get expectedSequence(): number {
    return this.#unreadRanges.at(-1)?.[0] ?? this.#position;
  }

  get hasCapacity(): boolean {
    return !this.#isFull && this.#readyCount < Math.max(1000, 2 * this.#rules.batchMessages);
  }

  get batchesInFlight(): number {
    return this.#batchesInFlight.size;
  }

  /** The server's error, while a forward delivers nothing or keys wait for an outage to end. */
  get trouble(): string | undefined {
    const isWaitingError = this.#rules.isWaitingNormal !== true || this.#isFull;
    return this.#blame.trouble ?? (isWaitingError ? this.#outages.trouble : undefined);
  }

  /**
   * The keys that are held after a failure of the kind `wait`. Callers use this to avoid waiting for those keys. The
   * empty key is omitted, because a message without a key may concern any of the others.
   */
  get waitingKeys(): ReadonlySet<string> {
    return new Set(Array.from(this.#outages.items, ({ key }) => key).filter((key) => key !== ''));
  }

  /** Returns the first unfinished sequence, ignoring messages with a key in `excludedKeys`. */
  findOldest(excludedKeys: ReadonlySet<string>): number {
    return (
      this.#items.find(({ stage, key }) => stage !== 'finished' && !excludedKeys.has(key))?.sequence ??
      this.expectedSequence
    );
  }

  /** The earliest time at which `take` may return a batch. */
  get nextMs(): number {
    return Math.min(this.#nextReleaseMs, this.#batchAtMs);
  }

  /**
   * Adds the record with the sequence `expectedSequence`. If `canBeSent` is false, the caller must call `drop` for it.
   */
  add(nowMs: number, item: Item, canBeSent: boolean): void {
    this.#advance(item.sequence + 1);
    if (item.sequence < this.#initialProgress.sent) item.stage = 'sent';
    if (this.#items.length > 2 * this.#size + 1000) this.#removeFinishedItems();
    this.#items.push(item);
    this.#size += 1;
    this.#bytes += item.bytes + (item.keptBytes ?? 0);
    if (!canBeSent) return;
    if (this.#readyCount === 0) this.#readySinceMs = nowMs;
    this.#ready.push(item);
    this.#readyBytes += item.bytes;
  }

  /** Skips the records before `next`, which the queue has lost. Returns how many of them were unfinished. */
  skip(next: number, reason: BridgeDropReason): number {
    const count = this.#advance(next);
    this.#counts.dropped[reason] += count;
    return count;
  }

  /** Returns the next batch, if one is due. It is in flight until `settle` or `requeueInFlight`. */
  take(nowMs: number): readonly Item[] | undefined {
    if (nowMs >= this.#nextReleaseMs) this.#releaseDueKeys(nowMs);
    if (nowMs < this.#batchAtMs) return undefined;
    const batch = this.#takeWitness() ?? this.#takeBatch();
    if (batch.length === 0) return undefined;
    for (const item of batch) {
      if (item.stage === 'sent') {
        item.isRepeated = true;
        this.#counts.repeated += 1;
      }
      item.stage = 'sent';
      this.#sentEnd = Math.max(this.#sentEnd, item.sequence + 1);
    }
    // Allow up to 10 ms of catch-up after a late timer.
    this.#rateAllowsAtMs = Math.max(this.#rateAllowsAtMs, nowMs - 10) + (batch.length * 1000) / this.#rules.rate;
    this.#batchesInFlight.add(batch);
    return batch;
  }

  /**
   * Applies the result of a batch, and returns the messages to dead-letter. The result is ignored for a batch that
   * `requeueInFlight` has put back, and for a skipped message.
   */
  settle(nowMs: number, batch: readonly Item[], failures: readonly BridgeFailure[]): readonly DroppedMessage<Item>[] {
    if (!this.#batchesInFlight.delete(batch)) return [];
    const failed = new Map(failures.map((failure) => [batch[failure.index], failure]));
    const dropped: DroppedMessage<Item>[] = [];
    const unclear: (readonly [Item, string])[] = [];
    for (const item of batch) {
      if (item.stage !== 'sent') continue;
      const failure = failed.size === 0 ? undefined : failed.get(item);
      if (failure === undefined) {
        this.#finish(item);
        this.#counts.delivered += 1;
        if (this.#blame.delivered(nowMs, item)) this.#retrySuspectsSoon(nowMs, item);
      } else if (failure.kind === 'unclear') unclear.push([item, failure.reason]);
      else if (failure.kind === 'wait') this.#holdForOutage(nowMs, item, failure.reason);
      else if (!this.#holdForRetry(nowMs, item, failure)) {
        dropped.push({ item, reason: failure.kind === 'retry' ? 'attempts' : failure.kind, text: failure.reason });
      }
    }
    return [...dropped, ...this.#bisect(nowMs, unclear)];
  }

  /** Counts messages that the connector has resent by itself. */
  countRepeated(count: number): void {
    this.#counts.repeated += count;
  }

  /** Recounts messages as dropped that the connector had confirmed and has later discarded. */
  countDropped(reason: BridgeDropReason, count: number): void {
    const moved = Math.min(count, this.#counts.delivered);
    this.#counts.delivered -= moved;
    this.#counts.dropped[reason] += moved;
  }

  /** Returns and clears the error that `settle` records when it blames the server. */
  takeFailoverError(): string | undefined {
    const error = this.#failoverError;
    this.#failoverError = undefined;
    return error;
  }

  /**
   * Removes and returns the oldest message that has failed, even if it is being retried. Ignores the keys in
   * `excludedKeys`. The caller must call `drop` for it.
   */
  takeOldestFailed(excludedKeys?: ReadonlySet<string>): Item | undefined {
    const held = [...this.#blockedKeys.values()].flatMap(({ items }) => items);
    const repeating = this.#inFlight.filter(({ isRepeated }) => isRepeated === true);
    const [oldest] = [...repeating, ...held, ...this.#ready.slice(this.#readyStart)]
      .filter(({ stage, key }) => stage === 'sent' && excludedKeys?.has(key) !== true)
      .toSorted((left, right) => left.sequence - right.sequence);
    if (oldest === undefined) return undefined;
    oldest.stage = 'skipped';
    this.#blame.forget(oldest);
    if (repeating.includes(oldest)) return oldest;
    this.#requeue(this.#blockedKeys.get(oldest.key)?.items ?? []);
    this.#blockedKeys.delete(oldest.key);
    this.#ready.splice(this.#ready.indexOf(oldest), 1);
    this.#readyBytes -= oldest.bytes;
    return oldest;
  }

  /** Requeues all messages in flight, after the connection was lost. */
  requeueInFlight(): void {
    if (this.#batchesInFlight.size > 0) this.#requeue(this.#inFlight);
    this.#batchesInFlight.clear();
  }

  /** Finishes a message once it is in the dead letters. */
  drop(item: Item, reason: BridgeDropReason): void {
    this.#finish(item);
    this.#counts.dropped[reason] += 1;
  }

  /** `end` is the sequence after the last record of the queue. */
  counters(end: number): BridgeCounters {
    const next = Math.max(end, this.#position);
    const inFlight = this.#inFlight.length;
    const waiting = next - this.#position + countSpans(this.#unreadRanges) + this.#size - inFlight;
    const { delivered, dropped, repeated } = this.#counts;
    // Sequences start at 1. `cut` counts the records that were lost when a corrupt log was truncated.
    return {
      taken: next - 1 + this.#initialProgress.cut,
      delivered,
      waiting,
      inFlight,
      dropped: { ...dropped },
      repeated,
    };
  }

  progress(): SendProgress {
    this.#removeFinishedItems();
    const spans: [number, number][] = [];
    for (const { sequence } of this.#items) {
      const last = spans.at(-1);
      if (last?.[1] === sequence) last[1] += 1;
      else spans.push([sequence, sequence + 1]);
    }
    const open = [...spans, ...this.#unreadRanges.toReversed().map(([first, next]): Span => [first, next])];
    return {
      ...this.#counts,
      dropped: { ...this.#counts.dropped },
      open,
      position: this.#position,
      sent: this.#sentEnd,
      cut: this.#initialProgress.cut,
    };
  }

  get #inFlight(): readonly Item[] {
    return [...this.#batchesInFlight].flat().filter(({ stage }) => stage === 'sent');
  }

  get #isFull(): boolean {
    return this.#size >= itemsMax || this.#bytes >= bytesMax;
  }

  get #readyCount(): number {
    return this.#ready.length - this.#readyStart;
  }

  get #batchAtMs(): number {
    if (this.#readyCount === 0) return Infinity;
    const { batchMessages, batchBytes, batchWaitMs } = this.#rules;
    const isFull = this.#readyCount >= batchMessages || this.#readyBytes >= batchBytes;
    return isFull ? this.#rateAllowsAtMs : Math.max(this.#rateAllowsAtMs, this.#readySinceMs + batchWaitMs);
  }

  /**
   * Takes a witness as a batch of its own, out of queue order. Otherwise a good message would wait for the retries of
   * all bad messages before it.
   */
  #takeWitness(): readonly Item[] | undefined {
    if (this.#suspect === undefined) return undefined;
    const keysInFlight = new Set([...this.#batchesInFlight].flat().map(({ key }) => key));
    const isBusy = (key: string): boolean => this.#blockedKeys.has(key) || keysInFlight.has(key);
    const witness = chooseWitness(this.#ready.slice(this.#readyStart), this.#suspect.route, isBusy);
    this.#suspect = undefined;
    this.#witness = witness;
    if (witness === undefined) return undefined;
    this.#ready.splice(this.#ready.indexOf(witness, this.#readyStart), 1);
    this.#readyBytes -= witness.bytes;
    return [witness];
  }

  #takeBatch(): readonly Item[] {
    const { batchMessages, batchBytes } = this.#rules;
    const batch: Item[] = [];
    for (let bytes = 0, sizeMax = batchMessages; batch.length < sizeMax; this.#readyStart += 1) {
      const item = this.#ready[this.#readyStart];
      if (item === undefined || (batch.length > 0 && bytes + item.bytes > batchBytes)) break;
      // A message whose key is blocked joins that key's held messages instead of the batch.
      const held = this.#blockedKeys.size === 0 ? undefined : this.#blockedKeys.get(item.key);
      if (held === undefined) sizeMax = Math.min(sizeMax, item.batchMax ?? sizeMax);
      if (batch.length >= sizeMax) break;
      this.#readyBytes -= item.bytes;
      (held?.items ?? batch).push(item);
      if (held === undefined) bytes += item.bytes;
    }
    if (this.#readyStart >= this.#readyCount) {
      this.#ready = this.#ready.slice(this.#readyStart);
      this.#readyStart = 0;
    }
    return batch;
  }

  /**
   * Holds a failed message for a retry, or returns false if it must be dead-lettered. Only the first message of a key
   * uses up attempts, because the others may have failed as a consequence.
   */
  #holdForRetry(nowMs: number, item: Item, { kind, reason, needsWitness = false }: BridgeFailure): boolean {
    const mayDrop = !needsWitness || this.#blame.recordFailureAndCheckWitness(item, reason);
    const isRefused = kind !== 'retry';
    if (isRefused && mayDrop) return false;
    const held = this.#blockedKeys.get(item.key);
    held?.items.push(item);
    if (held !== undefined) return true;
    // No jitter, so that the keys of a failed batch are retried as one batch.
    const untilMs = nowMs + retryDelayMs(this.#rules, item.attempts + (isRefused ? refusedBackoffSteps : 0));
    if (!mayDrop && item.attempts > 0) item.excused = (item.excused ?? 0) + 1;
    item.attempts += 1;
    if (mayDrop && item.attempts - (item.excused ?? 0) >= this.#rules.attempts) return false;
    this.#holdUntil(untilMs, item, isRefused);
    return true;
  }

  #holdForOutage(nowMs: number, item: Item, reason: string): void {
    const held = this.#blockedKeys.get(item.key);
    held?.items.push(item);
    if (held !== undefined) return;
    this.#holdUntil(Infinity, item, false);
    this.#nextReleaseMs = Math.min(this.#nextReleaseMs, this.#outages.add(nowMs, item, reason));
  }

  /** Makes the next `take` release the keys of these messages, if they are waiting for an outage to end. */
  #endWaiting(items: Iterable<Item>): void {
    for (const { key } of items) {
      const held = this.#blockedKeys.get(key);
      if (held?.untilMs === Infinity) held.untilMs = -Infinity;
    }
    this.#nextReleaseMs = -Infinity;
  }

  #holdUntil(untilMs: number, item: Item, isSuspect: boolean): void {
    this.#blockedKeys.set(item.key, { untilMs, items: [item], isSuspect });
    this.#nextReleaseMs = Math.min(this.#nextReleaseMs, untilMs);
  }

  /**
   * Bisects the messages of an `unclear` failure without reordering a key. When only one is left, `Blame` decides what
   * happens to it.
   */
  #bisect(nowMs: number, unclear: readonly (readonly [Item, string])[]): readonly DroppedMessage<Item>[] {
    const [first] = unclear;
    if (first === undefined) return [];
    const items = unclear.map(([item]) => item);
    for (const item of items) item.batchMax = Math.ceil(items.length / 2);
    const [item, text] = first;
    if (items.length > 1 || this.#blockedKeys.has(item.key)) {
      this.#requeue(items);
      return [];
    }
    const hasOthers = this.#ready.some(
      ({ key }, at) => at >= this.#readyStart && key !== item.key && !this.#blockedKeys.has(key),
    );
    const verdict = this.#blame.failed(nowMs, item, text, hasOthers);
    if (item !== this.#witness) this.#suspect = item;
    this.#witness = undefined;
    if (verdict === 'message') return [{ item, reason: 'refused', text }];
    if (verdict === 'server') this.#failoverError = text;
    // `likely` means that other messages are delivered, so this one is probably bad and needs no long backoff.
    const pauseMs =
      verdict === 'likely' ? suspectRetryMs : retryDelayMs(this.#rules, (item.suspicion?.failures ?? 1) - 1);
    this.#holdUntil(nowMs + pauseMs, item, true);
    return [];
  }

  #retrySuspectsSoon(nowMs: number, { route }: Item): void {
    for (const held of this.#blockedKeys.values()) {
      if (!held.isSuspect || held.items[0]?.route !== route) continue;
      held.untilMs = Math.min(held.untilMs, nowMs + suspectRetryMs);
      this.#nextReleaseMs = Math.min(this.#nextReleaseMs, held.untilMs);
    }
  }

  #releaseDueKeys(nowMs: number): void {
    const released: Item[][] = [];
    this.#endWaiting(this.#outages.takeProbes(nowMs));
    this.#nextReleaseMs = this.#outages.nextMs;
    for (const [key, { untilMs, items }] of this.#blockedKeys) {
      if (untilMs > nowMs) this.#nextReleaseMs = Math.min(this.#nextReleaseMs, untilMs);
      else {
        released.push(items);
        this.#blockedKeys.delete(key);
      }
    }
    this.#requeue(released.flat());
  }

  #requeue(items: readonly Item[]): void {
    for (const { bytes } of items) this.#readyBytes += bytes;
    this.#ready = [...items, ...this.#ready.slice(this.#readyStart)].toSorted(
      (left, right) => left.sequence - right.sequence,
    );
    this.#readyStart = 0;
    this.#readySinceMs = -Infinity;
  }

  /** Advances the read position to `next`. Returns the number of unfinished records that it passed over. */
  #advance(next: number): number {
    let count = Math.max(0, next - this.#position);
    this.#position += count;
    for (let span = this.#unreadRanges.at(-1); span !== undefined && span[0] < next; span = this.#unreadRanges.at(-1)) {
      count += Math.min(span[1], next) - span[0];
      span[0] = next;
      if (next >= span[1]) this.#unreadRanges.pop();
    }
    return count;
  }

  #finish(item: Item): void {
    item.stage = 'finished';
    const waiting = this.#outages.finish(item);
    if (waiting !== undefined) this.#endWaiting(waiting);
    this.#size -= 1;
    this.#bytes -= item.bytes + (item.keptBytes ?? 0);
  }

  #removeFinishedItems(): void {
    this.#items = this.#items.filter(({ stage }) => stage !== 'finished');
  }
}

/**
 * Chooses the message that best tests the server after a message of `route` has failed alone. Bad messages often come
 * in a run, so it picks the key with the newest message. It returns the first message of that key, to preserve the
 * key's order. `waiting` is in queue order.
 */
function chooseWitness<Item extends BlameItem>(
  waiting: readonly Item[],
  route: number | undefined,
  isBusy: (key: string) => boolean,
): Item | undefined {
  const firstByKey = new Map<string, Item>();
  let witness: Item | undefined;
  for (const item of waiting) {
    const first = firstByKey.get(item.key) ?? item;
    firstByKey.set(item.key, first);
    if (first.route === route && first.suspicion === undefined && !isBusy(item.key)) witness = first;
  }
  return witness;
}
