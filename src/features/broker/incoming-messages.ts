import { emptyBytes } from '../../base/bytes.js';
import { after, type CancelTimer, type MonotonicMs } from '../../base/clock.js';
import { atGridBefore } from '../../base/time/grid.js';
import type { Timing } from '../../io/metrics/latency.js';
import { Message } from '../../io/mqtt/machine/message.js';
import type { MessageProperties, Properties, PublishPacket, Qos } from '../../io/mqtt/machine/packets.js';
import { isPayloadAsSaid, readPublishStart } from '../../io/mqtt/machine/read-packet.js';
import { codes } from '../../io/mqtt/machine/reason-codes.js';
import type { ClientSession, Subscription } from './machine/session.js';
import { findRetainer } from './machine/slot/retained-charges.js';
import { IncomingAliases } from '../../io/mqtt/machine/topic-aliases.js';
import { findTopicFault } from '../../io/mqtt/machine/topic-filter.js';
import { writeAcknowledgement } from '../../io/mqtt/machine/write-packet.js';
import { tenantTurnsOf } from '../../cluster/bus/tenant-turns.js';
import type { Principal } from '../../cluster/access/principal.js';
import type { BrokerContext } from './broker-context.js';
import { type ClientTerms, withReason } from './client-terms.js';
import { findOfferFault } from './client-offer.js';
import { findDelayedTopic, isDelayedTopic } from './machine/delayed-topic.js';
import type { Outcome } from './cluster/outcome.js';
import type { SessionEntry } from './session-entry.js';
import type { DeviceView } from './devices/device-view.js';
import type { MessageOutcome } from '../devices/api/device.js';
import { findReasonText } from '../../io/mqtt/machine/reason-texts.js';
import type { Holding } from '../../cluster/access/usage.js';

/** What the parts of a client share. */
export interface ClientPartDeps {
  readonly context: BrokerContext;
  readonly session: ClientSession;
  readonly entry: SessionEntry;
  readonly terms: ClientTerms;
  readonly principal: Principal;
  readonly user: string | undefined;
  readonly holding: Holding;
  /** `undefined` if the client gets every message of its subscriptions. */
  readonly mayRead: Subscription['mayRead'];
  readonly device: DeviceView | undefined;
  readonly client: PartOwner;
}

/** What the parts of a client ask of it. */
export interface PartOwner {
  isOpen(): boolean;
  /** Reads on after `wait`, unless there is another reason to wait. */
  proceed(): void;
  close(code: number, why: string): void;
  send(packet: Uint8Array): void;
  /** Disconnects the client, because it broke a rule. */
  violate(code: number, why: string): 'stop';
}

/**
 * Receives the messages of one client and acknowledges them (MQTT 3.1.1 and 5, 4.3). A message that can never be accepted is acknowledged: MQTT 5 clients get a
 * reason code; MQTT 3.1.1 has none, and such a client would send the message again for ever.
 */
export class IncomingMessages {
  readonly #deps: ClientPartDeps;
  readonly #aliases: IncomingAliases;
  /** QoS 2 messages of this connection that count for the client's quota (MQTT 5, 4.9). */
  #open = 0;
  /** Acknowledgements leave in the order of their messages (4.6), also when a later message is stored first. */
  #pending: PendingAnswer[] | undefined;
  /** The last outcome that is not known yet, with its messages. */
  #awaited: { readonly outcome: Promise<number>; readonly answers: AwaitedAnswer[] } | undefined;
  /** A QoS 0 message waits for capacity. */
  #isHeld = false;
  /** Resolves when the last message that waits for the device directory is passed on or refused. */
  #lastTurn: Promise<unknown> | undefined;
  /** Most clients use the same topic again. */
  #validTopic: string | undefined;
  /** It is not cancelled by an acknowledgement, so a connection needs at most one timer in a minute. */
  #cancelWatch: CancelTimer | undefined;
  /** Of the message that is being read, until its answer takes it. */
  #timing: Timing | undefined;

  constructor(deps: ClientPartDeps) {
    this.#deps = deps;
    this.#aliases = new IncomingAliases(deps.terms.level === 5 ? deps.context.limits.topicAliasMax : 0, deps.holding);
  }

  /** Nothing more may be read now. Common clients ignore their quota at QoS 1, so they are read more slowly instead. */
  get isFull(): boolean {
    const { limits, waiting } = this.#deps.context;
    const pending = this.#pending?.length ?? 0;
    return this.#isHeld || pending > limits.inFlightMax || (pending > busyInFlightMax && waiting.count > waitingMax);
  }

  /** An acknowledgement waits until its message is stored. */
  get hasPending(): boolean {
    return this.#pending !== undefined;
  }

  /** The connection has ended. */
  end(): void {
    this.#cancelWatch?.();
  }

  onPublish(packet: PublishPacket): 'more' | 'wait' | 'stop' {
    const { context, session, terms, client } = this.#deps;
    const { qos, packetId } = packet;
    if (qos > 0) this.#timing = context.acknowledgements?.begin(context.clock);
    const topic = this.#findTopic(packet);
    if (topic === undefined) return 'stop';
    const fault = topic === this.#validTopic ? undefined : findTopicFault(topic);
    if (fault === 'violation') return client.violate(codes.topicInvalid, 'the topic of a message has a wildcard');
    const unoffered = findOfferFault(packet, context.limits);
    if (unoffered !== undefined) return client.violate(unoffered.code, unoffered.why);
    if (qos === 2 && session.hasIncoming(packetId)) return this.#answer(qos, packetId, 0);
    if (qos > 0 && terms.level === 5 && this.#open >= context.limits.inFlightMax) {
      return client.violate(codes.receiveMaximum, 'it sent more messages than it may without an acknowledgement');
    }
    if (qos === 2 && !this.#openIncoming(packetId)) return 'stop';
    this.#count(packet.payload.length);
    return fault === undefined ? this.#take(packet, topic) : this.#refuse(packet, codes.topicInvalid, topic);
  }

  #count(bytes: number): void {
    const { context, holding } = this.#deps;
    context.counters.messagesIn += 1;
    context.traffic.payloadIn += bytes;
    holding.meter?.countIn(bytes);
  }

  #take(packet: PublishPacket, topic: string): 'more' | 'wait' {
    if (this.#deps.context.limits.delayed && isDelayedTopic(topic)) return this.#delay(packet, topic);
    const refusal = this.#findRefusal(packet, topic, this.#deps.device);
    if (refusal !== undefined) return this.#refuse(packet, refusal, topic);
    return this.#accept(packet, topic);
  }

  /** A client of MQTT 3.1.1 may leave any number of QoS 2 messages open. Returns false if it was disconnected. */
  #openIncoming(packetId: number): boolean {
    const { session, context, holding } = this.#deps;
    if (this.#open >= context.limits.inFlightMax && !holding.usage.hasCapacityToKeep(holding.payer.owner)) {
      this.#closeForHeap();
      return false;
    }
    this.#open += 1;
    session.openIncoming(packetId);
    return true;
  }

  #closeForHeap(): void {
    const { holding, client } = this.#deps;
    client.close(codes.quota, holding.usage.refuseByHeap(holding.payer).why);
  }

  #accept(packet: PublishPacket, topic: string): 'more' | 'wait' {
    const { entry, device } = this.#deps;
    const { qos, packetId } = packet;
    const message = this.#toMessage(packet, topic);
    const decoded = device?.onMessage(message, entry.findMessageId(qos, packetId)) ?? 'topic-invalid';
    const isPlain = decoded === 'topic-invalid' && !this.#mustTakeTurns;
    const outcome = isPlain ? entry.publish(message, packetId) : this.#publishDecoded(message, packetId, decoded);
    if (typeof outcome === 'number') {
      if (isPlain) device?.onPlainMessage(message, outcome);
      return outcome < 0x80 ? this.#answer(qos, packetId, outcome) : this.#refuse(packet, outcome, topic);
    }
    this.#answerLater(this.#createAnswer(packet, topic, isPlain), this.#freeIfRefused(packet, outcome));
    return this.isFull ? 'wait' : 'more';
  }

  /** Rights and limits are those of the topic on which the message will be published. */
  #delay(packet: PublishPacket, whole: string): 'more' | 'wait' {
    const { context, entry } = this.#deps;
    const { packetId } = packet;
    const delayed = findDelayedTopic(whole, context.clock.wallMs());
    if (delayed === undefined) return this.#refuse(packet, codes.topicInvalid, whole);
    // A client that may have no session has proved too little to leave messages behind.
    if (!this.#deps.principal.hasAny('mqtt-session')) return this.#refuse(packet, codes.notAuthorized, whole);
    const { topic, delayMs } = delayed;
    const outcome =
      this.#findRefusal(packet, topic) ?? entry.delay(this.#toMessage(packet, topic, true), delayMs, packetId);
    if (typeof outcome === 'number') return this.#refuse(packet, outcome, whole);
    this.#answerLater(this.#createAnswer(packet, whole, false), this.#freeIfRefused(packet, outcome));
    return this.isFull ? 'wait' : 'more';
  }

  get #mustTakeTurns(): boolean {
    return this.#deps.device?.isChecking === true || this.#lastTurn !== undefined;
  }

  /** The message of a device goes to the gateway, and also to the subscribers of its topic. */
  #publishDecoded(message: Message, packetId: number, decoded: MessageOutcome | Promise<MessageOutcome>): Outcome {
    const { entry, terms, device } = this.#deps;
    if (decoded === 'not-authorized') return codes.notAuthorized;
    if (device?.isPrivate(message.topic) === true) {
      const toCode = (outcome: MessageOutcome): number => joinOutcomes(outcome, codes.noSubscribers, terms);
      return typeof decoded === 'string' ? toCode(decoded) : decoded.then(toCode);
    }
    if (this.#mustTakeTurns) return this.#publishInTurn(message, packetId, decoded);
    const published = entry.publish(message, packetId);
    if (typeof published !== 'number') return joinLater(decoded, published, terms);
    if (typeof decoded === 'string') return joinOutcomes(decoded, published, terms);
    return decoded.then((outcome) => joinOutcomes(outcome, published, terms));
  }

  /** Subscribers get the message after the gateway has decided, and after the client's earlier messages. */
  async #publishInTurn(
    message: Message,
    packetId: number,
    decoded: MessageOutcome | Promise<MessageOutcome>,
  ): Promise<number> {
    const { entry, terms, context, device } = this.#deps;
    entry.hurry();
    const publish = (outcome: MessageOutcome): { readonly outcome: MessageOutcome; readonly published: Outcome } => {
      const isRefused = outcome === 'not-authorized' || outcome === 'retry' || outcome === 'overloaded';
      // In an object, so that the next message does not wait until this one is stored.
      return { outcome, published: isRefused ? codes.noSubscribers : entry.publish(message, packetId) };
    };
    const turn = Promise.all([decoded, this.#lastTurn]).then(([outcome]) =>
      tenantTurnsOf(context.clock).admit(device?.tenant, () => publish(outcome)),
    );
    this.#lastTurn = turn;
    const { outcome, published } = await turn;
    if (this.#lastTurn === turn) this.#lastTurn = undefined;
    return joinOutcomes(outcome, await published, terms);
  }

  onPubrel(packetId: number): void {
    const { session, entry, terms, client } = this.#deps;
    if (session.hasIncoming(packetId)) this.#close();
    const complete = (code: number): void => {
      if (code === codes.busy) client.close(code, 'its session could not be stored');
      else client.send(writeAcknowledgement('pubcomp', packetId, terms.level < 5 ? 0 : code));
    };
    const outcome = entry.release(packetId);
    if (typeof outcome === 'number') complete(outcome);
    else void outcome.then(complete);
  }

  /** A packet above the size limit has passed. Only clients that do not know the limit get here. */
  onLarge(start: Uint8Array): 'more' | 'stop' {
    const { session, context, client } = this.#deps;
    const publish = readPublishStart(start);
    if (publish === undefined) return client.violate(codes.tooLarge, 'a packet is too large');
    const { topic, qos, packetId } = publish;
    context.counters.messagesIn += 1;
    if (qos === 2 && !session.hasIncoming(packetId) && !this.#openIncoming(packetId)) return 'stop';
    this.#report(topic, codes.tooLarge);
    this.#answer(qos, packetId, 0);
    return 'more';
  }

  /** The topic of a message. Returns `undefined` if the client was disconnected for it. */
  #findTopic(packet: PublishPacket): string | undefined {
    const { client } = this.#deps;
    const resolved = this.#aliases.resolve(packet);
    if (resolved === 'alias') client.violate(codes.topicAlias, 'a topic alias is not allowed');
    else if (resolved === 'unknown') client.violate(codes.protocolError, 'a message has no topic and no known alias');
    else if (resolved === 'full') this.#closeForHeap();
    // The text of the last message has its hash already, and the new one can be collected young.
    else return resolved.topic === this.#validTopic ? this.#validTopic : resolved.topic;
    return undefined;
  }

  /** Finds why the message cannot be accepted. `device` is set if the gateway gets it. */
  #findRefusal(packet: PublishPacket, topic: string, device?: DeviceView): number | undefined {
    this.#validTopic = topic;
    const isAllowed = this.#deps.principal.allows('mqtt-publish', topic) || device?.mayOffer(topic) === true;
    if (!isAllowed) return codes.notAuthorized;
    if (packet.payload.length > this.#deps.context.limits.payloadBytesMax) return codes.implementation;
    const { responseTopic } = packet.properties;
    if (responseTopic !== undefined && findTopicFault(responseTopic) !== undefined) return codes.topicInvalid;
    if (!isPayloadAsSaid(packet)) return codes.payloadInvalid;
    return this.#findQuotaRefusal(packet, topic);
  }

  #findQuotaRefusal({ qos, payload: { length } }: PublishPacket, topic: string): number | undefined {
    const { holding, entry, terms } = this.#deps;
    const { usage, payer } = holding;
    if (usage.findSizeRefusal(payer, length) !== undefined) return codes.quota;
    // A login is stopped by its own queues first, and by those of others only when they are full.
    const isHeavy = qos > 0 && usage.hasHeavyQueues(payer.owner) && entry.mayBeQueued(topic);
    if (isHeavy) usage.refuseByHeap(payer);
    if (isHeavy || (qos > 0 && entry.isHeld(topic, payer.owner))) return terms.level === 5 ? codes.quota : codes.busy;
    return undefined;
  }

  #refuse(packet: PublishPacket, code: number, topic: string): 'more' | 'wait' {
    const { qos, packetId } = packet;
    if (!this.#mayBeOpenInSlot(qos) || code === codes.busy) {
      this.#report(topic, code);
      return this.#answer(qos, packetId, code);
    }
    this.#answerLater(this.#createAnswer(packet, topic, false), this.#deps.entry.refuse(packetId, code));
    return this.isFull ? 'wait' : 'more';
  }

  /** The slot may have this try or an earlier one, and a refusal gets no PUBREL. MQTT 3.1.1 has no refusals. */
  #mayBeOpenInSlot(qos: Qos): boolean {
    return qos === 2 && this.#deps.terms.level === 5 && this.#deps.entry.isStored;
  }

  #freeIfRefused({ qos, packetId }: PublishPacket, outcome: Promise<number>): Promise<number> {
    if (!this.#mayBeOpenInSlot(qos)) return outcome;
    return outcome.then((code) =>
      code < 0x80 || code === codes.busy ? code : this.#deps.entry.refuse(packetId, code),
    );
  }

  #report(topic: string, code: number): void {
    const { context, session } = this.#deps;
    const why = findReasonText(code) ?? (code === codes.busy ? 'it cannot be stored now' : `0x${code.toString(16)}`);
    context.reports.add('messagesRefused', session.clientId, why, topic);
  }

  #toMessage({ payload, qos, retain, properties }: PublishPacket, topic: string, isCharged = retain): Message {
    const { session, context } = this.#deps;
    const { messageExpiry } = properties;
    return new Message({
      topic,
      // The packet shares memory with what comes next.
      payload: payload.length === 0 ? emptyBytes : payload.slice(),
      qos,
      retain,
      properties: toMessageProperties(properties),
      expiresAt: messageExpiry === undefined ? undefined : after(context.clock.now(), messageExpiry * 1000),
      publisher: session.clientId,
      retainer: isCharged ? findRetainer(this.#deps.holding.payer, this.#deps.user) : undefined,
    });
  }

  #createAnswer({ qos, packetId, retain }: PublishPacket, topic: string, isPlain: boolean): AwaitedAnswer {
    return {
      qos,
      packetId,
      code: undefined,
      topic,
      retain,
      isPlain,
      cameAt: this.#deps.context.clock.now(),
      timing: this.#takeTiming(),
    };
  }

  #takeTiming(): Timing | undefined {
    const timing = this.#timing;
    this.#timing = undefined;
    return timing;
  }

  /** Each step of a message has its own deadline, but some steps follow each other, and some wait for earlier messages. */
  #watch(): void {
    const { context, client } = this.#deps;
    const cameAt = this.#pending?.[0]?.cameAt;
    this.#cancelWatch = undefined;
    if (cameAt === undefined) return;
    const dueAt = after(cameAt, Math.max(acknowledgeMsMax, context.devices?.acknowledgeTimeoutMs ?? 0));
    if (context.clock.now() >= dueAt) {
      client.close(codes.busy, 'its message was not stored in time; it must send it again');
      return;
    }
    // Nearly every message is stored in time. So all connections share a look shortly before, and only a late one needs its own timer.
    const watch = (): void => this.#watch();
    this.#cancelWatch = atGridBefore(context.clock, lookMs, dueAt, watch) ?? context.clock.setTimer(dueAt, watch);
  }

  /** The messages of a burst usually have one outcome. Only the first of them waits for it. */
  #answerLater(answer: AwaitedAnswer, outcome: Promise<number>): void {
    this.#deps.context.waiting.count += 1;
    this.#deps.context.logins.noteArrival(answer.cameAt);
    if (answer.qos === 0) this.#hold();
    else if (this.#pending === undefined) this.#pending = [answer];
    else this.#pending.push(answer);
    if (this.#cancelWatch === undefined) this.#watch();
    if (this.#awaited?.outcome === outcome) {
      this.#awaited.answers.push(answer);
      return;
    }
    const answers = [answer];
    this.#awaited = { outcome, answers };
    void outcome.then((code) => this.#onOutcome(answers, code));
  }

  #hold(): void {
    this.#isHeld = true;
    this.#deps.context.unfinished.add(this.#deps.session);
  }

  /** Returns false if the broker has stopped, and has reported the message already. */
  #release(): boolean {
    this.#isHeld = false;
    return this.#deps.context.unfinished.delete(this.#deps.session);
  }

  #onOutcome(answers: readonly AwaitedAnswer[], code: number): void {
    this.#deps.context.waiting.count -= answers.length;
    const cameAt = answers[0]?.cameAt;
    if (cameAt !== undefined) this.#deps.context.logins.noteOutcome(cameAt);
    if (this.#awaited?.answers === answers) this.#awaited = undefined;
    for (const answer of answers) {
      answer.code = code;
      if (answer.qos === 0 && !this.#release()) continue;
      if (answer.isPlain) this.#deps.device?.onPlainMessage(answer, code);
      if (code >= 0x80) this.#report(answer.topic, code);
    }
    const pending = this.#pending ?? [];
    for (let first = pending[0]; first?.code !== undefined; first = pending[0]) {
      pending.shift();
      this.#acknowledge(first.qos, first.packetId, first.code, first.timing);
    }
    // A list that lives until the next message of its client would reach the old heap.
    if (pending.length === 0) this.#pending = undefined;
    this.#deps.client.proceed();
  }

  #answer(qos: Qos, packetId: number, code: number): 'more' | 'wait' {
    if (qos === 0) return 'more';
    const timing = this.#takeTiming();
    if (this.#pending === undefined || this.#pending.length === 0) this.#acknowledge(qos, packetId, code, timing);
    else this.#pending.push({ qos, packetId, code, timing });
    return this.isFull ? 'wait' : 'more';
  }

  #acknowledge(qos: Qos, packetId: number, code: number, timing: Timing | undefined): void {
    const { terms, session, client } = this.#deps;
    if (code === codes.busy) {
      // Without an acknowledgement the client sends the message again.
      client.close(code, 'its message could not be stored; it must send it again');
      return;
    }
    timing?.end();
    // Only MQTT 5 has reasons.
    const known = terms.level === 5 ? code : 0;
    if (code === codes.quota && known === 0) {
      this.#deps.holding.usage.reportLoss(`${session.clientId} is above a limit, and MQTT 3.1.1 cannot refuse`);
    }
    // After a refusal the client sends no PUBREL (4.3.3).
    if (qos === 2 && known >= 0x80 && session.closeIncoming(packetId)) this.#close();
    const kind = qos === 1 ? 'puback' : 'pubrec';
    client.send(
      known < 0x80 ? writeAcknowledgement(kind, packetId, known) : writeRefusal(terms, kind, packetId, known),
    );
  }

  /** Messages of an earlier connection were not counted here. */
  #close(): void {
    if (this.#open > 0) this.#open -= 1;
  }
}

/** Longest time from a message to its acknowledgement. */
const acknowledgeMsMax = 60_000;
const lookMs = 1000;
/**
 * Above this many waiting messages in the broker, each client is read only up to `busyInFlightMax`. A waiting report takes some KiB, and
 * a longer queue adds no throughput: its reports only reach their deadlines, which closes their connections.
 */
const waitingMax = 16_384;
/** A client that sends little stays below it, so its pings and replies are still read. A paused one goes on at its own next outcome. */
const busyInFlightMax = 8;

interface PendingAnswer {
  readonly qos: Qos;
  readonly packetId: number;
  /** `undefined` until the message is stored. */
  code: number | undefined;
  /** Missing if the code was known at once. Such an answer is never the first one that waits. */
  readonly cameAt?: MonotonicMs;
  readonly timing: Timing | undefined;
}

interface AwaitedAnswer extends PendingAnswer {
  readonly cameAt: MonotonicMs;
  readonly topic: string;
  readonly retain: boolean;
  /** The message was not for the gateway. */
  readonly isPlain: boolean;
}

function writeRefusal(terms: ClientTerms, kind: 'puback' | 'pubrec', packetId: number, code: number): Uint8Array {
  return withReason(terms, [code], (reason) => writeAcknowledgement(kind, packetId, code, reason));
}

/** One reason code for what the gateway and the broker did with a message. */
function joinOutcomes(outcome: MessageOutcome, code: number, { level }: ClientTerms): number {
  if (outcome === 'not-authorized') return codes.notAuthorized;
  if (outcome === 'retry') return codes.busy;
  if (outcome === 'overloaded') return level === 5 ? codes.quota : codes.busy;
  if (code !== codes.noSubscribers) return code;
  if (outcome === 'payload-invalid') return codes.payloadInvalid;
  return outcome === 'taken' ? codes.success : code;
}

/** A message that must come again does not wait for its other ways. */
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
