import { must } from '../../base/assert.ts';
import { ClusterError } from '../../base/errors.ts';
import { Alarm } from '../../base/time/alarm.ts';
import { retryWhile } from '../../base/time/retry.ts';
import type { Sliced } from '../../base/time/slices.ts';
import { sleep } from '../../base/time/waiting.ts';
import { readRouteMark, routeHeader, routeMarkToString } from './machine/marks.ts';
import type { Progress } from './machine/progress.ts';
import { type DroppedMessage, SendWindow } from './machine/send-window.ts';
import type { BridgeFailure, BridgeMessage } from './api/bridge.ts';
import type { BridgeDropReason } from './api/bridge-results.ts';
import type { StreamEvent } from '../../state/streams/api.ts';
import type { RunningBridgeDeps, QueueLeader, Receipt } from './bridge-parts.ts';
import type { DeadLetters } from './dead-letters.ts';
import type { BridgeFile } from './file/read-bridge.ts';
import { toHeapBytes } from '../../base/heap-bytes.ts';
import { estimateRetainedBytes, Forwards, type Outgoing, mappingQueueOf } from './forwards.ts';
import type { ServerLinks } from './server-links.ts';

export interface SenderDeps extends RunningBridgeDeps {
  /** The queue, on the node that leads its stream. */
  readonly leader: QueueLeader;
  readonly deadLetters: DeadLetters;
  /** `undefined` while this node may not send. */
  readonly findLinks: () => ServerLinks | undefined;
  readonly onProgress: () => void;
}

const retryDelayMs = 2000;

/**
 * Sends the records of one queue of a bridge to the external server. It is the driver of a `SendWindow`, the state
 * machine that holds the records that have been read and are not finished yet. It reads records from the queue while
 * the window has capacity, maps them to messages, and passes the window's batches to the open link. `PartRunner` owns
 * it, and saves the progress after `onProgress`.
 *
 * The window decides about batching, order and retries. The sender does the I/O: it reports each response to the
 * window, stores the messages that are given up as dead letters, and sends receipts to the nodes on which a publisher
 * waits for delivery (`ack: delivered`).
 *
 * At most one read is in progress, and records enter the window in sequence order. A message that has failed for good
 * stays unfinished in the window until its dead letter is stored.
 */
export class Sender {
  readonly window: SendWindow<Outgoing>;
  readonly #file: BridgeFile;
  readonly #deps: SenderDeps;
  /** The bridge's forwarding rules, which map a record to a message for the server. */
  readonly #forwards: Forwards;
  /** The id of this bridge in the headers of its messages, by which it recognises them if they come back. */
  readonly #origin: string;
  readonly #alarm: Alarm;
  #reader: ReturnType<QueueLeader['read']> | undefined;
  /** The dead letters that are being stored. */
  readonly #pendingDeadLetters = new Set<Promise<void>>();
  #isReading = false;
  #isStopped = false;

  constructor(file: BridgeFile, deps: SenderDeps, progress: Progress) {
    this.#file = file;
    this.#deps = deps;
    this.#origin = progress.origin;
    this.#forwards = new Forwards(file.forwards, progress.past);
    this.window = new SendWindow(file.sending, progress);
    this.#alarm = new Alarm(deps.clock, () => this.run());
  }

  /** Sends the batches that are due, and reads more records if the window has capacity. */
  run(): void {
    const { window } = this;
    const { clock, findLinks, onProgress } = this.#deps;
    const links = findLinks();
    if (links === undefined || links.batchesMax === 0) return;
    while (window.batchesInFlight < links.batchesMax) {
      const batch = window.take(clock.now());
      if (batch === undefined) {
        this.#alarm.set(window.nextMs);
        break;
      }
      onProgress();
      links.send(
        batch.map(({ message }) => must(message, 'the message of a batch')),
        (failures) => this.#handleResponse(batch, failures),
      );
    }
    if (window.hasCapacity && !this.#isReading) void this.#read();
  }

  /** Skips the records before `next`, which the queue no longer has, and counts them as dropped. */
  skip(next: number, reason: 'queue-limit' | 'damaged'): void {
    const { log, name: bridge, onProgress } = this.#deps;
    const count = this.window.skip(next, reason);
    if (count === 0) return;
    log.warn('the queue of a bridge has lost messages before they were sent', { bridge, count, reason });
    onProgress();
  }

  /**
   * Moves the oldest failed message to the dead letters, ignoring the keys in `excludedKeys`. Resolves with false if
   * there is none.
   */
  async deadLetterOldest(excludedKeys: ReadonlySet<string>): Promise<boolean> {
    const item = this.window.takeOldestFailed(excludedKeys);
    if (item !== undefined) await this.#deadLetter({ item, reason: 'attempts', text: 'skipped on request' });
    return item?.stage === 'finished';
  }

  /** Creates a dead letter for a message that the connector has already confirmed. */
  async deadLetterConfirmed(
    message: Pick<StreamEvent, 'topic' | 'value'>,
    reason: BridgeDropReason,
    text: string,
  ): Promise<void> {
    const { deadLetters: dead, self: source } = this.#deps;
    // The route header lets a replay find the message's forwarding rule again. No node waits for a receipt.
    const among = this.#forwards.match(message.topic, true)[0]?.routeFingerprints;
    const headers = {
      [routeHeader]: routeMarkToString({ kind: 'sent', index: 0, waitingNode: '', routeFingerprints: among }),
    };
    await dead.add({ ...message, source, headers }, `${reason}: ${this.#file.secrets.describe(text)}`);
    this.countDropped(reason, 1);
  }

  /** Counts messages that were dropped after the connector had confirmed them. */
  countDropped(reason: BridgeDropReason, count: number): void {
    this.window.countDropped(reason, count);
    this.#deps.onProgress();
  }

  /** Resolves when the dead letters that are being stored have finished their messages. */
  async awaitDeadLetters(): Promise<void> {
    await Promise.all(this.#pendingDeadLetters);
  }

  stop(): void {
    this.#isStopped = true;
    this.#alarm.stop();
    this.#reader?.close();
  }

  async #read(): Promise<void> {
    const { leader, clock, log, name: bridge } = this.#deps;
    this.#isReading = true;
    try {
      // `window.expectedSequence` is the sequence of the next record that the window expects.
      const chunk = await (this.#reader ??= leader.read(this.window.expectedSequence)).next();
      if (chunk === undefined || this.#isStopped) return;
      const nowMs = clock.now();
      for (const entry of chunk) {
        if (!('sequence' in entry)) {
          // The entry is a gap: records that were removed from the queue, or are corrupt.
          this.skip(Math.max(entry.to, entry.from + 1), entry.reason === 'removed' ? 'queue-limit' : 'damaged');
        } else if (entry.sequence >= this.window.expectedSequence) {
          const mapping = this.#mapAndAdd(nowMs, entry);
          if (mapping !== undefined && !(await mapping)) return;
        }
      }
    } catch (error) {
      if (this.#isStopped) return;
      log.error('a bridge cannot read its queue, and retries', { bridge, error });
      this.#reader?.close();
      this.#reader = undefined;
      await sleep(clock, retryDelayMs);
    }
    this.#isReading = false;
    this.run();
  }

  /**
   * Maps a record and adds it to the window. For a large value, returns a promise, which resolves with false if the
   * sender has stopped in the meantime.
   */
  #mapAndAdd(nowMs: number, record: StreamEvent): Promise<boolean> | undefined {
    try {
      const message = this.#forwards.toMessage(record, this.#origin);
      if (!('payload' in message)) return this.#mapAndAddLarge(record, message);
      this.#add(nowMs, record, message);
    } catch (error) {
      this.#addUnmappable(nowMs, record, error);
    }
    return undefined;
  }

  async #mapAndAddLarge(record: StreamEvent, mapping: Sliced<BridgeMessage>): Promise<boolean> {
    const { clock } = this.#deps;
    // The queue may reach its limit and drop the record in the meantime.
    const isNeeded = (): boolean => !this.#isStopped && record.sequence >= this.window.expectedSequence;
    try {
      const message = await mappingQueueOf(clock).run(mapping);
      if (isNeeded()) this.#add(clock.now(), record, message);
    } catch (error) {
      if (isNeeded()) this.#addUnmappable(clock.now(), record, error);
    }
    // Sending copies the payload, so it gets its own time slice.
    await mappingQueueOf(clock).awaitTurn();
    return !this.#isStopped;
  }

  #add(nowMs: number, record: StreamEvent, message: BridgeMessage): void {
    const item: Outgoing = {
      sequence: record.sequence,
      key: message.key,
      route: message.route,
      bytes: message.payload.length,
      keptBytes: estimateRetainedBytes(record, message),
      attempts: 0,
      stage: 'new',
      record,
      message,
    };
    this.window.add(nowMs, item, true);
  }

  /**
   * Adds a record whose mapping has failed. It is never sent, and occupies the window until its dead letter is stored.
   */
  #addUnmappable(nowMs: number, record: StreamEvent, error: unknown): void {
    const item: Outgoing = {
      sequence: record.sequence,
      key: '',
      bytes: 4096 + toHeapBytes(record.value),
      attempts: 0,
      stage: 'new',
      record,
      message: undefined,
    };
    this.window.add(nowMs, item, false);
    void this.#deadLetter({ item, reason: 'mapping', text: this.#file.secrets.describe(error) });
  }

  /**
   * Applies the server's response to a batch. Throws if the server is to blame for the failures, which closes the link.
   */
  #handleResponse(batch: readonly Outgoing[], failures: readonly BridgeFailure[]): void {
    const { clock, log, name: bridge, onProgress } = this.#deps;
    const retry = failures.find(({ kind }) => kind === 'retry');
    if (retry !== undefined) {
      log.warn('a server cannot take a message of a bridge now', {
        bridge,
        reason: this.#file.secrets.describe(retry.reason),
      });
    }
    // Only messages that are still in the stage `sent` need a receipt. One that an operator has skipped already got it.
    const awaited = this.#file.ack === 'delivered' ? batch.filter(({ stage }) => stage === 'sent') : [];
    for (const dropped of this.window.settle(clock.now(), batch, failures)) void this.#deadLetter(dropped);
    if (awaited.length > 0) this.#sendReceipts(awaited.filter(({ stage }) => stage === 'finished'));
    onProgress();
    const serverError = this.window.takeFailoverError();
    if (serverError !== undefined) throw new ClusterError('unavailable', serverError);
    this.run();
  }

  #deadLetter(dropped: DroppedMessage<Outgoing>): Promise<void> {
    const stored = this.#storeDeadLetter(dropped).finally(() => this.#pendingDeadLetters.delete(stored));
    this.#pendingDeadLetters.add(stored);
    return stored;
  }

  async #storeDeadLetter({ item, reason, text }: DroppedMessage<Outgoing>): Promise<void> {
    const { deadLetters: dead, clock, log, name: bridge, onProgress } = this.#deps;
    const failure = `${reason}: ${this.#file.secrets.describe(text)}`;
    const isNeeded = (): boolean => !this.#isStopped && item.stage !== 'finished';
    const onRetry = (error: unknown): void =>
      log.error('a bridge cannot store a dead letter, and retries', { bridge, error });
    await retryWhile(clock, { budget: 'dead letters', pause: retryDelayMs, isWanted: isNeeded, onRetry }, async () => {
      await dead.add({ ...item.record, headers: this.#forwards.completeHeaders(item.record) }, failure);
      this.window.drop(item, reason);
      this.#sendReceipts([item], failure);
    });
    onProgress();
    this.run();
  }

  /**
   * Reports the delivery, or the `failure`, of each message to the node on which its publisher waits, if there is one.
   */
  #sendReceipts(items: readonly Outgoing[], failure?: string): void {
    const { sendReceipts, logger, name: bridge } = this.#deps;
    const byNode = new Map<string, Receipt[]>();
    for (const { record } of items) {
      const { waitingNode: waiter } = readRouteMark(record.headers);
      if (waiter === '' || record.id === undefined) continue;
      const receipts = byNode.get(waiter) ?? [];
      byNode.set(waiter, receipts);
      receipts.push(failure === undefined ? [record.id] : [record.id, failure]);
    }
    for (const [node, receipts] of byNode) {
      // A lost receipt is not retried, because the waiting node has a deadline.
      sendReceipts(node, bridge, receipts).catch((error: unknown) =>
        logger.debug('a node did not get the receipts of a bridge', { bridge, node, error }),
      );
    }
  }
}
