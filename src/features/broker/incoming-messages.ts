/**
 * The inbound half of a broker client: it takes each PUBLISH from the socket to its acknowledgement.
 *
 * If the broker also serves devices, each message is offered to the _device gateway_ (`device`), which decodes it into
 * a device event. The gateway may first have to look the device up in the _device directory_, which can refuse it. A
 * message that is not for the gateway is _plain_. A persistent session is stored in a _slot_, a partition of the
 * sessions that any node may own.
 *
 * A packet handler returns `more` to continue reading, `wait` to pause until `proceed`, or `stop` if the connection has
 * ended.
 */
import { emptyBytes } from '../../base/bytes.ts';
import { after, type CancelTimer, type MonotonicMs } from '../../base/clock.ts';
import { atGridBefore } from '../../base/time/grid.ts';
import type { Timing } from '../../io/metrics/latency.ts';
import { Message } from '../../io/mqtt/machine/message.ts';
import type { MessageProperties, Properties, PublishPacket, Qos } from '../../io/mqtt/machine/packets.ts';
import { matchesPayloadFormat, readPublishStart } from '../../io/mqtt/machine/read-packet.ts';
import { codes } from '../../io/mqtt/machine/reason-codes.ts';
import type { ClientSession, Subscription } from './machine/session.ts';
import { findRetainer } from './machine/slot/retained-charges.ts';
import { IncomingAliases } from '../../io/mqtt/machine/topic-aliases.ts';
import { findTopicError } from '../../io/mqtt/machine/topic-filter.ts';
import { writeAcknowledgement } from '../../io/mqtt/machine/write-packet.ts';
import { tenantTurnsOf } from '../../cluster/bus/tenant-turns.ts';
import type { Principal } from '../../cluster/access/principal.ts';
import type { BrokerContext } from './broker-context.ts';
import { type ClientTerms, withReason } from './client-terms.ts';
import { findCapabilityError } from './capabilities.ts';
import { findDelayedTopic, isDelayedTopic } from './machine/delayed-topic.ts';
import type { Outcome } from './cluster/outcome.ts';
import type { ConnectionSession } from './session-entry.ts';
import type { DeviceView } from './devices/device-view.ts';
import type { MessageOutcome, ResendState } from '../devices/api/device.ts';
import { findReasonString } from '../../io/mqtt/machine/reason-strings.ts';
import type { Holding } from '../../cluster/access/usage.ts';

/** The state that a `BrokerClient` shares with its `IncomingMessages` and `SubscriptionRequests`. */
export interface ClientPartDeps {
  readonly context: BrokerContext;
  readonly session: ClientSession;
  readonly sessionEntry: ConnectionSession;
  readonly terms: ClientTerms;
  readonly principal: Principal;
  readonly user: string | undefined;
  /** Charges the connection's resources to the quotas of its user or tenant. */
  readonly holding: Holding;
  /** Read check for each message. Undefined if the client may read everything that its subscriptions match. */
  readonly mayRead: Subscription['mayRead'];
  readonly device: DeviceView | undefined;
  readonly client: PartOwner;
}

/** The methods of `BrokerClient` that its parts call. */
export interface PartOwner {
  isOpen(): boolean;
  /** Resumes reading after `wait`, unless there is another reason to wait. */
  proceed(): void;
  close(code: number, why: string): void;
  send(packet: Uint8Array): void;
  /** Disconnects the client for a protocol violation. */
  violate(code: number, why: string): 'stop';
}

/**
 * Handles PUBLISH and PUBREL from one client, and sends their acknowledgements (MQTT 3.1.1 and 5, 4.3). `BrokerClient`
 * creates it on first use.
 *
 * A message is validated, authorized, offered to the device gateway, and published through the `SessionEntry`. Its
 * outcome is a reason code, or a promise of one. Acknowledgements are sent in arrival order, even if the outcomes
 * arrive in another order. Too many open outcomes pause reading (`isFull`).
 *
 * A permanent refusal is acknowledged, with a reason code in MQTT 5. MQTT 3.1.1 has no such codes, and without an
 * acknowledgement its client would resend the message forever. A temporary failure (`busy`) or a timeout is never
 * acknowledged: the connection is closed, so that the client resends. Until the earlier acknowledgements are sent and
 * it closes, later messages are not published either.
 */
export class IncomingMessages implements ResendState {
  mustResend = false;
  readonly #deps: ClientPartDeps;
  readonly #aliases: IncomingAliases;
  /**
   * Number of QoS 2 messages on this connection that await PUBREL. They count against the client's send quota (MQTT 5,
   * 4.9).
   */
  #openQos2Count = 0;
  /** Unsent acknowledgements in arrival order (4.6). Undefined when there are none. */
  #pendingAcks: PendingAck[] | undefined;
  /** The most recent unresolved outcome, and the messages that share it. */
  #awaited: { readonly outcome: Promise<number>; readonly acks: AwaitedAck[] } | undefined;
  /** True while a QoS 0 message waits for its outcome, which pauses reading. */
  #isWaitingForQos0 = false;
  /** Resolves when the last message that waits for the device directory has been published or refused. */
  #lastOrderedPublish: Promise<unknown> | undefined;
  /** The last topic that passed validation. Most clients publish on the same topic repeatedly. */
  #validTopic: string | undefined;
  /**
   * Cancels the timer of `#checkTimeout`. Sending an acknowledgement leaves that timer running, so a busy connection
   * sets one timer per minute and not one per message.
   */
  #cancelTimeout: CancelTimer | undefined;
  /** Cancels the timer of `#watchForStuck`. */
  #cancelStuckTimer: CancelTimer | undefined;
  /** Estimated memory of the messages that were read beyond `inFlightMax`. */
  #excessBytes = 0;
  /** Latency measurement of the message being read, until its acknowledgement takes it over. */
  #timing: Timing | undefined;

  constructor(deps: ClientPartDeps) {
    this.#deps = deps;
    this.#aliases = new IncomingAliases(deps.terms.level === 5 ? deps.context.limits.topicAliasMax : 0, deps.holding);
  }

  /**
   * Whether reading must pause. Common clients ignore their send quota at QoS 1, so the broker applies backpressure
   * instead.
   */
  get isFull(): boolean {
    const { limits, pendingMessages: waiting } = this.#deps.context;
    const pending = this.#pendingAcks?.length ?? 0;
    return (
      this.#isWaitingForQos0 ||
      (pending > limits.inFlightMax && !this.#mayExceedLimit) ||
      (pending > busyInFlightMax && waiting.count > waitingMax)
    );
  }

  /**
   * True if the oldest message waits for a stuck sink. A device that keeps sending is then read further, so that alarm
   * rules and subscribers see its new readings.
   */
  get #mayExceedLimit(): boolean {
    const { context, holding } = this.#deps;
    const waitedMs = context.clock.now() - (this.#pendingAcks?.[0]?.arrivedAt ?? Infinity);
    if (waitedMs < stuckAfterMs || this.#excessBytes >= excessBytesMax || this.#mustSerialize) return false;
    return holding.usage.hasCapacityToRetain(holding.payer.owner);
  }

  /** Whether an acknowledgement is waiting for its message to be stored. */
  get hasPending(): boolean {
    return this.#pendingAcks !== undefined;
  }

  /** Called when the connection has ended. */
  end(): void {
    this.#cancelTimeout?.();
    this.#cancelStuckTimer?.();
  }

  onPublish(packet: PublishPacket): 'more' | 'wait' | 'stop' {
    const { context, session, client } = this.#deps;
    const { qos, packetId } = packet;
    if (qos > 0) this.#timing = context.acknowledgementLatency?.begin(context.clock);
    const topic = this.#findTopic(packet);
    if (topic === undefined) return 'stop';
    const error = topic === this.#validTopic ? undefined : findTopicError(topic);
    if (error === 'violation') return client.violate(codes.topicInvalid, 'the topic of a message has a wildcard');
    const unsupported = findCapabilityError(packet, context.limits);
    if (unsupported !== undefined) return client.violate(unsupported.code, unsupported.why);
    // A resent QoS 2 message is acknowledged again, but not published again.
    if (qos === 2 && session.hasIncoming(packetId)) return this.#respond(qos, packetId, 0);
    if (qos > 0 && this.mustResend) return this.#respond(qos, packetId, codes.busy);
    if (this.#exceedsReceiveMaximum(qos)) {
      return client.violate(codes.receiveMaximum, 'it sent more messages than it may without an acknowledgement');
    }
    if (qos === 2 && !this.#openQos2(packetId)) return 'stop';
    this.#countMessage(packet.payload.length);
    return error === undefined
      ? this.#authorizeAndAccept(packet, topic)
      : this.#refuse(packet, codes.topicInvalid, topic);
  }

  #exceedsReceiveMaximum(qos: number): boolean {
    const { terms, context } = this.#deps;
    return qos > 0 && terms.level === 5 && this.#openQos2Count >= context.limits.inFlightMax;
  }

  #countMessage(bytes: number): void {
    const { context, holding } = this.#deps;
    context.counters.messagesIn += 1;
    context.traffic.payloadIn += bytes;
    holding.meter?.countIn(bytes);
    const isExcess = (this.#pendingAcks?.length ?? 0) > context.limits.inFlightMax;
    this.#excessBytes = isExcess ? this.#excessBytes + bytes + messageOverheadBytes : 0;
  }

  #authorizeAndAccept(packet: PublishPacket, topic: string): 'more' | 'wait' {
    if (this.#deps.context.limits.delayed && isDelayedTopic(topic)) return this.#delay(packet, topic);
    const refusal = this.#findRefusal(packet, topic, this.#deps.device);
    if (refusal !== undefined) return this.#refuse(packet, refusal, topic);
    return this.#accept(packet, topic);
  }

  /**
   * Records a QoS 2 message that awaits PUBREL. An MQTT 3.1.1 client may leave any number open, so above `inFlightMax`
   * it is disconnected if the heap is short. Returns false in that case.
   */
  #openQos2(packetId: number): boolean {
    const { session, context, holding } = this.#deps;
    if (this.#openQos2Count >= context.limits.inFlightMax && !holding.usage.hasCapacityToRetain(holding.payer.owner)) {
      this.#closeForHeap();
      return false;
    }
    this.#openQos2Count += 1;
    session.openIncoming(packetId);
    return true;
  }

  #closeForHeap(): void {
    const { holding, client } = this.#deps;
    client.close(codes.quota, holding.usage.refuseByHeap(holding.payer).why);
  }

  #accept(packet: PublishPacket, topic: string): 'more' | 'wait' {
    const { sessionEntry: entry, device } = this.#deps;
    const { qos, packetId } = packet;
    const message = this.#toMessage(packet, topic);
    // The gateway's result `topic-invalid` means that this is not a device message. `taken` means that it has accepted
    // it.
    const gatewayOutcome =
      device?.onMessage(message, entry.findMessageId(qos, packetId), qos > 0 ? this : undefined) ?? 'topic-invalid';
    const isPlain = gatewayOutcome === 'topic-invalid' && !this.#mustSerialize;
    const outcome = isPlain
      ? entry.publish(message, packetId)
      : this.#publishDeviceMessage(message, packetId, gatewayOutcome);
    if (typeof outcome === 'number') {
      if (isPlain) device?.onPlainMessage(message, outcome);
      return outcome < 0x80 ? this.#respond(qos, packetId, outcome) : this.#refuse(packet, outcome, topic, isPlain);
    }
    this.#respondLater(this.#createAck(packet, topic, isPlain), this.#freeIfRefused(packet, outcome));
    return this.isFull ? 'wait' : 'more';
  }

  /** Handles a message on `$delayed/…`. Permissions and limits apply to the topic on which it will be published. */
  #delay(packet: PublishPacket, delayedTopic: string): 'more' | 'wait' {
    const { context, sessionEntry: entry } = this.#deps;
    const { packetId } = packet;
    const delayed = findDelayedTopic(delayedTopic, context.clock.wallMs());
    if (delayed === undefined) return this.#refuse(packet, codes.topicInvalid, delayedTopic);
    // A client that may not have a session is not trusted to leave messages behind.
    if (!this.#deps.principal.hasAny('mqtt-session')) return this.#refuse(packet, codes.notAuthorized, delayedTopic);
    const { topic, delayMs } = delayed;
    const outcome =
      this.#findRefusal(packet, topic) ?? entry.delay(this.#toMessage(packet, topic, true), delayMs, packetId);
    if (typeof outcome === 'number') return this.#refuse(packet, outcome, delayedTopic);
    this.#respondLater(this.#createAck(packet, delayedTopic, false), this.#freeIfRefused(packet, outcome));
    return this.isFull ? 'wait' : 'more';
  }

  /**
   * Whether a message must wait before it is published: the device directory may still refuse it, or an earlier message
   * is still waiting.
   */
  get #mustSerialize(): boolean {
    return this.#deps.device?.isChecking === true || this.#lastOrderedPublish !== undefined;
  }

  /** Publishes a device's message to the subscribers of its topic too, and combines that outcome with the gateway's. */
  #publishDeviceMessage(
    message: Message,
    packetId: number,
    gatewayOutcome: MessageOutcome | Promise<MessageOutcome>,
  ): Outcome {
    const { sessionEntry: entry, terms, device, context } = this.#deps;
    if (gatewayOutcome === 'not-authorized') return codes.notAuthorized;
    if (device?.isPrivate(message.topic) === true) {
      const toCode = (outcome: MessageOutcome): number =>
        outcome === 'topic-invalid' && context.devices?.exclusive !== undefined
          ? codes.topicInvalid
          : joinOutcomes(outcome, codes.noSubscribers, terms);
      return typeof gatewayOutcome === 'string' ? toCode(gatewayOutcome) : gatewayOutcome.then(toCode);
    }
    if (this.#mustSerialize) return this.#publishInOrder(message, packetId, gatewayOutcome);
    const published = entry.publish(message, packetId);
    if (typeof published !== 'number') return joinLater(gatewayOutcome, published, terms);
    if (typeof gatewayOutcome === 'string') return joinOutcomes(gatewayOutcome, published, terms);
    return gatewayOutcome.then((outcome) => joinOutcomes(outcome, published, terms));
  }

  /** Publishes a message after the gateway has decided on it, and after the client's earlier messages. */
  async #publishInOrder(
    message: Message,
    packetId: number,
    decoded: MessageOutcome | Promise<MessageOutcome>,
  ): Promise<number> {
    const { sessionEntry: entry, terms, context, device } = this.#deps;
    entry.flushBatch();
    // A report that waits only for its sinks is published now, because a stuck one must not hide it from subscribers.
    const verdict =
      typeof decoded === 'string' ? decoded : device?.whenPublished().then((is) => (is ? 'taken' : decoded));
    const publish = (outcome: MessageOutcome = 'taken'): { readonly published: Outcome } => {
      const isRefused = outcome === 'not-authorized' || outcome === 'retry' || outcome === 'overloaded';
      // Wrap the promise in an object, so that the next message does not wait until this one is stored.
      return { published: isRefused ? codes.noSubscribers : entry.publish(message, packetId) };
    };
    // The message of a tenant also waits for that tenant's time slice of the CPU.
    const orderedPublish = Promise.all([verdict, this.#lastOrderedPublish]).then(([outcome]) =>
      tenantTurnsOf(context.clock).admit(device?.tenant, () => publish(outcome)),
    );
    this.#lastOrderedPublish = orderedPublish;
    const { published } = await orderedPublish;
    if (this.#lastOrderedPublish === orderedPublish) this.#lastOrderedPublish = undefined;
    return joinOutcomes(await decoded, await published, terms);
  }

  onPubrel(packetId: number): void {
    const { session, sessionEntry: entry, terms, client } = this.#deps;
    if (session.hasIncoming(packetId)) this.#closeQos2();
    const complete = (code: number): void => {
      if (code === codes.busy) client.close(code, 'its session could not be stored');
      else client.send(writeAcknowledgement('pubcomp', packetId, terms.level < 5 ? 0 : code));
    };
    const outcome = entry.release(packetId);
    if (typeof outcome === 'number') complete(outcome);
    else void outcome.then(complete);
  }

  /**
   * Handles a packet above the size limit, of which only the start was kept. Only clients before MQTT 5, which do not
   * know the limit, get here.
   */
  onLarge(start: Uint8Array): 'more' | 'stop' {
    const { session, context, client } = this.#deps;
    const publish = readPublishStart(start);
    if (publish === undefined) return client.violate(codes.tooLarge, 'a packet is too large');
    const { topic, qos, packetId } = publish;
    context.counters.messagesIn += 1;
    if (qos === 2 && !session.hasIncoming(packetId) && !this.#openQos2(packetId)) return 'stop';
    this.#report({ topic, qos, isPlain: true }, codes.tooLarge);
    this.#respond(qos, packetId, 0);
    return 'more';
  }

  /** Resolves the topic or alias of a message. Returns `undefined` if that disconnected the client. */
  #findTopic(packet: PublishPacket): string | undefined {
    const { client } = this.#deps;
    const resolved = this.#aliases.resolve(packet);
    if (resolved === 'alias') client.violate(codes.topicAlias, 'a topic alias is not allowed');
    else if (resolved === 'unknown') client.violate(codes.protocolError, 'a message has no topic and no known alias');
    else if (resolved === 'full') this.#closeForHeap();
    // Reuse the previous string: its hash is already computed, and the new one can be garbage-collected young.
    else return resolved.topic === this.#validTopic ? this.#validTopic : resolved.topic;
    return undefined;
  }

  /**
   * Returns the reason code with which the message is refused, if any. `device` is set if the gateway gets the message.
   */
  #findRefusal(packet: PublishPacket, topic: string, device?: DeviceView): number | undefined {
    this.#validTopic = topic;
    const isAllowed = this.#deps.principal.allows('mqtt-publish', topic) || device?.maySendToGateway(topic) === true;
    if (!isAllowed) return codes.notAuthorized;
    if (packet.payload.length > this.#deps.context.limits.payloadBytesMax) return codes.implementation;
    const { responseTopic } = packet.properties;
    if (responseTopic !== undefined && findTopicError(responseTopic) !== undefined) return codes.topicInvalid;
    if (!matchesPayloadFormat(packet)) return codes.payloadInvalid;
    return this.#findQuotaRefusal(packet, topic);
  }

  #findQuotaRefusal({ qos, payload: { length } }: PublishPacket, topic: string): number | undefined {
    const { holding, sessionEntry: entry, terms } = this.#deps;
    const { usage, payer } = holding;
    if (usage.findSizeRefusal(payer, length) !== undefined) return codes.quota;
    // Backpressure for queues of persistent sessions. If the queues of the publisher's own user or tenant are large, a
    // message that could add to them is refused immediately. The queues of other users stop it only if their node is
    // out of capacity and has announced that (`isHeld`).
    const hasOwnHeavyQueues = qos > 0 && usage.hasHeavyQueues(payer.owner) && entry.mayBeQueued(topic);
    if (hasOwnHeavyQueues) usage.refuseByHeap(payer);
    if (hasOwnHeavyQueues || (qos > 0 && entry.isHeld(topic, payer.owner))) {
      return terms.level === 5 ? codes.quota : codes.busy;
    }
    return undefined;
  }

  #refuse(packet: PublishPacket, code: number, topic: string, isPlain = true): 'more' | 'wait' {
    const { qos, packetId } = packet;
    if (!this.#mayBeOpenInSlot(qos) || code === codes.busy) {
      this.#report({ topic, qos, isPlain }, code);
      return this.#respond(qos, packetId, code);
    }
    this.#respondLater(this.#createAck(packet, topic, isPlain), this.#deps.sessionEntry.refuse(packetId, code));
    return this.isFull ? 'wait' : 'more';
  }

  /**
   * Whether a refusal must also free the packet id in the slot. The slot records the id of a QoS 2 message until
   * PUBREL, and may have done so for this attempt or an earlier one. An MQTT 5 client sends no PUBREL after a refusal,
   * so its next message with that id would be dropped as a duplicate. An MQTT 3.1.1 client cannot be refused, and
   * always sends PUBREL.
   */
  #mayBeOpenInSlot(qos: Qos): boolean {
    return qos === 2 && this.#deps.terms.level === 5 && this.#deps.sessionEntry.isStored;
  }

  #freeIfRefused({ qos, packetId }: PublishPacket, outcome: Promise<number>): Promise<number> {
    if (!this.#mayBeOpenInSlot(qos)) return outcome;
    return outcome.then((code) =>
      code < 0x80 || code === codes.busy ? code : this.#deps.sessionEntry.refuse(packetId, code),
    );
  }

  #report({ topic, qos, isPlain }: Pick<AwaitedAck, 'topic' | 'qos' | 'isPlain'>, code: number): void {
    const { reports } = this.#deps.context;
    const { clientId } = this.#deps.session;
    const why = findReasonString(code) ?? (code === codes.busy ? 'it cannot be stored now' : `0x${code.toString(16)}`);
    if (code === codes.busy && qos > 0) reports.addPostponed(clientId, why, topic);
    else if (code !== codes.payloadInvalid || isPlain) reports.add('messagesRefused', clientId, why, topic);
    // The device gateway has logged what exactly is wrong with the payload.
    else reports.addWithoutLog('messagesRefused', clientId, invalidDeviceMessage, topic);
  }

  /**
   * Converts a packet to a message. With `isCharged`, the message will be stored as retained or delayed, and names the
   * user whose quota pays for it.
   */
  #toMessage({ payload, qos, retain, properties }: PublishPacket, topic: string, isCharged = retain): Message {
    const { session, context } = this.#deps;
    const { messageExpiry } = properties;
    // Copy the payload, because the packet shares its buffer with the following ones.
    const copy = payload.length === 0 ? emptyBytes : payload.slice();
    return new Message({
      topic,
      payload: context.devices?.exclusive?.toPayload(copy) ?? copy,
      qos,
      retain,
      properties: toMessageProperties(properties),
      expiresAt: messageExpiry === undefined ? undefined : after(context.clock.now(), messageExpiry * 1000),
      publisher: session.clientId,
      retainer: isCharged ? findRetainer(this.#deps.holding.payer, this.#deps.user) : undefined,
    });
  }

  #createAck({ qos, packetId, retain }: PublishPacket, topic: string, isPlain: boolean): AwaitedAck {
    return {
      qos,
      packetId,
      code: undefined,
      topic,
      retain,
      isPlain,
      arrivedAt: this.#deps.context.clock.now(),
      timing: this.#takeTiming(),
    };
  }

  #takeTiming(): Timing | undefined {
    const timing = this.#timing;
    this.#timing = undefined;
    return timing;
  }

  /**
   * Enforces an overall timeout for the oldest pending acknowledgement. Each step has its own deadline, but steps add
   * up, and some wait for earlier messages.
   */
  #checkTimeout(): void {
    const { context, client } = this.#deps;
    const arrivedAt = this.#pendingAcks?.[0]?.arrivedAt;
    this.#cancelTimeout = undefined;
    if (arrivedAt === undefined) return;
    const dueAt = after(arrivedAt, Math.max(acknowledgeMsMax, context.devices?.acknowledgeTimeoutMs ?? 0));
    if (context.clock.now() >= dueAt) {
      client.close(codes.busy, 'its message was not stored in time; it must send it again');
      return;
    }
    // Nearly every message is stored in time. So all connections share a timer tick shortly before the deadline, and
    // only a late message needs its own timer.
    const watch = (): void => this.#checkTimeout();
    this.#cancelTimeout =
      atGridBefore(context.clock, timeoutTickMs, dueAt, watch) ?? context.clock.setTimer(dueAt, watch);
  }

  /**
   * Acknowledges a message when its outcome resolves. The messages of a burst usually share one outcome promise, so
   * only the first attaches a handler.
   */
  #respondLater(ack: AwaitedAck, outcome: Promise<number>): void {
    this.#deps.context.pendingMessages.count += 1;
    this.#deps.context.logins.noteMessageArrived(ack.arrivedAt);
    if (ack.qos === 0) this.#beginQos0Wait();
    else if (this.#pendingAcks === undefined) this.#pendingAcks = [ack];
    else this.#pendingAcks.push(ack);
    if (this.#cancelTimeout === undefined) this.#checkTimeout();
    if (this.#cancelStuckTimer === undefined) this.#watchForStuck();
    if (this.#awaited?.outcome === outcome) {
      this.#awaited.acks.push(ack);
      return;
    }
    const acks = [ack];
    this.#awaited = { outcome, acks };
    void outcome.then((code) => this.#onOutcome(acks, code));
  }

  /** Checks periodically whether a connection at its limit may be read further. */
  #watchForStuck(): void {
    const { context, client } = this.#deps;
    this.#cancelStuckTimer = undefined;
    if ((this.#pendingAcks?.length ?? 0) <= context.limits.inFlightMax || !client.isOpen()) return;
    this.#cancelStuckTimer = context.clock.setTimer(after(context.clock.now(), timeoutTickMs), () => {
      this.#watchForStuck();
      client.proceed();
    });
  }

  #beginQos0Wait(): void {
    this.#isWaitingForQos0 = true;
    this.#deps.context.unroutedQos0Senders.add(this.#deps.session);
  }

  /** Ends the wait of a QoS 0 message. Returns false if the broker has stopped and has already reported the message. */
  #endQos0Wait(): boolean {
    this.#isWaitingForQos0 = false;
    return this.#deps.context.unroutedQos0Senders.delete(this.#deps.session);
  }

  #onOutcome(acks: readonly AwaitedAck[], code: number): void {
    this.#deps.context.pendingMessages.count -= acks.length;
    const arrivedAt = acks[0]?.arrivedAt;
    if (arrivedAt !== undefined) this.#deps.context.logins.noteMessageFinished(arrivedAt);
    if (this.#awaited?.acks === acks) this.#awaited = undefined;
    for (const ack of acks) {
      ack.code = code;
      if (ack.qos === 0 && !this.#endQos0Wait()) continue;
      if (code === codes.busy && ack.qos > 0) this.mustResend = true;
      if (ack.isPlain) this.#deps.device?.onPlainMessage(ack, code);
      if (code >= 0x80) this.#report(ack, code);
    }
    this.#sendDueAcks();
    this.#deps.client.proceed();
  }

  #sendDueAcks(): void {
    const pending = this.#pendingAcks ?? [];
    for (let first = pending[0]; first?.code !== undefined; first = pending[0]) {
      pending.shift();
      this.#acknowledge(first.qos, first.packetId, first.code, first.timing);
    }
    // Drop the empty array. If it lived until the next message, it would be promoted to the old generation.
    if (pending.length === 0) this.#pendingAcks = undefined;
  }

  #respond(qos: Qos, packetId: number, code: number): 'more' | 'wait' {
    if (qos === 0) return 'more';
    if (code === codes.busy) this.mustResend = true;
    const timing = this.#takeTiming();
    if (this.#pendingAcks === undefined || this.#pendingAcks.length === 0) {
      this.#acknowledge(qos, packetId, code, timing);
    } else this.#pendingAcks.push({ qos, packetId, code, timing });
    return this.isFull ? 'wait' : 'more';
  }

  #acknowledge(qos: Qos, packetId: number, code: number, timing: Timing | undefined): void {
    const { terms, session, client } = this.#deps;
    if (code === codes.busy) {
      // Without an acknowledgement, the client resends the message.
      client.close(code, 'its message could not be stored; it must send it again');
      return;
    }
    timing?.end();
    // Only MQTT 5 has reason codes.
    const sentCode = terms.level === 5 ? code : 0;
    if (code === codes.quota && sentCode === 0) {
      this.#deps.holding.usage.reportLoss(`${session.clientId} is above a limit, and MQTT 3.1.1 cannot refuse`);
    }
    // After a refusal the client sends no PUBREL (4.3.3).
    if (qos === 2 && sentCode >= 0x80 && session.closeIncoming(packetId)) this.#closeQos2();
    const kind = qos === 1 ? 'puback' : 'pubrec';
    client.send(
      sentCode < 0x80 ? writeAcknowledgement(kind, packetId, sentCode) : writeRefusal(terms, kind, packetId, sentCode),
    );
  }

  /** Decrements `#openQos2Count`, but not below 0, because messages of an earlier connection were not counted. */
  #closeQos2(): void {
    if (this.#openQos2Count > 0) this.#openQos2Count -= 1;
  }
}

const invalidDeviceMessage = 'it is not a valid message of a device; the log of the node says why';
/** Maximum time from a message to its acknowledgement. */
const acknowledgeMsMax = 60_000;
/** A message that has waited for this long waits for a stuck sink. Load and the failover from a dead process take less. */
const stuckAfterMs = 5000;
/** Memory for the messages that a connection may have beyond `inFlightMax` then, and the overhead of each. */
const excessBytesMax = 1024 * 1024;
const messageOverheadBytes = 1024;
/** Period of the shared timer tick for acknowledgement timeouts. */
const timeoutTickMs = 1000;
/**
 * When more messages than this are waiting in the broker, each client is limited to `busyInFlightMax`. A waiting
 * message takes a few KiB, and a longer queue adds no throughput: its messages only time out, which closes their
 * connections.
 */
const waitingMax = 16_384;
/**
 * In-flight limit per client on a busy broker. A client that sends little stays below it, so its pings and replies are
 * still read. A paused client resumes at its next outcome.
 */
const busyInFlightMax = 8;

interface PendingAck {
  readonly qos: Qos;
  readonly packetId: number;
  /** The reason code. Undefined until the outcome is known. */
  code: number | undefined;
  /**
   * Arrival time, for the timeout of the first entry in the queue. It is missing if the code was known immediately.
   * Such an entry only waits for earlier ones, so it is never first.
   */
  readonly arrivedAt?: MonotonicMs;
  readonly timing: Timing | undefined;
}

interface AwaitedAck extends PendingAck {
  readonly arrivedAt: MonotonicMs;
  readonly topic: string;
  readonly retain: boolean;
  /** True if the message was not for the device gateway. */
  readonly isPlain: boolean;
}

function writeRefusal(terms: ClientTerms, kind: 'puback' | 'pubrec', packetId: number, code: number): Uint8Array {
  return withReason(terms, [code], (reason) => writeAcknowledgement(kind, packetId, code, reason));
}

/** Combines the outcomes of the gateway and the broker into one reason code. */
function joinOutcomes(outcome: MessageOutcome, code: number, { level }: ClientTerms): number {
  if (outcome === 'not-authorized') return codes.notAuthorized;
  if (outcome === 'retry') return codes.busy;
  if (outcome === 'overloaded') return level === 5 ? codes.quota : codes.busy;
  if (code !== codes.noSubscribers) return code;
  if (outcome === 'payload-invalid') return codes.payloadInvalid;
  return outcome === 'taken' ? codes.success : code;
}

/** Like `joinOutcomes`, for promises. If the gateway requests a retry, it does not wait for the broker's outcome. */
async function joinLater(
  decoded: MessageOutcome | Promise<MessageOutcome>,
  published: Promise<number>,
  terms: ClientTerms,
): Promise<number> {
  const outcome = await decoded;
  return outcome === 'retry' ? codes.busy : joinOutcomes(outcome, await published, terms);
}

/** The properties that subscribers get; `undefined` if there are none. */
function toMessageProperties(properties: Properties): MessageProperties | undefined {
  const { payloadFormat, contentType, responseTopic, correlationData, userProperties } = properties;
  const isEmpty =
    payloadFormat === undefined &&
    contentType === undefined &&
    responseTopic === undefined &&
    correlationData === undefined &&
    userProperties === undefined;
  if (isEmpty) return undefined;
  return {
    ...(payloadFormat === undefined ? {} : { payloadFormat }),
    ...(contentType === undefined ? {} : { contentType }),
    ...(responseTopic === undefined ? {} : { responseTopic }),
    ...(correlationData === undefined ? {} : { correlationData }),
    ...(userProperties === undefined ? {} : { userProperties }),
  };
}
