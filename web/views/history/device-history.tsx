import type { VNode } from 'preact';
import type { Alarm } from '../../../src/features/rules/api/rule-state.ts';
import { linkTo, parameter } from '../../data/routing.ts';
import { HistoryCharts } from './history-charts.tsx';
import { joinNames } from './history-series.ts';

/**
 * The charts on the page of a device. They read the URL parameters `from`, `range`, `to`, `every`, `aggregate` and
 * `properties`.
 */
export function DeviceHistory({
  device,
  alarms,
  showsPastAlarms,
}: {
  device: string;
  alarms: readonly Alarm[];
  showsPastAlarms: boolean;
}): VNode {
  const chartParameters = Object.fromEntries(
    ['from', 'to', 'every', 'aggregate', 'properties'].map((name) => [name, parameter(name)]),
  );
  const compare = (
    <a class="button" href={linkTo('history', { devices: joinNames([device]), ...chartParameters })}>
      Compare with other devices
    </a>
  );
  return (
    <HistoryCharts key={device} devices={[device]} alarms={alarms} showsPastAlarms={showsPastAlarms} tools={compare} />
  );
}
