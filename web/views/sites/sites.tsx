import type { VNode } from 'preact';
import { useMemo } from 'preact/hooks';
import type { SessionInfo } from '../../../src/console/access/session-handlers.ts';
import type { ViewProps } from '../../data/cluster.ts';
import { numberToText } from '../../data/format.ts';
import { linkTo, parameter } from '../../data/routing.ts';
import { canRead } from '../../data/session.ts';
import { Badge, Card, Link, NextStep, Notice, Show } from '../../ui/basics.tsx';
import { Filter } from '../../ui/forms.tsx';
import { Table } from '../../ui/table.tsx';
import { compareUrgency, findDevice, useActiveAlarms } from '../alarms/alarm-info.ts';
import { Select } from '../history/history-charts.tsx';
import { isOfSite, listLabelNames, type SiteDevice, type SiteRow, toSiteRows } from './site-rows.ts';
import { Site } from './site.tsx';
import { siteDevicesMax, useDevices } from './use-devices.ts';

const [rowsMax, namesMax] = [500, 100];

/**
 * The Sites page of the console. A site is the set of devices that have the same value for a label, such as
 * `site=north`, and the user can choose which label (`by`) to group by. The page lists the sites with their device
 * states and alarms, or shows the site that the URL names.
 */
export function Sites({ session }: ViewProps): VNode {
  const [by, site] = [parameter('by') || 'site', parameter('site')];
  return site === '' ? (
    <AllSites session={session} />
  ) : (
    <Site key={`${by}=${site}`} by={by} site={site} session={session} />
  );
}

function AllSites({ session }: { session: SessionInfo }): VNode {
  return <Show of={useDevices()}>{(data) => <List {...data} session={session} />}</Show>;
}

/** The list of sites. `isCut` means that only the first `siteDevicesMax` devices were loaded. */
function List({
  devices,
  isCut: isTruncated,
  session,
}: {
  devices: readonly SiteDevice[];
  isCut: boolean;
  session: SessionInfo;
}): VNode {
  const names = useMemo(() => listLabelNames(devices).slice(0, namesMax), [devices]);
  const by = parameter('by') || (names[0] ?? 'site');
  const rows = useMemo(() => toSiteRows(devices, by), [devices, by]);
  if (names.length === 0 && !isTruncated) {
    return (
      <div class="card">
        <NextStep
          text="No device has a label yet. Give devices one such as site=north, and each of its values gets a page here."
          action={{ label: 'Show the devices', href: linkTo('devices') }}
        />
      </div>
    );
  }
  const choices = [...new Set([...names, by])].map((name) => [name, name] as const);
  const truncationNote = isTruncated
    ? `The list counts only the first ${numberToText(siteDevicesMax)} devices.`
    : rows.length > rowsMax
      ? `The list has the first ${rowsMax} of ${numberToText(rows.length)} values.`
      : '';
  return (
    <Card title="Sites">
      <div class="filter">
        <Select
          label="Label"
          value={by}
          choices={choices}
          onSelect={(name) => void (location.hash = linkTo('sites', { by: name }))}
        />
      </div>
      <Notice tone="info" text={truncationNote && `${truncationNote} Open any site by its name.`} />
      {truncationNote !== '' && (
        <Filter
          button="Show"
          fields={[
            { name: 'by', label: 'Name of the label', initial: by },
            { name: 'site', label: 'Value', isRequired: true },
          ]}
        />
      )}
      <Rows rows={rows.slice(0, rowsMax)} by={by} session={session} />
    </Card>
  );
}

function Rows({ rows, by, session }: { rows: readonly SiteRow[]; by: string; session: SessionInfo }): VNode {
  const { data, error } = useActiveAlarms(session);
  const urgentFirst = data?.alarms.toSorted(compareUrgency).map((one) => [one, findDevice(one)] as const) ?? [];
  const hasAllAlarms = error === undefined && data?.next === undefined && data?.partial !== true;
  const toAlarms = (row: SiteRow): VNode | string => {
    const siteAlarms = urgentFirst.filter(([one, device]) => isOfSite(one, device, by, row));
    if (siteAlarms[0] === undefined) return hasAllAlarms ? '' : 'not known';
    return (
      <>
        <Badge of={siteAlarms[0][0].severity} /> {hasAllAlarms ? '' : 'at least '}
        {numberToText(siteAlarms.length)} active
      </>
    );
  };
  return (
    <Table
      name="Sites"
      rows={rows}
      keyOf={({ site }) => site}
      empty="No device has this label."
      columns={[
        ['Name', ({ site }) => <Link of={site} href={linkTo('sites', { by, site })} />],
        canRead(session, 'alarms') && ['Alarms', toAlarms, 'wide'],
        ['Devices', (row) => row.devices.size, 'right'],
        ['Online', ({ counts }) => counts.online, 'right'],
        ['Offline', ({ counts }) => counts.offline, 'right'],
        ['Silent', ({ counts }) => counts.silent, 'right'],
        ['Unknown', ({ counts }) => counts.unknown, 'right'],
      ]}
    />
  );
}
