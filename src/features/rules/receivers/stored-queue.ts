import { CancelSource, type CancelToken } from '../../../base/cancel.ts';
import type { Clock } from '../../../base/clock.ts';
import { ClusterError } from '../../../base/errors.ts';
import type { Unlisten } from '../../../base/listeners.ts';
import type { Logger } from '../../../base/logger.ts';
import { withoutUndefined } from '../../../base/option-checks.ts';
import { toJson } from '../../../base/plain-json.ts';
import { findTenant } from '../../../base/tenant-names.ts';
import { Alarm as Timer } from '../../../base/time/alarm.ts';
import { createSerializer } from '../../../base/time/serializer.ts';
import { endsInTime } from '../../../base/time/waiting.ts';
import { cautiousMs } from '../../../base/time/cautious-time.ts';
import { tenantWaitingOf } from '../../../cluster/access/tenant-waiting.ts';
import type { Concern, NodeHealth } from '../../../host/node-health.ts';
import type { Codec } from '../../../io/codec/api.ts';
import type { CallResult, Placement, PlacementRole, RecordSide } from '../../../state/placement/api.ts';
import type { Announced } from '../../edge/api/alarm-channel.ts';
import type { Alarm, AlarmDelivery } from '../api/rule-state.ts';
import type { RoleName } from '../state/role-names.ts';
import { createLocalRole, readList, type RuleRole, type SlotChange, writeList } from '../state/rule-role.ts';
import { findFollowedTwin, isCoveredBy, placeOfChange } from './alarm-places.ts';
import { rankOf } from './machine/alarm-rank.ts';
import { placeOf } from './machine/alarm-place.ts';
import {
  type Arrival,
  type Batch,
  keyOf,
  MessageQueue,
  narrowTo,
  type QueuedMessage,
  type QueueSummary,
  type SendResult,
} from './machine/message-queue.ts';

/** The services that all queues of a node share. */
export interface QueueHost {
  placement(): Promise<Pick<Placement, 'join' | 'call'>>;
  /** Returns the receivers of a tenant, or of the operator, by cluster-wide name. */
  findReceivers(tenant: string | undefined): ReadonlyMap<string, { readonly queue: StoredQueue; waitMs(): number }>;
  /** True while the tenant or this node must not send anything. */
  isSuspended(tenant: string | undefined): boolean;
  /** See `checkAnnouncedAtEdge`. */
  checkAnnouncedAtEdge(alarm: Alarm, line: string): Promise<Announced> | undefined;
}

export interface StoredQueueDeps {
  readonly kind: 'receiver' | 'rule';
  /** Cluster-wide name of the receiver or rule. */
  readonly name: string;
  readonly clock: Clock;
  readonly codec: Codec;
  readonly logger: Logger;
  readonly concerns: Pick<NodeHealth, 'addCheck'> | undefined;
  /** Replicates the queue across the cluster. If undefined, the queue is local to this process. */
  readonly placement: Pick<Placement, 'join' | 'call'> | undefined;
  isSuspended(): boolean;
  /**
   * Called when messages were dropped. Either they had expired, or a mail server had temporarily rejected some of their
   * addresses and the queue had no room for the retry.
   */
  onMessagesDropped(messages: readonly QueuedMessage[], error: string | undefined): void;
  /**
   * Returns the limit on the sum of `share` in a batch of `notify` messages. The `share` of such a message is its
   * length as a fraction of one chat message, so a receiver that takes longer texts, such as mail, has a limit above 1.
   */
  findStepSharesMax?(): number;
  /** Makes one attempt to send a batch. Never rejects. */
  send(batch: Batch, cancel: CancelToken): Promise<SendResult>;
  /**
   * Set only for a receiver, because only receivers send alarm changes as messages.
   * - `route` decides what happens to an alarm change. It never rejects. For `isPresent`, see `announce`. `tracked` is
   *   the last change of that alarm, if the queue has it as active.
   * - `waitMs` returns how long an alarm change waits for others to join its batch.
   * - `loaded` is called when this node becomes the owner of the queue, and `edgeChanged` for `reportEdgeChange`.
   */
  readonly routing?: {
    route(alarm: Alarm, isPresent: boolean, tracked: Alarm | undefined): Promise<Route>;
    waitMs(): number;
    loaded(): void;
    edgeChanged(edge: string): void;
  };
}

/**
 * What a receiver does with an alarm change:
 * - `send` queues it.
 * - `omit` drops it, unless the queue has meanwhile got an earlier change of that alarm.
 * - `postpone` drops it, so that the alarm stays active in the queue, and a reconciliation finds the change again.
 */
export type Route = 'send' | 'omit' | 'postpone';

/** The fields that identify one alarm. */
export type AlarmRef = Pick<Alarm, 'rule' | 'key' | 'id' | 'edge' | 'device'>;

type Request =
  | readonly ['add', Arrival]
  | readonly ['changed', readonly Alarm[], isPresent?: boolean]
  | readonly ['deliveries', readonly (AlarmRef & { readonly line?: string })[]]
  | readonly ['summary', when?: 'after sends']
  | readonly ['summary', when: 'edge changed', edge: string];

/**
 * Size limit of the records of one queue or, for a tenant, of all its queues on a node. Beyond it, messages about
 * further alarms are refused.
 */
const queueBytesMax = 16 * 1024 * 1024;
/** Maximum number of alarms in one message of a receiver. The rest go into the next message. */
const batchAlarmsMax = 1024;
/** An alarm value whose JSON is longer than this is stored as `null`. */
const valueLengthMax = 1000;
/** Timeout of calls that modify a queue. It is long enough to survive a failover of the queue. */
const updateTimeoutMs = 30_000;
/** Timeout of read-only queries. It is short, so that listing alarms does not wait for a failover. */
const queryTimeoutMs = 1000;
/** How long a message that is being sent can delay a stop or a handover of the queue. */
const handoverWaitMs = 5000;
/** Delay before checking for due messages. A check scans every group, so nearby changes share one check. */
const scanDelayMs = 50;
/** Poll interval while the queue cannot send, because it is suspended or its slot is not serving. */
const standbyMs = 1000;
/** Number of consecutive failures at which a warning is raised. */
const failingMin = 2;
/** Placement routes each call by a record key, so all calls use this one. A record under it is not a message. */
const callKey = 'queue';
const droppedLogLine = 'a notification that could not be sent is left out, because its alarm has changed';

/** Returns the name of a queue's placement role. */
export function queueToRole(kind: StoredQueueDeps['kind'], name: string): RoleName {
  return `messages/${kind}/${name}`;
}

/** Returns an alarm as a queue stores it, without an oversized value. */
export function toQueuedAlarm(alarm: Alarm): Alarm {
  return toJson(alarm.value).length > valueLengthMax ? { ...alarm, value: null } : alarm;
}

/** Fetches the delivery status of the messages about each alarm from the owner of a queue. Works on any node. */
export async function queryDeliveries(
  { placement, codec }: { readonly placement: Pick<Placement, 'call'>; readonly codec: Codec },
  role: string,
  alarms: readonly AlarmRef[],
  line?: string,
): Promise<readonly (readonly AlarmDelivery[])[]> {
  const request: Request = [
    'deliveries',
    alarms.map(({ rule, key, id, edge, device }) => withoutUndefined({ rule, key, id, edge, device, line })),
  ];
  const response = await placement.call({
    role,
    key: callKey,
    body: writeList(codec, request),
    timeoutMs: queryTimeoutMs,
  });
  return readList<[AlarmDelivery[][]]>(codec, response)[0];
}

/**
 * The durable, replicated queue of outgoing notifications of a rule or of a receiver (a resource that sends alarms to a
 * mailbox, a webhook or a chat). It drives a `MessageQueue`, which decides what to send.
 *
 * The messages are stored by the placement service. That service divides a named set of records, a *role*, into
 * *slots*, and assigns each slot to an owner node. A queue is a role with the single slot 0, so one node owns all of
 * it. Every node with that receiver or rule has an instance, and routes its calls to the owner. Only the owner sends.
 *
 * A message is identified by its `place`, which is its subject, such as the rule and key of an alarm, and by its
 * `line`, which is its source: a `notify` step, or `''` for an alarm change. A message with an `outcome` is *finished*:
 * it is no longer sent, and is kept only for deduplication and for the delivery status.
 *
 * States:
 * - Not the owner: the instance only forwards calls.
 * - Owner: `#machine` is rebuilt from the records on first use, and a timer sends the due batches. Sending pauses while
 *   the slot is not serving or the queue is suspended.
 *
 * Invariants:
 * - A call that modifies the queue resolves only after its changes are written.
 * - Modifications are applied in order of arrival.
 * - The outcome of a send is written afterwards, so delivery is at least once.
 * - A send in flight delays a handover, for `handoverWaitMs` at most. One that completes later is ignored, and repeated.
 */
export class StoredQueue {
  readonly #deps: StoredQueueDeps;
  readonly #tenantUsage: { bytes: number } | undefined;
  readonly #role: RuleRole;
  readonly #timer: Timer;
  readonly #cancel = new CancelSource();
  /**
   * Serializes modifications. Matching an alarm against the routes is asynchronous, and its next change must not
   * overtake it.
   */
  readonly #serialize = createSerializer();
  /** Size of each record, by key. The sum is `#bytes`. */
  readonly #sizes = new Map<string, number>();
  readonly #removeCheck: Unlisten | undefined;
  readonly #sendsInFlight = new Set<Promise<void>>();
  #isOwner = false;
  #isStopping = false;
  /** The state of the queue on the owner. It is built from the records on first use. */
  #machine: MessageQueue | undefined;
  /** Record changes that have not been written yet. */
  #changes: SlotChange[] = [];
  #bytes = 0;
  /**
   * No batch is sent before this time. All groups of a receiver use one server, so its `Retry-After` applies to all of
   * them.
   */
  #pausedUntilMs = -Infinity;

  constructor(deps: StoredQueueDeps) {
    const { placement, clock, kind, name } = deps;
    this.#deps = deps;
    const tenant = findTenant(name);
    this.#tenantUsage = tenant === undefined ? undefined : tenantWaitingOf(clock, tenant).messages;
    this.#timer = new Timer(clock, () => this.#sendDue());
    const role = this.#createRole();
    this.#role =
      placement === undefined
        ? createLocalRole(role)
        : { placed: placement.join(role), call: (request) => placement.call({ role: role.name, ...request }) };
    // The mistakes of a tenant must not fail the operator's `status --check`, so its queues have no health check.
    this.#removeCheck =
      tenant === undefined ? deps.concerns?.addCheck(() => this.#findWarnings(kind), 'receiver') : undefined;
  }

  /** The state of the queue, if this node currently serves it. */
  get own(): Pick<MessageQueue, 'list' | 'find'> | undefined {
    return this.#isOwner && this.#role.placed.isServing(0) ? this.#getMachine() : undefined;
  }

  /**
   * Adds a message, and resolves when it is stored. A duplicate, or a message older than the stored one, is ignored.
   * Rejects with `overloaded` if the queue is too full for it; see `#add`.
   */
  async add(arrival: Arrival): Promise<void> {
    await this.#callOwner(['add', arrival], updateTimeoutMs);
  }

  /**
   * Reports alarm changes to the queue. They must come from `toQueuedAlarm`. `isPresent` says that they are from the
   * list of active alarms. Rejects like `add`.
   */
  async announce(alarms: readonly Alarm[], isPresent = false): Promise<void> {
    await this.#callOwner(['changed', alarms, isPresent], updateTimeoutMs);
  }

  /** Notifies the owner of a receiver's queue that the alarms of an edge have changed. */
  async reportEdgeChange(edge: string): Promise<void> {
    await this.#callOwner(['summary', 'edge changed', edge], updateTimeoutMs);
  }

  async summarize(): Promise<QueueSummary> {
    return readList<[QueueSummary]>(this.#deps.codec, await this.#callOwner(['summary'], queryTimeoutMs))[0];
  }

  /** Number of consecutive failed attempts. It is 0 on any node but the owner. */
  get failures(): number {
    return this.#machine?.summarize().failures ?? 0;
  }

  /** Describes the problem if sending keeps failing. It returns `undefined` on any node but the owner. */
  findSendError(): string | undefined {
    const { waiting = 0, failures = 0, error = '' } = this.#machine?.summarize() ?? {};
    return failures < failingMin
      ? undefined
      : `${failures} attempts have failed, and ${waiting} messages wait: ${error}`;
  }

  /** Ends all backoff and `Retry-After` pauses, because their cause may have been corrected. */
  retryNow(): void {
    this.#pausedUntilMs = -Infinity;
    this.#machine?.retryNow(this.#deps.clock.now());
    this.#scheduleScan();
  }

  /** Stops the queue. Its messages are deleted if `isDeleted` is true, and otherwise handed over to another node. */
  stop(isDeleted: boolean): Promise<void> {
    this.#timer.stop();
    this.#isStopping = true;
    if (isDeleted) this.#cancel.cancel();
    this.#removeCheck?.();
    const { placed } = this.#role;
    const { logger, kind, name } = this.#deps;
    const count = isDeleted ? (this.#machine?.summarize().waiting ?? 0) : 0;
    if (count > 0) logger.warn('messages that wait are deleted with their queue', { [kind]: name, count });
    return (isDeleted ? placed.erase() : this.#whenSent().then(() => placed.leave())).finally(() => {
      this.#cancel.cancel();
      this.#release();
    });
  }

  #createRole(): PlacementRole {
    const { kind, name, codec, routing } = this.#deps;
    return {
      name: queueToRole(kind, name),
      slots: 1,
      delaysStartup: false,
      // Writes are confirmed even without a replica, because the last remaining node must still notify people.
      confirmAlone: true,
      isLossless: true,
      merge: (_key, sides) => mergeSides(codec, sides),
      handle: ({ body }) => this.#handle(readList<Request>(codec, body)),
      loaded: () => {
        this.#isOwner = true;
        this.#scheduleScan();
        routing?.loaded();
      },
      released: () => this.#release(),
    };
  }

  #callOwner(request: Request, timeoutMs: number): Promise<Uint8Array> {
    const body = writeList(this.#deps.codec, request);
    return this.#role.call({ key: callKey, body, timeoutMs, repeat: true, ordered: true });
  }

  async #handle(request: Request): Promise<CallResult> {
    const { codec } = this.#deps;
    if (request[1] === 'after sends') await this.#whenSent();
    if (request[1] === 'edge changed') this.#deps.routing?.edgeChanged(request[2]);
    if (request[0] === 'summary') return { answer: writeList(codec, [this.#getMachine().summarize()]) };
    if (request[0] === 'deliveries') {
      return { answer: writeList(codec, [request[1].map((alarm) => this.#findDeliveries(alarm))]) };
    }
    const routeChecks =
      request[0] === 'changed'
        ? Promise.all(request[1].map((alarm) => this.#route(alarm, request[2] === true)))
        : undefined;
    const { isTaken: isAccepted, written } = await this.#serialize(async () => {
      const routes = (await routeChecks) ?? [];
      const accepted =
        request[0] === 'add'
          ? [this.#add(request[1])]
          : request[1].map((one, at) => this.#applyAlarmChange(one, routes[at]));
      return { isTaken: accepted.every(Boolean), written: this.#write() };
    });
    await written;
    if (isAccepted) return { answer: writeList(codec, []) };
    throw new ClusterError('overloaded', `too many messages of the ${this.#deps.kind} wait`, { ran: true });
  }

  /** For an alarm that is listed with an edge, the queue can have the edge's changes or those of its twin at the hub. */
  #findDeliveries(alarm: AlarmRef): readonly AlarmDelivery[] {
    const places = [...new Set([placeOf(alarm), placeOfChange(alarm)])];
    return places.flatMap((place) => this.#getMachine().findDeliveries(alarm, place));
  }

  async #route(alarm: Alarm, isPresent: boolean): Promise<Route> {
    const tracked = this.#findTracked(alarm);
    if (tracked === undefined && isCoveredBy(alarm, findFollowedTwin(this.#getMachine(), alarm))) return 'omit';
    return (await this.#deps.routing?.route(alarm, isPresent, tracked)) ?? 'omit';
  }

  /**
   * Returns the last change of this key's alarm if the queue has it as active. A receiver then gets all its changes,
   * even if they no longer match the routes.
   */
  #findTracked(alarm: Alarm): Alarm | undefined {
    const last = this.#getMachine().find(placeOfChange(alarm), '')?.alarm;
    return last?.active === true ? last : undefined;
  }

  #applyAlarmChange(alarm: Alarm, route: Route | undefined): boolean {
    const { routing } = this.#deps;
    // The alarm of an edge contradicts no message of this cluster's rule.
    if (alarm.edge === undefined) this.#dropContradicted(alarm);
    if (routing === undefined || route === 'postpone') return true;
    const twin = findFollowedTwin(this.#getMachine(), alarm);
    // The end of an edge's alarm has waited for that of its twin.
    if (!alarm.active && twin?.alarm?.edge !== undefined) routing.edgeChanged(twin.alarm.edge);
    // The twin may have been queued while this change was routed.
    if ((route === 'omit' || isCoveredBy(alarm, twin)) && this.#findTracked(alarm) === undefined) return true;
    const place = placeOfChange(alarm);
    const message = { place, line: '', group: '', share: 1 / batchAlarmsMax, atMs: alarm.atMs, alarm };
    const isAdded = this.#add({ message, waitMs: routing.waitMs() });
    this.#replaceTwin(alarm, twin);
    return isAdded;
  }

  /** The hub's alarm takes over from its twin, so that their acknowledgement and their end are sent once. */
  #replaceTwin(alarm: Alarm, twin: QueuedMessage | undefined): void {
    const tracked = this.#findTracked(alarm);
    if (tracked === undefined || twin?.alarm?.edge === undefined) return;
    if (rankOf(tracked) <= rankOf(twin.alarm)) this.#getMachine().delete(twin);
  }

  /**
   * Removes the waiting `notify` messages that this alarm change makes untrue, such as one about a raise after the
   * alarm has cleared.
   */
  #dropContradicted(alarm: Alarm): void {
    const { routing, clock, logger, kind, name } = this.#deps;
    if (this.#getMachine().dropContradicted(alarm, routing !== undefined, clock.now()) === 0) return;
    logger.warn(droppedLogLine, { [kind]: name, alarm: placeOf(alarm) });
  }

  /**
   * Adds a message. A message that only replaces a record of similar size always fits. For any other:
   * - A message that has yet to be sent is refused if the queue is full. Only then is the result false.
   * - A finished message matters less, and is silently dropped once the queue is half full.
   */
  #add(arrival: Arrival): boolean {
    const { message } = arrival;
    const machine = this.#getMachine();
    // A step message can arrive before the alarm change that it is about, so it also removes the messages that this
    // change contradicts.
    if (this.#deps.routing !== undefined && message.line !== '' && message.alarm !== undefined) {
      this.#dropContradicted(message.alarm);
    }
    const bytes = this.#tenantUsage?.bytes ?? this.#bytes;
    const isFinished = message.outcome !== undefined;
    // An alarm change is about as large as the one that it replaces, but the message of a step may be much larger.
    const mayGrow = !this.#sizes.has(keyOf(message)) || (!isFinished && message.content !== undefined);
    if (mayGrow && bytes >= (isFinished ? queueBytesMax / 2 : queueBytesMax)) return isFinished;
    machine.add(arrival, this.#deps.clock.now());
    this.#scheduleScan();
    return true;
  }

  #getMachine(): MessageQueue {
    if (!this.#isOwner) throw new ClusterError('unavailable', 'the queue has moved', { ran: false });
    if (this.#machine !== undefined) return this.#machine;
    const { codec, clock, logger, kind, name } = this.#deps;
    const machine = new MessageQueue((key, message) => {
      const value = message && writeList(codec, [message]);
      this.#trackRecordSize(key, value);
      this.#changes.push({ key, value });
    });
    const messages: QueuedMessage[] = [];
    for (const [key, record] of this.#role.placed.records(0)) {
      if (key === callKey) continue;
      try {
        messages.push(readList<[QueuedMessage]>(codec, record)[0]);
        this.#trackRecordSize(key, record);
      } catch (error) {
        logger.error('a stored message cannot be read, and is not sent', { [kind]: name, error });
      }
    }
    for (const message of messages.toSorted((left, right) => left.atMs - right.atMs)) {
      machine.restore(message, clock.now());
    }
    return (this.#machine = machine);
  }

  #trackRecordSize(key: string, record: Uint8Array | undefined): void {
    const bytes = (record?.length ?? 0) - (this.#sizes.get(key) ?? 0);
    if (record === undefined) this.#sizes.delete(key);
    else this.#sizes.set(key, record.length);
    this.#bytes += bytes;
    if (this.#tenantUsage !== undefined) this.#tenantUsage.bytes += bytes;
  }

  #release(): void {
    for (const key of this.#sizes.keys()) this.#trackRecordSize(key, undefined);
    [this.#isOwner, this.#machine, this.#changes] = [false, undefined, []];
  }

  #write(): Promise<unknown> {
    return this.#role.placed.writeSlot(0, this.#changes.splice(0));
  }

  /** Writes the outcomes of sends in the background. If the write fails, the next owner sends those messages again. */
  #writeOutcomes(): void {
    if (this.#changes.length === 0) return;
    const { logger, kind, name } = this.#deps;
    this.#write().catch((error: unknown) => logger.debug('what was sent is not stored', { [kind]: name, error }));
  }

  #scheduleScan(afterMs = scanDelayMs): void {
    if (this.#isOwner && !this.#isStopping) this.#timer.set(this.#deps.clock.now() + afterMs);
  }

  #sendDue(): void {
    const { clock } = this.#deps;
    if (this.own === undefined || this.#deps.isSuspended()) {
      this.#scheduleScan(standbyMs);
      return;
    }
    if (clock.now() < this.#pausedUntilMs) {
      this.#timer.set(this.#pausedUntilMs);
      return;
    }
    const machine = this.#getMachine();
    const { batches, nextMs } = machine.takeDue(clock.now(), this.#deps.findStepSharesMax?.());
    this.#timer.set(nextMs);
    this.#writeOutcomes();
    for (const batch of batches) {
      const sending = this.#send(machine, batch).finally(() => this.#sendsInFlight.delete(sending));
      this.#sendsInFlight.add(sending);
    }
    if (batches.length > 0) this.#delayHandover();
  }

  /**
   * Placement hands a slot over only when its running calls have ended. So this makes a call that lasts as long as the
   * sends in flight. Otherwise the next owner would not learn of them, and people would get a message twice.
   */
  #delayHandover(): void {
    const { codec, logger, kind, name } = this.#deps;
    const body = writeList(codec, ['summary', 'after sends'] satisfies Request);
    this.#role
      .call({ key: callKey, body, timeoutMs: updateTimeoutMs })
      .catch((error: unknown) => logger.debug('a queue has moved while it was sending', { [kind]: name, error }));
  }

  async #whenSent(): Promise<void> {
    if (this.#sendsInFlight.size > 0) {
      await endsInTime(this.#deps.clock, handoverWaitMs, Promise.all(this.#sendsInFlight));
    }
  }

  async #send(machine: MessageQueue, batch: Batch): Promise<void> {
    const { clock, logger, kind, name } = this.#deps;
    const result = await this.#deps.send(batch, this.#cancel);
    if (this.#machine !== machine || this.#cancel.cancelled) return;
    if (kind === 'receiver' && result.kind === 'failed') {
      this.#pausedUntilMs = Math.max(this.#pausedUntilMs, clock.now() + (result.retryAfterMs ?? 0));
    }
    const wasFailing = this.findSendError() !== undefined;
    // Expiry uses a conservative time, so that a clock that is ahead does not drop messages early.
    const wallMs = Math.floor(result.kind === 'sent' ? clock.wallMs() : cautiousMs(clock));
    const { expired, outdated } = machine.finish(batch, this.#limitDeferred(batch, result), clock.now(), wallMs);
    if (expired.length > 0) this.#deps.onMessagesDropped(expired, 'error' in result ? result.error : undefined);
    if (outdated > 0) logger.warn(droppedLogLine, { [kind]: name, count: outdated });
    const sendError = this.findSendError();
    if (!wasFailing && sendError !== undefined) {
      logger.warn('messages do not reach people', { [kind]: name, trouble: sendError });
    }
    if (wasFailing && sendError === undefined && result.kind === 'sent') {
      logger.info('messages reach people again', { [kind]: name });
    }
    this.#writeOutcomes();
    this.#scheduleScan();
  }

  /**
   * Drops the retries for deferred addresses, which a mail server has temporarily rejected, once the queue is half
   * full. That leaves capacity for new alarms.
   */
  #limitDeferred({ messages }: Batch, result: SendResult): SendResult {
    if (result.kind !== 'sent' || result.deferred === undefined) return result;
    if ((this.#tenantUsage?.bytes ?? this.#bytes) < queueBytesMax / 2) return result;
    const { deferred, error } = result;
    this.#deps.onMessagesDropped(
      messages.map((message) => narrowTo(message, deferred)),
      error,
    );
    return { ...result, deferred: undefined };
  }

  /**
   * The health check of the queue. The warning omits the error, because its viewer may not have permission to read
   * rules.
   */
  #findWarnings(kind: StoredQueueDeps['kind']): readonly Concern[] {
    if (this.findSendError() === undefined) return [];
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

/**
 * Merges the versions of a message after a network partition: the newest wins. If another side has an older alarm
 * change, it may have sent that one last, and left people with a stale state. The outcome of the newest change is then
 * removed, so that it is sent again.
 */
function mergeSides(codec: Codec, sides: readonly RecordSide[]): Uint8Array | undefined {
  const messages = sides.map(({ value }) => readList<[QueuedMessage]>(codec, value)[0]);
  const [newest, ...others] = messages.toSorted((left, right) => right.atMs - left.atMs);
  if (newest === undefined) return undefined;
  const mustResend = newest.line === '' && others.some(({ atMs }) => atMs < newest.atMs);
  return writeList(codec, [mustResend ? { ...newest, outcome: undefined } : newest]);
}
