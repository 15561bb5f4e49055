import { emptyBytes } from '../../../base/bytes.ts';
import type { Clock } from '../../../base/clock.ts';
import { errorText } from '../../../base/errors.ts';
import { hashBytes } from '../../../base/hash.ts';
import { Listeners } from '../../../base/listeners.ts';
import { createSerializer } from '../../../base/time/serializer.ts';
import { waitFor } from '../../../base/time/waiting.ts';
import { Message } from '../../../io/mqtt/machine/message.ts';
import { codes } from '../../../io/mqtt/machine/reason-codes.ts';
import type { BusRoutes } from '../bus-routes.ts';
import type { ClientReports } from '../client-reports.ts';
import type { ClientSession } from '../machine/session.ts';
import type { AnnouncedChange } from '../machine/slot/commands.ts';
import { mergedMs } from '../machine/slot/slot-gaps.ts';
import type { BrokerCluster } from './broker-cluster.ts';
import { RecentChanges, type RetainedChange } from './recent-changes.ts';
import type { RetainedReader } from './retained-reader.ts';

interface RetainedCatchUpDeps {
  readonly clock: Clock;
  readonly reports: ClientReports;
  readonly retained: RetainedReader;
  readonly busRoutes: BusRoutes;
  readonly cluster: Pick<BrokerCluster, 'announcer'>;
}

/**
 * Delivers the retained messages that this node's subscribers missed while it had no link to their publisher's node.
 * The `RetainedAnnouncer` of that node lists the candidates. Each one is routed like a live message that was delayed,
 * so permissions and the options of a subscription apply as usual.
 *
 * Invariants:
 * - A change is delivered only if it is still the retained message, and no live one has arrived during the read. So an
 *   old value never follows a newer one, and a topic that nobody has changed is never repeated.
 * - It reaches only the subscriptions that existed at its time `at`, and have not received it. Later ones have read the
 *   topic themselves, or have declined that with Retain Handling.
 * - A topic is read once for all subscribers, and one batch of reads runs at a time.
 *
 * Until the two sides of a partition are merged, a read can return the value of either. So the check is repeated.
 */
export class RetainedCatchUp {
  readonly #deps: RetainedCatchUpDeps;
  readonly #delivered = new RecentChanges();
  readonly #serialize = createSerializer();
  /** Sessions that did not read in time. They delay no further batch, and lose what their queue cannot hold. */
  readonly #slowSessions = new WeakSet<ClientSession>();
  readonly #onStop = new Listeners<void>();
  #pendingCount = 0;
  #isStopped = false;

  constructor(deps: RetainedCatchUpDeps) {
    this.#deps = deps;
  }

  /** Records a live retained message that the subscribers of this node receive. */
  onLive(message: Message): void {
    const { retained, cluster, clock } = this.#deps;
    retained.onReplaced(message.topic);
    if (cluster.announcer.hasPeers) this.#delivered.add(message, clock.now());
  }

  /** Accepts the changes that another broker has announced. Returns `codes.busy` if it must repeat them later. */
  accept(announced: readonly AnnouncedChange[]): number {
    if (this.#pendingCount >= pendingMax) return codes.busy;
    const now = this.#deps.clock.now();
    void this.#run(announced.map(({ ageMs, ...change }) => ({ ...change, at: now - ageMs })));
    return codes.success;
  }

  stop(): void {
    this.#isStopped = true;
    this.#onStop.tell();
  }

  async #run(changes: readonly RetainedChange[]): Promise<void> {
    this.#pendingCount += changes.length;
    let open = changes;
    for (const pauseMs of roundPausesMs) {
      if (open.length > 0) await this.#pause(pauseMs);
      const next: RetainedChange[] = [];
      for (let start = 0; start < open.length; start += batchTopicsMax) {
        const batch = open.slice(start, start + batchTopicsMax);
        next.push(...(await this.#serialize(() => this.#runBatch(batch))));
      }
      open = next;
    }
    this.#pendingCount -= changes.length;
  }

  /** Returns the changes to check in the next round. */
  async #runBatch(batch: readonly RetainedChange[]): Promise<RetainedChange[]> {
    if (this.#isStopped) return [];
    const busySessions = new Set<ClientSession>();
    const open = await Promise.all(batch.map((change) => this.#check(change, busySessions)));
    await this.#awaitCapacity([...busySessions]);
    return open.filter((change) => change !== undefined);
  }

  async #awaitCapacity(sessions: readonly ClientSession[]): Promise<void> {
    const { clock } = this.#deps;
    const untilMs = clock.now() + drainMsMax;
    let waiting = sessions.filter((session) => !this.#slowSessions.has(session));
    do {
      await this.#pause(batchPauseMs);
      waiting = waiting.filter(({ isReady }) => !isReady);
    } while (waiting.length > 0 && clock.now() < untilMs && !this.#isStopped);
    for (const session of waiting) this.#slowSessions.add(session);
  }

  /** Delivers a change if it was missed and is still current. Returns what the next round must check in its place. */
  async #check(change: RetainedChange, busySessions: Set<ClientSession>): Promise<RetainedChange | undefined> {
    const { clock, retained, busRoutes, reports } = this.#deps;
    const { topic, hash, at } = change;
    const last = this.#delivered.find(topic);
    // The change may have been delivered and forgotten, and QoS 0 and 2 allow no duplicates.
    if (last === undefined && at <= this.#delivered.droppedUntil + transitMsMax) return undefined;
    const period = { after: last?.hash === hash ? last.at : Number.NEGATIVE_INFINITY, until: at };
    if (!busRoutes.hasSubscriptionFrom(period, topic)) return undefined;
    let stored: Message;
    try {
      stored = await this.#read(change);
    } catch (error) {
      const why = `its subscribers may have missed a retained message: ${errorText(error)}`;
      if (!this.#isStopped) reports.add('unconfirmed', '', why, topic);
      return change;
    }
    if (this.#delivered.find(topic) !== last || hashBytes(stored.payload) !== hash) return change;
    this.#delivered.add(stored, clock.now());
    retained.onReplacedLate(topic, at);
    for (const session of busRoutes.publishLate(period, stored)) busySessions.add(session);
    // If both sides of a partition have changed the topic, the merge may yet restore the value that was just replaced.
    return last === undefined || last.hash === hash ? undefined : { ...last, at: clock.now() };
  }

  /** Returns the retained message of the topic, or else the empty message that deletes one. */
  async #read({ topic, qos }: RetainedChange): Promise<Message> {
    for await (const page of this.#deps.retained.read(topic, 'subscriber')) for (const message of page) return message;
    return new Message({ topic, payload: emptyBytes, qos, retain: true });
  }

  async #pause(durationMs: number): Promise<void> {
    if (!this.#isStopped) await waitFor(this.#deps.clock, durationMs, (listener) => this.#onStop.add(listener));
  }
}

/** The pause before each round of checks. The last round follows the merge. */
const roundPausesMs = [0, 2000, mergedMs];
/** The time of a change is computed from its age, so it is too late by the transit time of the announcement. */
const transitMsMax = 500;
/** Topics that are read concurrently. It is far below the default queue limit of a session. */
const batchTopicsMax = 32;
/** Minimum pause after a batch, and the poll interval of the wait for its subscribers. */
const batchPauseMs = 2;
/** Maximum time that a batch waits until its subscribers have capacity again. */
const drainMsMax = 2000;
/** Limits the memory of the changes that wait for their checks. */
const pendingMax = 100_000;
