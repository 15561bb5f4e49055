/**
 * The last step of a device message: validation, publishing and the decision to acknowledge.
 *
 * The latest values are the last value of each property of a device. They are stored in the device's directory record,
 * and until then on a backup, which is another node.
 *
 * A message _lingers_ when the durable publisher holds it back briefly, to share a batch with others. Its `pace` tracks
 * the lingering messages of each client, and `pace.hurry` flushes them. The outcome `taken` means that a message was
 * accepted.
 */
import { eventTopic, reportTopic } from '../api/device-topic.ts';
import type { Clock } from '../../../base/clock.ts';
import { ClusterError } from '../../../base/errors.ts';
import type { Random } from '../../../base/random.ts';
import type { BusApi, ConfirmLevel, Receipt } from '../../../cluster/bus/api.ts';
import type { Latency } from '../../../io/metrics/latency.ts';
import type { DurablePublisher, KeepOptions, KeepOutcome } from '../../../state/sinks/api.ts';
import type { DeviceMessage, DeviceRef, MessageOutcome, MessageStamp } from '../api/device.ts';
import type { ValidatedReport } from '../api.ts';
import { orderHeader, orderToHeader, skewMsMax } from '../api/machine/report-order.ts';
import type { RolloutHooks } from '../api/message-hold.ts';
import type { Products } from '../api/node-products.ts';
import type { Product } from '../api/product.ts';
import { goodValues } from '../directory/good-values.ts';
import { findEpochMs } from '../../../base/time/epoch.ts';
import { type ArrivalDeps, ArrivalTimes } from './arrival-times.ts';
import { type Arrival, MessageStamps } from './message-stamps.ts';
import type { GatewayCounters } from './gateway-counters.ts';
import { orderKeyOf, type ReportingDevice } from './online-devices.ts';
import { withoutSystemHeaders } from '../../../cluster/access/system-names.ts';
import { recoverReport } from '../../../cluster/bus/unconfirmed.ts';
import { cloneData, dataDepthMax, isData, findDataError, isBytes } from '../../../base/data.ts';
import { headersBytesMax, headersMax } from '../../../base/limits.ts';
import { utf8Length } from '../../../base/text.ts';
import { toOwnName } from '../../../base/tenant-names.ts';
import { LocalTimes } from './local-times.ts';
import type { Offsets } from '../../../base/time/zone-offsets.ts';
import type { Envelope, Session } from './session-client.ts';

/** A device and the client that sends its messages. */
type Sender = Pick<Session, 'device' | 'client'>;

export interface PublisherDeps extends ArrivalDeps {
  readonly clock: Clock;
  readonly random: Random;
  readonly bus: BusApi;
  readonly durablePublisher?: DurablePublisher | undefined;
  /**
   * Lets another feature store something about a message, such as the progress of a firmware update, before it is
   * acknowledged.
   */
  readonly rolloutHooks?: RolloutHooks | undefined;
  readonly counters: GatewayCounters;
  readonly products?: Products | undefined;
  /** Measures the time until a message is acknowledged. */
  readonly acknowledgements?: Latency | undefined;
  /** Counts and reports a message that the bus did not accept. Returns `outcome`. */
  readonly refuse: (session: Sender, topic: string, outcome: MessageOutcome, why: string) => MessageOutcome;
}

/** How far a device's message must get before it is acknowledged, and how long to wait for that. */
export interface AcknowledgeOptions {
  readonly level: 'accepted' | ConfirmLevel;
  readonly timeoutMs: number;
}

/** A device message that is published on the bus: a report or an event. */
export type PublishedMessage = DeviceMessage & { readonly kind: 'report' | 'event' };

interface TimedMessage {
  readonly decoded: PublishedMessage;
  readonly topic: string;
  readonly stamp: MessageStamp;
  /**
   * The properties to store as the device's latest values. Undefined for an event, or if the gateway has no state for
   * the device.
   */
  readonly report: ValidatedReport | undefined;
}

/** A device message in the form in which it is published on the bus. */
interface BusMessage {
  readonly id: string | undefined;
  readonly topic: string;
  readonly value: unknown;
  readonly key: string;
  readonly headers: Envelope['headers'];
}

/**
 * The result of a publish. A `KeepOutcome` comes from the durable publisher, and must still be mapped to an outcome.
 */
type PublishResult = MessageOutcome | Promise<MessageOutcome | KeepOutcome>;

/** The pending work that must finish before a message is acknowledged. */
interface PendingAck {
  readonly topic: string;
  readonly published: PublishResult;
  /**
   * Replication of the latest values and of the progress of a firmware rollout. Each promise resolves with true once a
   * backup has stored the data. An entry is `undefined` if there is nothing to wait for.
   */
  readonly backups: readonly (Promise<boolean> | undefined)[];
}

/** Max distance by which a wrong time zone can put a timestamp into the future. */
const aheadMsMax = 86_400_000;
const clockAheadMessage =
  'the time in its message, for the latest values, because it is ahead; the history keeps that time, so correct the clock or the time zone';

/**
 * Publishes the reports and events of devices on the bus, and decides how each message is acknowledged. The inbox of a
 * client calls `check` and then `publish` for each decoded message.
 *
 * A message takes one of three paths:
 * - At QoS 0 it is published without waiting, unless it has to queue behind a lingering message of the same client.
 * - At a higher QoS, if a sink (stream, rule or bridge) selects the topic, it goes through the durable publisher, which
 *   resolves once the sinks have stored it.
 * - Otherwise it is published on the bus, and confirmed at the configured level.
 *
 * In a cluster with data, the acknowledgement also waits until a backup has the latest values. The values of a report at QoS
 * 1 or higher are provisional until the outcome is known, because the report may still be refused. The outcome `retry`
 * means that the device must send the message again.
 */
export class DevicePublisher {
  readonly #deps: PublisherDeps;
  readonly #acknowledge: AcknowledgeOptions;
  readonly #durableOptions: KeepOptions;
  readonly #arrivals: ArrivalTimes;
  readonly #stamps: MessageStamps;
  readonly #localTimes = new LocalTimes();

  constructor(deps: PublisherDeps, acknowledge: AcknowledgeOptions) {
    this.#deps = deps;
    this.#acknowledge = acknowledge;
    this.#arrivals = new ArrivalTimes(deps);
    this.#stamps = new MessageStamps({ ...deps, arrive: (decoded, state) => this.#arrive(decoded, state) });
    const { level, timeoutMs } = acknowledge;
    // Wait at least as long as a failover takes, so that the death of a sink's node does not fail the message.
    this.#durableOptions = level === 'accepted' ? {} : { level, timeoutMs: Math.max(timeoutMs, failoverMs) };
  }

  /**
   * Validates a message against the model of its product. Returns the message with converted values, or the reason for
   * refusing it.
   */
  check(message: PublishedMessage): PublishedMessage | string {
    const values = message.kind === 'event' ? message.data : message.properties;
    // A local subscriber would accept such a key, but streams and other nodes would reject it.
    if (hasProtoKey(values, 0)) return 'a key is __proto__';
    const product = this.#deps.products?.find(message.device.product);
    if (product === undefined) return message;
    const fieldTimeMs = product.findTime?.(
      values,
      product.model.timeZone === undefined ? undefined : this.#createUtcConverter(message),
    );
    return checkValues(product, withDeviceTime(product, message, fieldTimeMs));
  }

  /** Returns a function that converts a time on the device's local clock to UTC. */
  #createUtcConverter({ device }: PublishedMessage): (clockMs: number, offsetAt: Offsets) => number {
    return (clockMs, offsetAt) =>
      this.#localTimes.toUtc(orderKeyOf(device), clockMs, offsetAt, this.#deps.clock.wallMs());
  }

  /**
   * Publishes a message that has passed `check`. `deviceState` caches the topic and key of the device, and is undefined
   * if the gateway has no state for it.
   */
  publish(
    session: Sender,
    deviceState: ReportingDevice | undefined,
    decoded: PublishedMessage,
    message: Envelope,
  ): MessageOutcome | Promise<MessageOutcome> {
    const timed = this.#toTimed(deviceState, decoded, message);
    if (message.qos > 0) return this.#publishAcknowledged(session, deviceState, timed, message);
    const event = toBusMessage(session, deviceState, timed, message);
    const outcome = this.#queueBehindLingering(session, event, decoded, message) ?? this.#publishPlain(session, event);
    // A message at QoS 0 is never resent, so store the latest values even if a subscriber is overloaded.
    if (timed.report && (outcome === 'overloaded' || isAccepted(outcome))) deviceState?.attached.keep(timed.report);
    return outcome;
  }

  #toTimed(deviceState: ReportingDevice | undefined, decoded: PublishedMessage, message: Envelope): TimedMessage {
    const { clock, durablePublisher } = this.#deps;
    const isReport = decoded.kind === 'report';
    const topic = isReport
      ? (deviceState?.reportTopic ?? reportTopic(decoded.device))
      : eventTopic(decoded.device, decoded.event);
    // It takes time to tell the reports of a frame apart, and only sinks need that: no later frame passes a failed one.
    const ignoresAttempts =
      message.attempts?.hasOneItem === false &&
      durablePublisher?.isNeeded(topic, isReport ? deviceState : undefined) !== true;
    const stamp = this.#stamps.stamp(decoded, deviceState, message, ignoresAttempts ? undefined : message.attempts);
    const report = deviceState && isReport ? toLatestValues(decoded, stamp, clock.wallMs()) : undefined;
    return { decoded, topic, stamp, report };
  }

  #arrive({ device, timeMs: timestamp }: PublishedMessage, deviceState: ReportingDevice | undefined): Arrival {
    const nowMs = this.#deps.clock.wallMs();
    const deviceMs = this.#findDeviceTime(device, timestamp, nowMs);
    const timeMs = deviceMs ?? this.#arrivals.nextTime(device, deviceState?.orderKey ?? orderKeyOf(device), nowMs);
    return { timeMs, order: deviceState?.attached.nextOrder(deviceMs) };
  }

  #publishAcknowledged(
    session: Sender,
    deviceState: ReportingDevice | undefined,
    timed: TimedMessage,
    message: Envelope,
  ): MessageOutcome | Promise<MessageOutcome> {
    const timing = this.#deps.acknowledgements?.begin(this.#deps.clock);
    // Store the latest values provisionally. The returned function commits or reverts them.
    const commitOrRevert = timed.report && deviceState?.attached.storeTentatively(timed.report);
    const event = toBusMessage(session, deviceState, timed, message);
    const lingers = this.#mayLinger(session, timed.decoded);
    // The device's state doubles as `memo`, a cache of the subscribers of its report topic.
    const hints = { memo: timed.decoded.kind === 'report' ? deviceState : undefined, lingers };
    const published =
      this.#publishDurably(event, hints, timed.decoded, message) ?? this.#publishConfirmed(session, event);
    const backups = [
      timed.report && deviceState?.attached.backUp?.(lingers),
      this.#deps.rolloutHooks?.storeProgress?.(session.device, timed.decoded),
    ];
    const onOutcome = (outcome: MessageOutcome | undefined): void => {
      timing?.end();
      commitOrRevert?.(isAccepted(outcome));
      if (outcome === 'retry' && message.resends !== undefined) message.resends.mustResend = true;
    };
    if (typeof published !== 'string' || backups.some(Boolean)) {
      return this.#awaitAll(session, message.topic, { topic: event.topic, published, backups }, onOutcome);
    }
    onOutcome(published);
    return published;
  }

  #mayLinger({ client }: Sender, { kind }: PublishedMessage): boolean {
    const pace = this.#deps.durablePublisher?.pace;
    if (kind === 'report') return pace?.mayLinger(client.clientId) === true;
    // An event, such as a button press, often triggers a rule that sends a command, so it must not linger.
    pace?.hurry(client.clientId);
    return false;
  }

  /**
   * Queues a message at QoS 0 behind a lingering message of the same client, to preserve their order. Returns
   * `undefined` if there is no message that it could overtake.
   */
  #queueBehindLingering(
    session: Sender,
    event: BusMessage,
    decoded: PublishedMessage,
    message: Envelope,
  ): 'taken' | undefined {
    if (this.#deps.durablePublisher?.pace?.holds(session.client.clientId) !== true) return undefined;
    const pending = this.#publishDurably(event, { lingers: this.#mayLinger(session, decoded) }, decoded, message);
    if (pending === undefined) return undefined;
    void pending.then((outcome) => this.#onDurableOutcome(session, event.topic, outcome));
    return 'taken';
  }

  /**
   * Waits for the publish and the backups, and resolves with the outcome. `onOutcome` is always called before the
   * transport acknowledges, also after a rejection.
   */
  async #awaitAll(
    session: Sender,
    transportTopic: string,
    { topic, published, backups }: PendingAck,
    onOutcome: (outcome: MessageOutcome | undefined) => void,
  ): Promise<MessageOutcome> {
    let outcome: MessageOutcome | undefined;
    try {
      const resolved = await published;
      const result = typeof resolved === 'string' ? resolved : this.#onDurableOutcome(session, topic, resolved);
      for (const backup of isAccepted(result) ? backups : []) {
        if (backup === undefined || (await backup)) continue;
        return (outcome = this.#deps.refuse(
          session,
          transportTopic,
          'retry',
          'no backup has stored its latest values',
        ));
      }
      return (outcome = result);
    } finally {
      onOutcome(outcome);
    }
  }

  /** Publishes through the durable publisher. Returns `undefined` if no sink waits for the event. */
  #publishDurably(
    { id, topic, value, key, headers }: BusMessage,
    { memo, lingers }: Pick<KeepOptions, 'memo' | 'lingers'>,
    decoded: PublishedMessage,
    message: Envelope,
  ): Promise<KeepOutcome> | undefined {
    const { durablePublisher } = this.#deps;
    if (durablePublisher?.isNeeded(topic, memo) !== true) return undefined;
    // `memo` caches the subscribers of the topic, and also makes the bus skip its validation of key and headers. That
    // is safe for our own headers, which are short, and for the key, which is part of the valid topic. Headers from the
    // device must be validated, so omit `memo` if there are any.
    const options = {
      id,
      key,
      headers,
      memo: hasHeaders(message) ? undefined : memo,
      lingers,
      ...this.#durableOptions,
    };
    return durablePublisher.keep(topic, withCopiedBytes(value, decoded), options);
  }

  #publishConfirmed(session: Sender, event: BusMessage): MessageOutcome | Promise<MessageOutcome> {
    const { level } = this.#acknowledge;
    if (level === 'accepted') return this.#publishPlain(session, event);
    return this.#confirm(session, event, level).catch((error: unknown) => this.#onError(session, event.topic, error));
  }

  #publishPlain(session: Sender, { topic, value, key, headers }: BusMessage): MessageOutcome {
    try {
      return this.#onAccepted(session, topic, this.#deps.bus.publish(topic, value, { key, headers }));
    } catch (error) {
      return this.#onError(session, topic, error);
    }
  }

  /**
   * Returns the device's own timestamp in milliseconds, or `undefined` if the time of arrival must be used. `timestamp`
   * is an epoch timestamp in any unit, or `NaN` if the message has a time that could not be parsed.
   */
  #findDeviceTime(device: DeviceRef, timestamp: number | undefined, nowMs: number): number | undefined {
    if (timestamp === undefined) return undefined;
    const timeMs = findReportTimeMs(timestamp, nowMs);
    if (timeMs !== undefined && timeMs <= nowMs + skewMsMax) return timeMs;
    const hasTimeField = this.#deps.products?.find(device.product)?.findTime !== undefined;
    // A time in the future is reported, but still published. Only a time from the product's `timeField` is replaced, if
    // it is more than a day ahead. One that the protocol has set as `timeMs` never is.
    if (timeMs !== undefined && (timeMs <= nowMs + aheadMsMax || !hasTimeField)) {
      this.#deps.reportDrop(device, clockAheadMessage);
      return timeMs;
    }
    const clockProblem = timeMs === undefined ? 'its clock is not set' : 'it is more than a day ahead';
    const why = Number.isNaN(timestamp) ? 'it is neither a count since 1970 nor ISO 8601' : clockProblem;
    this.#deps.reportDrop(device, `the time in its message, because ${why}; the time of arrival is used`);
    return undefined;
  }

  /** Maps the receipt of the bus, which counts the local subscribers, nodes and groups reached, to an outcome. */
  #onAccepted(session: Sender, topic: string, { local, nodes, groups, dropped }: Receipt): MessageOutcome {
    this.#deps.counters.published += 1;
    if (local + nodes + groups > 0) return 'taken';
    if (dropped === 0) return 'no-subscribers';
    return this.#deps.refuse(session, topic, 'overloaded', 'the queues of its subscribers are full');
  }

  #onDurableOutcome(session: Sender, topic: string, outcome: KeepOutcome): MessageOutcome {
    const { counters, refuse } = this.#deps;
    if (outcome.kind !== 'kept') {
      const { code, message } = outcome.error;
      // The failure of an application's handler may be transient, and the level `handled` requires the handler to
      // succeed.
      const isTransient =
        outcome.kind === 'retry' || (code === 'handler-failed' && this.#acknowledge.level === 'handled');
      return refuse(session, topic, isTransient ? 'retry' : 'payload-invalid', message);
    }
    counters.published += 1;
    if (outcome.missing > 0) return refuse(session, topic, 'retry', unconfirmedMessage);
    return outcome.reached > 0 ? 'taken' : 'no-subscribers';
  }

  async #confirm(
    session: Sender,
    { topic, value, key, headers }: BusMessage,
    level: ConfirmLevel,
  ): Promise<MessageOutcome> {
    const { timeoutMs } = this.#acknowledge;
    const { bus, counters } = this.#deps;
    const receipt = await bus.publishConfirmed(topic, value, { level, timeoutMs, key, headers }).catch(recoverReport);
    counters.published += 1;
    // A value that cannot be encoded also counts as dropped, but it would fail again.
    if (receipt.unsendable !== undefined) throw new ClusterError(receipt.unsendable.code, receipt.unsendable.message);
    // `missing` lists the subscribers that did not confirm. `isFinal` means that a retry would fail for them too.
    if (receipt.dropped > 0 || receipt.missing.some(({ isFinal }) => isFinal !== true)) {
      return this.#deps.refuse(session, topic, 'retry', unconfirmedMessage);
    }
    if (receipt.missing.length > 0) throw new ClusterError('invalid-value', 'a subscriber can never take this message');
    return receipt.local + receipt.nodes + receipt.groups > 0 ? 'taken' : 'no-subscribers';
  }

  #onError(session: Sender, topic: string, error: unknown): MessageOutcome {
    const { code, message } = ClusterError.from(error, 'internal');
    return this.#deps.refuse(session, topic, outcomeOf(code), message);
  }
}

function toLatestValues(
  decoded: PublishedMessage & { kind: 'report' },
  { timeMs, order }: MessageStamp,
  nowMs: number,
): ValidatedReport {
  // Some readers compare latest values only by their time, so a device clock that runs ahead would hide all later
  // values. The time is therefore capped at now. A timestamp that the device gave in whole seconds counts as the end of
  // that second, so that it does not lose against an earlier value from the same second.
  const endMs = decoded.timeMs === timeMs / 1000 && timeMs % 1000 === 0 ? timeMs + 999 : timeMs;
  return {
    properties: goodValues(decoded.properties, decoded.quality),
    timeMs: Math.min(endMs, nowMs),
    isPartial: decoded.partial === true,
    order,
  };
}

function toBusMessage(
  { device, client }: Sender,
  deviceState: ReportingDevice | undefined,
  { decoded, topic, stamp }: TimedMessage,
  message: Envelope,
): BusMessage {
  const { id } = device;
  const { timeMs, order } = stamp;
  const product = client.tenant === undefined ? device.product : toOwnName(device.product);
  const key = deviceState?.orderKey ?? orderKeyOf(device);
  const value =
    decoded.kind === 'report'
      ? withPartialAndQuality({ product, device: id, timeMs, properties: decoded.properties }, decoded)
      : { product, device: id, timeMs, event: decoded.event, data: decoded.data };
  const deviceHeaders = toEventHeaders(message);
  const headers = order === undefined ? deviceHeaders : withOrderHeader(deviceHeaders, orderToHeader(order, timeMs));
  return { id: stamp.id, topic, value, key, headers };
}

function hasHeaders({ headers }: Envelope): boolean {
  for (const _ in headers) return true;
  return false;
}

function isAccepted(outcome: unknown): boolean {
  return outcome === 'taken' || outcome === 'no-subscribers';
}

/**
 * Adds the order header, unless that would leave no room for the one header that a bridge adds. A report whose own
 * headers are near the limit is published without its order instead of being refused.
 */
function withOrderHeader(headers: Envelope['headers'], order: string): Envelope['headers'] {
  // This is several times faster than a spread with an extra field.
  const merged: Record<string, string> = { [orderHeader]: order };
  // Start with a reserve for the order header and the header of a bridge.
  let [count, bytes] = [2, 256];
  for (const name in headers) {
    const text = headers[name] ?? '';
    merged[name] = text;
    [count, bytes] = [count + 1, bytes + utf8Length(name) + utf8Length(text)];
  }
  return count <= headersMax && bytes <= headersBytesMax ? merged : headers;
}

/**
 * Converts a device's epoch timestamp, in any unit, to milliseconds since 1970. Returns `undefined` if it is not a
 * plausible time.
 */
export function findReportTimeMs(timestamp: number | undefined, nowMs: number): number | undefined {
  const timeMs = timestamp === undefined ? undefined : findEpochMs(timestamp);
  // Reject a device's uptime in milliseconds, which would be read as epoch seconds far in the future.
  return timeMs === undefined || (timeMs !== timestamp && timeMs > nowMs + aheadMsMax) ? undefined : timeMs;
}

function toEventHeaders({ headers, publisher }: Envelope): Envelope['headers'] {
  const allowed = withoutSystemHeaders(headers, 'device');
  return publisher === undefined ? allowed : { ...allowed, 'mqtt-publisher': publisher };
}

/** Adds `partial` and `quality` only if they are set. Most reports have neither. */
function withPartialAndQuality(
  value: object,
  { partial, quality }: PublishedMessage & { readonly kind: 'report' },
): object {
  if (partial !== true && quality === undefined) return value;
  return { ...value, ...(partial === true && { partial }), ...(quality && { quality }) };
}

/**
 * Applies the time that was found in the product's time field, and removes that field from the properties unless the
 * model lists it. `fieldTimeMs` is `undefined` if the message has no such field, and `NaN` if its value is not a time.
 */
function withDeviceTime(
  { model }: Product,
  message: PublishedMessage,
  fieldTimeMs: number | undefined,
): PublishedMessage {
  if (fieldTimeMs === undefined) return message;
  const timeMs = Number.isNaN(fieldTimeMs) ? (message.timeMs ?? fieldTimeMs) : fieldTimeMs;
  const { timeField = '', properties: listed = {} } = model;
  if (message.kind === 'event' || Number.isNaN(fieldTimeMs) || Object.hasOwn(listed, timeField)) {
    return { ...message, timeMs };
  }
  const { [timeField]: _time, ...properties } = message.properties;
  return { ...message, timeMs, properties };
}

function checkValues(product: Product, message: PublishedMessage): PublishedMessage | string {
  if (message.kind === 'event') {
    const { isRefused, why = '', value } = product.checkEvent(message.event, message.data);
    return isRefused ? why : { ...message, data: value };
  }
  const { isRefused, why = '', value } = product.checkReport(message.properties, message.partial);
  if (isRefused) return why;
  return value === message.properties ? message : { ...message, properties: value };
}

/** Whether a value has a `__proto__` key at any depth. `isData` is the fast path: valid bus data has no such key. */
function hasProtoKey(value: unknown, depth: number): boolean {
  if (typeof value !== 'object' || value === null || depth >= dataDepthMax || isData(value, depth)) return false;
  return Object.hasOwn(value, '__proto__') || Object.values(value).some((inner) => hasProtoKey(inner, depth + 1));
}

/** Clones a value that contains bytes. They may be a view of the payload, which is valid only during the call. */
function withCopiedBytes(value: unknown, decoded: PublishedMessage): unknown {
  const values = decoded.kind === 'report' ? decoded.properties : decoded.data;
  return hasBytes(values, dataDepthMax) && findDataError(value) === undefined ? cloneData(value) : value;
}

function hasBytes(value: unknown, depth: number): boolean {
  if (typeof value !== 'object' || value === null || depth === 0) return false;
  if (ArrayBuffer.isView(value)) return isBytes(value);
  if (Array.isArray(value)) {
    for (const item of value) if (hasBytes(item, depth - 1)) return true;
  } else for (const name in value) if (hasBytes(Reflect.get(value, name), depth - 1)) return true;
  return false;
}

/** Time within which a sink fails over after its node has died. */
const failoverMs = 20_000;
const unconfirmedMessage = 'a subscriber has not confirmed it, so it must be sent again';

/**
 * Maps an error code of the bus to an outcome. Permanent errors do not map to `retry`, so that the device does not
 * resend the message.
 */
function outcomeOf(code: string): MessageOutcome {
  if (code === 'invalid-topic') return 'topic-invalid';
  return code === 'invalid-value' || code === 'too-large' ? 'payload-invalid' : 'retry';
}
