import { ByteReader, ByteWriter, emptyBytes } from '../../../base/bytes.js';
import { after, type CancelTimer, type Clock, type MonotonicMs } from '../../../base/clock.js';
import { groupsWonMax, topicLengthMax } from '../../../base/limits.js';
import { findBusTenant } from '../../../base/tenant-names.js';
import { HeldWorks } from '../../../base/time/held-works.js';
import type { Sliced, SliceQueue } from '../../../base/time/slices.js';
import { findTopicFault } from '../../../base/topic.js';
import { TurnBudget } from '../../../base/time/turn-budget.js';
import {
  beginFrame,
  findPlainTopicId,
  handledCode,
  plainHead,
  plainHeadBytes,
  readEventHead,
  readFrame,
  recordKind,
  writeNumberRecord,
  writeRecord,
  type EventHead,
  type RecordEffects,
} from '../machine/bus-frame.js';
import { ackDelayMs, ackEventsMax, type MissingRange, type ReceiveWindow } from '../machine/receive-window.js';
import { topicNumbersMax } from '../machine/topic-numbers.js';
import type { LaneDecoder } from '../../../io/codec/api.js';
import { createEmptyContext } from '../../../io/nodejs/async-context.js';
import type { Stream, StreamSink } from '../../link/api.js';
import { Barrier } from '../barrier.js';
import type { HandledReports } from './handled-reports.js';
import { laneDeliveryWeight } from './lane-load.js';

/** What all lanes of a peer have in common on the receiving side: the codec's definitions and the numbered topics. */
export interface PeerVocabulary {
  readonly decoder: LaneDecoder;
  /** A definition could not be read. Later ones are ignored, and values that need them cannot be decoded. */
  isBroken: boolean;
  readonly topics: Map<number, string>;
}

/** A received event whose value is still encoded. The bytes are only valid during the call. */
export interface ArrivedEvent {
  readonly topic: string;
  readonly head: EventHead;
  readonly won: readonly string[];
  readonly bytes: Uint8Array;
  readonly valueStart: number;
  readonly valueEnd: number;
  /** A long value is decoded before its event is delivered. */
  readonly decoded: DecodedValue | undefined;
}

/** The outcome of decoding a value. */
export type DecodedValue = { readonly value: unknown } | { readonly error: unknown };

/** What a lane needs from its owner. */
export interface InLaneHost {
  readonly clock: Clock;
  /** For the long values of all lanes. */
  readonly slices: SliceQueue;
  /** Decodes the value of an event that comes next, if somebody may get it. */
  decodeAhead(event: ArrivedEvent): Sliced<DecodedValue | undefined>;
  /**
   * Delivers to subscriptions of this node. Returns the `handledCode`, or a barrier that opens when the handlers are
   * done.
   */
  readonly onEvent: (event: ArrivedEvent) => Barrier | number;
  onGap(lane: InLane, missing: MissingRange): void;
  /** A frame or record that no correct peer sends: the link should be closed. */
  onMalformed(lane: InLane): void;
  /** A definition, topic or event could not be read and was skipped. A lost event is also reported as a gap. */
  onSkipped(): void;
  /** A frame that had to wait has failed, for example in a hook. The link cannot catch that. */
  onError(error: unknown): void;
  /** A record of a kind that only later builds know. */
  onUnknownRecord(): void;
}

/** Receives one lane on one connection. The window lives longer: the lane of the next connection continues it. */
export class InLane {
  readonly key: string;
  readonly window: ReceiveWindow;
  readonly #host: InLaneHost;
  readonly #stream: Stream;
  readonly #vocabulary: PeerVocabulary;
  readonly #reports: HandledReports;
  readonly #records: RecordEffects;
  readonly #held: HeldWorks;
  #cancelAck: CancelTimer | undefined;
  #ackDueAt: MonotonicMs | undefined;
  #ackNow = false;
  #unackedBytes = 0;
  readonly #deliveries: TurnBudget;
  /** Where the body of the record begins at which `#records` has stopped, because the turn was full. */
  #pausedAt: number | undefined;
  #isAckWaiting = false;
  readonly #waiting: Uint8Array[] = [];
  /** Results of handlers that are sent together. */
  readonly #results = new ByteWriter(64);
  #isSendingLater = false;
  #isOpen = true;
  received = 0;

  constructor(host: InLaneHost, setup: InLaneSetup) {
    this.#host = host;
    this.#deliveries = new TurnBudget(host.clock, laneTurnDeliveriesMax);
    this.#held = new HeldWorks(host.slices);
    this.key = setup.key;
    this.window = setup.window;
    this.#stream = setup.stream;
    this.#vocabulary = setup.vocabulary;
    this.#reports = setup.reports;
    this.#records = {
      wireVersion: setup.stream.link.peer.wireVersion,
      record: (kind, bytes, start, end) => {
        if (!this.#mustPause(kind)) return this.#record(kind, bytes, start, end);
        this.#pausedAt = start;
        return false;
      },
      unknown: () => host.onUnknownRecord(),
    };
  }

  get isOpen(): boolean {
    return this.#isOpen;
  }

  /** True while events that have arrived wait for a later turn. */
  get isHolding(): boolean {
    return !this.#held.isEmpty;
  }

  /** Delivers those events now. */
  deliverHeld(): void {
    this.#held.finish();
  }

  /** Tells the sender how far the window got; the sender waits for this. */
  begin(known: boolean, credit: number): void {
    writer.reset();
    writer.u8(known ? 1 : 0);
    writer.varint(this.window.last);
    const body = writer.take();
    this.#answer((frame) => writeRecord(frame, recordKind.resume, body));
    // The message above acknowledges everything received so far.
    this.window.takeAck();
    const again = this.#reports.attach(this.#report);
    if (known && again.length > 0) this.#answer((frame) => writeReports(frame, again));
    if (credit > 0) this.#stream.request(credit);
  }

  /** Makes the sink for the stream. `onFrame` is called after each frame, so that the owner can give credit. */
  sink(onFrame: () => void): StreamSink {
    const close = (): void => this.close();
    return {
      onNext: (payload) => {
        if (!this.#isOpen) return;
        this.#unackedBytes += payload.dataLength;
        let from = 0;
        if (payload.dataLength < longValueBytes && this.#held.isEmpty) {
          const isSound = readFrame(payload.bytes, payload.dataStart, payload.dataEnd, this.#records);
          if (this.#pausedAt === undefined) {
            this.#endFrame(isSound);
            onFrame();
            return;
          }
          from = this.#pausedAt - payload.dataStart;
          this.#pausedAt = undefined;
        }
        // `slice` of a Buffer would not copy.
        const bytes = payload.isOwned ? payload.data() : Uint8Array.prototype.slice.call(payload.data());
        this.#held.add(this.#readInSlices(bytes, from, onFrame), bytes.length);
      },
      onComplete: () => {
        // The sender is stopping, and waits only a short time.
        this.#held.finish();
        this.#sendAck();
        // The sender takes the end of this direction as the answer to its final number, so pending results go first.
        this.#reports.whenIdle(() => {
          this.#sendResults();
          this.#stream.complete();
          this.close();
        });
      },
      onFail: close,
      onCredit: () => this.#drain(),
      onCancel: close,
    };
  }

  /** Allows more frames. */
  request(count: number): void {
    if (this.#isOpen) this.#stream.request(count);
  }

  /** The connection has ended. What has arrived is still delivered, because the sender may be gone. */
  close(): void {
    this.#held.finish();
    this.#isOpen = false;
    this.#reports.detach(this.#report);
    this.#cancelAck?.();
    this.#cancelAck = undefined;
    this.#ackDueAt = undefined;
  }

  *#readInSlices(bytes: Uint8Array, from: number, onFrame: () => void): Sliced<void> {
    if (!this.#isOpen) return;
    try {
      this.#endFrame(yield* this.#readRecords(bytes, from));
    } catch (error) {
      this.#host.onError(error);
    }
    onFrame();
  }

  /** Leaves out the records whose body begins before `from`. Returns false at the first malformed record. */
  *#readRecords(bytes: Uint8Array, from: number): Sliced<boolean> {
    const records: (readonly [kind: number, start: number, end: number])[] = [];
    const record: RecordEffects['record'] = (kind, _bytes, start, end) => records.push([kind, start, end]) > 0;
    const isSound = readFrame(bytes, 0, bytes.length, { ...this.#records, record });
    for (const [kind, start, end] of records) {
      if (start < from) continue;
      if (this.#mustPause(kind)) yield;
      if (end - start >= longValueBytes && (kind === recordKind.event || kind === recordKind.won)) {
        const event = this.#readEvent(kind, bytes, start, end);
        // The window does not count the event yet, so it is not acknowledged before it is delivered.
        this.#event(event && { ...event, decoded: yield* this.#host.decodeAhead(event) });
      } else if (!this.#record(kind, bytes, start, end)) return false;
    }
    return isSound;
  }

  #mustPause(kind: number): boolean {
    return kind === recordKind.won && this.#deliveries.left <= 0;
  }

  #countGroups({ topic, won }: ArrivedEvent): void {
    const isOfTenant = findBusTenant(topic) !== undefined;
    // The senders of a tenant wait for this acknowledgement.
    if (isOfTenant) this.#ackNow = true;
    else if (won.length < countedGroupsMin) return;
    this.#deliveries.spend(won.length * (isOfTenant ? laneDeliveryWeight : 1));
  }

  #endFrame(isSound: boolean): void {
    if (!isSound) {
      this.#host.onMalformed(this);
      return;
    }
    const isMuch = this.window.unacknowledged >= ackEventsMax || this.#unackedBytes >= ackBytesMax;
    if (isMuch || this.#ackNow) this.#sendAck();
    else if (this.window.unacknowledged > 0) this.#ackLater();
  }

  #record(kind: number, bytes: Uint8Array, start: number, end: number): boolean {
    if (kind === recordKind.event || kind === recordKind.won) {
      this.#event(this.#readEvent(kind, bytes, start, end));
      return true;
    }
    const reader = new ByteReader(bytes, start, end);
    const number = reader.varint();
    if (kind === recordKind.topic) {
      // Events that use a refused topic are skipped when they arrive.
      if (!this.#topic(number, reader.text(topicLengthMax * 3), reader.ok)) this.#host.onSkipped();
      return true;
    }
    if (kind === recordKind.definition) return this.#definition(number, reader);
    if (!reader.ok) return false;
    if (kind === recordKind.base && number > 0) this.#missing(this.window.base(number));
    else if (kind === recordKind.final) {
      this.#missing(this.window.final(number));
      this.#ackNow = true;
    }
    return true;
  }

  #missing(range: MissingRange | undefined): void {
    if (range === undefined) return;
    // Like handlers, the listeners of a gap must not get the stores of the connection.
    createEmptyContext().runInAsyncScope(this.#tellGap, undefined, range);
  }

  readonly #tellGap = (range: MissingRange): void => this.#host.onGap(this, range);

  #topic(id: number, topic: string, isOk: boolean): boolean {
    if (!isOk || id === 0 || id > topicNumbersMax || findTopicFault(topic) !== undefined) return false;
    this.#vocabulary.topics.set(id, topic);
    return true;
  }

  #definition(index: number, reader: ByteReader): boolean {
    const { decoder } = this.#vocabulary;
    // Another lane or an earlier connection may have brought this definition.
    if (index < decoder.definitionCount || this.#vocabulary.isBroken) return reader.ok;
    if (index !== decoder.definitionCount || !reader.ok) return false;
    if (!decoder.define(reader.rest())) {
      this.#vocabulary.isBroken = true;
      this.#host.onSkipped();
    }
    return true;
  }

  /** Returns `undefined` if the event cannot be read. */
  #readEvent(kind: number, bytes: Uint8Array, start: number, end: number): ArrivedEvent | undefined {
    const topic =
      kind === recordKind.event ? this.#vocabulary.topics.get(findPlainTopicId(bytes, start, end)) : undefined;
    if (topic === undefined) return this.#readAnyEvent(kind, bytes, start, end);
    const valueStart = start + plainHeadBytes;
    return { topic, head: plainHead, won: noGroups, bytes, valueStart, valueEnd: end, decoded: undefined };
  }

  #readAnyEvent(kind: number, bytes: Uint8Array, start: number, end: number): ArrivedEvent | undefined {
    const reader = new ByteReader(bytes, start, end);
    const won = kind === recordKind.won ? readWon(reader) : noGroups;
    const head = readEventHead(reader);
    const topic = head === undefined ? undefined : this.#topicOf(head);
    if (head === undefined || topic === undefined) return undefined;
    return { topic, head, won, bytes, valueStart: reader.offset, valueEnd: end, decoded: undefined };
  }

  #event(event: ArrivedEvent | undefined): void {
    const number = this.window.event();
    if (number === undefined) return;
    this.received += 1;
    if (event === undefined) {
      this.#skip(number);
      return;
    }
    if (event.won.length > 1) this.#countGroups(event);
    const { confirm } = event.head;
    if (confirm > 0) this.#ackNow = true;
    // A connection keeps the stores of the request that has opened it, and `enterWith` in a handler must not reach the next event.
    const done = createEmptyContext().runInAsyncScope(this.#host.onEvent, undefined, event);
    if (confirm === 2) this.#reportLater(number, done);
    else if (done === handledCode.refused || done === handledCode.partial) this.#reportGroupLoss(number, done);
  }

  #topicOf(head: EventHead): string | undefined {
    const topic = head.topicId === 0 ? head.topic : this.#vocabulary.topics.get(head.topicId);
    return topic !== undefined && isSpelledOut(head) && findTopicFault(topic) !== undefined ? undefined : topic;
  }

  /** Skips an event that cannot be read. Closing the link would not help: the sender would send the event again. */
  #skip(number: number): void {
    this.#host.onSkipped();
    this.#missing({ from: number, to: number });
    this.#ackNow = true;
    // It is unknown whether the sender waits for the handlers. If it does not, it ignores the result.
    this.#reportLater(number, handledCode.failed);
  }

  /** A group lost this event because its chosen member is gone. The publisher is told even without a confirmation. */
  #reportGroupLoss(number: number, code: number): void {
    this.#ackNow = true;
    this.#reportLater(number, code);
  }

  #reportLater(number: number, done: Barrier | number): void {
    this.#reports.begin();
    if (!(done instanceof Barrier)) {
      this.#reports.settle(number, done);
      return;
    }
    // Another lane may replace this one before the barrier opens.
    const reports = this.#reports;
    done.whenOpen(() => {
      const thrown = done.isFinal ? handledCode.invalid : handledCode.failed;
      const failure = done.hasDropped ? handledCode.dropped : thrown;
      reports.settle(number, done.failed > 0 ? failure : handledCode.done);
    });
  }

  /** Most handlers are done within the turn, so their results travel in one item with the acknowledgement. */
  readonly #report = (number: number, code: number): void => {
    writeReport(this.#results, number, code);
    if (this.#results.length >= resultsBytes) this.#sendResults();
    if (this.#isSendingLater) return;
    this.#isSendingLater = true;
    this.#host.clock.afterTurn(() => {
      this.#isSendingLater = false;
      this.#sendResults();
    });
  };

  #sendResults(): void {
    if (this.#results.length > 0) this.#answer((frame) => this.#writeResults(frame));
  }

  #writeResults(frame: ByteWriter): void {
    frame.bytes(this.#results.view());
    this.#results.reset();
  }

  #ackLater(): void {
    if (this.#cancelAck !== undefined) return;
    const { clock } = this.#host;
    this.#ackDueAt = after(clock.now(), ackDelayMs);
    this.#cancelAck = clock.setTimer(this.#ackDueAt, () => this.#sendAck());
  }

  #sendAck(): void {
    this.#cancelAck?.();
    this.#cancelAck = undefined;
    this.#ackNow = false;
    this.#unackedBytes = 0;
    this.#isAckWaiting = this.#stream.credit === 0;
    if (!this.#isOpen || this.#isAckWaiting) return;
    const number = this.window.takeAck();
    if (number === undefined) return;
    // Results first: an event that a group lost does not count as delivered.
    this.#answer((frame) => {
      this.#writeResults(frame);
      writeNumberRecord(frame, recordKind.ack, number);
    });
  }

  /**
   * Sends answers in order as credit allows. The sender waits for the first one, and confirmations wait for the others.
   */
  #answer(write: (frame: ByteWriter) => void): void {
    if (!this.#isOpen || this.#waiting.length >= answersMax) {
      this.#results.reset();
      return;
    }
    const frame = new ByteWriter(32);
    beginFrame(frame, this.#stream.link.peer.wireVersion);
    write(frame);
    this.#waiting.push(frame.take());
    this.#drain();
  }

  #drain(): void {
    while (this.#isOpen && this.#stream.credit > 0) {
      const frame = this.#waiting.shift();
      if (frame === undefined) break;
      this.#stream.next(emptyBytes, frame);
    }
    if (this.#waiting.length === 0 && this.#isAckWaiting) this.#sendAck();
  }
}

/** What a lane needs to start. */
export interface InLaneSetup {
  readonly key: string;
  readonly window: ReceiveWindow;
  readonly reports: HandledReports;
  readonly stream: Stream;
  readonly vocabulary: PeerVocabulary;
}

/** Deliveries to groups in one turn. Further events wait here and not in the link, so calls, the registry and the copies of streams pass them. */
export const laneTurnDeliveriesMax = 1000;

/** Without a tenant, events for fewer groups do not count, because the limits of the link keep their turns short. */
const countedGroupsMin = 16;

/** A shorter value is decoded in one step, by the fastest way. */
const longValueBytes = 262_144;

/** An acknowledgement is due after this many bytes too, so that the sender can use their memory again soon. */
const ackBytesMax = 524_288;

/** Most answers that wait for credit. Beyond that, confirmations end by their deadline. */
const answersMax = 1024;

/** Most bytes of results in one answer. */
const resultsBytes = 1024;

const noGroups: readonly string[] = [];

const writer = new ByteWriter(64);

/** Numbered topics were checked when they got their number. */
function isSpelledOut(head: EventHead): boolean {
  return head.topicId === 0 && !head.broadcast;
}

function readWon(reader: ByteReader): readonly string[] {
  const count = reader.varint();
  if (count > groupsWonMax) reader.fail();
  const groups: string[] = [];
  for (let index = 0; index < count && reader.ok; index += 1) groups.push(reader.text(512));
  return groups;
}

function writeReports(frame: ByteWriter, results: readonly (readonly [number, number])[]): void {
  for (const [number, code] of results) writeReport(frame, number, code);
}

function writeReport(frame: ByteWriter, number: number, code: number): void {
  writer.reset();
  writer.varint(number);
  writer.u8(code);
  writeRecord(frame, recordKind.handled, writer.view());
}
