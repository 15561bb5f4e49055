import { must } from '../../base/assert.ts';
import { ClusterError, errorText, withoutCode } from '../../base/errors.ts';
import { hashText } from '../../base/hash.ts';
import { orderHeader } from '../devices/api/machine/report-order.ts';
import { outdatedHeader, receivedHeader } from '../../cluster/access/system-names.ts';
import { endsInTime, within } from '../../base/time/waiting.ts';
import { fromHeader, idHeader, loopMark, readHops, routeHeader, routeMarkToString } from './machine/marks.ts';
import type { BridgeSendOptions } from './api.ts';
import type { BusEvent, BusSubscription } from '../../cluster/bus/api.ts';
import type { Claim, SinkEvent } from '../../state/sinks/api.ts';
import { type RunningBridgeDeps, queueName, type Receipt } from './bridge-parts.ts';
import { Deliveries } from './deliveries.ts';
import { Echoes } from './echoes.ts';
import type { BridgeFile } from './file/read-bridge.ts';
import { Forwards, keyOf, type Match, toEvent } from './forwards.ts';
import { QueueWriter } from './queue-writer.ts';

/**
 * How an event reached the bridge:
 * - An ordinary bus event has neither field.
 * - A call of `send` has `sent`.
 * - A device report that waits for its acknowledgement has `stableId`, an id that stays the same when it is retried.
 * - A *durable* output of a rule, which the rule retries until it is stored, has both.
 */
interface Arrival {
  readonly sent?: BridgeSendOptions;
  readonly stableId?: string;
}

const busArrival: Arrival = {};
/**
 * Maximum time that a durable rule output waits for the queue. The rule may be on another node, and must get this
 * node's error before its own call times out.
 */
const durableWaitMaxMs = 30_000;

/**
 * Appends the outgoing events of a bridge to its queues. It runs on every node that has the bridge, so accepting an
 * event does not depend on the node that sends to the external server.
 *
 * Events arrive in three ways:
 * - from a bus subscription
 * - from `send`, which programs and rules call
 * - as device reports. The bridge registers as a *sink* for its topics, which means that a device is only acknowledged
 *   once the bridge has stored its report.
 *
 * Each matching *forward* (an item of the bridge file that selects events) gets its own record, unless its condition or
 * loop detection filters the event out. The message key selects one of the bridge's queues, which is called a *part*.
 *
 * The bridge's field `ack` decides when the caller is acknowledged, except that a report is always acknowledged once it
 * is stored. Reports and durable rule outputs may be retried, so their record ids are derived from `keptId`, which lets
 * the queue deduplicate them.
 */
export class Intake {
  readonly #deps: RunningBridgeDeps;
  readonly #writers: QueueWriter[] = [];
  readonly #deliveries: Deliveries;
  readonly #echoes: Echoes;
  #file: BridgeFile;
  #forwards = new Forwards([]);
  #subscription: BusSubscription | undefined;
  /** This node's registration of the bridge as a sink. */
  #sinkRegistration: Claim | undefined;

  constructor(file: BridgeFile, deps: RunningBridgeDeps) {
    this.#file = file;
    this.#deps = deps;
    this.#deliveries = new Deliveries(deps);
    this.#echoes = new Echoes(deps);
  }

  /** Switches to a new version of the file. Events that both versions forward are not missed. */
  async applyFile(file: BridgeFile): Promise<void> {
    const patterns = [...new Set(file.forwards.flatMap((forward) => forward.patterns.map(({ text }) => text)))];
    if (patterns.length === 0 || file.intake !== this.#file.intake) {
      this.#subscription?.stop();
      this.#subscription = undefined;
    }
    this.#file = file;
    this.#forwards = new Forwards(file.forwards);
    if (patterns.length === 0) {
      await this.withdraw();
      return;
    }
    const { bus, logger, name, sinks } = this.#deps;
    const group = `bridge-${name}-${file.intake}`;
    this.#subscription?.update(patterns);
    this.#subscription ??= bus.subscribe(patterns, (event) => this.#onEvent(event, busArrival), {
      id: `bridge ${name}`,
      group: { name: group, strategy: file.intake },
      concurrency: 1_000_000,
      onDropped: (count) => this.#recordMissed(count, 'too many events wait for their acknowledgement'),
      onGap: ({ node }) => this.#onGap(node),
    });
    const take = (event: SinkEvent): Promise<unknown> | undefined =>
      this.#onEvent({ ...event, captures: {} }, { stableId: event.id });
    // If a sink is stuck, the cluster may store its reports in a separate backlog stream, and acknowledge them from
    // there. The internal bridge of the device history, the only one with `connectorState`, does not allow that. Before
    // a query or a removal, the history waits until the bridge's queue is sent, and that would miss the reports in a
    // backlog.
    const takesBacklog = file.connectorState === undefined || undefined;
    this.#sinkRegistration = sinks.claim({ kind: 'bridge', name, patterns, group, take, takesBacklog });
    await this.#subscription.ready({ scope: 'cluster', timeoutMs: 2000 }).catch((error: unknown) => {
      logger.info('a node does not know a new bridge yet', { bridge: name, error });
    });
    // Wait until the other nodes know the sink.
    await this.#sinkRegistration.known();
  }

  /** Unregisters the bridge as a sink on this node, so that the acknowledgements of reports no longer wait for it. */
  async withdraw(): Promise<void> {
    await this.#sinkRegistration?.withdraw();
  }

  /**
   * Like `withdraw`, for a bridge that moves to other nodes. Acknowledgements keep waiting for the bridge, so that it
   * misses no report before it has started there.
   */
  handOver(): void {
    this.#sinkRegistration?.handOver();
  }

  /**
   * Queues a message that was sent to the bridge directly. `isDurable` marks the output of a rule that is retried with
   * the same id until the queue has stored it, regardless of `ack`.
   */
  async send(topic: string, value: unknown, options: BridgeSendOptions, isDurable: boolean): Promise<void> {
    const { self, clock, name } = this.#deps;
    if (this.#file.forwards.length === 0) {
      throw new ClusterError('not-found', `bridge ${name} cannot send: add an item to its forwards`);
    }
    const headers = { ...options.headers };
    if (options.id === undefined) Reflect.deleteProperty(headers, idHeader);
    else headers[idHeader] = options.id;
    const event = { topic, value, headers, source: self, captures: {} };
    if (isDurable) {
      await this.#enqueue(event, { sent: options, stableId: options.id ?? this.#deps.newId() });
      return;
    }
    const acknowledged = this.#enqueue(event, { sent: options });
    // The wait for a receipt has its own deadline.
    if (this.#file.ack === 'delivered') await acknowledged;
    else if (acknowledged !== undefined) {
      await within(
        clock,
        this.#file.ackTimeoutMs,
        acknowledged,
        `bridge ${name} still has the message, but it was not ${this.#file.ack}`,
      );
    }
  }

  onReceipts(receipts: readonly Receipt[]): void {
    this.#deliveries.onReceipts(receipts);
  }

  /** Waits until the events accepted so far have reached their queues. Resolves with false on timeout. */
  flush(timeoutMs: number): Promise<boolean> {
    return endsInTime(
      this.#deps.clock,
      timeoutMs,
      Promise.all(this.#writers.map((writer) => writer.awaitCurrentWrites())),
    );
  }

  /** Stops accepting events, and waits briefly for the accepted ones to be stored. */
  async stop(): Promise<void> {
    const { clock, logger, intake, name: bridge } = this.#deps;
    this.#subscription?.stop();
    this.#sinkRegistration?.release();
    this.#echoes.stop();
    await within(clock, 3000, Promise.all(this.#writers.map((writer) => writer.awaitAllWrites()))).catch(() => {
      logger.error('a bridge stops with messages that have not reached its queue', { bridge, count: intake.arriving });
    });
    for (const writer of this.#writers) writer.stop();
  }

  /** Rejects all senders that are waiting for delivery, because no more receipts will come. */
  rejectDeliveryWaiters(): void {
    this.#deliveries.abandon();
  }

  /**
   * Queues an event, unless it would loop: `fromHeader` shows that this same bridge has received it from the server,
   * and has published it on this topic.
   */
  #onEvent(event: BusEvent, arrival: Arrival): Promise<unknown> | undefined {
    const from = event.headers[fromHeader];
    if (from === undefined || from !== loopMark(this.#deps.name, event.topic)) return this.#enqueue(event, arrival);
    this.#deps.intake.looped += 1;
    return undefined;
  }

  #enqueue(event: BusEvent, arrival: Arrival): Promise<unknown> | undefined {
    if (readHops(event.headers).length >= this.#file.hopsMax) {
      const { intake, log, name: bridge } = this.#deps;
      intake.looped += 1;
      log.warn('a message has passed too many bridges: remove the loop, or raise hops_max', {
        bridge,
        topic: event.topic,
      });
      return undefined;
    }
    let allAcknowledged: Promise<unknown> | undefined;
    let index = 0;
    for (const match of this.#forwards.match(event.topic, arrival.sent !== undefined)) {
      const acknowledged = this.#enqueueForForward(event, match, index, arrival);
      allAcknowledged = allAcknowledged === undefined ? acknowledged : Promise.all([allAcknowledged, acknowledged]);
      index += 1;
    }
    return allAcknowledged;
  }

  #enqueueForForward(
    event: BusEvent,
    match: Match,
    index: number,
    { sent, stableId: keptId }: Arrival,
  ): Promise<unknown> | undefined {
    const { queues, newId } = this.#deps;
    const { topic, source } = event;
    try {
      const mayBeRetried = keptId !== undefined;
      const id = mayBeRetried ? `${keptId}-${index}` : newId();
      if (this.#isFilteredOut(event, match, id, sent !== undefined)) return undefined;
      const key = sent?.key;
      const { parts: partCount } = this.#file;
      const part = partCount === 1 ? 0 : hashText(key ?? findKey(event, match, id)) % partCount;
      const isReport = mayBeRetried && sent === undefined;
      const awaitsDelivery = !isReport && this.#file.ack === 'delivered';
      const kind = sent === undefined ? 'event' : 'sent';
      // The node that later sends the record reads this header. It says to which forward the record belongs, and which
      // node waits for a receipt of its delivery.
      const mark = routeMarkToString({
        kind,
        index,
        waitingNode: awaitsDelivery ? this.#deps.self : '',
        routeFingerprints: match.routeFingerprints,
      });
      // Remove the headers with which this cluster orders the reports of a device, because they mean nothing to the
      // server. If the publisher has set a route header, it is overwritten.
      const {
        [orderHeader]: _order,
        [receivedHeader]: _received,
        [outdatedHeader]: _outdated,
        ...headers
      }: Record<string, string> = event.headers;
      headers[routeHeader] = mark;
      const value = queues.encode(event.value);
      const head = { source, id, key, headers, edge: undefined, missed: undefined };
      const stored = this.#writerOf(part).write({ topic, value, head }, mayBeRetried);
      // A report never waits for delivery, regardless of `ack`. If it were retried, the queue would drop the duplicate,
      // so no receipt would arrive for the retry.
      if (isReport) return stored;
      return mayBeRetried ? this.#acknowledgeDurable(id, stored) : this.#acknowledge(id, stored);
    } catch (error) {
      return Promise.reject(this.#onEnqueueError(error, topic, keptId !== undefined));
    }
  }

  /** Counts a message that nobody will send again, and returns the error for its sender. */
  #onEnqueueError(error: unknown, topic: string, mayBeRetried: boolean): ClusterError {
    const clusterError = ClusterError.from(error, 'invalid-value');
    if (!mayBeRetried || clusterError.code !== 'overloaded') this.#recordMissed(1, `${topic}: ${errorText(error)}`);
    // `handler-failed` means that the forward's condition has thrown. The caller would retry that code, and the
    // condition would throw again each time, so report a code that is not retried.
    const isFinal = mayBeRetried && clusterError.code === 'handler-failed';
    return isFinal ? new ClusterError('invalid-value', withoutCode(clusterError.message)) : clusterError;
  }

  /** True if the forward's condition or echo detection rejects the event, which is then counted. */
  #isFilteredOut(event: BusEvent, match: Match, id: string, isSent: boolean): boolean {
    const { intake } = this.#deps;
    if (match.forward.where?.(toEvent(event, match, id)) === false) intake.filtered += 1;
    else if (!isSent && this.#echoes.isEcho(this.#file, event, match)) intake.looped += 1;
    else return false;
    return true;
  }

  #writerOf(part: number): QueueWriter {
    while (this.#writers.length <= part) {
      this.#writers.push(new QueueWriter(queueName(this.#file.name, this.#writers.length), this.#deps));
    }
    return must(this.#writers[part], 'the writer of a part');
  }

  /**
   * Waits for the acknowledgement of a durable rule output. The error code of a timeout tells the rule whether the
   * message is safe: it is `unavailable` if the queue has not stored it yet, and `deadline-exceeded` if it is stored
   * but not delivered.
   */
  async #acknowledgeDurable(id: string, stored: Promise<unknown>): Promise<void> {
    const { ackTimeoutMs, name } = this.#file;
    const acknowledged = this.#acknowledge(id, stored);
    // Avoid an unhandled rejection: the promise is only awaited if the queue responds in time.
    acknowledged?.catch(() => undefined);
    if (!(await endsInTime(this.#deps.clock, Math.min(ackTimeoutMs, durableWaitMaxMs), stored))) {
      throw new ClusterError('unavailable', `the queue of bridge ${name} has not stored the message yet`);
    }
    await acknowledged;
  }

  #acknowledge(id: string, stored: Promise<unknown> | undefined): Promise<unknown> | undefined {
    const { ack, ackTimeoutMs } = this.#file;
    if (ack === 'stored') return stored;
    if (ack === 'received') {
      // The writer counts and logs a failure.
      stored?.catch(() => undefined);
      return undefined;
    }
    return this.#deliveries.wait(id, stored, ackTimeoutMs);
  }

  /**
   * Warns that events from a node may have been lost. This is not certain, because the bus reports a gap for every lost
   * node, even if nothing was in flight. Acknowledged device reports are safe, because they reach the bridge as a sink
   * and not through the bus.
   */
  #onGap(node: string): void {
    const { log, name: bridge } = this.#deps;
    const reason = `events of node ${node} may have been lost on their way to this node, but no acknowledged report of a device`;
    log.warn('a bridge may miss events', { bridge, reason });
  }

  #recordMissed(count: number, reason: string): void {
    const { intake, log, name: bridge } = this.#deps;
    intake.missed += count;
    log.warn('a bridge misses events', { bridge, reason });
  }
}

function findKey(event: BusEvent, match: Match, id: string): string {
  try {
    return keyOf(match.forward, toEvent(event, match, id));
  } catch {
    // Any queue will do. Sending the record will cause the same error, and create a dead letter.
    return event.topic;
  }
}
