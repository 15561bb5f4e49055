import { isBusyRefusal } from '../../base/busy-refusal.js';
import type { CancelTimer, Clock } from '../../base/clock.js';
import { type Live, LiveList } from '../../base/collections/live-list.js';
import { ClusterError, readField, withoutCode } from '../../base/errors.js';
import { isBadMessage } from '../../base/failures.js';
import { findTenant } from '../../base/tenant-names.js';
import { onGrid } from '../../base/time/grid.js';
import { tenantWaitingMax } from '../../cluster/access/tenant-waiting.js';
import type { Concerns } from '../../host/concerns.js';
import type { KeptEvent, SinkAnswer, StreamDelivery } from './api.js';

/** Called once; without an error the sink has the event, or does not count any more. */
export type OnDelivered = (error?: ClusterError) => void;

/**
 * One event for one sink. It is a class because of pretenuring: once many objects of a literal have lived long, as behind a stuck sink, V8 allocates all
 * later ones in the old generation.
 */
export class Delivery implements Live<Delivery>, StreamDelivery {
  readonly event: KeptEvent;
  readonly key: string | undefined;
  /** On the monotonic clock. */
  readonly untilMs: number;
  readonly done: OnDelivered;
  liveNext: Delivery | undefined = undefined;
  livePrevious: Delivery | undefined = undefined;
  isLive = false;
  /** It was held for a batch, by `Beat` or `Linger`. */
  hasWaited = false;
  /** It waits for a tick to send it, because its own attempt or that of an earlier event has failed. */
  isUnsent = false;
  encoded: StreamDelivery['encoded'] = undefined;

  constructor(event: KeptEvent, key: string | undefined, untilMs: number, done: OnDelivered) {
    this.event = event;
    this.key = key;
    this.untilMs = untilMs;
    this.done = done;
  }
}

/** What is known of a sink that takes nothing. */
export interface Silence {
  /** It is shown if the sink has given no error. */
  readonly cause: string;
  readonly remedy: string;
  /** None of its nodes is a member. */
  readonly isAway: boolean;
  /** The nodes that run it or keep its data. */
  readonly nodes?: readonly string[];
}

/** How a queue shares the node with others. The sinks of the operator have only the limits of their own queues. */
export type SinkScheduling = { readonly kind: 'operator' } | TenantScheduling;

/** A tenant can have hundreds of sinks, so their queues share limits and the turns of that tenant. */
export interface TenantScheduling {
  /** All rules of a tenant refuse together when its quota of steps is used up. So a `tenant-rule` retries fewer events at a time than its other sinks. */
  readonly kind: 'tenant' | 'tenant-rule';
  /** The events with a deadline that wait in the queues to all sinks of the tenant. */
  readonly waiting: { count: number };
  /** Called when the rules of the tenant lack steps. Pauses its clients until the result is called. */
  readonly holdSenders: () => () => void;
  /** Calls `done` when the attempts so far have had the turn of the tenant. Until then the queue retries nothing. */
  readonly afterAttempts: (done: () => void) => void;
  /** See `TenantTurns.toTimedWork`. */
  readonly toTimedWork: (tick: () => void) => () => void;
}

/** What a queue needs. */
export interface SinkQueueDeps {
  readonly id: string;
  readonly explain: () => Silence;
  readonly clock: Clock;
  readonly concerns: Concerns;
  readonly scheduling: SinkScheduling;
  /** Gives the event to the sink, or returns false if no node runs it. Unless `isFirst`, an earlier attempt may still be on its way. */
  readonly send: (delivery: Delivery, isFirst: boolean, answer: SinkAnswer) => boolean;
  /** Called in each tick while an event has waited for `stuckAfterMs`, and the sink is away or has no capacity. */
  readonly onStuck?: () => void;
}

/** The remedy for a sink that refuses at a limit. The usual advice to check its disks and nodes would mislead, because it does answer. */
function findLimitRemedy(id: string, error: ClusterError | undefined): string | undefined {
  const end = 'Reports then resume automatically.';
  if (readField(error?.details, 'isBackpressure') === true) {
    return `Its outputs wait for a stream, bridge or rule that takes no more. Repair that one. ${end}`;
  }
  const reason = readField(error?.details, 'reason');
  if (reason === 'backlog') return `Repair what it waits for, which the warning of its backlog names. ${end}`;
  if (error?.code === 'overloaded' && id.startsWith('rule ') && findTenant(id.slice('rule '.length)) !== undefined) {
    return `The rules of its tenant are at a limit. Look for actions that fail or hang (see scalebus rule ls), or raise ruleMax. ${end}`;
  }
  if (reason !== 'limit') return undefined;
  return id.startsWith('bridge ')
    ? `Its queue is full, and has whenFull: refuse. Repair the server that it sends to (see scalebus bridge ls), or raise the limit of its queue. ${end}`
    : `It is full, and has whenFull: refuse. Repair the consumer or bridge that reads it, or raise its limit. ${end}`;
}

/** The period of the tick, which retries events and checks their deadlines. */
const retryMs = 100;
/** The retries per millisecond for a sink that accepts nothing. Without a limit, a full sink would refuse every waiting report in each tick (commit 543c55e20). */
const stuckPerMs = 5;
/** The smallest window of a tenant's rule. With a window of one, a single event that is always refused blocks the queue (commit 30aea367a). */
const windowMin = 4;
/** A tenant's rule that has accepted nothing for this long is retried only every `stalledRetryMs`, because the retries of 150 stuck rules add up (commit f644ab219). */
const stalledAfterMs = 2000;
const stalledRetryMs = 500;
/** After its last refusal for lack of steps, a rule holds the senders back for so long. A sink that is stuck for another reason must not stop its whole tenant. */
const holdMsMax = 1000;
/**
 * After this wait a sink may get a backlog (decision 125). A burst or the failover from a dead process is over sooner, and the waiting reports can still
 * meet their deadline.
 */
const stuckAfterMs = 5000;
/** A sink that has accepted nothing for this long gets a warning. An ordinary failover is over sooner. */
const concernAfterMs = 10_000;
/** A success ends that warning, but none comes if the devices have moved to other nodes. So for a running sink it also ends after this time without a waiting event. */
const idleConcernMs = 60_000;
/** With this many events in the queue, further reports get `overloaded`. Outputs, which have no deadline, are never refused: their rules limit them. */
const deliveriesMax = 100_000;
/** All sinks of a tenant together are limited to `tenantWaitingMax`. A sink with fewer waiting events than this is not the cause, and still gets more. */
const fewDeliveries = 100;
/** The bounds of the window. A refusal costs several times as much as a success, and thousands in one turn block a node for over 100 ms (commit 986ac0284). */
const tickRepetitions = { min: 1024, max: 4096 };
/**
 * The next window is this many times the retries that the sink has accepted of the last one, as in the slow start of TCP. It dates from commit
 * f96d16b7b, which records no measurement for it.
 */
const windowGrowth = 2;

/**
 * The events that this node owes to one sink, in the order of their publication. Each is first _held_ until its batch leaves, and then _in flight_, together
 * with any number of others. It ends when the sink accepts it, refuses it for good or is removed, or when its deadline passes.
 *
 * After any other failure it is _unsent_. While an event is unsent, new ones become unsent too, so that they do not overtake it. Each tick sends the oldest
 * unsent events again. Their number is the _window_, which grows only while the sink accepts them.
 */
export class SinkQueue {
  readonly #deps: SinkQueueDeps;
  readonly #onTimer: () => void;
  readonly #open = new LiveList<Delivery>();
  #unsentCount = 0;
  /** No open event has an earlier deadline. */
  #untilMs = Infinity;
  /** They wait for the next beat. */
  readonly #held: Delivery[] = [];
  #cancelTimer: CancelTimer | undefined;
  #lastError: ClusterError | undefined;
  /** Made once, because its stack would be most of the work of a refusal. */
  #tenantRefusal: ClusterError | undefined;
  /** Since when events wait, and none has succeeded. */
  #stuckSinceMs: number | undefined;
  /** When a tick last saw an event that waits. */
  #waitedAtMs = 0;
  #resendAtMs = 0;
  #awaitsTurn = false;
  /**
   * A sink that is merely too slow needs a backlog too, but its successes keep resetting `#stuckSinceMs`. So the queue picks its newest event, and times
   * how long that waits.
   */
  #sample: Delivery | undefined;
  #sampleSinceMs: number | undefined;
  /** The last attempt that failed found no node, or no capacity. */
  #isRefusing = false;
  /** The retries that have succeeded since the last window was sent. Unanswered ones do not count, or a node that is behind would get ever larger windows. */
  #acceptedCount = 0;
  #clearConcern: (() => void) | undefined;
  /** Set until no event waits for a repetition, or for `holdMsMax`. */
  #endHold: (() => void) | undefined;
  #busyAtMs = 0;

  constructor(deps: SinkQueueDeps) {
    this.#deps = deps;
    const tick = (): void => this.#tick();
    this.#onTimer = deps.scheduling.kind === 'operator' ? tick : deps.scheduling.toTimedWork(tick);
  }

  /** With `later`, it is sent together with others. */
  add(delivery: Delivery, later?: (send: () => void) => void): void {
    const { clock, scheduling } = this.#deps;
    if (delivery.untilMs !== Infinity) {
      const refusal = this.#findRefusal();
      if (refusal !== undefined) return delivery.done(refusal);
      if (scheduling.kind !== 'operator') scheduling.waiting.count += 1;
    }
    this.#open.add(delivery);
    this.#untilMs = Math.min(this.#untilMs, delivery.untilMs);
    this.#cancelTimer ??= onGrid(clock, retryMs, this.#onTimer);
    this.#held.push(delivery);
    delivery.hasWaited = later !== undefined;
    if (later === undefined) this.#sendHeld();
    else later(this.#sendHeld);
  }

  /** Sends all events again, also those whose attempt has no answer yet. */
  resend(): void {
    for (const delivery of this.#open.all()) this.#setUnsent(delivery, true);
    this.#resendAtMs = 0;
  }

  /** Ends all deliveries. Without an error, the sink was removed. */
  end(error?: ClusterError): void {
    this.#cancelTimer?.();
    this.#endTrouble();
    for (const delivery of this.#open.all()) this.#finish(delivery, error);
  }

  #findRefusal(): ClusterError | undefined {
    const { id, scheduling } = this.#deps;
    const { size } = this.#open;
    if (size >= deliveriesMax) return new ClusterError('overloaded', `${deliveriesMax} events wait for ${id}`);
    if (scheduling.kind === 'operator') return undefined;
    if (size < fewDeliveries || scheduling.waiting.count < tenantWaitingMax) return undefined;
    const text = `${tenantWaitingMax} events wait for the sinks of the tenant, many of them for ${id}`;
    return (this.#tenantRefusal ??= new ClusterError('overloaded', text));
  }

  readonly #sendHeld = (): void => {
    for (const delivery of this.#held.splice(0)) {
      if (!delivery.isLive) continue;
      if (this.#unsentCount > 0 || !this.#send(delivery, true)) this.#setUnsent(delivery, delivery.isLive);
    }
  };

  #setUnsent(delivery: Delivery, isUnsent: boolean): void {
    if (delivery.isUnsent !== isUnsent) this.#unsentCount += isUnsent ? 1 : -1;
    delivery.isUnsent = isUnsent;
  }

  #send(delivery: Delivery, isFirst: boolean): boolean {
    try {
      const resolve = (): void => this.#succeed(delivery, isFirst);
      const reject = (error: unknown): void => void this.#fail(delivery, error);
      if (this.#deps.send(delivery, isFirst, { resolve, reject })) return true;
      [this.#lastError, this.#isRefusing] = [undefined, true];
      return false;
    } catch (error) {
      return this.#fail(delivery, error);
    }
  }

  #succeed(delivery: Delivery, isFirst: boolean): void {
    this.#endTrouble();
    if (!isFirst) this.#acceptedCount += 1;
    if (delivery === this.#sample) this.#endSample();
    this.#finish(delivery, undefined);
  }

  #endSample(): void {
    this.#sample = this.#sampleSinceMs = undefined;
    this.#isRefusing = false;
  }

  #endTrouble(): void {
    this.#stuckSinceMs = undefined;
    this.#resendAtMs = 0;
    this.#lastError = undefined;
    this.#clearConcern?.();
    this.#clearConcern = undefined;
  }

  /** Returns true if the failure is final. */
  #fail(delivery: Delivery, thrown: unknown): boolean {
    const error = ClusterError.from(thrown, 'internal');
    if (isBadMessage(error)) {
      this.#finish(delivery, error);
      return true;
    }
    this.#lastError = error;
    this.#isRefusing = error.code === 'overloaded' && readField(error.details, 'isBackpressure') !== true;
    if (!delivery.isLive) return false;
    this.#setUnsent(delivery, true);
    // The tenant's rules have used up their quota of steps. If its clients went on, ever more events would share that quota, until none reached all its rules in time.
    if (isBusyRefusal(error)) {
      const { clock, scheduling } = this.#deps;
      this.#busyAtMs = clock.now();
      if (scheduling.kind !== 'operator') this.#endHold ??= scheduling.holdSenders();
    }
    return false;
  }

  #finish(delivery: Delivery, error: ClusterError | undefined): void {
    this.#setUnsent(delivery, false);
    if (this.#unsentCount === 0) this.#releaseSenders();
    if (!delivery.isLive) return;
    this.#open.delete(delivery);
    const { scheduling } = this.#deps;
    if (scheduling.kind !== 'operator' && delivery.untilMs !== Infinity) scheduling.waiting.count -= 1;
    delivery.done(error);
  }

  #releaseSenders(): void {
    this.#endHold?.();
    this.#endHold = undefined;
  }

  #toCause({ cause }: Silence): string {
    return this.#lastError === undefined ? cause : withoutCode(this.#lastError.message);
  }

  #raise(silence: Silence): void {
    const { id, concerns } = this.#deps;
    const message = `Reports on its topics are not acknowledged, because it does not take them: ${this.#toCause(silence)}`;
    const limitRemedy = silence.isAway ? undefined : findLimitRemedy(id, this.#lastError);
    // A limit is the matter of the tenant. Other causes name the nodes and disks of the operator.
    const tenant = limitRemedy === undefined ? undefined : findTenant(id.slice(id.indexOf(' ') + 1));
    const concern = { kind: 'stopped', subject: id, message, remedy: limitRemedy ?? silence.remedy } as const;
    this.#clearConcern = concerns.raise(tenant === undefined ? concern : { ...concern, tenant });
  }

  /** An open warning follows the nodes of the sink also while no event waits. */
  #tickIdle(nowMs: number): void {
    this.#endSample();
    if (this.#clearConcern === undefined) {
      this.#cancelTimer?.();
      this.#cancelTimer = undefined;
      return;
    }
    const silence = this.#deps.explain();
    if (silence.isAway || nowMs - this.#waitedAtMs < idleConcernMs) this.#raise(silence);
    else this.#endTrouble();
  }

  #checkSample(nowMs: number): void {
    if (this.#sample?.isLive !== true) this.#sample = this.#open.newest;
    if (nowMs - (this.#sampleSinceMs ??= nowMs) >= stuckAfterMs && this.#isRefusing) this.#deps.onStuck?.();
  }

  #tick(): void {
    const { clock, explain } = this.#deps;
    const nowMs = clock.now();
    if (nowMs - this.#busyAtMs >= holdMsMax) this.#releaseSenders();
    if (this.#open.size === 0) return this.#tickIdle(nowMs);
    this.#waitedAtMs = nowMs;
    if (nowMs - (this.#stuckSinceMs ??= nowMs) >= concernAfterMs) this.#raise(explain());
    this.#checkSample(nowMs);
    if (nowMs >= this.#untilMs) this.#endLate(nowMs);
    if (this.#unsentCount > 0 && nowMs >= this.#resendAtMs && !this.#awaitsTurn) this.#repeat(nowMs);
  }

  #endLate(nowMs: number): void {
    const { id, explain } = this.#deps;
    const late: Delivery[] = [];
    this.#untilMs = Infinity;
    for (let delivery = this.#open.oldest; delivery !== undefined; delivery = delivery.livePrevious) {
      if (nowMs >= delivery.untilMs) late.push(delivery);
      else this.#untilMs = Math.min(this.#untilMs, delivery.untilMs);
    }
    if (late.length === 0) return;
    const text = `${id} has not taken the event in time: ${this.#toCause(explain())}`;
    const error = new ClusterError('deadline-exceeded', text);
    for (const delivery of late) this.#finish(delivery, error);
  }

  /** Sends one window of unsent events. The walk stops when the window is full, because a stuck sink has tens of thousands. */
  #repeat(nowMs: number): void {
    const count = Math.min(this.#findSentMax(), this.#unsentCount);
    const due: Delivery[] = [];
    for (let next = this.#open.oldest; next !== undefined && due.length < count; next = next.livePrevious) {
      if (next.isUnsent) due.push(next);
    }
    let sentCount = 0;
    for (const delivery of due) {
      if (!delivery.isLive) continue;
      this.#setUnsent(delivery, false);
      if (!this.#send(delivery, false)) {
        this.#setUnsent(delivery, delivery.isLive);
        break;
      }
      sentCount += 1;
    }
    if (sentCount > 0) this.#planResend(sentCount, nowMs);
  }

  #findSentMax(): number {
    const sentMin = this.#deps.scheduling.kind === 'tenant-rule' ? windowMin : tickRepetitions.min;
    return Math.min(Math.max(sentMin, windowGrowth * this.#acceptedCount), tickRepetitions.max);
  }

  #planResend(sentCount: number, nowMs: number): void {
    const { scheduling } = this.#deps;
    const isStalled = scheduling.kind === 'tenant-rule' && nowMs - (this.#stuckSinceMs ?? nowMs) >= stalledAfterMs;
    this.#acceptedCount = 0;
    if (scheduling.kind !== 'operator') {
      this.#awaitsTurn = true;
      scheduling.afterAttempts(() => (this.#awaitsTurn = false));
    }
    this.#resendAtMs = nowMs + (isStalled ? stalledRetryMs : sentCount / stuckPerMs);
  }
}
