import type { CancelTimer, Clock } from '../../../base/clock.ts';
import type { Gauge, Metrics } from '../../../io/metrics/api.ts';
import { keepUpdated } from '../../../io/metrics/metric-updates.ts';
import type { BusLinkInfo } from '../link-info.ts';
import { busMetrics } from '../bus-metrics.ts';

/**
 * Exports the backlog of events for each peer as gauges: the number of unacknowledged events, and the memory that they
 * hold. A stalled peer is thus visible before events are dropped. It polls the counters of the send queues, so events
 * cost nothing extra. The series of a peer disappear with the peer.
 */
export class LinkGauges {
  readonly #metrics: Metrics;
  readonly #clock: Clock;
  readonly #read: () => readonly BusLinkInfo[];
  #gaugesByNode: Map<string, PeerGauges> = new Map();
  #cancelTimer: CancelTimer | undefined;

  constructor(metrics: Metrics, clock: Clock, read: () => readonly BusLinkInfo[]) {
    this.#metrics = metrics;
    this.#clock = clock;
    this.#read = read;
  }

  start(): void {
    const deps = { metrics: this.#metrics, clock: this.#clock };
    this.#cancelTimer ??= keepUpdated(deps, linkGaugesPeriodMs, () => this.#update(this.#read()));
  }

  /** Removes all series. A second call does nothing. */
  stop(): void {
    this.#cancelTimer?.();
    this.#cancelTimer = undefined;
    this.#update([]);
  }

  #update(infos: readonly BusLinkInfo[]): void {
    const before = this.#gaugesByNode;
    this.#gaugesByNode = new Map();
    for (const { node, inFlight, heldBytes } of infos) {
      const gauges = before.get(node) ?? this.#createGauges(node);
      before.delete(node);
      this.#gaugesByNode.set(node, gauges);
      gauges.unacknowledged.set(inFlight);
      gauges.heldBytes.set(heldBytes);
    }
    for (const [node, gauges] of before) this.#removeGauges(node, gauges);
  }

  #createGauges(node: string): PeerGauges {
    const labels = { node };
    return {
      unacknowledged: busMetrics.unacknowledged.in(this.#metrics, labels),
      heldBytes: busMetrics.heldBytes.in(this.#metrics, labels),
    };
  }

  #removeGauges(node: string, gauges: PeerGauges): void {
    // Some metrics backends cannot remove a series, and 0 is then the correct value.
    gauges.unacknowledged.set(0);
    gauges.heldBytes.set(0);
    this.#metrics.forget?.(busMetrics.unacknowledged.name, { node });
    this.#metrics.forget?.(busMetrics.heldBytes.name, { node });
  }
}

/** Maximum age of the gauge values. */
export const linkGaugesPeriodMs = 500;

interface PeerGauges {
  readonly unacknowledged: Gauge;
  readonly heldBytes: Gauge;
}
