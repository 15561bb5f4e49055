import { must } from '../../../base/assert.ts';
import { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import { after, type Clock } from '../../../base/clock.ts';
import { ClusterError } from '../../../base/errors.ts';
import { Pending } from '../../../base/pending.ts';
import type { RuleEvent } from '../machine/rule-effects.ts';
import type { Codec } from '../../../io/codec/api.ts';
import type { RuleMonitor } from '../rule-monitor.ts';
import type { TenantQuota } from '../quota/tenant-quota.ts';
import type { SinkEvent } from '../../../state/sinks/api.ts';
import { readList, type RuleRole, writeList } from './rule-role.ts';

export interface ForwarderDeps {
  readonly clock: Clock;
  /** Sends calls to the node that owns a key of this rule. */
  readonly role: RuleRole;
  readonly codec: Codec;
  readonly monitor: RuleMonitor;
  /** Identifies this node's clock, so that the owner can convert the times of the events to its own. */
  readonly clockId: number;
  /** True for an event whose effect the backfill restores when the rule starts again. */
  readonly isRestoredAtStart: (event: RuleEvent) => boolean;
  readonly quota?: TenantQuota | undefined;
  readonly overflow?: RuleOverflow | undefined;
}

/**
 * The response of an owner to a batch. `refusal` says why it has not accepted all events with an id. With `unfitIds`, it
 * has accepted all but these, whose keys do not fit.
 */
export type EventsResponse = readonly [refusal: string | undefined, unfitIds?: readonly string[]];

/** Maximum time that an event waits for the owner of its key. */
export const forwardMsMax = 30_000;
const waitingBytesMax = 64 * 1024 * 1024;
const batchBytes = 256 * 1024;

/**
 * Maximum time that events wait for an earlier call. A slow confirmation must not delay them, because the timers of
 * their keys keep running.
 */
const waitMsMax = 40;

interface Batch {
  readonly writer: ByteWriter;
  /** Number of events without an id. They are lost if the call fails, because nobody resends them. */
  unacknowledgedCount: number;
  /** How many of those events the next start of the rule restores. */
  restorableCount: number;
  /** The pending acknowledgement of the events with an id. It settles with the call. */
  ack: Pending | undefined;
  /** The ids of the events that must wait in the overflow of the rule. Set before `ack` resolves. */
  unfit?: { readonly ids: ReadonlySet<string>; readonly why: string };
  readonly keys: Set<string>;
}

/** The events for one slot. All its calls are addressed to the same `key`, which keeps them in order. */
interface Queue {
  readonly slot: number;
  readonly key: string;
  readonly batches: Batch[];
  /** The batches in flight. */
  readonly sent: Set<Batch>;
  lastCall?: Promise<void>;
}

/**
 * Sends the events of a stateful rule from the node that received them to the node that has their state. The state is
 * kept per *key*, such as a device. Keys are grouped into *slots*, and each slot has one *owner* node. `KeyedRule` has
 * one forwarder.
 *
 * Events that arrive while a call for their slot is in flight are batched. Each event counts once, even if the owner
 * dies. An event has an `id` only if its sender waits for an acknowledgement, and retries after an error.
 */
export class EventForwarder {
  readonly #deps: ForwarderDeps;
  readonly #queues = new Map<number, Queue>();
  #isTimerSet = false;
  #bytes = 0;
  /** While set, no new queue starts sending. See `holdDuring`. */
  #gate: Promise<void> | undefined = undefined;

  constructor(deps: ForwarderDeps) {
    this.#deps = deps;
  }

  get isIdle(): boolean {
    return this.#queues.size === 0;
  }

  /** Holds back events until `work`, and the work of earlier calls, has settled. The caller handles its rejection. */
  holdDuring(work: Promise<unknown>): void {
    const gate: Promise<void> = Promise.allSettled([this.#gate, work]).then(() => this.#openGate(gate));
    this.#gate = gate;
  }

  /** True if the next event of a slot must wait behind others. */
  isBusy(slot: number): boolean {
    return this.#gate !== undefined || (this.#queues.size > 0 && this.#queues.has(slot));
  }

  /** True if the next event of a key must wait behind others. */
  hasPendingEvents(slot: number, key: string): boolean {
    if (this.#gate !== undefined) return true;
    const queue = this.#queues.get(slot);
    return queue !== undefined && [...queue.sent, ...queue.batches].some(({ keys }) => keys.has(key));
  }

  /**
   * Queues an event. For an event with an id, it returns a promise that resolves when the owner has stored its effect.
   * Throws `invalid-value`.
   */
  add(
    slot: number,
    forwarded: ForwardedEvent,
    bytes: Uint8Array = encodeEvent(this.#deps.codec, forwarded),
  ): Promise<void> | undefined {
    const { key, id } = forwarded;
    const error = this.#findRefusal(bytes.length, id !== undefined);
    if (error !== undefined) {
      if (id !== undefined && bytes.length <= waitingBytesMax) return Promise.reject(error);
      this.#reportLoss(1, error);
      return undefined;
    }
    const existing = this.#queues.get(slot);
    const queue = existing ?? { slot, key, batches: [], sent: new Set() };
    let batch = queue.batches.at(-1);
    if (batch === undefined || batch.writer.length + bytes.length > batchBytes) {
      batch = { writer: new ByteWriter(), unacknowledgedCount: 0, restorableCount: 0, ack: undefined, keys: new Set() };
      queue.batches.push(batch);
    }
    this.#addBytes(-batch.writer.length);
    batch.writer.block(bytes);
    this.#noteEvent(batch, forwarded);
    this.#addBytes(batch.writer.length);
    if (existing === undefined) void this.#startQueue(queue);
    else if (queue.sent.size > 0 && !this.#isTimerSet) this.#sendSoon();
    return id === undefined ? undefined : batch.ack?.promise.then(this.#storeIfUnfit.bind(this, batch, forwarded, id));
  }

  #storeIfUnfit({ unfit }: Batch, forwarded: ForwardedEvent, id: string): Promise<void> | undefined {
    if (unfit?.ids.has(id) !== true) return undefined;
    return must(this.#deps.overflow, 'the overflow of a rule that gets events with ids').overflow(
      forwarded,
      id,
      unfit.why,
    );
  }

  /** Resolves when the events that are now queued for a slot have reached its owner, or have been dropped. */
  async drain(slot: number): Promise<void> {
    await this.#gate;
    const queue = this.#queues.get(slot);
    if (queue === undefined) return;
    this.#send(queue);
    await queue.lastCall;
  }

  #noteEvent(batch: Batch, { key, id, event }: ForwardedEvent): void {
    batch.keys.add(key);
    if (id === undefined) {
      batch.unacknowledgedCount += 1;
      if (this.#deps.isRestoredAtStart(event)) batch.restorableCount += 1;
    } else batch.ack ??= new Pending();
  }

  /**
   * An event with an id needs only one free byte in its tenant's quota. Otherwise an event that is larger than the
   * whole quota could never pass.
   */
  #findRefusal(bytes: number, hasId: boolean): ClusterError | undefined {
    const account = this.#deps.quota?.events;
    if (account?.hasCapacity(hasId ? 1 : bytes) === false) return account.refuse();
    if (this.#bytes + bytes <= waitingBytesMax) return undefined;
    return new ClusterError('overloaded', 'too many events wait for the owners of their keys');
  }

  #openGate(gate: Promise<void>): void {
    if (this.#gate === gate) this.#gate = undefined;
  }

  async #startQueue(queue: Queue): Promise<void> {
    this.#queues.set(queue.slot, queue);
    await this.#gate;
    this.#send(queue);
  }

  #sendSoon(): void {
    const { clock } = this.#deps;
    this.#isTimerSet = true;
    clock.setTimer(after(clock.now(), waitMsMax), () => {
      this.#isTimerSet = false;
      for (const queue of this.#queues.values()) if (queue.sent.size > 0) this.#send(queue);
    });
  }

  #send(queue: Queue): void {
    for (const batch of queue.batches.splice(0)) queue.lastCall = this.#call(queue, batch);
    if (queue.sent.size === 0) this.#queues.delete(queue.slot);
  }

  async #call(queue: Queue, batch: Batch): Promise<void> {
    const { writer, unacknowledgedCount: count, ack } = batch;
    const { role, codec, clockId } = this.#deps;
    queue.sent.add(batch);
    try {
      const body = writeList(codec, ['events', clockId, writer.view()]);
      const response = await role.call({ key: queue.key, body, repeat: true, ordered: true, timeoutMs: forwardMsMax });
      const [refusal, unfitIds] = ack === undefined ? [] : readList<EventsResponse>(codec, response);
      if (unfitIds !== undefined) batch.unfit = { ids: new Set(unfitIds), why: String(refusal) };
      // Even after a refusal, the owner has processed the events without an id.
      if (typeof refusal === 'string' && unfitIds === undefined) ack?.reject(new ClusterError('overloaded', refusal));
      else ack?.resolve();
    } catch (error) {
      ack?.reject(error);
      // The rule is certain to start again only if this is the last of its nodes to stop.
      this.#reportLoss(role.placed.isLastToStop === true ? count - batch.restorableCount : count, error);
    }
    this.#addBytes(-writer.length);
    queue.sent.delete(batch);
    if (queue.sent.size === 0) this.#send(queue);
  }

  #addBytes(bytes: number): void {
    this.#bytes += bytes;
    if (this.#deps.quota !== undefined) this.#deps.quota.events.bytes += bytes;
  }

  #reportLoss(count: number, error: unknown): void {
    this.#deps.monitor.lost(count, 'they did not reach the owner of their key');
    this.#deps.monitor.report(error, undefined, true);
  }
}

type StringMap = Readonly<Record<string, string>>;

/** An event on its way to the owner of its key. */
export interface ForwardedEvent {
  readonly key: string;
  /** When the rule first received the event. */
  readonly takenMs: number;
  readonly event: RuleEvent;
  /** Set only for an event whose sender waits for an acknowledgement. */
  readonly id: string | undefined;
}

/** Encodes an event for forwarding. Throws `invalid-value`. */
export function encodeEvent(codec: Codec, { key, takenMs, event, id }: ForwardedEvent): Uint8Array {
  const { topic, value, headers, source, captures, facts } = event;
  const fields: unknown[] = [key, takenMs, topic, value, headers, source, captures];
  // The optional fields come last: the id, and the device attributes (`facts`).
  if (facts !== undefined) fields.push(id, facts);
  else if (id !== undefined) fields.push(id);
  return writeList(codec, fields);
}

/** Decodes the events of one call. */
export function readEvents(codec: Codec, bytes: Uint8Array): ForwardedEvent[] {
  const reader = new ByteReader(bytes);
  const events = [];
  while (reader.remaining > 0) events.push(decodeEvent(codec, reader.block(bytes.length)));
  return events;
}

export function decodeEvent(codec: Codec, bytes: Uint8Array): ForwardedEvent {
  const [key, takenMs, topic, value, headers, source, captures, id, facts] = readList<
    [string, number, string, unknown, StringMap, string, StringMap, string?, RuleEvent['facts']?]
  >(codec, bytes);
  const event = { topic, value, headers, source, captures, variables: undefined };
  return { key, takenMs, id, event: facts === undefined ? event : { ...event, facts } };
}

/** The overflow of a rule, as `RuleSink` implements it. */
export interface RuleOverflow {
  readonly hasOverflow: boolean | undefined;
  readonly canStoreEvents: boolean;
  overflow(event: ForwardedEvent, id: string, why: string): Promise<void>;
  redeliver(event: Omit<SinkEvent, 'id'>): boolean;
}
