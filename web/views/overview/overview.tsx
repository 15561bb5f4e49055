import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import type { SessionInfo } from '../../../src/console/access/session-handlers.ts';
import type { Figure, FleetFigures } from '../../../src/console/fleet/fleet-figures.ts';
import type { DeviceState } from '../../../src/features/devices/api.ts';
import { address } from '../../data/addresses.ts';
import { type Loaded, useApi } from '../../data/api.ts';
import { type Cluster, countNodes, type ViewProps } from '../../data/cluster.ts';
import { numberToText, rateToText, sumOf } from '../../data/format.ts';
import { linkTo } from '../../data/routing.ts';
import { canRead, canReadStatus } from '../../data/session.ts';
import { type FigureCard, Figures, Notice } from '../../ui/basics.tsx';
import { Problems } from '../../ui/problems.tsx';
import { useActiveAlarms } from '../alarms/alarm-info.ts';
import { type Backlog, listBacklogs } from './backlog-rows.ts';
import { FirstSteps } from './first-steps.tsx';
import { LastDay, type ChartSpec } from './last-day.tsx';
import { Backlogs, UrgentAlarms } from './lists.tsx';
import { WeakPoints } from './weak-points.tsx';

type Counts = Readonly<Record<DeviceState, number>>;

/** The data of the Overview page. Each field is `undefined` until it has loaded. */
interface OverviewData {
  readonly counts: Counts | undefined;
  readonly fleet: FleetFigures | undefined;
  readonly alarms: number | undefined;
  readonly backlogs: readonly Backlog[] | undefined;
  readonly cluster: Cluster | undefined;
}

const noDevices: Counts = { online: 0, offline: 0, silent: 0, unknown: 0 };

/** The Overview page, which summarizes the health of the fleet. It requests only the data that the session may see. */
export function Overview({ session, cluster, problems }: ViewProps): VNode {
  const hasAlarms = canRead(session, 'alarms');
  const series = listSeries(session);
  const fleet = useApi(series.length > 0 ? address('fleet') : undefined, 3000);
  const { data: counts, error: countError } = useCounts(canRead(session, 'devices'));
  const alarms = useActiveAlarms(session);
  const backlogs = useBacklogs(session);
  const overviewData = {
    counts,
    fleet: fleet.data,
    alarms: hasAlarms ? alarms.data?.total : 0,
    backlogs: backlogs.data,
    cluster: cluster.data,
  };
  const error = cluster.error ?? fleet.error ?? countError;
  const isEmpty = counts !== undefined && countAll(counts) === 0;
  const steps = <FirstSteps key="steps" session={session} counts={counts} />;
  return (
    <>
      <Notice text={error && `${error}\nThese are the last known figures.`} />
      {hasAlarms && <UrgentAlarms loaded={alarms} session={session} />}
      <Problems of={problems} />
      <Figures of={[...fleetCards(session, overviewData), ...workCards(session, overviewData)]} />
      {isEmpty && steps}
      {series.length > 0 && <LastDay series={series} />}
      <Backlogs loaded={backlogs} />
      {!isEmpty && steps}
      <WeakPoints session={session} />
    </>
  );
}

/**
 * Returns the charts that the session may see, each as its title and the names of the figures that it sums. A figure is
 * a total over the whole cluster, so a user who is limited to a tenant or to some devices must not see it.
 */
function listSeries({ view: viewableAreas, tenant, hasAllDevices }: SessionInfo): readonly ChartSpec[] {
  const queues: Figure[] = viewableAreas.includes('streams') ? ['consumers', 'edges'] : [];
  if (viewableAreas.includes('bridges')) queues.push('bridges');
  const all: readonly (ChartSpec | false)[] = [
    hasAllDevices && viewableAreas.includes('devices') && ['Connected devices', ['devices']],
    hasAllDevices && viewableAreas.includes('clients') && ['Connections', ['connections']],
    hasAllDevices && viewableAreas.includes('devices') && ['Reports a second', ['reports']],
    hasAllDevices && viewableAreas.includes('alarms') && ['Active alarms', ['alarms']],
    tenant === undefined && queues.length > 0 && ['Waiting messages', queues],
  ];
  return all.filter((one) => one !== false);
}

/** Polls the device counts. Counting scans every device, so a large fleet is polled less often. */
function useCounts(mayReadDevices: boolean): Loaded<Counts> {
  const [isLarge, setLarge] = useState(false);
  const loaded = useApi(mayReadDevices ? address('devices/count') : undefined, isLarge ? 30_000 : 5000);
  if (!isLarge && countAll(loaded.data ?? noDevices) > 5000) setLarge(true);
  return mayReadDevices ? loaded : { data: noDevices };
}

/** Polls the queues in which messages wait, for the Backlogs table. A queue has a `state` only if it is unhealthy. */
function useBacklogs(session: SessionInfo): Loaded<readonly Backlog[]> {
  const [hasBridges, hasStreams] = [canRead(session, 'bridges'), canRead(session, 'streams')];
  const bridges = useApi(hasBridges ? address('bridges') : undefined, 5000);
  const streams = useApi(hasStreams ? address('streams') : undefined, 5000);
  // Each node's status has its lags: how many events wait for each rule, history, job or bridge. Passing revision 0
  // keeps the response small, because the nodes then omit the resources that are ready.
  const nodeStatuses = useApi(canReadStatus(session) ? address('resources/status', { revision: 0 }) : undefined, 5000);
  const lags = (nodeStatuses.data ?? []).flatMap((status) => status.lags ?? []);
  const [bridgeInfos, streamInfos] = [hasBridges ? bridges.data : [], hasStreams ? streams.data : []];
  const error = bridges.error ?? streams.error;
  return {
    data: bridgeInfos && streamInfos && listBacklogs(bridgeInfos, streamInfos, lags),
    ...(error !== undefined && { error }),
  };
}

/** Returns the tile of the device counts. A `FigureCard` is `[title, value, note, link]`. */
function deviceCard(counts: Counts | undefined): FigureCard {
  if (counts === undefined) return ['Devices online', undefined, 'counting…', linkTo('devices')];
  const { online, offline, silent, unknown } = counts;
  const others = Object.entries({ offline, silent, 'never seen': unknown })
    .filter(([, count]) => count > 0)
    .map(([state, count]) => `${numberToText(count)} ${state}`);
  const value = (
    <>
      {numberToText(online)} <span class="of">of {numberToText(countAll(counts))}</span>
    </>
  );
  return [
    'Devices online',
    value,
    others.join(', ') || (online === 0 ? 'no device yet' : 'all are online'),
    linkTo('devices'),
  ];
}

function countAll({ online, offline, silent, unknown }: Counts): number {
  return online + offline + silent + unknown;
}

function fleetCards(
  { view: viewableAreas, hasAllDevices }: SessionInfo,
  { counts, fleet }: OverviewData,
): readonly (FigureCard | false)[] {
  return [
    viewableAreas.includes('devices') && deviceCard(counts),
    hasAllDevices &&
      viewableAreas.includes('clients') && ['Connections', fleet?.connections, 'open now', linkTo('sessions')],
    hasAllDevices && viewableAreas.includes('devices') && ['Reports', rateToText(fleet?.reports), 'from all devices'],
  ];
}

function workCards(
  { view: viewableAreas }: SessionInfo,
  { alarms, backlogs, cluster }: OverviewData,
): readonly (FigureCard | false)[] {
  const unhealthyCount = backlogs?.filter(({ state }) => state !== undefined).length ?? 0;
  return [
    viewableAreas.includes('alarms') && [
      'Active alarms',
      (alarms ?? 0) > 0 ? <span class="losses">{numberToText(alarms)}</span> : alarms,
      'raised by rules',
      linkTo('alarms'),
    ],
    (viewableAreas.includes('bridges') || viewableAreas.includes('streams')) && [
      'Waiting messages',
      backlogs && sumOf(backlogs, ({ waiting }) => waiting),
      ['in all queues', '1 queue needs a look'][unhealthyCount] ?? `${unhealthyCount} queues need a look`,
    ],
    viewableAreas.includes('cluster') && ['Nodes', cluster && countNodes(cluster), 'answer now', linkTo('nodes')],
  ];
}
