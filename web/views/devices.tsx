import type { VNode } from 'preact';
import { address } from '../data/addresses.js';
import { useApi } from '../data/api.js';
import type { ViewProps } from '../data/cluster.js';
import { compareNames, timeToText } from '../data/format.js';
import { linkWith, parameter } from '../data/place.js';
import { Badge, Card, Figures, Link, Notice, Show } from '../ui/basics.js';
import { Filter } from '../ui/forms.js';
import { Pages, Table } from '../ui/table.js';
import { Device } from './device.js';

/** The list of devices, or one of them. */
export function Devices({ session }: ViewProps): VNode {
  const device = parameter('device');
  return device === '' ? (
    <List />
  ) : (
    <Device key={device} device={device} mayChange={session.manage.includes('devices')} />
  );
}

function List(): VNode {
  const [search, product, state, label, after] = ['search', 'product', 'state', 'label', 'after'].map(parameter);
  const page = useApi(address('devices', { search, product, state, label, after }), 5000);
  const { data: counts, error } = useApi(address('devices/count', { product, label }), 10_000);
  return (
    <>
      <Notice text={error === page.error ? '' : error} />
      <Figures
        of={[
          ['Online', counts?.online],
          ['Offline', counts?.offline],
          ['Silent', counts?.silent],
          ['Unknown', counts?.unknown],
        ]}
      />
      <Card title="Devices">
        <Filter
          fields={[
            { name: 'search', label: 'Name contains' },
            { name: 'product', label: 'Product' },
            { name: 'label', label: 'Label', hint: 'site=north' },
            { name: 'state', label: 'State', hint: 'any', choices: ['', 'online', 'offline', 'silent', 'unknown'] },
          ]}
        />
        <Show of={page}>
          {({ devices, next }) => (
            <>
              <Table
                name="Devices"
                rows={devices.toSorted((left, right) => compareNames(left.device, right.device))}
                keyOf={({ device }) => device}
                empty="No device matches."
                columns={[
                  ['Device', ({ device }) => <Link of={device} href={linkWith({ device })} />],
                  ['State', (one) => <Badge of={one.disabled === true ? 'disabled' : one.state} />],
                  ['Since', ({ sinceMs }) => timeToText(sinceMs)],
                  ['Reason', ({ reason }) => reason],
                  ['Node', ({ node, edge }) => edge ?? node],
                  [
                    'Labels',
                    ({ labels = {} }) =>
                      Object.entries(labels)
                        .map((pair) => pair.join('='))
                        .join(', '),
                  ],
                ]}
              />
              <Pages next={next} />
            </>
          )}
        </Show>
      </Card>
    </>
  );
}
