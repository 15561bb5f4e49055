import type { VNode } from 'preact';
import type { SessionInfo } from '../../../src/console/access/session-handlers.ts';
import { findTenant, toOwnName } from '../../../src/base/tenant-names.ts';
import type { ProductModel } from '../../../src/features/devices/api/product.ts';
import { nameToRef } from '../../../src/features/devices/directory/device-name.ts';
import type { AlarmPage } from '../../../src/features/rules/api/rule-state.ts';
import { address } from '../../data/addresses.ts';
import { type Loaded, useApi } from '../../data/api.ts';
import { numberToText } from '../../data/format.ts';
import { linkTo, parameter } from '../../data/routing.ts';
import { canRead } from '../../data/session.ts';
import { Card, NextStep, Notice, Show, Text } from '../../ui/basics.tsx';
import { Pages, Table } from '../../ui/table.tsx';
import { ActiveAlarms } from '../alarms/active-alarms.tsx';
import { findDevice, useActiveAlarms } from '../alarms/alarm-info.ts';
import { listRequestedProperties, listColumns } from '../devices/list-columns.tsx';
import { StateFigures } from '../devices/parts.tsx';
import { isOfSite, type SiteDevice, toSiteRows, toTotalDevice } from './site-rows.ts';
import { SiteTotals } from './site-totals.tsx';
import { siteDevicesMax, useDevices } from './use-devices.ts';

interface SiteProps {
  readonly by: string;
  readonly site: string;
  readonly session: SessionInfo;
}

const noProducts: readonly ProductModel[] = [];
const truncationNotice = `Alarms and products are those of the first ${numberToText(siteDevicesMax)} devices.`;

/**
 * The console page of one site, which is the set of devices whose label `by` has the value `site`, such as
 * `site=north`. It shows their alarms, the totals of their readings and the devices themselves, as far as the session
 * may see them.
 *
 * Several tenants can use the same label. For an operator, `site` then has the tenant as a prefix, and the devices of
 * other tenants are filtered out here.
 */
export function Site({ by, site, session }: SiteProps): VNode {
  const label = `${by}=${toOwnName(site)}`;
  const isOfSiteTenant = ({ device }: SiteDevice): boolean => findTenant(device) === findTenant(site);
  const loaded = useDevices(label);
  const products = useApi(address('products'), 60_000).data ?? noProducts;
  const counts = useApi(address('devices/count', { label }), 10_000).data;
  const page = useApi(
    address('devices/table', { label, after: parameter('after'), property: listRequestedProperties(products, '') }),
    5000,
  );
  const alarms = useActiveAlarms(session);
  return (
    <>
      <a href={linkTo('sites', { by })}>← All sites</a>
      <h2 class="site-name" tabIndex={-1}>
        <span class="muted">
          <Text of={by} />
        </span>{' '}
        <Text of={site} />
      </h2>
      <Show of={loaded}>
        {({ devices: labelled, isCut }) => {
          const devices = labelled.filter(isOfSiteTenant);
          if (devices.length === 0) return <NextStep text="No device that you may see has this label." />;
          const names = new Set(devices.map(({ device }) => device));
          // The device name under which a rule may publish this site's totals.
          const totalDevice = toTotalDevice(by, site);
          return (
            <>
              <StateFigures of={devices.length === labelled.length ? counts : toSiteRows(devices, by)[0]?.counts} />
              <Notice tone="warn" text={isCut ? truncationNotice : ''} />
              {canRead(session, 'alarms') && (
                <Alarms by={by} site={site} session={session} devices={names} loaded={alarms} />
              )}
              <SiteTotals
                label={label}
                used={[...new Set(devices.map(({ device }) => nameToRef(device).product))]}
                totalDevice={session.hasAllDevices && !names.has(totalDevice) ? totalDevice : undefined}
                products={products}
              />
              <Card title="Devices" tools={<a href={linkTo('devices', { label })}>Open in the list</a>}>
                <Show of={page}>
                  {({ devices: rows, next }) => (
                    <>
                      <Table
                        name="Devices"
                        rows={rows.filter(isOfSiteTenant)}
                        keyOf={({ device }) => device}
                        columns={listColumns(rows.filter(isOfSiteTenant), products, alarms)}
                      />
                      <Pages next={next} />
                    </>
                  )}
                </Show>
              </Card>
            </>
          );
        }}
      </Show>
    </>
  );
}

function Alarms({
  by,
  site,
  session,
  devices,
  loaded,
}: SiteProps & { devices: ReadonlySet<string>; loaded: Loaded<AlarmPage> }): VNode {
  return (
    <Card title="Alarms">
      <Notice
        tone="warn"
        text={
          loaded.data?.next &&
          `Only the first 1,000 of the ${numberToText(loaded.data.total)} alarms of all sites were read.`
        }
      />
      <Show of={loaded}>
        {({ alarms: all, partial }) => (
          <ActiveAlarms
            page={{
              alarms: all.filter((one) => isOfSite(one, findDevice(one), by, { site, devices })),
              partial,
            }}
            session={session}
            empty="No alarm of this site is active."
          />
        )}
      </Show>
    </Card>
  );
}
