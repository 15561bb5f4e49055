import { ByteReader, ByteWriter, emptyBytes } from '../../../base/bytes.ts';
import { after, type CancelTimer, type Clock, type MonotonicMs } from '../../../base/clock.ts';
import { appendItem, noItems } from '../../../base/collections/append-item.ts';
import { receivingGroupsMax, topicLengthMax } from '../../../base/limits.ts';
import { RepeatedStringReader } from '../../../base/repeated-string-reader.ts';
import { findBusTenant } from '../../../base/tenant-names.ts';
import { OrderedTaskQueue } from '../../../base/time/ordered-task-queue.ts';
import type { Sliced, SliceQueue } from '../../../base/time/slices.ts';
import { findTopicError } from '../../../base/topic.ts';
import { TurnBudget } from '../../../base/time/turn-budget.ts';
import {
  beginFrame,
  findPlainTopicId,
  groupNameBytesMax,
  handledCode,
  plainHead,
  plainHeadBytes,
  readEventHead,
  readFrame,
  recordKind,
  writeHandledRecord,
  writeNumberRecord,
  writeRecord,
  type EventHead,
  type RecordEffects,
} from '../machine/bus-frame.ts';
import { ackDelayMs, ackEventsMax, type MissingRange, type ReceiveWindow } from '../machine/receive-window.ts';
import { topicNumbersMax } from '../machine/topic-numbers.ts';
import type { LaneDecoder } from '../../../io/codec/api.ts';
import { createEmptyContext } from '../../../io/nodejs/async-context.ts';
import type { Stream, StreamSink } from '../../link/api.ts';
import { Barrier } from '../barrier.ts';
import type { HandledReports } from './handled-reports.ts';
import { laneDeliveryWeight } from './lane-load.ts';
import { LoadReporter } from './load-reporter.ts';

/** Decoding state that all incoming lanes of one peer share: the codec's definitions and the topics by id. */
export interface PeerDictionary {
  readonly decoder: LaneDecoder;
  /**
   * True after a definition could not be read. Later definitions are ignored, so values that need them cannot be
   * decoded.
   */
  isBroken: boolean;
  readonly topics: Map<number, string>;
}

/** A received event whose value is still encoded. The bytes are only valid during the call. */
export interface ReceivedEvent {
  readonly topic: string;
  readonly head: EventHead;
  /** Groups for which the publisher chose this node. */
  readonly won: readonly string[];
  readonly bytes: Uint8Array;
  readonly valueStart: number;
  readonly valueEnd: number;
}

/** Services and callbacks that the bus provides to its incoming lanes. */
export interface InLaneHost {
  readonly clock: Clock;
  /** Time-sliced work queue, shared by all lanes, on which deferred frames are processed. */
  readonly slices: SliceQueue;
  /**
   * Delivers an event to local subscriptions. Returns a `handledCode`, or a barrier that opens when the handlers are
   * done.
   */
  readonly onEvent: (event: ReceivedEvent) => Barrier | number;
  /**
   * Returns the number of queued and running events of the members that this lane feeds in a `least-pending` group, or
   * `undefined` for any other group, and if the publisher cannot read loads.
   */
  readonly findLoad: (group: string) => number | undefined;
  onGap(lane: InLane, missing: MissingRange): void;
  /** The peer sent a frame or record that violates the protocol. The link should be closed. */
  onMalformed(lane: InLane): void;
  /** A definition, topic or event could not be read and was skipped. A lost event is also reported as a gap. */
  onSkipped(): void;
  /**
   * Processing a deferred frame threw, for example in a hook. The link is no longer on the stack, so it cannot catch
   * the error.
   */
  onError(error: unknown): void;
  /** A record of an unknown kind, presumably from a newer release, was skipped. */
  onUnknownRecord(): void;
}

/**
 * Receives the events of one *lane* on one connection, delivers them, and sends back acknowledgements and handler
 * results. A lane is an RSocket channel on which one peer sends numbered events. Each item of it is a *frame*, which
 * consists of *records* such as events and topic definitions.
 *
 * `LaneAcceptor` creates an `InLane` for each channel that a peer opens. The `ReceiveWindow`, which tracks the sequence
 * numbers, and the `HandledReports`, which remembers the latest handler results, outlive it. The next connection thus
 * resumes where this one stopped.
 *
 * A *group* is a set of subscriptions of which only one gets each event. The publisher chooses a node for each group,
 * and names those groups in a record of the kind `recordKind.won`. Each rule is a group, so one event can cause
 * hundreds of *group deliveries*, and their number per turn of the event loop is limited.
 *
 * A frame is normally processed synchronously. It is deferred to later turns if this turn's budget of group
 * deliveries is spent, or if an earlier frame is still deferred.
 *
 * Invariants:
 * - Events are delivered in order, and none is acknowledged before it is delivered.
 * - The first response is always the `resume` record.
 * - Buffered handler results, and the load of groups, are sent before the acknowledgement that covers their events.
 * - Closing delivers all deferred events first. A closed lane never reopens.
 */
export class InLane {
  readonly key: string;
  readonly window: ReceiveWindow;
  readonly #host: InLaneHost;
  readonly #stream: Stream;
  readonly #dictionary: PeerDictionary;
  readonly #resultHistory: HandledReports;
  readonly #recordHandlers: RecordEffects;
  /** Deferred frames, in order of arrival. */
  readonly #deferred: OrderedTaskQueue;
  readonly #loads: LoadReporter;
  /** Most events name the same group. Its name is looked up several times, and a new string would be hashed again. */
  readonly #groupNames = new RepeatedStringReader();
  #cancelAck: CancelTimer | undefined;
  #ackDueAt: MonotonicMs | undefined;
  /** True if the current frame must be acknowledged as soon as it is processed. */
  #ackNow = false;
  /** Frame bytes received since the last attempt to acknowledge. */
  #unackedBytes = 0;
  /** Budget of group deliveries in the current turn of the event loop. */
  readonly #deliveryBudget: TurnBudget;
  /**
   * Offset of the record body at which `#recordHandlers` stopped because the turn's budget was spent. Only set within
   * `onNext`.
   */
  #pausedAt: number | undefined;
  /** True if an acknowledgement is due but the stream has no credit. */
  #isAckWaiting = false;
  /** Response frames that wait for credit. */
  readonly #pendingResponses: Uint8Array[] = [];
  /** Encoded `handled` and `load` records, buffered so that several share one frame. */
  readonly #results = new ByteWriter(64);
  /** True while a flush of `#results` is scheduled for the end of the turn. */
  #isFlushScheduled = false;
  #isOpen = true;
  /** Number of events received on this connection, excluding duplicates. */
  received = 0;

  constructor(host: InLaneHost, setup: InLaneSetup) {
    this.#host = host;
    this.#deliveryBudget = new TurnBudget(host.clock, laneTurnDeliveriesMax);
    this.#deferred = new OrderedTaskQueue(host.slices);
    this.#loads = new LoadReporter(host.findLoad);
    this.key = setup.key;
    this.window = setup.window;
    this.#stream = setup.stream;
    this.#dictionary = setup.dictionary;
    this.#resultHistory = setup.reports;
    this.#recordHandlers = {
      wireVersion: setup.stream.link.peer.wireVersion,
      record: (kind, bytes, start, end) => {
        if (!this.#mustPause(kind)) return this.#handleRecord(kind, bytes, start, end);
        this.#pausedAt = start;
        return false;
      },
      unknown: () => host.onUnknownRecord(),
    };
  }

  get isOpen(): boolean {
    return this.#isOpen;
  }

  /** True while received events are deferred to a later turn. */
  get hasDeferred(): boolean {
    return !this.#deferred.isEmpty;
  }

  /** Delivers all deferred events synchronously. */
  deliverDeferred(): void {
    this.#deferred.finish();
  }

  /**
   * Sends the `resume` record, which says whether the window continues from an earlier connection, and gives the last
   * sequence number received. The sender sends no events before it has that record. `credit` is the number of frames
   * that it may send at first.
   */
  begin(isResumed: boolean, credit: number): void {
    scratchWriter.reset();
    scratchWriter.u8(isResumed ? 1 : 0);
    scratchWriter.varint(this.window.last);
    const body = scratchWriter.take();
    this.#respond((frame) => writeRecord(frame, recordKind.resume, body));
    // The `resume` record acknowledges everything received so far.
    this.window.takeAck();
    const resultsToResend = this.#resultHistory.attach(this.#bufferResult);
    if (isResumed && resultsToResend.length > 0) this.#respond((frame) => writeResultRecords(frame, resultsToResend));
    if (credit > 0) this.#stream.request(credit);
  }

  /**
   * Creates the sink for the stream. `onFrame` is called after each frame is processed, so that the owner can grant
   * credit.
   */
  sink(onFrame: () => void): StreamSink {
    const close = (): void => this.close();
    return {
      onNext: (payload) => {
        if (!this.#isOpen) return;
        this.#unackedBytes += payload.dataLength;
        let startOffset = 0;
        if (this.#deferred.isEmpty) {
          const isWellFormed = readFrame(payload.bytes, payload.dataStart, payload.dataEnd, this.#recordHandlers);
          if (this.#pausedAt === undefined) {
            this.#endFrame(isWellFormed);
            onFrame();
            return;
          }
          startOffset = this.#pausedAt - payload.dataStart;
          this.#pausedAt = undefined;
        }
        // Copy the bytes unless the link has handed them over, because it reuses its buffer. `Buffer.prototype.slice`
        // would not copy.
        const bytes = payload.isOwned ? payload.data() : Uint8Array.prototype.slice.call(payload.data());
        this.#deferred.add(this.#readInSlices(bytes, startOffset, onFrame), bytes.length);
      },
      onComplete: () => {
        // The sender is stopping, and waits only a short time.
        this.#deferred.finish();
        this.#sendAck();
        // The sender treats the completion of this direction as the response to its `final` record, so pending results
        // go first.
        this.#resultHistory.whenIdle(() => {
          this.#sendResults();
          this.#stream.complete();
          this.close();
        });
      },
      onFail: close,
      onCredit: () => this.#sendPendingResponses(),
      onCancel: close,
    };
  }

  /** Grants the sender credit for `count` more frames. */
  request(count: number): void {
    if (this.#isOpen) this.#stream.request(count);
  }

  /** Closes the lane. Deferred events are still delivered, because the sender may be gone and unable to resend them. */
  close(): void {
    this.#deferred.finish();
    this.#isOpen = false;
    this.#resultHistory.detach(this.#bufferResult);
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

  /**
   * Processes a deferred frame, skipping records whose body begins before `from`. Returns false if the frame is
   * malformed.
   */
  *#readRecords(bytes: Uint8Array, from: number): Sliced<boolean> {
    const records: (readonly [kind: number, start: number, end: number])[] = [];
    const record: RecordEffects['record'] = (kind, _bytes, start, end) => records.push([kind, start, end]) > 0;
    const isWellFormed = readFrame(bytes, 0, bytes.length, { ...this.#recordHandlers, record });
    for (const [kind, start, end] of records) {
      if (start < from) continue;
      if (this.#mustPause(kind)) yield;
      if (!this.#handleRecord(kind, bytes, start, end)) return false;
    }
    return isWellFormed;
  }

  /** True if the record is an event for groups, and this turn's budget of group deliveries is spent. */
  #mustPause(kind: number): boolean {
    return kind === recordKind.won && this.#deliveryBudget.left <= 0;
  }

  /** Charges an event that goes to several groups to the delivery budget of this turn. */
  #chargeGroupDeliveries({ topic, won: chosenGroups }: ReceivedEvent): void {
    const hasTenant = findBusTenant(topic) !== undefined;
    // A tenant is a customer who shares the cluster. The sending node pauses a tenant's publishers while too many of
    // its group deliveries are unacknowledged, so a delayed acknowledgement would slow them down.
    if (hasTenant) this.#ackNow = true;
    else if (chosenGroups.length < countedGroupsMin) return;
    this.#deliveryBudget.spend(chosenGroups.length * (hasTenant ? laneDeliveryWeight : 1));
  }

  #endFrame(isWellFormed: boolean): void {
    if (!isWellFormed) {
      this.#host.onMalformed(this);
      return;
    }
    const isOverThreshold = this.window.unacknowledged >= ackEventsMax || this.#unackedBytes >= ackBytesMax;
    if (isOverThreshold || this.#ackNow) this.#sendAck();
    else if (this.window.unacknowledged > 0) this.#ackWithin(this.#loads.pollDelayMs ?? ackDelayMs);
  }

  /**
   * Handles one record. Returns false if it is malformed. A `base` record gives the sequence number of the next event,
   * and `final` the last number of a lane that is closing; both can reveal a gap.
   */
  #handleRecord(kind: number, bytes: Uint8Array, start: number, end: number): boolean {
    if (kind === recordKind.event || kind === recordKind.won) {
      this.#handleEvent(this.#readEvent(kind, bytes, start, end));
      return true;
    }
    const reader = new ByteReader(bytes, start, end);
    const number = reader.varint();
    if (kind === recordKind.topic) {
      // Events that use a rejected topic are skipped when they arrive.
      if (!this.#defineTopic(number, reader.text(topicLengthMax * 3), reader.ok)) this.#host.onSkipped();
      return true;
    }
    if (kind === recordKind.definition) return this.#addDefinition(number, reader);
    if (!reader.ok) return false;
    if (kind === recordKind.base && number > 0) this.#reportMissing(this.window.handleBase(number));
    else if (kind === recordKind.final) {
      this.#reportMissing(this.window.handleFinal(number));
      this.#ackNow = true;
    }
    return true;
  }

  #reportMissing(range: MissingRange | undefined): void {
    if (range === undefined) return;
    // Gap listeners must not see the `AsyncLocalStorage` values of whichever request opened the connection.
    createEmptyContext().runInAsyncScope(this.#notifyGap, undefined, range);
  }

  readonly #notifyGap = (range: MissingRange): void => this.#host.onGap(this, range);

  #defineTopic(id: number, topic: string, isOk: boolean): boolean {
    if (!isOk || id === 0 || id > topicNumbersMax || findTopicError(topic) !== undefined) return false;
    this.#dictionary.topics.set(id, topic);
    return true;
  }

  #addDefinition(index: number, reader: ByteReader): boolean {
    const { decoder } = this.#dictionary;
    // The definition may already have arrived on another lane or an earlier connection.
    if (index < decoder.definitionCount || this.#dictionary.isBroken) return reader.ok;
    if (index !== decoder.definitionCount || !reader.ok) return false;
    if (!decoder.define(reader.rest())) {
      this.#dictionary.isBroken = true;
      this.#host.onSkipped();
    }
    return true;
  }

  /**
   * Reads an event, with a fast path for one without options whose topic has an id. Returns `undefined` if the event
   * cannot be read.
   */
  #readEvent(kind: number, bytes: Uint8Array, start: number, end: number): ReceivedEvent | undefined {
    const topic =
      kind === recordKind.event ? this.#dictionary.topics.get(findPlainTopicId(bytes, start, end)) : undefined;
    if (topic === undefined) return this.#readAnyEvent(kind, bytes, start, end);
    const valueStart = start + plainHeadBytes;
    return { topic, head: plainHead, won: noGroups, bytes, valueStart, valueEnd: end };
  }

  #readAnyEvent(kind: number, bytes: Uint8Array, start: number, end: number): ReceivedEvent | undefined {
    const reader = new ByteReader(bytes, start, end);
    const chosenGroups = kind === recordKind.won ? readChosenGroups(reader, bytes, this.#groupNames) : noGroups;
    const head = readEventHead(reader);
    const topic = head === undefined ? undefined : this.#topicOf(head);
    if (head === undefined || topic === undefined) return undefined;
    return { topic, head, won: chosenGroups, bytes, valueStart: reader.offset, valueEnd: end };
  }

  /**
   * Numbers and delivers the next event, which is `undefined` if it could not be read. `head.confirm` says what the
   * publisher waits for: 0 for nothing, 1 for an immediate acknowledgement, and 2 for the result of the handlers too.
   */
  #handleEvent(event: ReceivedEvent | undefined): void {
    const number = this.window.countEvent();
    // The window returns no number for a duplicate.
    if (number === undefined) return;
    this.received += 1;
    if (event === undefined) {
      this.#skip(number);
      return;
    }
    if (event.won.length > 0) this.#loads.watch(event.won);
    if (event.won.length > 1) this.#chargeGroupDeliveries(event);
    const { confirm } = event.head;
    if (confirm > 0) this.#ackNow = true;
    // Run in an empty async context. The connection's callbacks carry the `AsyncLocalStorage` values of whichever
    // request opened it, which handlers must not see. A new context per event also keeps a handler's `enterWith` from
    // affecting the next event.
    const result = createEmptyContext().runInAsyncScope(this.#host.onEvent, undefined, event);
    // `refused` and `partial` mean that a group for which this node was chosen has no member here any more.
    if (confirm === 2) this.#recordResult(number, result);
    else if (result === handledCode.refused || result === handledCode.partial) this.#reportGroupLoss(number, result);
  }

  #topicOf(head: EventHead): string | undefined {
    const topic = head.topicId === 0 ? head.topic : this.#dictionary.topics.get(head.topicId);
    return topic !== undefined && hasInlineTopic(head) && findTopicError(topic) !== undefined ? undefined : topic;
  }

  /** Skips an event that cannot be read. Closing the link would not help: the sender would send the event again. */
  #skip(number: number): void {
    this.#host.onSkipped();
    this.#reportMissing({ from: number, to: number });
    this.#ackNow = true;
    // Report a failure in case the sender waits for the handlers. If it does not, it ignores the result.
    this.#recordResult(number, handledCode.failed);
  }

  /**
   * Reports that a group lost the event because its chosen member is gone, even if the publisher requested no
   * confirmation.
   */
  #reportGroupLoss(number: number, code: number): void {
    this.#ackNow = true;
    this.#recordResult(number, code);
  }

  /**
   * Records the result of an event's handlers for the sender. It is either a `handledCode`, or a `Barrier` (a countdown
   * latch) that opens when the handlers are done. The barrier's `isFinal` marks a failure that a retry cannot fix, and
   * `hasDropped` an event that a subscription dropped.
   */
  #recordResult(number: number, result: Barrier | number): void {
    this.#resultHistory.begin();
    if (!(result instanceof Barrier)) {
      this.#resultHistory.settle(number, result);
      return;
    }
    // Another lane may replace this one before the barrier opens.
    const reports = this.#resultHistory;
    result.whenOpen(() => {
      const errorCode = result.isFinal ? handledCode.invalid : handledCode.failed;
      const failure = result.hasDropped ? handledCode.dropped : errorCode;
      const success = result.hasSubscriber ? handledCode.done : handledCode.unwanted;
      reports.settle(number, result.failed > 0 ? failure : success);
    });
  }

  /**
   * Buffers a handler result until the end of the turn. Most handlers finish within the turn, so their results share a
   * frame with the acknowledgement.
   */
  readonly #bufferResult = (number: number, code: number): void => {
    writeHandledRecord(this.#results, number, code);
    if (this.#results.length >= resultsBytes) this.#sendResults();
    if (this.#isFlushScheduled) return;
    this.#isFlushScheduled = true;
    this.#host.clock.afterTurn(() => {
      this.#isFlushScheduled = false;
      this.#sendResults();
    });
  };

  #sendResults(): void {
    if (this.#results.length > 0) this.#respond((frame) => this.#writeResults(frame));
  }

  #writeResults(frame: ByteWriter): void {
    frame.bytes(this.#results.view());
    this.#results.reset();
  }

  /** Schedules an acknowledgement, unless one is due by then anyway. */
  #ackWithin(delayMs: number): void {
    // No timer has a longer delay than `ackDelayMs`, so the usual case need not read the clock.
    if (this.#cancelAck !== undefined && delayMs >= ackDelayMs) return;
    const { clock } = this.#host;
    const dueAt = after(clock.now(), delayMs);
    if (this.#cancelAck !== undefined && this.#ackDueAt !== undefined && this.#ackDueAt <= dueAt) return;
    this.#cancelAck?.();
    this.#ackDueAt = dueAt;
    this.#cancelAck = clock.setTimer(dueAt, () => this.#sendAck());
  }

  #sendAck(): void {
    this.#cancelAck?.();
    this.#cancelAck = undefined;
    this.#ackNow = false;
    this.#unackedBytes = 0;
    this.#isAckWaiting = this.#stream.credit === 0;
    if (!this.#isOpen || this.#isAckWaiting) return;
    this.#loads.poll(this.#results);
    const { pollDelayMs } = this.#loads;
    if (pollDelayMs !== undefined) this.#ackWithin(pollDelayMs);
    const number = this.window.takeAck();
    if (number === undefined) {
      this.#sendResults();
      return;
    }
    // Results go first. If one says that a group had no member here, the sender must see it before the acknowledgement,
    // which would confirm that event as delivered.
    this.#respond((frame) => {
      this.#writeResults(frame);
      writeNumberRecord(frame, recordKind.ack, number);
    });
  }

  /**
   * Queues a response frame, and sends queued frames in order as credit allows. Drops the frame if the lane is closed
   * or the queue is full.
   */
  #respond(write: (frame: ByteWriter) => void): void {
    if (!this.#isOpen || this.#pendingResponses.length >= pendingResponsesMax) {
      this.#results.reset();
      return;
    }
    const frame = new ByteWriter(32);
    beginFrame(frame, this.#stream.link.peer.wireVersion);
    write(frame);
    this.#pendingResponses.push(frame.take());
    this.#sendPendingResponses();
  }

  #sendPendingResponses(): void {
    while (this.#isOpen && this.#stream.credit > 0) {
      const frame = this.#pendingResponses.shift();
      if (frame === undefined) break;
      this.#stream.next(emptyBytes, frame);
    }
    if (this.#pendingResponses.length === 0 && this.#isAckWaiting) this.#sendAck();
  }
}

export interface InLaneSetup {
  /**
   * Empty for the lane that ordinary subscriptions share, otherwise the key of the `block` subscription that owns the
   * lane.
   */
  readonly key: string;
  readonly window: ReceiveWindow;
  readonly reports: HandledReports;
  readonly stream: Stream;
  readonly dictionary: PeerDictionary;
}

/**
 * Maximum group deliveries of a lane per turn of the event loop. Further events are deferred in the lane rather than in
 * the link, so that calls, registry traffic and stream replication can overtake them.
 */
export const laneTurnDeliveriesMax = 1000;

/**
 * Minimum number of groups for which an event without a tenant counts against the budget. For fewer groups, the limits
 * of the link already keep turns short.
 */
const countedGroupsMin = 16;

/** Unacknowledged bytes that trigger an acknowledgement, so that the sender can reuse their memory soon. */
const ackBytesMax = 524_288;

/** Maximum response frames that wait for credit. Further ones are dropped, and their confirmations time out. */
const pendingResponsesMax = 1024;

/** Size at which buffered handler results are sent without waiting for the end of the turn. */
const resultsBytes = 1024;

const noGroups: readonly string[] = [];

const scratchWriter = new ByteWriter(64);

/**
 * True if the event carries its topic as a string that must be validated. A topic with an id was validated when it was
 * defined.
 */
function hasInlineTopic(head: EventHead): boolean {
  return head.topicId === 0 && !head.broadcast;
}

function readChosenGroups(reader: ByteReader, bytes: Uint8Array, names: RepeatedStringReader): readonly string[] {
  const count = reader.varint();
  if (count > receivingGroupsMax) reader.fail();
  let groups: string[] = noItems;
  for (let index = 0; index < count && reader.ok; index += 1) {
    groups = appendItem(groups, names.read(reader, bytes, groupNameBytesMax));
  }
  return groups;
}

function writeResultRecords(frame: ByteWriter, results: readonly (readonly [number, number])[]): void {
  for (const [number, code] of results) writeHandledRecord(frame, number, code);
}
