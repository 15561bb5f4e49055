import { isReady, type NodeReport } from './bridge-reports.js';
import type { MetricLabels } from '../../io/metrics/api.js';
import { CounterMetrics } from '../../io/metrics/counter-metrics.js';
import type { HostParts } from '../../host/host-parts.js';

const helps = {
  scalebus_bridge_messages: 'Messages of the queue of a bridge since it was made, by state',
  scalebus_bridge_dropped: 'Messages that have left the queue without delivery, by reason',
  scalebus_bridge_ready: '1 while a part of a bridge is connected and can write',
  scalebus_bridge_server: '1 for the state that a server of a bridge is in',
  scalebus_bridge_arriving: 'Events in the memory of this node that wait for the queue',
};

type Series = readonly [name: keyof typeof helps, labels: MetricLabels, value: number];

/** Shows a bridge in the metrics until the returned function is called. The numbers of a queue are gauges, because they move with it. */
export function showBridge({ metrics, clock }: HostParts, report: () => NodeReport): () => void {
  let shown = new Map<string, Series>();
  const show = (all: readonly Series[]): void => {
    const next = new Map(all.map((series) => [JSON.stringify(series.slice(0, 2)), series]));
    for (const [key, [name, labels]] of shown) {
      if (next.has(key)) continue;
      metrics.gauge(name, helps[name], labels).set(0);
      metrics.forget?.(name, labels);
    }
    for (const [name, labels, value] of all) metrics.gauge(name, helps[name], labels).set(value);
    shown = next;
  };
  const counters = new CounterMetrics({ metrics, clock }, () => {
    const current = report();
    show(toSeries(current));
    const { filtered, looped, missed } = current.intake;
    const labels = { bridge: current.name };
    return [
      {
        name: 'scalebus_bridge_intake_total',
        help: 'Events that did not enter the queue of a bridge',
        labels,
        events: { filtered, looped, missed },
      },
      {
        name: 'scalebus_bridge_received_total',
        help: 'Messages from the subscriptions of a bridge',
        labels,
        events: current.received,
      },
    ];
  });
  return () => {
    counters.stop();
    show([]);
  };
}

function toSeries({ name: bridge, parts, intake }: NodeReport): readonly Series[] {
  const all: Series[] = [['scalebus_bridge_arriving', { bridge }, intake.arriving]];
  for (const info of parts) {
    const { counters, servers } = info;
    const part = String(info.part);
    all.push(['scalebus_bridge_ready', { bridge, part }, Number(isReady(info))]);
    const { dropped, ...states } = counters;
    for (const [state, count] of Object.entries(states)) {
      all.push(['scalebus_bridge_messages', { bridge, part, state }, count]);
    }
    for (const [reason, count] of Object.entries(dropped)) {
      all.push(['scalebus_bridge_dropped', { bridge, part, reason }, count]);
    }
    for (const { url: server, state } of servers) {
      all.push(['scalebus_bridge_server', { bridge, part, server, state }, 1]);
    }
  }
  return all;
}
