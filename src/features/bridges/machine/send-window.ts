import { type Retry, retryDelayMs } from '../../../base/time/backoff.js';
import type { BridgeCounters, BridgeDropReason, BridgeFailure } from '../api/bridge-results.js';
import { type Accused, Blame } from './blame.js';
import { Outages } from './outages.js';
import { countSpans, type SendProgress, type Span } from './progress.js';

/** Limits of batches, rate and attempts. */
export interface SendRules extends Retry {
  readonly batchMessages: number;
  readonly batchBytes: number;
  readonly batchWaitMs: number;
  /** Messages a second; may be infinite. */
  readonly rate: number;
  /** The end answers `wait` in its ordinary work, so that is no trouble until it holds up the other keys. */
  readonly isWaitingNormal?: boolean;
}

/** A message in the window. Only the window changes its fields. */
export interface WindowItem extends Accused {
  readonly bytes: number;
  /** Memory that it holds beside what is sent, such as its value before the mapping. */
  readonly keptBytes?: number;
  attempts: number;
  /** Those attempts after its first one that have failed without a witness. They do not bring it nearer to the dead letters. */
  excused?: number;
  /** The largest batch that it may be in, after an unclear failure. */
  batchMax?: number;
  /** It was sent more than once. */
  isRepeated?: boolean;
  /** `skipped` lasts from `takeStuck` to `drop`. */
  stage: 'new' | 'sent' | 'skipped' | 'finished';
}

/** A message for the dead letters. It counts as waiting until `drop`. */
export interface GivenUp<Item> {
  readonly item: Item;
  readonly reason: BridgeDropReason;
  readonly text: string;
}

/** What is kept in memory. Above this, all keys wait behind those that are being retried. */
const itemsMax = 100_000;
const bytesMax = 64 * 1024 * 1024;
/** The pause of a message that fails while others pass. */
const strikeMs = 250;
/** A refused message that waits for a witness begins with a long pause: its attempts may cost the connection, and a witness ends the pause. */
const refusedDoublings = 4;

/** The part of a queue that is in memory. It makes batches, keeps the order of each key, and counts what becomes of each record. */
export class SendWindow<Item extends WindowItem> {
  readonly #rules: SendRules;
  readonly #counts: { delivered: number; repeated: number; readonly dropped: Record<BridgeDropReason, number> };
  readonly #stored: SendProgress;
  /** What the last sender has left open and this one has not read yet, the newest first. */
  readonly #unread: [first: number, next: number][];
  readonly #flying = new Set<readonly Item[]>();
  readonly #held = new Map<string, { untilMs: number; readonly items: Item[]; readonly isSuspect: boolean }>();
  /** Has the first message of each key that is held without an end. */
  readonly #outages = new Outages<Item>();
  readonly #blame = new Blame();
  #serverFault: string | undefined;
  /** It has failed alone, so the next batch is a witness. */
  #accused: Item | undefined;
  /** If the last witness fails, the oldest messages have their turn. */
  #witness: Item | undefined;
  /** By sequence. Finished items are removed from time to time. */
  #items: Item[] = [];
  #ready: Item[] = [];
  #readyAt = 0;
  #readyBytes = 0;
  #readySinceMs = 0;
  #heldUntilMs = Infinity;
  #rateAtMs = -Infinity;
  #size = 0;
  #bytes = 0;
  #position: number;
  #sent: number;

  constructor(rules: SendRules, stored: SendProgress) {
    this.#rules = { ...rules, batchMessages: Math.min(rules.batchMessages, Math.ceil(rules.rate / 10)) };
    this.#stored = stored;
    this.#counts = { delivered: stored.delivered, repeated: stored.repeated, dropped: { ...stored.dropped } };
    this.#unread = stored.open.toReversed().map(([first, next]) => [first, next]);
    this.#position = stored.position;
    this.#sent = stored.sent;
  }

  /** The next record for `add`. Those before it are finished or in the window. */
  get wanted(): number {
    return this.#unread.at(-1)?.[0] ?? this.#position;
  }

  get hasCapacity(): boolean {
    return !this.#isFull && this.#readyCount < Math.max(1000, 2 * this.#rules.batchMessages);
  }

  get batchesInFlight(): number {
    return this.#flying.size;
  }

  /** What the server has said, while the messages of a forward fail and none passes, or while keys wait for it. */
  get trouble(): string | undefined {
    const isWaitingTrouble = this.#rules.isWaitingNormal !== true || this.#isFull;
    return this.#blame.trouble ?? (isWaitingTrouble ? this.#outages.trouble : undefined);
  }

  /** The keys for which the end has answered `wait`. A message without a key may be about anything, so the empty key is left out. */
  get waitingKeys(): ReadonlySet<string> {
    return new Set(Array.from(this.#outages.items, ({ key }) => key).filter((key) => key !== ''));
  }

  /** The first sequence that is not finished, apart from the messages of these keys. */
  findOldest(leftOut: ReadonlySet<string>): number {
    return this.#items.find(({ stage, key }) => stage !== 'finished' && !leftOut.has(key))?.sequence ?? this.wanted;
  }

  /** When `take` may have a batch. */
  get nextMs(): number {
    return Math.min(this.#heldUntilMs, this.#batchAtMs);
  }

  /** Takes the record `wanted`. If it cannot be sent, `drop` must follow. */
  add(nowMs: number, item: Item, canBeSent: boolean): void {
    this.#advance(item.sequence + 1);
    if (item.sequence < this.#stored.sent) item.stage = 'sent';
    if (this.#items.length > 2 * this.#size + 1000) this.#forgetFinished();
    this.#items.push(item);
    this.#size += 1;
    this.#bytes += item.bytes + (item.keptBytes ?? 0);
    if (!canBeSent) return;
    if (this.#readyCount === 0) this.#readySinceMs = nowMs;
    this.#ready.push(item);
    this.#readyBytes += item.bytes;
  }

  /** The queue has lost its records before `next`. Returns how many of them were waiting. */
  skip(next: number, reason: BridgeDropReason): number {
    const count = this.#advance(next);
    this.#counts.dropped[reason] += count;
    return count;
  }

  /** The next batch, if one is due. It is in flight until `settle` or `recall`. */
  take(nowMs: number): readonly Item[] | undefined {
    if (nowMs >= this.#heldUntilMs) this.#release(nowMs);
    if (nowMs < this.#batchAtMs) return undefined;
    const batch = this.#cutWitness() ?? this.#cutBatch();
    if (batch.length === 0) return undefined;
    for (const item of batch) {
      if (item.stage === 'sent') {
        item.isRepeated = true;
        this.#counts.repeated += 1;
      }
      item.stage = 'sent';
      this.#sent = Math.max(this.#sent, item.sequence + 1);
    }
    // A late timer may catch up a little.
    this.#rateAtMs = Math.max(this.#rateAtMs, nowMs - 10) + (batch.length * 1000) / this.#rules.rate;
    this.#flying.add(batch);
    return batch;
  }

  /** The server has answered. The answer for a recalled batch or a skipped message changes nothing. */
  settle(nowMs: number, batch: readonly Item[], failures: readonly BridgeFailure[]): readonly GivenUp<Item>[] {
    if (!this.#flying.delete(batch)) return [];
    const failed = new Map(failures.map((failure) => [batch[failure.index], failure]));
    const givenUp: GivenUp<Item>[] = [];
    const unclear: (readonly [Item, string])[] = [];
    for (const item of batch) {
      if (item.stage !== 'sent') continue;
      const failure = failed.size === 0 ? undefined : failed.get(item);
      if (failure === undefined) {
        this.#finish(item);
        this.#counts.delivered += 1;
        if (this.#blame.passed(nowMs, item)) this.#hurrySuspects(nowMs, item);
      } else if (failure.kind === 'unclear') unclear.push([item, failure.reason]);
      else if (failure.kind === 'wait') this.#wait(nowMs, item, failure.reason);
      else if (!this.#hold(nowMs, item, failure)) {
        givenUp.push({ item, reason: failure.kind === 'retry' ? 'attempts' : failure.kind, text: failure.reason });
      }
    }
    return [...givenUp, ...this.#narrow(nowMs, unclear)];
  }

  /** An end has sent messages of a batch again. */
  countRepeated(count: number): void {
    this.#counts.repeated += count;
  }

  /** An end has given up messages after it had confirmed them. */
  countGivenUp(reason: BridgeDropReason, count: number): void {
    const moved = Math.min(count, this.#counts.delivered);
    this.#counts.delivered -= moved;
    this.#counts.dropped[reason] += moved;
  }

  /** The words of the server, once, when `settle` has found that all messages fail. */
  takeServerFault(): string | undefined {
    const fault = this.#serverFault;
    this.#serverFault = undefined;
    return fault;
  }

  /** Takes out the oldest message that has failed, also during its next attempt, apart from those of these keys. `drop` must follow. */
  takeStuck(leftOut?: ReadonlySet<string>): Item | undefined {
    const held = [...this.#held.values()].flatMap(({ items }) => items);
    const repeating = this.#inFlight.filter(({ isRepeated }) => isRepeated === true);
    const [oldest] = [...repeating, ...held, ...this.#ready.slice(this.#readyAt)]
      .filter(({ stage, key }) => stage === 'sent' && leftOut?.has(key) !== true)
      .toSorted((left, right) => left.sequence - right.sequence);
    if (oldest === undefined) return undefined;
    oldest.stage = 'skipped';
    this.#blame.forget(oldest);
    if (repeating.includes(oldest)) return oldest;
    this.#putBack(this.#held.get(oldest.key)?.items ?? []);
    this.#held.delete(oldest.key);
    this.#ready.splice(this.#ready.indexOf(oldest), 1);
    this.#readyBytes -= oldest.bytes;
    return oldest;
  }

  /** The connection is lost: what was in flight waits again. */
  recall(): void {
    if (this.#flying.size > 0) this.#putBack(this.#inFlight);
    this.#flying.clear();
  }

  /** The dead letters have the message. */
  drop(item: Item, reason: BridgeDropReason): void {
    this.#finish(item);
    this.#counts.dropped[reason] += 1;
  }

  /** `end` is the sequence after the last record of the queue. */
  counters(end: number): BridgeCounters {
    const next = Math.max(end, this.#position);
    const inFlight = this.#inFlight.length;
    const waiting = next - this.#position + countSpans(this.#unread) + this.#size - inFlight;
    const { delivered, dropped, repeated } = this.#counts;
    return { taken: next - 1 + this.#stored.cut, delivered, waiting, inFlight, dropped: { ...dropped }, repeated };
  }

  progress(): SendProgress {
    this.#forgetFinished();
    const spans: [number, number][] = [];
    for (const { sequence } of this.#items) {
      const last = spans.at(-1);
      if (last?.[1] === sequence) last[1] += 1;
      else spans.push([sequence, sequence + 1]);
    }
    const open = [...spans, ...this.#unread.toReversed().map(([first, next]): Span => [first, next])];
    return {
      ...this.#counts,
      dropped: { ...this.#counts.dropped },
      open,
      position: this.#position,
      sent: this.#sent,
      cut: this.#stored.cut,
    };
  }

  get #inFlight(): readonly Item[] {
    return [...this.#flying].flat().filter(({ stage }) => stage === 'sent');
  }

  get #isFull(): boolean {
    return this.#size >= itemsMax || this.#bytes >= bytesMax;
  }

  get #readyCount(): number {
    return this.#ready.length - this.#readyAt;
  }

  get #batchAtMs(): number {
    if (this.#readyCount === 0) return Infinity;
    const { batchMessages, batchBytes, batchWaitMs } = this.#rules;
    const isFull = this.#readyCount >= batchMessages || this.#readyBytes >= batchBytes;
    return isFull ? this.#rateAtMs : Math.max(this.#rateAtMs, this.#readySinceMs + batchWaitMs);
  }

  /** In the order of the queue, a good message would wait for the trials of all bad ones before it. */
  #cutWitness(): readonly Item[] | undefined {
    if (this.#accused === undefined) return undefined;
    const flying = new Set([...this.#flying].flat().map(({ key }) => key));
    const isBusy = (key: string): boolean => this.#held.has(key) || flying.has(key);
    const witness = chooseWitness(this.#ready.slice(this.#readyAt), this.#accused.route, isBusy);
    this.#accused = undefined;
    this.#witness = witness;
    if (witness === undefined) return undefined;
    this.#ready.splice(this.#ready.indexOf(witness, this.#readyAt), 1);
    this.#readyBytes -= witness.bytes;
    return [witness];
  }

  #cutBatch(): readonly Item[] {
    const { batchMessages, batchBytes } = this.#rules;
    const batch: Item[] = [];
    for (let bytes = 0, most = batchMessages; batch.length < most; this.#readyAt += 1) {
      const item = this.#ready[this.#readyAt];
      if (item === undefined || (batch.length > 0 && bytes + item.bytes > batchBytes)) break;
      const held = this.#held.size === 0 ? undefined : this.#held.get(item.key);
      if (held === undefined) most = Math.min(most, item.batchMax ?? most);
      if (batch.length >= most) break;
      this.#readyBytes -= item.bytes;
      (held?.items ?? batch).push(item);
      if (held === undefined) bytes += item.bytes;
    }
    if (this.#readyAt >= this.#readyCount) {
      this.#ready = this.#ready.slice(this.#readyAt);
      this.#readyAt = 0;
    }
    return batch;
  }

  /** Returns false if it is given up. Only the first message of a key uses up attempts: the others may have failed because of it. */
  #hold(nowMs: number, item: Item, { kind, reason, needsWitness = false }: BridgeFailure): boolean {
    const mayGiveUp = !needsWitness || this.#blame.findWitness(item, reason);
    const isRefused = kind !== 'retry';
    if (isRefused && mayGiveUp) return false;
    const held = this.#held.get(item.key);
    held?.items.push(item);
    if (held !== undefined) return true;
    // Without jitter, the keys of a failed batch come back as one batch.
    const untilMs = nowMs + retryDelayMs(this.#rules, item.attempts + (isRefused ? refusedDoublings : 0));
    if (!mayGiveUp && item.attempts > 0) item.excused = (item.excused ?? 0) + 1;
    item.attempts += 1;
    if (mayGiveUp && item.attempts - (item.excused ?? 0) >= this.#rules.attempts) return false;
    this.#holdUntil(untilMs, item, isRefused);
    return true;
  }

  #wait(nowMs: number, item: Item, reason: string): void {
    const held = this.#held.get(item.key);
    held?.items.push(item);
    if (held !== undefined) return;
    this.#holdUntil(Infinity, item, false);
    this.#heldUntilMs = Math.min(this.#heldUntilMs, this.#outages.add(nowMs, item, reason));
  }

  /** The next `take` releases these keys, if they wait for a part of the server. */
  #endWaiting(items: Iterable<Item>): void {
    for (const { key } of items) {
      const held = this.#held.get(key);
      if (held?.untilMs === Infinity) held.untilMs = -Infinity;
    }
    this.#heldUntilMs = -Infinity;
  }

  #holdUntil(untilMs: number, item: Item, isSuspect: boolean): void {
    this.#held.set(item.key, { untilMs, items: [item], isSuspect });
    this.#heldUntilMs = Math.min(this.#heldUntilMs, untilMs);
  }

  /** Messages that have failed together go again in halves. No message overtakes another one of its key for this. */
  #narrow(nowMs: number, unclear: readonly (readonly [Item, string])[]): readonly GivenUp<Item>[] {
    const [first] = unclear;
    if (first === undefined) return [];
    const items = unclear.map(([item]) => item);
    for (const item of items) item.batchMax = Math.ceil(items.length / 2);
    const [item, text] = first;
    if (items.length > 1 || this.#held.has(item.key)) {
      this.#putBack(items);
      return [];
    }
    const hasOthers = this.#ready.some(
      ({ key }, at) => at >= this.#readyAt && key !== item.key && !this.#held.has(key),
    );
    const verdict = this.#blame.failed(nowMs, item, text, hasOthers);
    if (item !== this.#witness) this.#accused = item;
    this.#witness = undefined;
    if (verdict === 'message') return [{ item, reason: 'refused', text }];
    if (verdict === 'server') this.#serverFault = text;
    const pauseMs = verdict === 'likely' ? strikeMs : retryDelayMs(this.#rules, (item.suspicion?.failures ?? 1) - 1);
    this.#holdUntil(nowMs + pauseMs, item, true);
    return [];
  }

  #hurrySuspects(nowMs: number, { route }: Item): void {
    for (const held of this.#held.values()) {
      if (!held.isSuspect || held.items[0]?.route !== route) continue;
      held.untilMs = Math.min(held.untilMs, nowMs + strikeMs);
      this.#heldUntilMs = Math.min(this.#heldUntilMs, held.untilMs);
    }
  }

  #release(nowMs: number): void {
    const released: Item[][] = [];
    this.#endWaiting(this.#outages.takeProbes(nowMs));
    this.#heldUntilMs = this.#outages.nextMs;
    for (const [key, { untilMs, items }] of this.#held) {
      if (untilMs > nowMs) this.#heldUntilMs = Math.min(this.#heldUntilMs, untilMs);
      else {
        released.push(items);
        this.#held.delete(key);
      }
    }
    this.#putBack(released.flat());
  }

  #putBack(items: readonly Item[]): void {
    for (const { bytes } of items) this.#readyBytes += bytes;
    this.#ready = [...items, ...this.#ready.slice(this.#readyAt)].toSorted(
      (left, right) => left.sequence - right.sequence,
    );
    this.#readyAt = 0;
    this.#readySinceMs = -Infinity;
  }

  /** Returns the number of unfinished records that were passed. */
  #advance(next: number): number {
    let count = Math.max(0, next - this.#position);
    this.#position += count;
    for (let span = this.#unread.at(-1); span !== undefined && span[0] < next; span = this.#unread.at(-1)) {
      count += Math.min(span[1], next) - span[0];
      span[0] = next;
      if (next >= span[1]) this.#unread.pop();
    }
    return count;
  }

  #finish(item: Item): void {
    item.stage = 'finished';
    const waiting = this.#outages.end(item);
    if (waiting !== undefined) this.#endWaiting(waiting);
    this.#size -= 1;
    this.#bytes -= item.bytes + (item.keptBytes ?? 0);
  }

  #forgetFinished(): void {
    this.#items = this.#items.filter(({ stage }) => stage !== 'finished');
  }
}

/**
 * Chooses the message that can best speak for the server after one of `route` has failed alone. Bad messages often come in a run, so it takes the
 * key that has sent last. It takes the first message of that key, which overtakes none of its own. `waiting` is in the order of the queue.
 */
function chooseWitness<Item extends Accused>(
  waiting: readonly Item[],
  route: number | undefined,
  isBusy: (key: string) => boolean,
): Item | undefined {
  const firsts = new Map<string, Item>();
  let witness: Item | undefined;
  for (const item of waiting) {
    const first = firsts.get(item.key) ?? item;
    firsts.set(item.key, first);
    if (first.route === route && first.suspicion === undefined && !isBusy(item.key)) witness = first;
  }
  return witness;
}
