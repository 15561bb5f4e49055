import type { TurnBudget } from '../../base/time/turn-budget.ts';
import { CancelSource } from '../../base/cancel.ts';
import { ClusterError } from '../../base/errors.ts';
import { optionError, withoutUndefined } from '../../base/option-checks.ts';
import { toJson } from '../../base/plain-json.ts';
import { normalizeTopic } from '../../base/topic.ts';
import type { BusApi, BusEvent } from '../../cluster/bus/api.ts';
import type { Counter } from '../../io/metrics/api.ts';
import type { AuditLog } from '../../host/audit-log.ts';
import type { Caller } from '../../node/logins/caller.ts';
import { errorToBody } from '../../host/operations/live.ts';
import { type EventMessages, longJsonLength, toEventAffixes } from './event-messages.ts';
import { findOperationCall, type OperationCallParts } from './operation-calls.ts';
import { allowCall, type AllowedCall } from './service-calls.ts';
import type { SocketFrame } from './socket-frame.ts';
import { addRetainerHeader, addUserHeader, withoutSystemHeaders } from '../../cluster/access/system-names.ts';
import { countPatterns, patternsMax, weighPatterns } from '../../cluster/access/pattern-size.ts';
import { type Holding, throwRefusal } from '../../cluster/access/usage.ts';
import { toTenantBus } from '../../cluster/access/tenant-bus.ts';
import { findTrace } from '../../host/operations/trace-headers.ts';

export interface SessionParts extends OperationCallParts {
  readonly audit: Pick<AuditLog, 'record'>;
  /** The metric that counts the events that clients have missed. */
  readonly droppedCounter: Counter;
  /** The client's address, for the audit log. */
  readonly clientAddress: string;
  /**
   * Counts the resources of the connection against its user's quotas. `holding.usage` is the quota accounting of the
   * whole node.
   */
  readonly connectionUsage: Holding;
  /** Returns the user, as of the latest login check. */
  readonly caller: () => Caller;
  /** Sends a message, given as an object or as its JSON. */
  readonly send: (message: object | string) => void;
  /** Sends an event to the subscription `id`. `jsonAfterId` is the cached JSON of the message after its `id` field. */
  readonly sendEvent: (id: number, jsonAfterId: string) => void;
  /**
   * Reserves a position in the send queue for a message that is still being serialized. `fallback` is sent instead if
   * the promise rejects, or if the connection ends first.
   */
  readonly sendLater: (text: Promise<Uint8Array>, fallback: object) => void;
  readonly eventMessages: EventMessages;
  /**
   * Limits the characters of JSON that the items of all streaming calls produce per turn of the event loop. `isFull`
   * alone would not keep a turn short, because many streams may have items ready, and each socket accepts a million
   * characters before it is full.
   */
  readonly streamItemBudget: TurnBudget;
  /** Checks whether too much output is queued for the client. */
  readonly isFull: () => boolean;
  /**
   * Checks whether the message of a long event still fits into the send queue, just before that message is built. The
   * earlier check with `isFull` is not enough: long messages are built asynchronously, so every subscription of the
   * client passes that check before the first message has made the queue longer.
   */
  readonly canQueueLongMessage: () => boolean;
}

/** Minimum cost of an item in the `streamItems` budget, in characters. */
const itemCostMin = 64;

/** A subscription, request, call or stream that has not ended. */
interface Operation {
  readonly end: CancelSource;
  /** Number of items that a stream may still send. */
  credit: number;
  /** Resumes a stream that is waiting for credit or for capacity. */
  wake?: () => void;
}

const operationsMax = 1000;
/**
 * A pattern with alternatives, such as `/{a,b}/x`, expands to one pattern for each combination. If the patterns of a
 * subscription expand to more than this number each, on average, subscribing is expensive, and the connection may defer
 * it to a later turn of the event loop.
 */
const immediateAlternativesMax = 8;
const initialCredit = 64;

/**
 * Executes the messages of one authenticated WebSocket client: subscribe, publish, request, call and stream.
 * `SocketConnection` owns the socket and passes each parsed message to `take`.
 *
 * Every message except `cancel` and `more` starts an operation under the client's id, which cannot be reused until the
 * operation ends. An operation gets one `result` or `error`, unless it is cancelled first. A subscription stays open
 * after its result. Permissions are checked again for each event and stream item, because they can change.
 *
 * While the connection is full, streams pause and events are dropped. Dropped events are reported in a `gap` message
 * before the next event. Streams also need credit, which the client grants with `more`.
 */
export class SocketSession {
  readonly #parts: SessionParts;
  readonly #operations = new Map<number, Operation>();
  /**
   * Number of missed events that have not been reported to the client yet, by subscription id. `undefined` means an
   * unknown number.
   */
  readonly #gaps = new Map<number, number | undefined>();
  /** Number of expanded patterns in all open subscriptions. */
  #patternCount = 0;

  constructor(parts: SessionParts) {
    this.#parts = parts;
  }

  /** Handles one message of the client. Throws `protocol` if its id is in use. */
  handle(frame: SocketFrame): void {
    const operation = this.#operations.get(frame.id);
    if (frame.type === 'cancel') operation?.end.cancel('the client has cancelled');
    else if (frame.type === 'more') {
      if (operation !== undefined) operation.credit += frame.findCount('count') ?? 1;
      operation?.wake?.();
    } else if (operation === undefined) void this.#respond(frame);
    else throw new ClusterError('protocol', `the id ${frame.id} is in use`);
  }

  /** Reports gaps and resumes streams. Called when the output of a full connection has drained. */
  onCapacity(): void {
    this.#sendGaps();
    for (const { wake } of this.#operations.values()) wake?.();
  }

  close(): void {
    for (const { end } of this.#operations.values()) end.cancel('the client has gone');
  }

  async #respond(frame: SocketFrame): Promise<void> {
    const { id, type } = frame;
    const { send } = this.#parts;
    const operation: Operation = { end: new CancelSource(), credit: initialCredit };
    const { end } = operation;
    this.#operations.set(id, operation);
    end.listen(() => {
      this.#operations.delete(id);
      this.#gaps.delete(id);
      operation.wake?.();
    });
    let auditResult = 'done';
    try {
      const value = await this.#run(frame, operation);
      if (!end.cancelled) send({ type: 'result', id, value });
      if (type === 'subscribe') return;
    } catch (cause) {
      const error = errorToBody(this.#parts.node.rpc.outsiderErrors.hide(cause));
      auditResult = error.code;
      if (!end.cancelled) send({ type: 'error', id, error });
    }
    end.cancel('it has ended');
    this.#audit(frame, auditResult);
  }

  get #bus(): BusApi {
    return toTenantBus(this.#parts.node.bus, this.#parts.caller().tenant);
  }

  #audit(frame: SocketFrame, result: string): void {
    const { audit, caller, clientAddress: from } = this.#parts;
    const names = ['topic', 'service', 'method']
      .map((name) => frame.value(name))
      .filter((name) => typeof name === 'string');
    audit.record({ ...caller().author, from, action: `socket/${frame.type}`, subject: names.join(' '), result });
  }

  #run(frame: SocketFrame, operation: Operation): unknown {
    const { type } = frame;
    if (this.#operations.size > operationsMax) throw tooMany(`${operationsMax} open subscriptions and calls`);
    frame.rejectUnsupportedOptions();
    if (type === 'subscribe') return this.#subscribe(frame, operation);
    const { usage } = this.#parts.connectionUsage;
    const { principal } = this.#parts.caller();
    const needsSize = principal.tenant !== undefined || principal.quotas.messageBytesMax !== undefined;
    // Count the message against the user's rate and size quotas.
    throwRefusal(usage.takeMessage(principal, needsSize ? frame.countBytes() : 0));
    // Charge the message's memory to the user until the operation ends.
    if (type !== 'publish') operation.end.listen(usage.openRequest(principal, frame.findHeapBytes()));
    if (type === 'call' || type === 'keyed-call') return this.#authorizeCall(frame, operation).once();
    if (type === 'stream') return this.#stream(frame, operation);
    if (type !== 'publish' && type !== 'request') {
      throw optionError('type', 'give subscribe, publish, request, call, stream, more or cancel', type);
    }
    const { caller } = this.#parts;
    const topic = normalizeTopic(frame.string('topic'));
    caller().require(type, topic);
    const value = frame.payload('value');
    const clientHeaders = withoutSystemHeaders(frame.headers(), 'client');
    // `addUserHeader` and `addRetainerHeader` use no cryptography. They add headers that the client cannot set itself:
    // the user who sends a request, or the account whose quota is charged for a retained event.
    const headers =
      type === 'request'
        ? addUserHeader(topic, clientHeaders, caller().name, principal.scope)
        : addRetainerHeader(clientHeaders, principal);
    const options = withoutUndefined({ headers, key: frame.findString('key') });
    if (type === 'publish') return this.#bus.publish(topic, value, options);
    const timeoutMs = frame.findCount('timeoutMs') ?? 10_000;
    return this.#bus.request(topic, value, { ...options, timeoutMs, cancel: operation.end }).then(toPlain);
  }

  #authorizeCall(frame: SocketFrame, { end }: Operation): AllowedCall {
    const options = withoutUndefined({
      node: frame.findString('node'),
      version: frame.findString('version'),
      timeoutMs: frame.findCount('timeoutMs'),
      idempotencyKey: frame.findString('idempotencyKey'),
      headers: readTrace(frame),
      cancel: end,
      // Charges the items that a stream buffers to the user's memory quota.
      holdItems: () => this.#parts.connectionUsage.usage.holdItems(this.#parts.caller().principal),
    });
    const call = {
      service: frame.string('service'),
      method: frame.string('method'),
      input: frame.payload('input'),
      options,
    };
    const caller = this.#parts.caller();
    return findOperationCall(this.#parts, caller, call) ?? allowCall(this.#parts.node, caller, call);
  }

  async #stream(frame: SocketFrame, operation: Operation): Promise<void> {
    const { send, isFull, caller, streamItemBudget: streamItems } = this.#parts;
    const { end } = operation;
    const call = this.#authorizeCall(frame, operation);
    for await (const value of call.items(end)) {
      const json = toJson({ type: 'item', id: frame.id, value });
      const cost = Math.max(json.length, itemCostMin);
      if (!streamItems.take(cost)) await streamItems.runLater(cost, () => undefined);
      while (!end.cancelled && (operation.credit === 0 || isFull())) {
        await new Promise<void>((resolve) => void (operation.wake = resolve));
      }
      if (end.cancelled) return;
      call.check(caller());
      operation.credit -= 1;
      send(json);
    }
  }

  async #subscribe(frame: SocketFrame, { end }: Operation): Promise<void> {
    const { id } = frame;
    const patterns = frame.strings('topic');
    const { connectionUsage: holding, caller } = this.#parts;
    // A list that is already too long is not expanded. The quota for patterns is called `filters`, as in MQTT.
    const count = patterns.length > patternsMax ? patterns.length : countPatterns(patterns);
    if (this.#patternCount + count > patternsMax) throw tooMany(`${patternsMax} patterns`);
    const bytes = weighPatterns(patterns);
    throwRefusal(holding.usage.findRefusal(caller().principal, 'filters', count));
    this.#patternCount += count;
    holding.add('filters', count, bytes);
    end.listen(() => {
      this.#patternCount -= count;
      holding.add('filters', -count, -bytes);
    });
    for (const pattern of patterns) caller().principal.requirePattern(pattern);
    const subscription = this.#bus.subscribe(patterns, (event) => this.#deliver(id, event, end), {
      // A browser gets gaps in place of events, so no publisher waits for it.
      overflow: 'drop-oldest',
      onGap: () => this.#recordGap(id, undefined),
      onDropped: (dropped) => this.#recordGap(id, dropped),
    });
    end.listen(() => subscription.stop());
    // A timeout is only reported as a gap, so that one slow node does not block the events of the others.
    await subscription.ready({ scope: 'cluster', timeoutMs: 3000 }).catch(() => this.#recordGap(id, undefined));
  }

  /**
   * Sends an event to the subscription `id`, or records a gap. `subscriptionKey` identifies the subscription in the
   * JSON caches that all clients share.
   */
  #deliver(id: number, event: BusEvent, subscriptionKey: object): void {
    const { caller, isFull } = this.#parts;
    if (!caller().principal.allows('receive', event)) return;
    if (isFull()) this.#recordGap(id, 1);
    else {
      this.#sendGaps();
      try {
        this.#sendEvent(id, event, subscriptionKey);
      } catch (error) {
        // An event from this process may not be serializable as JSON. The bus reports the rethrown error.
        this.#recordGap(id, 1);
        throw error;
      }
    }
  }

  #sendEvent(id: number, event: BusEvent, subscriptionKey: object): void {
    const jsonAfterId = this.#parts.eventMessages.shortEventCache.find(event);
    if (jsonAfterId === undefined) this.#serializeAndSendEvent(id, event, subscriptionKey);
    else this.#parts.sendEvent(id, jsonAfterId);
  }

  /** Sends an event whose whole message is not in the cache. Another subscription may have serialized its value. */
  #serializeAndSendEvent(id: number, event: BusEvent, subscriptionKey: object): void {
    const { send, sendLater, eventMessages, canQueueLongMessage, droppedCounter } = this.#parts;
    let json = eventMessages.jsonCache.find(event, subscriptionKey);
    if (json === undefined) {
      const text = toJson({ type: 'event', id, value: toPlain(event) });
      eventMessages.shortEventCache.store(event, text);
      json = eventMessages.jsonCache.store(event, subscriptionKey, text, () => toEventAffixes(id, event));
      if (json === undefined || json.length <= longJsonLength) {
        send(text);
        return;
      }
    }
    const affixes = toEventAffixes(id, event);
    if (json.length <= longJsonLength) {
      send(affixes[0] + json + affixes[1]);
      return;
    }
    const message = eventMessages.buildLater(json, affixes, canQueueLongMessage);
    message.catch(() => droppedCounter.add(1));
    sendLater(message, { type: 'gap', id, count: 1 });
  }

  /** Records that a subscription has missed `count` events, or an unknown number if it is `undefined`. */
  #recordGap(id: number, count: number | undefined): void {
    if (!this.#operations.has(id)) return;
    this.#parts.droppedCounter.add(count ?? 0);
    const previousCount = this.#gaps.has(id) ? this.#gaps.get(id) : 0;
    this.#gaps.set(id, previousCount === undefined || count === undefined ? undefined : previousCount + count);
    if (!this.#parts.isFull()) this.#sendGaps();
  }

  #sendGaps(): void {
    if (this.#gaps.size === 0) return;
    for (const [id, count] of this.#gaps) this.#parts.send({ type: 'gap', id, count });
    this.#gaps.clear();
  }
}

/**
 * Returns the cost by which the connection decides whether to defer a message. That is the number of expanded patterns
 * for a subscription above `immediateAlternativesMax`, and 0 for any other message.
 */
export function countExpansions(frame: SocketFrame): number {
  if (frame.type !== 'subscribe') return 0;
  try {
    const patterns = frame.strings('topic');
    const count = patterns.length > patternsMax ? 0 : countPatterns(patterns);
    return count > patterns.length * immediateAlternativesMax ? count : 0;
  } catch {
    // The session reports this error when it handles the message.
    return 0;
  }
}

/**
 * Reads the trace headers of a call, and rejects all others. Handlers can therefore trust that no console client has
 * set any other header.
 */
function readTrace(frame: SocketFrame): ReturnType<typeof findTrace> {
  const headers = frame.headers();
  const other = Object.keys(headers).find((name) => name !== 'traceparent' && name !== 'tracestate');
  if (other !== undefined) throw optionError('headers', 'give a call only traceparent and tracestate', other);
  return findTrace(headers);
}

function toPlain({ topic, value, headers, source, captures }: BusEvent): BusEvent {
  return { topic, value, headers, source, captures };
}

function tooMany(what: string): ClusterError {
  return new ClusterError('overloaded', `a connection has at most ${what}; end some, or use wildcards`, { ran: false });
}
