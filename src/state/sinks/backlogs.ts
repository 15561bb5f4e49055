import type { Clock } from '../../base/clock.js';
import { ClusterError, errorText, withoutCode } from '../../base/errors.js';
import type { Logger } from '../../base/logger.js';
import { sleep } from '../../base/time/waiting.js';
import type { Concerns } from '../../host/concerns.js';
import type { Registry } from '../registry/api.js';
import type { BacklogBatch, BacklogEvent, BacklogStreams } from './api.js';
import { backlogToSinkId, sinkIdToBacklog } from './api/backlog-names.js';
import { backlogPath, type BacklogState, sinksRoot } from './sink-entry.js';
import type { SinkList } from './sink-list.js';
import type { Delivery, Silence } from './sink-queue.js';
import type { LeftEvents } from './sinks-contract.js';

/** What the backlogs need. */
export interface BacklogsDeps {
  readonly registry: () => Pick<Registry, 'commit'>;
  readonly list: SinkList;
  readonly streams: BacklogStreams;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly concerns: Concerns;
  /** See `OwnSinksDeps.announce`. */
  readonly announce: () => Promise<void>;
  /** False while a member has an earlier release, whose reports would overtake a backlog. */
  readonly isKnownToAll: () => boolean;
  /** Gives events to the nodes of a sink. It never rejects. */
  readonly deliver: (id: string, events: readonly BacklogEvent[]) => Promise<LeftEvents>;
  readonly explain: (id: string) => Silence | undefined;
}

/** What the leader of a backlog remembers. */
interface Drain {
  /** The events of the last reading that the sink lacks. Only these are retried: during a long wait the sink forgets the ids of the others, and would process them twice. */
  batch?: BacklogBatch | undefined;
  cause?: string | undefined;
  /** The size of the next reading. It doubles while the sink takes whole batches, or one batch at a time could stay behind the devices for ever. */
  eventsMax: number;
  /** A new backlog is empty, and would seem caught up before the nodes have appended their waiting events. So it does not close before this time. */
  closesFromMs: number;
  isRunning: boolean;
  clearConcern?: () => void;
}

/** The longest time between two decisions about the state. It also limits how long a closing backlog holds reports back. */
const roundMs = 1000;
/** See `Drain.closesFromMs`. */
const openMinMs = 2000;
/** A stuck queue asks for a backlog in each of its ticks. This is the pause between two attempts to open one. */
const openAgainMs = 1000;
/**
 * The first size of a batch, and that for a stuck sink. A rule forwards this many events to a slot of its state in one call, so they keep their order
 * even if it refuses some.
 */
const batchEventsMin = 250;
/** After a failover, the next leader repeats the unacknowledged batch. A slot of a rule's state remembers at least this many ids, so it recognizes all the duplicates. */
const batchEventsMax = 2000;

/**
 * Keeps the events of a stuck rule or bridge in a stream, so that they can be acknowledged. The leader of that stream gives them to the sink.
 *
 * No event may go directly to a sink while an earlier one is in its backlog. So the registry has the state of each backlog, and all nodes hold their
 * events back between the two ways: none → `opening` → `open` or `full` → `closing` → none. Each write names the revision that it has seen.
 */
export class Backlogs {
  readonly #deps: BacklogsDeps;
  readonly #opening = new Set<string>();
  readonly #drains = new Map<string, Drain>();
  #isStopped = false;

  constructor(deps: BacklogsDeps) {
    this.#deps = deps;
  }

  /** Begins the backlog of a sink, if it may have one. */
  open(id: string): void {
    const { list, streams, isKnownToAll, clock, logger } = this.#deps;
    const stream = sinkIdToBacklog(id);
    if (this.#opening.has(id) || (list.backlogs.has(id) && streams.has(stream))) return;
    const entries = Array.from(list.entriesOf(id), ([, entry]) => entry);
    if (entries.length === 0 || !entries.every(({ takesBacklog }) => takesBacklog === true) || !isKnownToAll()) return;
    this.#opening.add(id);
    void streams
      .define(stream)
      .then(() => (list.backlogs.has(id) ? undefined : this.#write(id, 'opening', 0)))
      .catch((error: unknown) => logger.debug('a backlog could not begin', { taker: id, error }))
      .then(() => sleep(clock, openAgainMs))
      .then(() => this.#opening.delete(id));
  }

  /** Like `SinkQueueDeps.send`, for a sink that has a backlog. */
  send(id: string, { event, key, untilMs }: Delivery, isOnBeat: boolean): Promise<unknown> | undefined {
    const { list, streams } = this.#deps;
    const stream = sinkIdToBacklog(id);
    if (!this.#isOpen(id)) return undefined;
    // The outputs of rules have no deadline. They may pass the limit, or a rule that gets its own outputs could never go on.
    if (list.backlogs.get(id) === 'full' && untilMs !== Infinity) {
      const details = { reason: 'backlog' };
      return Promise.reject(new ClusterError('disk-full', `its backlog, the stream ${stream}, is full`, { details }));
    }
    return streams.append(stream, event, isOnBeat, key).then(() => {
      // If the backlog began to close during the append, the last read of its leader may have missed this record. The queue then retries, with the same id.
      if (list.isFresh && this.#isOpen(id)) return undefined;
      throw new ClusterError('unavailable', 'its backlog is ending');
    });
  }

  /** Goes on with all backlogs. With `findsStray` also with records that have no key, as after the loss of the registry. */
  tick(findsStray: boolean): void {
    const { list, streams, logger } = this.#deps;
    if (!list.isFresh) return;
    const stray = findsStray ? streams.listWaiting().flatMap((stream) => backlogToSinkId(stream) ?? []) : [];
    for (const id of stray) this.open(id);
    for (const [id, drain] of this.#drains) {
      if (list.backlogs.has(id) && streams.isLeader(sinkIdToBacklog(id))) continue;
      drain.clearConcern?.();
      this.#drains.delete(id);
    }
    for (const id of list.backlogs.keys()) {
      this.#advance(id).catch((error: unknown) => logger.debug('a backlog is retried', { taker: id, error }));
    }
  }

  /** Gives up what waits for a sink that was deleted. */
  async remove(id: string): Promise<void> {
    const { streams, logger } = this.#deps;
    const stream = sinkIdToBacklog(id);
    if (!streams.has(stream)) return;
    // All nodes of the sink do this, so the stream may be gone.
    await streams.remove(stream).catch((error: unknown) => logger.info('a backlog was not removed', { stream, error }));
  }

  /** Ends the backlog of a deleted sink, but keeps its stream. If the sink returns, `tick` finds the records. */
  async setAside(id: string): Promise<void> {
    const { list, logger } = this.#deps;
    if (!list.backlogs.has(id)) return;
    await this.#write(id, undefined, list.revisionOf(backlogPath(id))).catch((error: unknown) =>
      logger.info('a backlog was not ended', { taker: id, error }),
    );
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
    const stream = sinkIdToBacklog(id);
    // Somebody has removed the stream. A sink gets an empty one, whose leader ends the backlog in the usual way.
    if (!streams.has(stream)) {
      if (list.newest.has(id)) return this.open(id);
      return this.#write(id, undefined, list.revisionOf(backlogPath(id)));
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

  /** Returns true if the next round must follow at once. */
  async #round(id: string, drain: Drain): Promise<boolean> {
    const { list, streams, clock, announce } = this.#deps;
    const [state, revision] = [list.backlogs.get(id), list.revisionOf(backlogPath(id))];
    if (state === undefined || !this.#isCurrent(id, drain)) return false;
    if (!this.#isOpen(id)) await announce();
    if (state === 'opening') drain.closesFromMs = clock.now() + openMinMs;
    const end = state === 'opening' ? 'stuck' : await this.#drainSome(id, drain);
    if (!this.#isCurrent(id, drain)) return false;
    let next: BacklogState | undefined = streams.isFull(sinkIdToBacklog(id)) ? 'full' : 'open';
    if (end === 'caught-up' && state === 'closing') next = undefined;
    else if (end === 'caught-up' && clock.now() >= drain.closesFromMs) next = 'closing';
    this.#warn(id, drain, next === 'full');
    if (next !== state) await this.#write(id, next, revision);
    return next === 'closing' || end === 'behind';
  }

  /** `caught-up`: the sink has all that the stream had at the call. */
  async #drainSome(id: string, drain: Drain): Promise<'caught-up' | 'behind' | 'stuck'> {
    const { streams, clock, deliver } = this.#deps;
    const stream = sinkIdToBacklog(id);
    const untilMs = clock.now() + roundMs;
    while (clock.now() < untilMs && this.#isCurrent(id, drain)) {
      const isNew = drain.batch === undefined;
      const batch = drain.batch ?? (await streams.read(stream, drain.eventsMax));
      const { indexes, cause } = await deliver(id, batch.events);
      const left = new Set(indexes);
      drain.cause = cause;
      drain.batch = left.size === 0 ? undefined : { ...batch, events: batch.events.filter((_, at) => left.has(at)) };
      if (left.size > 0 && left.size === batch.events.length) {
        drain.eventsMax = batchEventsMin;
        return 'stuck';
      }
      if (left.size > 0) continue;
      await batch.acknowledge();
      if (isNew && batch.isLast) return 'caught-up';
      if (isNew) drain.eventsMax = Math.min(2 * drain.eventsMax, batchEventsMax);
    }
    return 'behind';
  }

  #isCurrent(id: string, drain: Drain): boolean {
    return !this.#isStopped && this.#drains.get(id) === drain;
  }

  #warn(id: string, drain: Drain, isFull: boolean): void {
    const { concerns, explain } = this.#deps;
    const [stream, silence] = [sinkIdToBacklog(id), explain(id)];
    const cause = silence === undefined ? 'no node runs it' : silence.isAway ? silence.cause : drain.cause;
    const effect = isFull ? 'It is full, so new reports are not acknowledged.' : 'New reports are acknowledged.';
    const pause = id.startsWith('rule ') ? ' Do not pause it, because that drops them.' : '';
    const nodes = silence?.nodes?.join(', ') ?? '';
    const start = `Start a node that runs ${id}${nodes === '' ? '' : ` (${nodes})`}.`;
    const repair = cause === undefined ? 'Wait for it.' : `Repair what ${id} waits for.`;
    drain.clearConcern = concerns.raise({
      kind: 'stopped',
      subject: `the backlog of ${id}`,
      message: `${effect} Those that it has wait in the stream ${stream}: ${cause ?? 'it is catching up'}`,
      remedy: `${silence?.isAway === false ? repair : start} It then gets them in their order.${pause} To give them up: scalebus stream remove ${stream}`,
    });
  }

  /** Does nothing if the key has another revision. */
  async #write(id: string, value: BacklogState | undefined, revision: number): Promise<void> {
    const { registry, list } = this.#deps;
    const { salt } = list;
    if (salt === undefined) return;
    const path = backlogPath(id);
    const conditions = [{ path, revision }];
    if (revision === 0) {
      // This commit also writes the salt, which must not reach a registry that has replaced ours. "The key is missing" holds there too, so it also demands an
      // unchanged entry of the sink. A condition on the root would do the same, but then only one of many backlogs could change at a time.
      const [entry] = list.entriesOf(id);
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
    await list.check();
  }
}

/** All these events are left because of one error. */
export function leaveAll(events: readonly unknown[], error: unknown): LeftEvents {
  return { indexes: [...events.keys()], cause: withoutCode(errorText(error)) };
}
