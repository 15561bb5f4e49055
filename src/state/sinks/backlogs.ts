import type { Clock } from '../../base/clock.ts';
import { ClusterError, errorText, readField, withoutCode } from '../../base/errors.ts';
import type { Logger } from '../../base/logger.ts';
import { sleep } from '../../base/time/waiting.ts';
import type { NodeHealth } from '../../host/node-health.ts';
import type { Registry } from '../registry/api.ts';
import type { BacklogBatch, BacklogEvent, BacklogStreams, SinkEvent } from './api.ts';
import {
  backlogIdToSink,
  backlogIdToStream,
  overflowMark,
  ruleIdToOverflow,
  streamToBacklogId,
} from './api/backlog-names.ts';
import { backlogPath, type BacklogState, sinksRoot } from './sink-entry.ts';
import type { SinkList } from './sink-list.ts';
import type { Delivery, StuckDiagnosis } from './sink-queue.ts';
import { describeBacklog } from './sink-warnings.ts';
import type { UnacceptedEvents } from './sinks-contract.ts';

export interface BacklogsDeps {
  readonly registry: () => Pick<Registry, 'commit'>;
  /** This node's cached list of sinks and of their backlog states. It may be stale unless `isFresh`. */
  readonly list: SinkList;
  readonly streams: BacklogStreams;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Raises the health warnings of this node. */
  readonly health: NodeHealth;
  /**
   * Resolves when no other node can still acknowledge reports by an older list of sinks, which includes the backlog
   * states.
   */
  readonly waitForAllNodes: () => Promise<void>;
  /** Delivers events to the nodes of a sink, and resolves with those that were not accepted. Never rejects. */
  readonly deliver: (id: string, events: readonly BacklogEvent[]) => Promise<UnacceptedEvents>;
  /** Describes why a sink accepts no events, or returns `undefined` if no node runs it. */
  readonly diagnose: (id: string) => StuckDiagnosis | undefined;
}

/** The state that the leader of a backlog stream holds while it drains the backlog. */
interface Drain {
  /**
   * The events of the last read that the sink has not accepted yet. Only these are retried: during a long wait the sink
   * forgets the ids of the others, and would process them twice.
   */
  batch?: BacklogBatch | undefined;
  /** Why the last delivery left events unaccepted. It is shown in the warning. */
  cause?: string | undefined;
  /**
   * Size of the next read. It doubles while the sink accepts whole batches, because small sequential batches might
   * never catch up with the devices.
   */
  eventsMax: number;
  /**
   * The earliest time at which the backlog may close. A new backlog is empty, and would seem caught up before the nodes
   * have appended their queued events.
   */
  closesFromMs: number;
  /** True if the sink has accepted nothing of the last delivery. */
  isStalled?: boolean;
  /** True while the loop of rounds runs, so that a tick does not start a second one. */
  isRunning: boolean;
  clearWarning?: () => void;
}

/**
 * Maximum time between two decisions about a backlog's state. It also limits how long a closing backlog holds reports
 * back.
 */
const roundMs = 1000;
/** Minimum time that a new backlog stays open, so that the nodes can append their queued events. */
const openMinMs = 2000;
/** Delay between two attempts to open a backlog. The queue of a stuck sink calls `open` much more often. */
const openRetryMs = 1000;
/**
 * The initial batch size, also used while the sink is stuck. A rule passes events on to the nodes that hold its state,
 * at most this many in one call. A batch of this size is therefore not split over consecutive calls, of which a later
 * one could succeed after an earlier one has failed. That keeps its events in order.
 */
const batchEventsMin = 250;
/**
 * The maximum batch size. After a failover, the stream's new leader resends the unacknowledged batch. A rule remembers
 * at least this many event ids, so it detects all duplicates.
 */
const batchEventsMax = 2000;

/**
 * Keeps devices working while a rule or bridge is stuck or paused. A report is acknowledged only when each *sink* (a stream, rule
 * or bridge that selects its topic) has it, so one stuck sink would block all those devices. Its events are therefore
 * stored in a stream, its _backlog_, and acknowledged from there. The leader of that stream delivers them to the sink.
 * A backlog has the id of its sink, a string such as `rule hot`.
 *
 * The *overflow* of a full rule has the same states. But no node diverts events to it: the rule itself appends those of
 * the keys that do not fit (`overflow`), and keeps their order.
 *
 * Invariant: no event goes directly to a sink while an earlier one is in its backlog. The state of each backlog is
 * therefore a registry key, and all nodes hold their events back while it switches between the two paths.
 *
 * - No key: events go directly to the sink. Any node whose queue is stuck can write `opening`. The stream's leader
 *   makes the later transitions.
 * - `opening`: nodes hold events back. Once all nodes know that, the state becomes `open`.
 * - `open`: nodes append events to the stream. When the sink has caught up, the state becomes `closing`.
 * - `full`: like `open`, but only the outputs of rules are appended.
 * - `closing`: nodes hold events back. Once all nodes know that, the leader delivers the rest and deletes the key. If
 *   that takes more than one round, it reopens the backlog.
 *
 * Every write is conditional on the revision that the writer has seen.
 */
export class Backlogs {
  readonly #deps: BacklogsDeps;
  /** Ids of the sinks for which this node has recently tried to open a backlog. */
  readonly #opening = new Set<string>();
  /** The backlogs whose stream this node leads, by sink id. */
  readonly #drains = new Map<string, Drain>();
  #isStopped = false;

  constructor(deps: BacklogsDeps) {
    this.#deps = deps;
  }

  /** Opens a backlog for a stuck sink, if the sink supports one. */
  openIfSupported(id: string): void {
    if (Array.from(this.#deps.list.entriesOf(id)).every(([, entry]) => entry.takesBacklog === true)) this.open(id);
  }

  open(id: string): void {
    const { list, streams, clock, logger } = this.#deps;
    const stream = backlogIdToStream(id);
    if (this.#opening.has(id) || (list.backlogs.has(id) && streams.has(stream))) return;
    if (!list.newest.has(backlogIdToSink(id))) return;
    // The stream must exist before the key tells other nodes to use it. Logs call a sink a `taker`.
    this.#opening.add(id);
    void streams
      .define(stream)
      .then(() => (list.backlogs.has(id) ? undefined : this.#write(id, 'opening', 0)))
      .catch((error: unknown) => logger.debug('a backlog could not begin', { taker: id, error }))
      .then(() => sleep(clock, openRetryMs))
      .then(() => this.#opening.delete(id));
  }

  /**
   * Appends an event to the backlog of a sink. Returns `undefined` if the backlog is not open, in which case the event
   * must wait.
   */
  send(
    id: string,
    delivery: Pick<Delivery, 'event' | 'key' | 'untilMs'>,
    hasWaitedForBatch: boolean,
  ): Promise<unknown> | undefined {
    const { event, key, untilMs } = delivery;
    const { list, streams } = this.#deps;
    const stream = backlogIdToStream(id);
    if (!this.#isOpen(id)) return undefined;
    // A full backlog rejects device reports, but still takes the outputs of rules, which are recognized by having no
    // deadline. Otherwise a rule that consumes its own outputs would deadlock: to drain its backlog, it must append to
    // it.
    if (list.backlogs.get(id) === 'full' && untilMs !== Infinity) {
      const details = { reason: 'backlog' };
      return Promise.reject(new ClusterError('disk-full', `its backlog, the stream ${stream}, is full`, { details }));
    }
    return streams.append(stream, event, hasWaitedForBatch, key).then(() => {
      // If the backlog started to close during the append, the leader's last read may have missed this record. Fail, so
      // that the queue retries with the same id.
      if (list.isFresh && this.#isOpen(id)) return undefined;
      throw new ClusterError('unavailable', 'its backlog is ending');
    });
  }

  /** Appends an event to the overflow of a rule, and opens that if necessary. After a failure, its sender retries. */
  async overflow(ruleId: string, event: SinkEvent): Promise<unknown> {
    const id = ruleIdToOverflow(ruleId);
    this.open(id);
    const appended = this.send(id, { event, key: undefined, untilMs: 0 }, false);
    if (appended === undefined) throw new ClusterError('unavailable', 'it is full, and its overflow is not open');
    return appended;
  }

  /**
   * Advances all backlogs. With `includeOrphans`, also reopens backlog streams that have records but no registry key,
   * as after the loss of the registry.
   */
  tick(includeOrphans: boolean): void {
    const { list, streams, logger } = this.#deps;
    if (!list.isFresh) return;
    const orphans = includeOrphans ? streams.listWaiting().flatMap((stream) => streamToBacklogId(stream) ?? []) : [];
    for (const id of orphans) this.open(id);
    for (const [id, drain] of this.#drains) {
      if (list.backlogs.has(id) && streams.isLeader(backlogIdToStream(id))) continue;
      drain.clearWarning?.();
      this.#drains.delete(id);
    }
    for (const id of list.backlogs.keys()) {
      this.#advance(id).catch((error: unknown) => logger.debug('a backlog is retried', { taker: id, error }));
    }
  }

  /** Like `#removeStreams`. Resolves with the number of events that waited, or `undefined` if that is unknown. */
  async discard(ruleId: string): Promise<number | undefined> {
    const { streams } = this.#deps;
    // A failure to count must not keep an operator from releasing the devices.
    const counting = this.#listStreams(ruleId).map((stream) => streams.count(stream).catch(() => undefined));
    const counts = await Promise.all(counting);
    await this.#removeStreams(ruleId);
    return counts.every((count) => count !== undefined) ? counts.reduce((sum, count) => sum + count, 0) : undefined;
  }

  #listStreams(ruleId: string): readonly string[] {
    return [ruleId, ruleIdToOverflow(ruleId)].map(backlogIdToStream).filter((name) => this.#deps.streams.has(name));
  }

  /** Deletes the events that wait for a rule. If it still exists, its backlogs continue empty and then close. */
  async #removeStreams(ruleId: string): Promise<void> {
    const { streams } = this.#deps;
    for (const stream of this.#listStreams(ruleId)) {
      await streams.remove(stream).catch((error: unknown) => {
        if (readField(error, 'code') !== 'not-found') throw error;
      });
    }
  }

  /** Discards the backlogs of a deleted rule. */
  async remove(ruleId: string): Promise<void> {
    await this.#removeStreams(ruleId).catch((error: unknown) =>
      this.#deps.logger.info('a backlog was not removed', { taker: ruleId, error }),
    );
  }

  /**
   * Deletes the registry keys of a deleted rule's backlogs, but retains their streams. If the rule is restored, `tick`
   * finds the records.
   */
  async detach(ruleId: string): Promise<void> {
    const { list, logger } = this.#deps;
    for (const id of [ruleId, ruleIdToOverflow(ruleId)].filter((one) => list.backlogs.has(one))) {
      await this.#write(id, undefined, list.revisionOf(backlogPath(id))).catch((error: unknown) =>
        logger.info('a backlog was not ended', { taker: id, error }),
      );
    }
  }

  stop(): void {
    this.#isStopped = true;
  }

  #isOpen(id: string): boolean {
    const state = this.#deps.list.backlogs.get(id);
    return state === 'open' || state === 'full';
  }

  async #advance(id: string): Promise<void> {
    const { list, streams, clock } = this.#deps;
    const stream = backlogIdToStream(id);
    // The stream was removed. If the sink still exists, create an empty stream, whose leader then closes the backlog
    // normally.
    if (!streams.has(stream)) {
      // `newest` has the latest registry entry of each existing sink.
      if (list.newest.has(backlogIdToSink(id))) {
        this.open(id);
        return;
      }
      await this.#write(id, undefined, list.revisionOf(backlogPath(id)));
      return;
    }
    if (!streams.isLeader(stream)) return;
    const drain = this.#drains.get(id) ?? {
      closesFromMs: clock.now() + openMinMs,
      eventsMax: batchEventsMin,
      isRunning: false,
    };
    this.#drains.set(id, drain);
    if (drain.isRunning) return;
    drain.isRunning = true;
    try {
      while (await this.#round(id, drain));
    } finally {
      drain.isRunning = false;
    }
  }

  /**
   * Delivers events for up to `roundMs`, and writes the backlog's next state. Returns true if the next round must
   * follow immediately.
   */
  async #round(id: string, drain: Drain): Promise<boolean> {
    const { list, streams, clock, health, diagnose, waitForAllNodes } = this.#deps;
    const [state, revision] = [list.backlogs.get(id), list.revisionOf(backlogPath(id))];
    if (state === undefined || !this.#isCurrent(id, drain)) return false;
    // In the states `opening` and `closing`, first wait until all nodes hold their events back.
    if (!this.#isOpen(id)) await waitForAllNodes();
    if (state === 'opening') drain.closesFromMs = clock.now() + openMinMs;
    // Nothing is delivered while the backlog opens. That counts as `stuck`, so that the next state is `open` or `full`.
    const progress = state === 'opening' ? 'stuck' : await this.#drainSome(id, drain);
    if (!this.#isCurrent(id, drain)) return false;
    const fill = streams.fillOf(backlogIdToStream(id));
    let next: BacklogState | undefined = fill >= 1 ? 'full' : 'open';
    if (progress === 'caught-up' && state === 'closing') next = undefined;
    else if (progress === 'caught-up' && clock.now() >= drain.closesFromMs) next = 'closing';
    drain.clearWarning = health.raise(describeBacklog(id, fill, drain.cause, diagnose(backlogIdToSink(id))));
    if (next !== state) await this.#write(id, next, revision);
    return next === 'closing' || progress === 'behind';
  }

  /**
   * Delivers batches for up to `roundMs`. `caught-up` means that the sink has every event that was in the stream at the
   * time of the call.
   */
  async #drainSome(id: string, drain: Drain): Promise<'caught-up' | 'behind' | 'stuck'> {
    const { streams, clock } = this.#deps;
    const stream = backlogIdToStream(id);
    const untilMs = clock.now() + roundMs;
    while (clock.now() < untilMs && this.#isCurrent(id, drain)) {
      // The events of a discarded backlog must not reach the sink.
      if (drain.batch?.isCurrent() === false) drain.batch = undefined;
      const isFreshRead = drain.batch === undefined;
      const batch = drain.batch ?? (await streams.read(stream, drain.eventsMax));
      const { indexes: unacceptedIndexes, cause } = await this.#deliver(id, batch, drain.isStalled === true);
      const unaccepted = new Set(unacceptedIndexes);
      drain.cause = cause;
      drain.batch =
        unaccepted.size === 0 ? undefined : { ...batch, events: batch.events.filter((_, at) => unaccepted.has(at)) };
      drain.isStalled = unaccepted.size > 0 && unaccepted.size === batch.events.length;
      if (drain.isStalled) {
        drain.eventsMax = batchEventsMin;
        return 'stuck';
      }
      if (unaccepted.size > 0) continue;
      await batch.acknowledge();
      // `isLast` of a retried batch is out of date, because events may have been appended since it was read.
      if (isFreshRead && batch.isLast) return 'caught-up';
      if (isFreshRead) drain.eventsMax = Math.min(2 * drain.eventsMax, batchEventsMax);
    }
    return 'behind';
  }

  async #deliver(id: string, batch: BacklogBatch, isAfterStall: boolean): Promise<UnacceptedEvents> {
    const sinkId = backlogIdToSink(id);
    const events = sinkId.startsWith('rule ') ? await batch.markOutdated(batch.events, isAfterStall) : batch.events;
    if (!batch.isCurrent()) return failAll(events, 'its backlog has moved');
    if (sinkId === id) return this.#deps.deliver(id, events);
    return this.#deps.deliver(
      sinkId,
      Array.from(events, (event) => ({ ...event, id: overflowMark + event.id })),
    );
  }

  #isCurrent(id: string, drain: Drain): boolean {
    return !this.#isStopped && this.#drains.get(id) === drain;
  }

  /**
   * Writes the state of a backlog, or deletes its key if `value` is `undefined`. Does nothing unless the key is still
   * at `revision`, where 0 means absent. Like every change of the list of sinks, it also rewrites the root key, whose
   * value (the *salt*) identifies the registry.
   */
  async #write(id: string, value: BacklogState | undefined, revision: number): Promise<void> {
    const { registry, list } = this.#deps;
    const { salt } = list;
    if (salt === undefined) return;
    const path = backlogPath(id);
    const conditions = [{ path, revision }];
    if (revision === 0) {
      // If the registry was lost and recreated meanwhile, it has a new salt, which this commit must not overwrite with
      // the old one. The condition that the backlog's key is absent does not prevent that, because it also holds in the
      // new registry. So also require that one of the sink's own keys is unchanged. A condition on the root key would
      // work too, but every backlog writes that key, so concurrent changes would conflict.
      const [entry] = list.entriesOf(backlogIdToSink(id));
      if (entry === undefined) return;
      conditions.push({ path: entry[0], revision: list.revisionOf(entry[0]) });
    }
    await registry().commit({
      conditions,
      writes: [
        value === undefined ? { type: 'delete', path } : { type: 'put', path, value },
        { type: 'put', path: sinksRoot, value: salt },
      ],
    });
    // Refresh the cached list, so that the caller sees this write.
    await list.check();
  }
}

/** Returns the result of a batch delivery in which all events failed with the same error. */
export function failAll(events: readonly unknown[], error: unknown): UnacceptedEvents {
  return { indexes: [...events.keys()], cause: withoutCode(errorText(error)) };
}
