import { isReady, type NodeReport } from './bridge-reports.ts';
import { CounterMetrics } from '../../io/metrics/counter-metrics.ts';
import type { HostParts } from '../../host/host-parts.ts';
import { declareCounter, declareGauge, type GaugeReading } from '../../io/metrics/declared-metric.ts';

/**
 * The metrics of bridges. A *part* is one queue of a bridge, with its connection. Where a comment lists words, they are
 * the values of the metric's last label.
 */
const bridgeMetrics = {
  /** `taken`, `delivered`, `waiting`, `inFlight`, `repeated`. */
  messages: declareGauge<'bridge' | 'part' | 'state'>(
    'scalebus_bridge_messages',
    'Messages in the queue of a bridge since its creation, by state',
  ),
  /** `refused`, `too-large`, `attempts`, `mapping`, `queue-limit`, `damaged`. */
  dropped: declareGauge<'bridge' | 'part' | 'reason'>(
    'scalebus_bridge_dropped',
    'Messages that have left the queue without delivery, by reason',
  ),
  /** It is also 0 while the part is paused. */
  ready: declareGauge<'bridge' | 'part'>(
    'scalebus_bridge_ready',
    '1 while a part of a bridge is connected and can write',
  ),
  /** `active`, `connecting`, `recovering`, `failed`, `standby`. */
  server: declareGauge<'bridge' | 'part' | 'server' | 'state'>(
    'scalebus_bridge_server',
    '1 for the state that a server of a bridge is in',
  ),
  arriving: declareGauge<'bridge'>(
    'scalebus_bridge_arriving',
    'Events in the memory of this node that wait for the queue',
  ),
  /** `filtered`, `looped`, `missed`. */
  intake: declareCounter<'bridge' | 'event'>(
    'scalebus_bridge_intake_total',
    'Events that did not enter the queue of a bridge, by event',
  ),
  /** `published`, `unheard`, `filtered`, `looped`, `repeated`, `dead`. */
  received: declareCounter<'bridge' | 'event'>(
    'scalebus_bridge_received_total',
    'Messages from the subscriptions of a bridge, by event',
  ),
};

/**
 * Exports the metrics of a bridge until the returned function is called. The counts of a queue are gauges, because they
 * move with the queue to other nodes.
 */
export function exportBridgeMetrics({ metrics, clock }: HostParts, report: () => NodeReport): () => void {
  let exported = new Map<string, GaugeReading>();
  const exportGauges = (all: readonly GaugeReading[]): void => {
    const next = new Map(all.map((series) => [JSON.stringify([series.name, series.labels]), series]));
    for (const [key, { name, help, labels }] of exported) {
      if (next.has(key)) continue;
      metrics.gauge(name, help, labels).set(0);
      metrics.forget?.(name, labels);
    }
    for (const { name, help, labels, value } of all) metrics.gauge(name, help, labels).set(value);
    exported = next;
  };
  const counters = new CounterMetrics({ metrics, clock }, () => {
    const current = report();
    exportGauges(toSeries(current));
    const { filtered, looped, missed } = current.intake;
    const labels = { bridge: current.name };
    return [
      bridgeMetrics.intake.reading({ filtered, looped, missed }, labels),
      bridgeMetrics.received.reading(current.received, labels),
    ];
  });
  return () => {
    counters.stop();
    exportGauges([]);
  };
}

function toSeries({ name: bridge, parts, intake }: NodeReport): readonly GaugeReading[] {
  const all: GaugeReading[] = [bridgeMetrics.arriving.reading(intake.arriving, { bridge })];
  for (const info of parts) {
    const { counters, servers } = info;
    const part = String(info.part);
    all.push(bridgeMetrics.ready.reading(Number(isReady(info)), { bridge, part }));
    const { dropped, ...states } = counters;
    for (const [state, count] of Object.entries(states)) {
      all.push(bridgeMetrics.messages.reading(count, { bridge, part, state }));
    }
    for (const [reason, count] of Object.entries(dropped)) {
      all.push(bridgeMetrics.dropped.reading(count, { bridge, part, reason }));
    }
    for (const { url: server, state } of servers) {
      all.push(bridgeMetrics.server.reading(1, { bridge, part, server, state }));
    }
  }
  return all;
}
