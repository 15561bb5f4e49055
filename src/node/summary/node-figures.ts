import type { Clock, MonotonicMs } from '../../base/clock.ts';
import type { MetricLabels, Metrics } from '../../io/metrics/api.ts';
import { updateInTurns } from '../../io/metrics/metric-updates.ts';
import { ProcessMetrics } from '../../io/metrics/process-metrics.ts';

/**
 * One node's contribution to the figures of the fleet: the headline numbers that the console shows for the whole
 * cluster, such as connected devices and active alarms.
 */
export interface NodeFigures {
  /** Time since the start of the node, by its monotonic clock. */
  readonly upMs: number;
  /** Devices that are connected to the node's gateways. */
  readonly devices: number;
  /** Open connections at the node's listeners and broker. */
  readonly connections: number;
  /** Reports and events of devices since the node's start. */
  readonly reports: number;
  /** Active alarms that the node owns. */
  readonly alarms: number;
  /** Messages queued in the node's bridges. */
  readonly bridges: number;
  /** Events that consumers of the node's streams have not acknowledged. */
  readonly consumers: number;
  /** If this node is an edge (a remote site): its records that the hub, the central cluster, has not stored yet. */
  readonly edges: number;
}

/** The metric from which each figure comes. */
export const figureMetrics = {
  devices: 'scalebus_gateway_devices',
  connections: 'scalebus_network_connections',
  reports: 'scalebus_gateway_events_total',
  alarms: 'scalebus_rule_alarms',
  bridges: 'scalebus_bridge_messages',
  consumers: 'scalebus_consumer_backlog',
  edges: 'scalebus_edge_waiting',
} as const;

const readableCopies = new WeakMap<Metrics, ProcessMetrics>();

/**
 * Wraps metrics supplied by the application, which cannot be read back, so that the node keeps a copy of those that the
 * figures need.
 */
export function withFigures(applicationMetrics: Metrics): Metrics {
  const copy = new ProcessMetrics();
  const names: ReadonlySet<string> = new Set(Object.values(figureMetrics));
  const metrics: Metrics = {
    counter: (name, help, labels) => {
      const original = applicationMetrics.counter(name, help, labels);
      if (!names.has(name)) return original;
      const both = [original, copy.counter(name, help, labels)];
      return { add: (count) => both.forEach((one) => one.add(count)) };
    },
    gauge: (name, help, labels) => {
      const original = applicationMetrics.gauge(name, help, labels);
      if (!names.has(name)) return original;
      const both = [original, copy.gauge(name, help, labels)];
      return { set: (value) => both.forEach((one) => one.set(value)) };
    },
    histogram: (name, help, labels, buckets) => applicationMetrics.histogram(name, help, labels, buckets),
    forget: (name, labels) => {
      applicationMetrics.forget?.(name, labels);
      copy.forget(name, labels);
    },
  };
  readableCopies.set(metrics, copy);
  return metrics;
}

/** Reads the figures from the metrics. The cost does not depend on the number of devices. */
export async function readFigures(
  { metrics, clock }: { readonly metrics: Metrics; readonly clock: Clock },
  startedAt: MonotonicMs,
): Promise<NodeFigures> {
  // Refreshes the gauges that are computed on demand, spread over several event loop turns.
  await updateInTurns({ metrics, clock });
  const readable = metrics instanceof ProcessMetrics ? metrics : readableCopies.get(metrics);
  const sum = (
    figure: keyof typeof figureMetrics,
    isIncluded: (labels: MetricLabels) => boolean = () => true,
  ): number => readable?.sum(figureMetrics[figure], isIncluded) ?? 0;
  return {
    upMs: clock.now() - startedAt,
    devices: sum('devices'),
    connections: sum('connections'),
    reports: sum('reports', ({ event }) => event === 'published'),
    alarms: sum('alarms'),
    bridges: sum('bridges', ({ state }) => state === 'waiting' || state === 'inFlight'),
    consumers: sum('consumers'),
    edges: sum('edges'),
  };
}
