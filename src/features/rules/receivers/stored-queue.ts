import { CancelSource, type CancelToken } from '../../../base/cancel.js';
import type { Clock } from '../../../base/clock.js';
import { ClusterError } from '../../../base/errors.js';
import type { Unlisten } from '../../../base/listeners.js';
import type { Logger } from '../../../base/logger.js';
import { toJson } from '../../../base/plain-json.js';
import { findTenant } from '../../../base/tenant-names.js';
import { Alarm as Timer } from '../../../base/time/alarm.js';
import { createSerializer } from '../../../base/time/serializer.js';
import { cautiousMs } from '../../../base/time/cautious-time.js';
import { tenantWaitingOf } from '../../../cluster/access/tenant-waiting.js';
import type { Concern, Concerns } from '../../../host/concerns.js';
import type { Codec } from '../../../io/codec/api.js';
import type { CallResult, Placement, PlacementRole, RecordSide } from '../../../state/placement/api.js';
import type { Alarm, AlarmDelivery } from '../api/rule-state.js';
import type { RoleName } from '../state/role-names.js';
import { createLocalRole, readList, type RuleRole, type SlotChange, writeList } from '../state/rule-role.js';
import {
  type Arrival,
  type Batch,
  keyOf,
  MessageQueue,
  placeOf,
  type QueuedMessage,
  type QueueSummary,
  type SendResult,
} from './machine/message-queue.js';

/** What the queues of a node share. */
export interface QueueHost {
  placement(): Promise<Pick<Placement, 'join' | 'call'>>;
  /** The receivers of a tenant, or of the operator, by their names in the cluster. */
  findReceivers(tenant: string | undefined): ReadonlyMap<string, { readonly queue: StoredQueue; waitMs(): number }>;
  /** True while a tenant or this node may send nothing. */
  isSuspended(tenant: string | undefined): boolean;
}

/** What a queue needs. */
export interface StoredQueueDeps {
  readonly kind: 'receiver' | 'rule';
  /** In the cluster. */
  readonly name: string;
  readonly clock: Clock;
  readonly codec: Codec;
  readonly logger: Logger;
  readonly concerns: Pick<Concerns, 'addCheck'> | undefined;
  /** Without it the queue stays in this process. */
  readonly placement: Pick<Placement, 'join' | 'call'> | undefined;
  isSuspended(): boolean;
  /** Messages with `untilMs`, or for deferred addresses, were given up. */
  expired(count: number): void;
  /** See `MessageQueue.takeDue`. */
  textShares?(): number;
  /** Never rejects. */
  send(batch: Batch, cancel: CancelToken): Promise<SendResult>;
  /** Only a receiver sends the changes of alarms themselves. `wants` never rejects. */
  readonly routing?: { wants(alarm: Alarm): Promise<boolean>; waitMs(): number; loaded(): void };
}

/** The fields that name one alarm. */
export type AlarmRef = Pick<Alarm, 'rule' | 'key' | 'id'>;

type Request =
  | readonly ['add', Arrival]
  | readonly ['changed', readonly Alarm[]]
  | readonly ['deliveries', readonly AlarmRef[]]
  | readonly ['summary'];

/** The records of one queue, and of all queues of a tenant at a node. Beyond it, messages about further alarms are refused. */
const queueBytesMax = 16 * 1024 * 1024;
/** The alarms in one message of a receiver. More go into the next one. */
const batchAlarmsMax = 1024;
/** A larger value of an alarm becomes `null`. */
const valueLengthMax = 1000;
/** A call that changes a queue outlasts the takeover of its slot. */
const changeMs = 30_000;
/** A list must not wait for that. */
const questionMs = 1000;
/** Each look passes all groups, so they are this far apart. */
const lookMs = 50;
const standbyMs = 1000;
/** One failure is not worth a warning. */
const failingMin = 2;
const callKey = 'queue';
const leftOut = 'a notification that could not be sent is left out, because its alarm has changed';

/** The role of a queue in placement. */
export function queueToRole(kind: StoredQueueDeps['kind'], name: string): RoleName {
  return `messages/${kind}/${name}`;
}

/** An alarm as a queue keeps it. */
export function toQueuedAlarm(alarm: Alarm): Alarm {
  return toJson(alarm.value).length > valueLengthMax ? { ...alarm, value: null } : alarm;
}

/** Asks the owner of a queue, from any node, what became of the messages about each alarm. */
export async function askDeliveries(
  { placement, codec }: { readonly placement: Pick<Placement, 'call'>; readonly codec: Codec },
  role: string,
  alarms: readonly AlarmRef[],
): Promise<readonly (readonly AlarmDelivery[])[]> {
  const request: Request = ['deliveries', alarms.map(({ rule, key, id }) => ({ rule, key, id }))];
  const answer = await placement.call({ role, key: callKey, body: writeList(codec, request), timeoutMs: questionMs });
  return readList<[AlarmDelivery[][]]>(codec, answer)[0];
}

/** The messages of a receiver or a rule, as a role of placement with one slot. Its owner sends them. */
export class StoredQueue {
  readonly #deps: StoredQueueDeps;
  readonly #ofTenant: { bytes: number } | undefined;
  readonly #role: RuleRole;
  readonly #timer: Timer;
  readonly #cancel = new CancelSource();
  /** The routes of an alarm can take time, and its next change must not overtake it. */
  readonly #inOrder = createSerializer();
  readonly #sizes = new Map<string, number>();
  readonly #removeCheck: Unlisten | undefined;
  #isOwner = false;
  /** Read from the records at its first use. */
  #machine: MessageQueue | undefined;
  #changes: SlotChange[] = [];
  #bytes = 0;
  /** All groups of a receiver go to one server, so all of them wait if it asks for a pause. */
  #closedUntilMs = -Infinity;

  constructor(deps: StoredQueueDeps) {
    const { placement, clock, kind, name } = deps;
    this.#deps = deps;
    const tenant = findTenant(name);
    this.#ofTenant = tenant === undefined ? undefined : tenantWaitingOf(clock, tenant).messages;
    this.#timer = new Timer(clock, () => this.#sendDue());
    const role = this.#createRole();
    this.#role =
      placement === undefined
        ? createLocalRole(role)
        : { placed: placement.join(role), call: (request) => placement.call({ role: role.name, ...request }) };
    // The mistakes of a tenant must not fail the operator's `status --check`.
    this.#removeCheck =
      tenant === undefined ? deps.concerns?.addCheck(() => this.#findConcerns(kind), 'receiver') : undefined;
  }

  /** The state, if this node serves the queue now. */
  get own(): Pick<MessageQueue, 'list' | 'find'> | undefined {
    return this.#isOwner && this.#role.placed.isServing(0) ? this.#open() : undefined;
  }

  /** Resolves when the message is stored. Rejects with `overloaded` if the queue is full. */
  async add(arrival: Arrival): Promise<void> {
    await this.#ask(['add', arrival], changeMs);
  }

  /** Tells of changes of alarms, which come from `toQueuedAlarm`. Rejects like `add`. */
  async announce(alarms: readonly Alarm[]): Promise<void> {
    await this.#ask(['changed', alarms], changeMs);
  }

  async summarize(): Promise<QueueSummary> {
    return readList<[QueueSummary]>(this.#deps.codec, await this.#ask(['summary'], questionMs))[0];
  }

  /** Failed attempts in a row. Only the owner counts them. */
  get failures(): number {
    return this.#machine?.summarize().failures ?? 0;
  }

  /** Only at the owner: says so if sending keeps failing. */
  findTrouble(): string | undefined {
    const { waiting = 0, failures = 0, error = '' } = this.#machine?.summarize() ?? {};
    return failures < failingMin
      ? undefined
      : `${failures} attempts have failed, and ${waiting} messages wait: ${error}`;
  }

  /** See `MessageQueue.retryNow`. */
  retryNow(): void {
    this.#closedUntilMs = -Infinity;
    this.#machine?.retryNow(this.#deps.clock.now());
    this.#look();
  }

  /** Hands the messages over, or deletes them. */
  stop(isDeleted: boolean): Promise<void> {
    this.#timer.stop();
    this.#cancel.cancel();
    this.#removeCheck?.();
    const { placed } = this.#role;
    const { logger, kind, name } = this.#deps;
    const count = isDeleted ? (this.#machine?.summarize().waiting ?? 0) : 0;
    if (count > 0) logger.warn('messages that wait are deleted with their queue', { [kind]: name, count });
    return (isDeleted ? placed.erase() : placed.leave()).finally(() => this.#release());
  }

  #createRole(): PlacementRole {
    const { kind, name, codec, routing } = this.#deps;
    return {
      name: queueToRole(kind, name),
      slots: 1,
      delaysStartup: false,
      // The last node must still call people.
      confirmAlone: true,
      isLossless: true,
      merge: (_key, sides) => mergeSides(codec, sides),
      handle: ({ body }) => this.#handle(readList<Request>(codec, body)),
      loaded: () => {
        this.#isOwner = true;
        this.#look();
        routing?.loaded();
      },
      released: () => this.#release(),
    };
  }

  #ask(request: Request, timeoutMs: number): Promise<Uint8Array> {
    const body = writeList(this.#deps.codec, request);
    return this.#role.call({ key: callKey, body, timeoutMs, repeat: true, ordered: true });
  }

  async #handle(request: Request): Promise<CallResult> {
    const { codec } = this.#deps;
    if (request[0] === 'summary') return { answer: writeList(codec, [this.#open().summarize()]) };
    if (request[0] === 'deliveries') {
      return { answer: writeList(codec, [request[1].map((alarm) => this.#open().findDeliveries(alarm))]) };
    }
    const wishes = request[0] === 'changed' ? Promise.all(request[1].map((alarm) => this.#wants(alarm))) : undefined;
    const { isTaken, written } = await this.#inOrder(async () => {
      const wanted = (await wishes) ?? [];
      const taken =
        request[0] === 'add' ? [this.#add(request[1])] : request[1].map((one, at) => this.#change(one, wanted[at]));
      return { isTaken: taken.every(Boolean), written: this.#write() };
    });
    await written;
    if (isTaken) return { answer: writeList(codec, []) };
    throw new ClusterError('overloaded', `too many messages of the ${this.#deps.kind} wait`, { ran: true });
  }

  async #wants(alarm: Alarm): Promise<boolean> {
    return this.#follows(alarm) || (await this.#deps.routing?.wants(alarm)) === true;
  }

  /** Those who know of an alarm hear all about it, also if it no longer matches their routes. */
  #follows(alarm: Alarm): boolean {
    return this.#open().find(placeOf(alarm), '')?.alarm?.active === true;
  }

  #change(alarm: Alarm, isWanted: boolean | undefined): boolean {
    const { routing } = this.#deps;
    this.#contradict(alarm);
    if (routing === undefined || (isWanted !== true && !this.#follows(alarm))) return true;
    const message = { place: placeOf(alarm), line: '', group: '', share: 1 / batchAlarmsMax, atMs: alarm.atMs, alarm };
    return this.#add({ message, waitMs: routing.waitMs() });
  }

  #contradict(alarm: Alarm): void {
    const { routing, clock, logger, kind, name } = this.#deps;
    if (this.#open().contradict(alarm, routing !== undefined, clock.now()) === 0) return;
    logger.warn(leftOut, { [kind]: name, alarm: placeOf(alarm) });
  }

  /** False if it has no capacity. Messages that are over must leave capacity for those that wait, and nobody misses them. */
  #add(arrival: Arrival): boolean {
    const { message } = arrival;
    const machine = this.#open();
    // The text of a step can come before the change that it is about.
    if (this.#deps.routing !== undefined && message.line !== '' && message.alarm !== undefined) {
      this.#contradict(message.alarm);
    }
    const bytes = this.#ofTenant?.bytes ?? this.#bytes;
    const isOver = message.outcome !== undefined;
    // The change of an alarm is as large as the one that it replaces, but a text may be much larger.
    const mayGrow = !this.#sizes.has(keyOf(message)) || (!isOver && message.content !== undefined);
    if (mayGrow && bytes >= (isOver ? queueBytesMax / 2 : queueBytesMax)) return isOver;
    machine.add(arrival, this.#deps.clock.now());
    this.#look();
    return true;
  }

  #open(): MessageQueue {
    if (!this.#isOwner) throw new ClusterError('unavailable', 'the queue has moved', { ran: false });
    if (this.#machine !== undefined) return this.#machine;
    const { codec, clock, logger, kind, name } = this.#deps;
    const machine = new MessageQueue((key, message) => {
      const value = message && writeList(codec, [message]);
      this.#count(key, value);
      this.#changes.push({ key, value });
    });
    const messages: QueuedMessage[] = [];
    for (const [key, record] of this.#role.placed.records(0)) {
      if (key === callKey) continue;
      try {
        messages.push(readList<[QueuedMessage]>(codec, record)[0]);
        this.#count(key, record);
      } catch (error) {
        logger.error('a stored message cannot be read, and is not sent', { [kind]: name, error });
      }
    }
    for (const message of messages.toSorted((left, right) => left.atMs - right.atMs)) {
      machine.adopt(message, clock.now());
    }
    return (this.#machine = machine);
  }

  #count(key: string, record: Uint8Array | undefined): void {
    const bytes = (record?.length ?? 0) - (this.#sizes.get(key) ?? 0);
    if (record === undefined) this.#sizes.delete(key);
    else this.#sizes.set(key, record.length);
    this.#bytes += bytes;
    if (this.#ofTenant !== undefined) this.#ofTenant.bytes += bytes;
  }

  #release(): void {
    for (const key of this.#sizes.keys()) this.#count(key, undefined);
    [this.#isOwner, this.#machine, this.#changes] = [false, undefined, []];
  }

  #write(): Promise<unknown> {
    return this.#role.placed.writeSlot(0, this.#changes.splice(0));
  }

  /** Without this write, the next owner sends a message again. */
  #writeOutcomes(): void {
    if (this.#changes.length === 0) return;
    const { logger, kind, name } = this.#deps;
    this.#write().catch((error: unknown) => logger.debug('what was sent is not stored', { [kind]: name, error }));
  }

  #look(afterMs = lookMs): void {
    if (this.#isOwner) this.#timer.set(this.#deps.clock.now() + afterMs);
  }

  #sendDue(): void {
    const { clock } = this.#deps;
    if (this.own === undefined || this.#deps.isSuspended()) return this.#look(standbyMs);
    if (clock.now() < this.#closedUntilMs) return this.#timer.set(this.#closedUntilMs);
    const machine = this.#open();
    const { batches, nextMs } = machine.takeDue(clock.now(), this.#deps.textShares?.());
    this.#timer.set(nextMs);
    this.#writeOutcomes();
    for (const batch of batches) void this.#send(machine, batch);
  }

  async #send(machine: MessageQueue, batch: Batch): Promise<void> {
    const { clock, logger, kind, name } = this.#deps;
    const result = await this.#deps.send(batch, this.#cancel);
    if (this.#machine !== machine || this.#cancel.cancelled) return;
    if (kind === 'receiver' && result.kind === 'failed') {
      this.#closedUntilMs = Math.max(this.#closedUntilMs, clock.now() + (result.retryAfterMs ?? 0));
    }
    const wasFailing = this.findTrouble() !== undefined;
    const wallMs = Math.floor(result.kind === 'sent' ? clock.wallMs() : cautiousMs(clock));
    const { expired, outdated } = machine.finish(batch, this.#limitDeferred(batch, result), clock.now(), wallMs);
    if (expired > 0) this.#deps.expired(expired);
    if (outdated > 0) logger.warn(leftOut, { [kind]: name, count: outdated });
    const trouble = this.findTrouble();
    if (!wasFailing && trouble !== undefined) logger.warn('messages do not reach people', { [kind]: name, trouble });
    if (wasFailing && trouble === undefined && result.kind === 'sent') {
      logger.info('messages reach people again', { [kind]: name });
    }
    this.#writeOutcomes();
    this.#look();
  }

  /** The copies for deferred addresses must leave capacity for new alarms. */
  #limitDeferred({ messages }: Batch, result: SendResult): SendResult {
    if (result.kind !== 'sent' || result.deferred === undefined) return result;
    if ((this.#ofTenant?.bytes ?? this.#bytes) < queueBytesMax / 2) return result;
    this.#deps.expired(messages.length);
    return { ...result, deferred: undefined };
  }

  /** The error is left out, because a viewer of the status may have no right to read rules. */
  #findConcerns(kind: StoredQueueDeps['kind']): readonly Concern[] {
    if (this.findTrouble() === undefined) return [];
    const { name } = this.#deps;
    const command = kind === 'receiver' ? 'receiver ls' : `rule info ${name}`;
    return [
      {
        kind: 'stopped',
        subject: kind === 'receiver' ? `receiver ${name}` : `messages of rule ${name}`,
        message: 'Sending keeps failing, so people are not told. The messages wait, and are retried.',
        remedy: `Read the error with \`scalebus ${command}\`, and correct the ${kind} or its server.`,
      },
    ];
  }
}

/** The newest change stays. If the other side has sent an older one, that may have arrived last, so the change of an alarm is sent again. */
function mergeSides(codec: Codec, sides: readonly RecordSide[]): Uint8Array | undefined {
  const messages = sides.map(({ value }) => readList<[QueuedMessage]>(codec, value)[0]);
  const [newest, ...others] = messages.toSorted((left, right) => right.atMs - left.atMs);
  if (newest === undefined) return undefined;
  const isInDoubt = newest.line === '' && others.some(({ atMs }) => atMs < newest.atMs);
  return writeList(codec, [isInDoubt ? { ...newest, outcome: undefined } : newest]);
}
