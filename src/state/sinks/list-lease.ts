import { ClusterError } from '../../base/errors.ts';
import { Listeners } from '../../base/listeners.ts';
import { nextOnGrid } from '../../base/time/grid.ts';
import { healthOf } from '../../host/node-health.ts';
import type { FeatureHost } from '../../host/feature.ts';
import { outageMs } from '../../host/readiness.ts';
import { sinkId } from './sink-entry.ts';
import type { TopicSinks } from './sink-index.ts';
import type { SinkList } from './sink-list.ts';
import type { OnDelivered } from './sink-queue.ts';

export interface ListLeaseDeps {
  readonly host: FeatureHost;
  readonly list: SinkList;
  readonly onRenewed: () => void;
}

/** A report that was published while the lease had expired. */
interface WaitingReport {
  readonly topic: string;
  /** The sinks to which the report was sent. */
  readonly known: TopicSinks;
  /** The report's deadline, on the monotonic clock. */
  readonly untilMs: number;
  readonly done: OnDelivered;
}

/** The state of the lease at the last tick. `SinkList.isFresh` says whether the lease is valid right now. */
type LeaseState =
  | { readonly kind: 'valid' }
  // `sinceMs` is the first tick that noticed the expiry, and not the expiry itself, so that a pause of this process
  // does not count as an outage.
  | { readonly kind: 'expired'; readonly sinceMs: number }
  | { readonly kind: 'outage'; readonly clearWarning: () => void };

/**
 * Interval between renewals of a valid lease. It is a fifth of the lease's duration, `leaseMs`, so a few renewals may
 * fail. An expired lease is retried on every tick.
 */
const renewPeriodMs = 1000;
/**
 * Interval between reads of the whole list, in case the watch has missed a change. Other renewals read only the root
 * key.
 */
const fullReadPeriodMs = 5000;
const valid: LeaseState = { kind: 'valid' };

/**
 * Keeps a node from acknowledging device reports by an outdated list of *sinks*: the streams, rules and bridges that
 * must have a report first. The list is in the registry. A node that is cut off from it would not learn of a new sink,
 * and would acknowledge reports that the sink never gets. So it trusts its list only for `leaseMs` after it has queried
 * the registry.
 *
 * This class renews that lease, and decides the outcome of reports while it is expired. The outcome `retry` withholds
 * the acknowledgement, so that the device resends the report.
 *
 * - `valid`: a report is acknowledged as soon as its sinks have it.
 * - `expired`: a report still goes to the known sinks, so that a stall of some seconds disconnects no device. Its
 *   acknowledgement also waits for the renewal. It gets `retry` if it has missed a sink of the renewed list, or if its
 *   deadline passes first.
 * - `outage`, after `outageMs` in `expired`: waiting and new reports get `retry` immediately. The node is not ready,
 *   and shows a warning.
 *
 * A renewal returns to `valid` from both states. Until the list is first loaded, reports and readiness behave as in an
 * outage.
 */
export class ListLease {
  /** Notified when an outage begins. */
  readonly outages = new Listeners<void>();
  readonly #deps: ListLeaseDeps;
  readonly #waitingReports: WaitingReport[] = [];
  #state = valid;
  #renewAtMs = -Infinity;
  #fullReadAtMs = -Infinity;

  constructor(deps: ListLeaseDeps) {
    this.#deps = deps;
  }

  get refusesReports(): boolean {
    return !this.#deps.list.isLoaded || this.#state.kind === 'outage';
  }

  get isFullReadDue(): boolean {
    return this.#deps.host.environment.clock.now() >= this.#fullReadAtMs;
  }

  /** Delays the outcome of a report that was published during an expired lease, until the lease is renewed. */
  awaitRenewal(report: WaitingReport): void {
    this.#waitingReports.push(report);
  }

  /** Updates the state, and settles the reports that no longer need to wait. */
  tick(): void {
    const { host } = this.#deps;
    this.#updateState();
    this.#settleWaitingReports(this.#state.kind === 'outage' ? Infinity : host.environment.clock.now());
  }

  /**
   * Starts a renewal if one is due. It does not wait for the previous request, which may hang at a paused registry
   * leader while a new leader would respond.
   */
  renewIfDue(isFullRead: boolean): void {
    const { host, list, onRenewed } = this.#deps;
    const { clock, logger } = host.environment;
    if (list.isFresh && clock.now() < this.#renewAtMs) return;
    // Renew at multiples of the period on the wall clock. The reads of all nodes then reach the registry together, and
    // one quorum round confirms them all.
    this.#renewAtMs = nextOnGrid(clock, renewPeriodMs);
    if (isFullRead) this.#fullReadAtMs = nextOnGrid(clock, fullReadPeriodMs);
    (isFullRead ? list.read() : list.check()).then(onRenewed, (error: unknown) =>
      logger.debug('the sinks could not be read', { error }),
    );
  }

  stop(): void {
    this.#settleWaitingReports(Infinity);
  }

  #updateState(): void {
    const { host, list } = this.#deps;
    if (list.isFresh) {
      if (this.#state.kind === 'outage') this.#state.clearWarning();
      this.#state = valid;
      return;
    }
    const nowMs = host.environment.clock.now();
    if (this.#state.kind === 'valid') this.#state = { kind: 'expired', sinceMs: nowMs };
    if (this.#state.kind === 'outage' || nowMs - this.#state.sinceMs < outageMs) return;
    const clearWarning = healthOf(host).raise({
      kind: 'stopped',
      subject: 'reports of devices',
      message:
        'This node acknowledges none, because it cannot ask the registry which streams, bridges and rules take them.',
      remedy:
        'Bring a majority of the voters back, or repair the network. If all voters run, check their CPU load and their disks. The node then resumes automatically.',
    });
    this.#state = { kind: 'outage', clearWarning };
    this.outages.tell();
  }

  /**
   * Settles all waiting reports if the lease is valid again, and otherwise fails those whose deadline is at or before
   * `cutoffMs`. `Infinity` fails all of them.
   */
  #settleWaitingReports(cutoffMs: number): void {
    for (const report of this.#waitingReports.splice(0)) {
      if (this.#deps.list.isFresh) report.done(this.#findMissedSinkError(report));
      else if (cutoffMs >= report.untilMs) report.done(createUnknownSinksError());
      else this.#waitingReports.push(report);
    }
  }

  /** Returns an error if the renewed list has a sink for the topic that the report was not sent to. */
  #findMissedSinkError({ topic, known }: WaitingReport): ClusterError | undefined {
    const { sinks } = this.#deps.list.find(topic);
    if (sinks === known.sinks) return undefined;
    const ids = new Set(known.sinks.map((sink) => sinkId(sink)));
    const missed = sinks.find((sink) => !ids.has(sinkId(sink)));
    return missed && new ClusterError('unavailable', `${sinkId(missed)} has begun while the registry did not answer`);
  }
}

/** Creates the error for a report that cannot be acknowledged because the lease has expired. */
export function createUnknownSinksError(): ClusterError {
  const text = 'this node does not know which streams, bridges and rules take the event: the registry does not answer';
  return new ClusterError('unavailable', text);
}
