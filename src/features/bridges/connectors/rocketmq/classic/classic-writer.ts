import { CancelSource } from '../../../../../base/cancel.ts';
import { ClusterError, withoutCode } from '../../../../../base/errors.ts';
import { bytesToText } from '../../../../../base/text.ts';
import { retryDelayMs } from '../../../../../base/time/backoff.ts';
import { sleep, waitFor } from '../../../../../base/time/waiting.ts';
import type { BridgeFailure, BridgeMessage } from '../../../api/bridge.ts';
import type { EventFunction } from '../../../file/field-kinds.ts';
import { headersOf, forwardOf } from '../../clients.ts';
import { groupBy, type EncodedMessage, BatchOutcome, type Refusal } from '../../outcome.ts';
import { toMessageId } from '../message-id.ts';
import type { Host } from './connection-pool.ts';
import {
  responseCodes,
  responseToError,
  responseToMessage,
  type Frame,
  isForbidden,
  type Request,
  requestCodes,
} from './frames.ts';
import {
  batchToBytes,
  bodyBytesMax,
  isSystemProperty,
  type EncodedBody,
  propertiesToBytes,
  sizeOf,
} from './messages.ts';
import { noTopicError } from './name-servers.ts';
import { chooseQueue } from './routes.ts';
import type { TopicBroker, LinkDeps, TopicBrokers } from './write-targets.ts';

/** An item of the bridge's `forwards`, with the brokers of the topic to which it sends. */
export interface WriterForward {
  readonly topicBrokers: TopicBrokers;
  readonly tag: EventFunction<string> | undefined;
}

/** One queue of a topic at a broker. `master` is the address of that broker's master. */
interface Destination {
  readonly targets: TopicBrokers;
  readonly broker: TopicBroker;
  readonly master: Host;
  readonly queueId: number;
}

/** Size limit of a request, well below the 4 MiB that a broker accepts by default. */
const requestBytesMax = 1024 * 1024;
const checkIntervalMs = 30_000;
const checkAfterErrorMs = 1000;
const busyRetries = { attempts: 5, backoffMs: 100, backoffMaxMs: 1000 };
/**
 * Response codes that are about a broker or topic, and not about a message. In RocketMQ's `ResponseCode`, the numbers
 * are:
 * - 10 to 12: a flush timeout or a missing slave. The message is stored, but less durably than promised.
 * - 14 and 15: the service is not available, or the client's version is not supported.
 * - 29: a parameter of the request is invalid.
 * - 215: flow control.
 * - 501: the broker is not the leader of the queue.
 */
const brokerErrorCodes = new Set([
  responseCodes.busy,
  responseCodes.notSupported,
  10,
  11,
  12,
  14,
  15,
  responseCodes.noTopic,
  29,
  215,
  501,
]);

/**
 * The RocketMQ producer for one link (connection) of a bridge. `send` groups a batch by topic, broker and queue. Each
 * queue has one request at a time, so the messages of a key keep their order.
 *
 * A broker that fails is marked as down, by storing the error as its `state`. Its messages fail with the kind `wait`,
 * with which the bridge retries them without using up attempts, while other brokers continue. A background loop fetches
 * the brokers of each topic from the name servers, and checks whether those that are down have recovered. The link only
 * fails when no broker is usable.
 *
 * Calls of `send` must not overlap.
 */
export class ClassicWriter {
  readonly #deps: LinkDeps;
  readonly #forwards: readonly WriterForward[];
  readonly #topics: readonly TopicBrokers[];
  readonly #group: string;
  readonly #closed = new CancelSource();

  constructor(parts: LinkDeps, routes: readonly WriterForward[], group: string) {
    this.#deps = parts;
    this.#forwards = routes;
    this.#topics = [...new Set(routes.map(({ topicBrokers: targets }) => targets))];
    this.#group = group;
    parts.context.cancel.listen(() => this.close());
  }

  /** Starts the writer. Rejects if no broker accepts messages. */
  async open(): Promise<void> {
    if (this.#topics.length === 0) return;
    await this.#check();
    this.#runHealthChecks().catch((error: unknown) => {
      if (!this.#closed.cancelled) this.#deps.context.onLost(error);
    });
  }

  async send(batch: readonly BridgeMessage[]): Promise<BridgeFailure[]> {
    const outcome = new BatchOutcome(batch, this.#deps.context);
    const items = outcome.encode((message) => this.#encode(message));
    const byTopic = groupBy(items, ({ message }) => forwardOf(this.#forwards, message).topicBrokers);
    await Promise.all(Array.from(byTopic, ([targets, topicItems]) => this.#sendToTopic(targets, topicItems, outcome)));
    this.#requireUsable();
    return outcome.failures();
  }

  close(): void {
    this.#closed.cancel();
  }

  async #runHealthChecks(): Promise<void> {
    const { clock } = this.#deps.context;
    let checkedMs = clock.now();
    // `waitFor` resolves with true when the writer is closed, and with false after the interval.
    while (!(await waitFor(clock, checkAfterErrorMs, (end) => this.#closed.listen(end)))) {
      if (clock.now() - checkedMs < checkIntervalMs && this.#topics.every(({ errors }) => errors.length === 0)) {
        continue;
      }
      await this.#check();
      checkedMs = clock.now();
    }
  }

  async #check(): Promise<void> {
    await Promise.all(this.#topics.map((targets) => targets.check()));
    this.#requireUsable();
  }

  #requireUsable(): void {
    const error = this.#topics.some(({ isUsable }) => isUsable) ? undefined : this.#topics[0]?.errors[0];
    if (error !== undefined) throw error;
  }

  #encode(message: BridgeMessage): EncodedBody {
    const { topicBrokers: targets, tag } = forwardOf(this.#forwards, message);
    const { payload: body, key } = message;
    if (body.length === 0 || body.length > bodyBytesMax) {
      throw new ClusterError('invalid-value', `RocketMQ takes a body of 1 to ${bodyBytesMax} bytes`);
    }
    const properties = headersOf(message, this.#deps.context);
    for (const name of properties.keys()) {
      if (isSystemProperty(name)) {
        throw new ClusterError('invalid-value', `RocketMQ keeps the header ${name} for itself`);
      }
    }
    properties.set('UNIQ_KEY', toMessageId(message.id)).set('KEYS', key);
    if (targets.settings.ordered) properties.set('__SHARDINGKEY', key);
    if (tag !== undefined) properties.set('TAGS', tag(message.event));
    return { body, properties: propertiesToBytes(properties) };
  }

  async #sendToTopic(
    targets: TopicBrokers,
    items: readonly EncodedMessage<EncodedBody>[],
    outcome: BatchOutcome,
  ): Promise<void> {
    const choose = targets.createChooser();
    const sending: Promise<void>[] = [];
    for (const [target, ofBroker] of groupBy(items, ({ message }) => choose(message.key))) {
      if (target === undefined) {
        outcome.fail(ofBroker, { kind: 'wait', reason: withoutCode(noTopicError(targets.settings.topic).message) });
      } else if (target.state instanceof ClusterError) {
        outcome.fail(ofBroker, toWait({ targets, broker: target }, target.state.message));
      } else {
        const { master, queues } = target.state;
        for (const [queueId, ofQueue] of groupBy(ofBroker, ({ message }) => chooseQueue(message.key, queues))) {
          sending.push(this.#sendToQueue({ targets, broker: target, master, queueId }, ofQueue, outcome));
        }
      }
    }
    await Promise.all(sending);
  }

  async #sendToQueue(
    destination: Destination,
    items: readonly EncodedMessage<EncodedBody>[],
    outcome: BatchOutcome,
  ): Promise<void> {
    for (const requestItems of splitIntoRequests(items)) {
      const { state } = destination.broker;
      // Check here that the broker is not down. After a request has hung, `outcome.send` would see that the batch is
      // past its deadline and fail the items with `retry`, which uses up an attempt. `wait` does not.
      if (state instanceof ClusterError) outcome.fail(requestItems, toWait(destination, state.message));
      else await outcome.send(requestItems, (subset) => this.#attempt(destination, subset));
    }
  }

  async #attempt(
    destination: Destination,
    items: readonly EncodedMessage<EncodedBody>[],
  ): Promise<Refusal | undefined> {
    const { broker: target } = destination;
    if (target.state instanceof ClusterError) return toWait(destination, target.state.message);
    try {
      return classifyResponse(
        destination,
        items.length,
        await this.#call(destination.master, this.#toRequest(destination, items)),
      );
    } catch (error) {
      target.state = ClusterError.from(error, 'unavailable');
      return toWait(destination, target.state.message);
    }
  }

  /**
   * Calls a broker, and retries while it is busy. A broker sheds requests that have waited 200 ms for its disk. That is
   * normal under load, and no reason to mark it as down.
   */
  async #call(master: Host, request: Request): Promise<Frame> {
    const { pool, context } = this.#deps;
    for (let attempt = 1; ; attempt += 1) {
      const response = await pool.call(master, request, context.sendTimeoutMs);
      if (response.code !== responseCodes.busy || attempt === busyRetries.attempts) return response;
      await sleep(context.clock, retryDelayMs(busyRetries, attempt - 1));
    }
  }

  #toRequest({ targets, queueId }: Destination, items: readonly EncodedMessage<EncodedBody>[]): Request {
    const { topic } = targets.settings;
    const [first] = items;
    // The protocol uses one-letter names. `a` is the producer group, `b` the topic, `e` the queue, `f` the system flag,
    // `g` the time, `h` the application flag, `i` the properties, and `m` marks a batch. A broker can create a missing
    // topic as a copy of the topic `c`, with `d` queues. Naming the topic itself there prevents that.
    const fields = {
      a: this.#group,
      b: topic,
      c: topic,
      d: 1,
      e: queueId,
      f: 0,
      g: Math.floor(first?.message.timeMs ?? 0),
      h: 0,
    };
    // A broker validates a single message more thoroughly than a batch, and reports a more precise error.
    if (first !== undefined && items.length === 1) {
      const { body, properties } = first.data;
      return { code: requestCodes.send, fields: { ...fields, i: bytesToText(properties), m: false }, body };
    }
    const body = batchToBytes(items.map(({ data }) => data));
    return { code: requestCodes.sendBatch, fields: { ...fields, i: '', m: true }, body };
  }
}

/**
 * Classifies the response to a send of `count` messages. Throws if the broker is to blame. `unclear` means that either
 * a message or the broker may be the cause.
 */
function classifyResponse(
  { targets, broker: target }: Destination,
  count: number,
  response: Frame,
): Refusal | undefined {
  const { code, remark } = response;
  if (code === responseCodes.ok) {
    target.hasStored = true;
    return undefined;
  }
  if (brokerErrorCodes.has(code) || isForbidden(response)) throw responseToError(response);
  const reason = responseToMessage(response);
  // For a batch above its size limit, a broker returns its internal error code.
  if (/size exceeded|length limit/.test(remark)) return { kind: 'too-large', reason };
  if (count > 1 || targets.count === 1) return { kind: 'unclear', reason };
  // A single message was rejected, and the topic has several brokers. After `unclear`, the bridge drops a message if
  // others are delivered. But they may go to other brokers, which does not show that this one works. So the result is
  // only `unclear` if this broker has stored a message since its last such rejection. Otherwise the message waits.
  if (!target.hasStored) return toWait({ targets, broker: target }, reason);
  target.hasStored = false;
  return { kind: 'unclear', reason };
}

/**
 * Creates a `wait` refusal. The reason names the topic and broker, because keys with the same reason wait together and
 * two brokers may report the same error.
 */
function toWait({ targets, broker: target }: Pick<Destination, 'targets' | 'broker'>, message: string): Refusal {
  return { kind: 'wait', reason: `${targets.settings.topic} at ${target.name}: ${withoutCode(message)}` };
}

function splitIntoRequests(items: readonly EncodedMessage<EncodedBody>[]): EncodedMessage<EncodedBody>[][] {
  const all: EncodedMessage<EncodedBody>[][] = [];
  // `Infinity` makes the first item start a request.
  let bytes = Infinity;
  for (const item of items) {
    bytes += sizeOf(item.data);
    if (bytes > requestBytesMax) {
      all.push([]);
      bytes = sizeOf(item.data);
    }
    all.at(-1)?.push(item);
  }
  return all;
}
