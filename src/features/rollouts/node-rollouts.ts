import { ClusterError, readField } from '../../base/errors.ts';
import { WarningLog } from '../../base/warning-log.ts';
import { Listeners, type Unlisten } from '../../base/listeners.ts';
import { retryDelayMs } from '../../base/time/backoff.ts';
import { waitFor } from '../../base/time/waiting.ts';
import type { FeatureHost } from '../../host/feature.ts';
import { CounterMetrics } from '../../io/metrics/counter-metrics.ts';
import { registry } from '../../state/registry/feature.ts';
import { files } from '../files/feature.ts';
import { FirmwareStatusCache } from './firmware-status-cache.ts';
import { holdWrites } from './hold-writes.ts';
import { LeaderHandlers } from './leader-handlers.ts';
import type { RolloutSettings } from './machine/rollout-head.ts';
import { ProgressTracker } from './progress-tracker.ts';
import { RolloutLeader } from './rollout-leader.ts';
import { rolloutMetrics } from './rollout-metrics.ts';

/** Name of the registry election that chooses the leader of all rollouts. */
export const election = 'scalebus.rollouts';

const backoff = { backoffMs: 200, backoffMaxMs: 10_000 };

/**
 * The state of firmware rollouts on one node. Every node holds the rollout documents and caches the firmware status of
 * devices. One elected node runs all rollouts in a `RolloutLeader`, and a term is one period in which this node does
 * so.
 */
export class NodeRollouts {
  /** The firmware versions and progress that this node has received from devices. */
  readonly statusCache: FirmwareStatusCache;
  readonly documents = new Map<string, RolloutSettings>();
  /** Name of the leader node, as last seen by this node. */
  leaderName: string | undefined;
  readonly #host: FeatureHost;
  readonly #eventCounts: Record<string, number> = {};
  readonly #stopped = new AbortController();
  readonly #stopListeners = new Listeners<void>();
  readonly #unlistens = new Map<string, Unlisten>();
  readonly #tracker: ProgressTracker;
  /** The election loop, which ends after `stop`. */
  readonly #electionLoop: Promise<void>;
  #term: { readonly leader: RolloutLeader; readonly handlers: LeaderHandlers } | undefined;

  constructor(host: FeatureHost) {
    this.#host = host;
    this.statusCache = new FirmwareStatusCache(host);
    this.#tracker = new ProgressTracker({
      host,
      count: (event) => this.#count(event),
      findLeader: () => this.term?.leader,
      stopped: this.#stopped.signal,
    });
    const leaders = host
      .api(registry)
      .leader$(election)
      .subscribe({
        next: (leader) => void (this.leaderName = leader?.value),
        error: (error: unknown) => host.parts.logger.error('the leader of the rollouts is unknown', { error }),
      });
    const members = host.members$.subscribe(() => this.#term?.leader.onMembersChanged());
    const metrics = new CounterMetrics(host.parts, () => [rolloutMetrics.events.reading(this.#eventCounts)]);
    this.#stopListeners.add(() => {
      leaders.unsubscribe();
      members.unsubscribe();
      metrics.stop();
    });
    this.#electionLoop = this.#runElectionLoop();
  }

  /** The leader and its request handlers. Defined only while this node is the leader and is ready. */
  get term(): { readonly leader: RolloutLeader; readonly handlers: LeaderHandlers } | undefined {
    return this.#term?.leader.isReady === true ? this.#term : undefined;
  }

  /** Adds or updates a rollout document, or removes it if `settings` is undefined. */
  setDocument(name: string, settings: RolloutSettings | undefined): void {
    const unlisten = this.#unlistens.get(name);
    if (settings === undefined) {
      this.documents.delete(name);
      this.#unlistens.delete(name);
    } else {
      this.documents.set(name, settings);
      this.#unlistens.set(name, this.statusCache.listen(settings));
    }
    unlisten?.();
    this.#tracker.configure(this.documents.values());
    holdWrites(this.#host, this.documents.values());
    this.#term?.leader.syncSoon();
  }

  /** Returns the problem that blocks a rollout until a user intervenes. Only the leader knows it. */
  findError(name: string): string | undefined {
    const machines = this.term?.leader.rollouts.map(({ machine }) => machine);
    return machines?.find(({ head }) => head.settings.name === name)?.trouble;
  }

  async stop(): Promise<void> {
    this.#stopped.abort();
    this.#term?.leader.stop();
    this.#stopListeners.tell();
    this.#tracker.configure([]);
    holdWrites(this.#host, []);
    for (const unlisten of this.#unlistens.values()) unlisten();
    await this.#electionLoop;
  }

  async #runElectionLoop(): Promise<void> {
    const { clock, logger, random } = this.#host.parts;
    const errorLog = new WarningLog(clock, logger);
    const { signal } = this.#stopped;
    for (let failures = 0; !signal.aborted;) {
      const startedAt = clock.now();
      try {
        await this.#lead();
      } catch (error) {
        if (this.#stopped.signal.aborted || readField(error, 'code') === 'stopped') return;
        this.#count('lead-lost');
        errorLog.warn('this node has stopped leading the rollouts; check the registry', election, { error });
        failures = clock.now() - startedAt > backoff.backoffMaxMs ? 0 : failures + 1;
        await waitFor(clock, retryDelayMs(backoff, failures, random), (end) => this.#stopListeners.add(end));
      }
    }
  }

  async #lead(): Promise<void> {
    const host = this.#host;
    const { signal } = this.#stopped;
    const lock = await host.api(registry).elect(election, host.name, { signal });
    try {
      if (signal.aborted) throw new ClusterError('stopped', 'the node stops');
      const { documents, statusCache } = this;
      const count = (event: string): void => this.#count(event);
      const leader = new RolloutLeader(
        { host, files: host.api(files), documents, statusCache, countEvent: count },
        lock,
      );
      this.#term = { leader, handlers: new LeaderHandlers(host, leader) };
      this.#count('lead-taken');
      await leader.run();
    } finally {
      this.#term = undefined;
      await lock.release();
    }
  }

  #count(event: string): void {
    this.#eventCounts[event] = (this.#eventCounts[event] ?? 0) + 1;
  }
}
