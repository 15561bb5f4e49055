import { sleep } from '../../../../../base/time/waiting.ts';
import type { BridgeContext } from '../../../api/bridge.ts';
import type { ConnectionPool, Host } from './connection-pool.ts';
import { responseCodes, responseToError, type Frame, readOffset, requestCodes, requireOk } from './frames.ts';
import type { Inbox } from './inbox.ts';
import { readPulledMessages } from './messages.ts';
import { type Queue, queueToString } from './routes.ts';
import { filterOf, type GroupSettings, retryTopicOf, toReceived } from './subscriptions.ts';

export interface ReaderParts {
  readonly context: BridgeContext;
  readonly pool: ConnectionPool;
  readonly settings: GroupSettings;
  readonly inbox: Inbox;
  /** Timeout of a request to which the broker responds immediately. */
  readonly requestTimeoutMs: number;
}

/**
 * Duration of a long poll: how long a broker holds a pull while the queue has nothing new. It checks for expired pulls
 * only every 5 s.
 */
const longPollMs = 10_000;
const longPollCheckMs = 5000;
const pullCountMax = 1000;
const pauseMs = 200;
/** Flags of a pull: it commits an offset, may be held, and has its own filter. */
const pullFlags = 0b111;
const pullResponseCodes = new Set<number>([
  responseCodes.ok,
  responseCodes.nothingNew,
  responseCodes.noMatch,
  responseCodes.offsetMoved,
]);

/**
 * Reads one RocketMQ queue by long polling, and passes its messages to the bridge. `GroupMember` creates a reader for
 * each queue that it has locked for its consumer group. An offset is only committed when all messages before it have
 * been delivered.
 */
export class QueueReader {
  readonly queue: Queue;
  readonly master: Host;
  readonly #parts: ReaderParts;
  /** Offset of the first undelivered message. Undefined until the start offset is known. */
  #offset: number | undefined;
  /** Offset from a reset that the next pull must use. */
  #resetOffset: number | undefined;
  #delivering: Promise<void> | undefined;
  /** True if the group has no offset for this queue yet, so that a moved offset is not a loss. */
  #isNew = false;
  #isStopped = false;

  constructor(parts: ReaderParts, queue: Queue, master: Host) {
    this.#parts = parts;
    this.queue = queue;
    this.master = master;
  }

  get isDelivering(): boolean {
    return this.#delivering !== undefined;
  }

  /** Resolves after `stop`, and rejects at the first failure. */
  async run(): Promise<void> {
    const { pool, context, settings, requestTimeoutMs } = this.#parts;
    let offset = await this.#findStart();
    while (!this.#isStopped) {
      offset = this.#resetOffset ?? offset;
      this.#offset = offset;
      this.#resetOffset = undefined;
      const fields = {
        ...this.#fields,
        queueOffset: offset,
        commitOffset: offset,
        maxMsgNums: pullCountMax,
        sysFlag: pullFlags,
        suspendTimeoutMillis: longPollMs,
        subscription: filterOf(settings, this.queue.topic),
        expressionType: 'TAG',
        subVersion: 0,
      };
      const timeoutMs = longPollMs + longPollCheckMs + Math.max(requestTimeoutMs, context.sendTimeoutMs);
      const response = await pool.call(this.master, { code: requestCodes.pull, fields }, timeoutMs);
      if (!this.#isPullCurrent()) continue;
      this.#delivering = response.code === responseCodes.busy ? undefined : this.#handlePullResponse(response, offset);
      await this.#delivering;
      this.#delivering = undefined;
      // Avoid a busy loop: some brokers do not hold pulls, and none does while it is busy.
      if (this.#offset === offset) await sleep(context.clock, pauseMs);
      offset = this.#offset;
    }
  }

  /** Applies an operator's reset of the group's offset, from the next pull on. */
  reset(offset: number): void {
    this.#resetOffset = offset;
  }

  /** Starts no further delivery. */
  stop(): void {
    this.#isStopped = true;
  }

  /** Stops, waits for the delivery in progress, and stores the offset. */
  async finish(): Promise<void> {
    this.stop();
    // A failure is reported by `run`, and leaves the offset before these messages.
    await Promise.allSettled([this.#delivering ?? Promise.resolve()]);
    const commitOffset = this.#resetOffset ?? this.#offset;
    if (commitOffset !== undefined) requireOk(await this.#request(requestCodes.storeOffset, { commitOffset }));
  }

  /** False if a stop or a reset has made the pull in flight obsolete, so that its response must be ignored. */
  #isPullCurrent(): boolean {
    return !this.#isStopped && this.#resetOffset === undefined;
  }

  get #fields(): Record<string, string | number> {
    const { topic, queueId, brokerName } = this.queue;
    return { consumerGroup: this.#parts.settings.group, topic, queueId, bname: brokerName };
  }

  #request(code: number, extraFields: Record<string, number | boolean> = {}): Promise<Frame> {
    return this.#parts.pool.call(
      this.master,
      { code, fields: { ...this.#fields, ...extraFields } },
      this.#parts.requestTimeoutMs,
    );
  }

  async #findStart(): Promise<number> {
    const { settings } = this.#parts;
    const stored = await this.#request(requestCodes.readOffset, { setZeroIfNotFound: false });
    if (stored.code !== responseCodes.noOffset) return readOffset(requireOk(stored), 'offset');
    if (settings.start === 'latest' && this.queue.topic !== retryTopicOf(settings)) {
      return readOffset(requireOk(await this.#request(requestCodes.lastOffset)), 'offset');
    }
    // The first pull will find the oldest message. Querying its offset would need more permissions than a consumer has.
    this.#isNew = true;
    return 0;
  }

  async #handlePullResponse(response: Frame, offset: number): Promise<void> {
    const { inbox, settings, context } = this.#parts;
    if (!pullResponseCodes.has(response.code)) throw responseToError(response);
    const next = readOffset(response, 'nextBeginOffset');
    if (response.code === responseCodes.ok) {
      await inbox.add(toReceived(settings, this.queue, readPulledMessages(response.body)));
    }
    if (response.code === responseCodes.offsetMoved && next !== offset && !this.#isNew) {
      context.logger.warn(
        'a bridge continues at another offset, because RocketMQ has deleted messages or the group was reset',
        {
          queue: queueToString(this.queue),
          from: offset,
          to: next,
        },
      );
    }
    this.#offset = next;
    this.#isNew = false;
  }
}
