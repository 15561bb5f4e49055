import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import type { SessionInfo } from '../../../src/console/access/session-handlers.ts';
import type { ProductModel } from '../../../src/features/devices/api/product.ts';
import { nameToRef } from '../../../src/features/devices/directory/device-name.ts';
import type { DeviceTablePage } from '../../../src/features/devices/fleet-operations.ts';
import { address } from '../../data/addresses.ts';
import { type Loaded, useApi } from '../../data/api.ts';
import type { ViewProps } from '../../data/cluster.ts';
import { linkTo, linkWith, parameter } from '../../data/routing.ts';
import { Card, NextStep, Notice, Show } from '../../ui/basics.tsx';
import { Filter } from '../../ui/forms.tsx';
import { lazy } from '../../ui/lazy.tsx';
import { Pages, Table } from '../../ui/table.tsx';
import { useActiveAlarms } from '../alarms/alarm-info.ts';
import { mayAddDevices } from './device-scope.ts';
import { Device } from './device.tsx';
import { AddDialog } from './entry-dialogs.tsx';
import { ExportDialog, type ListFilter } from './export-dialog.tsx';
import { ColumnsDialog, findPropertyColumns, listRequestedProperties, listColumns } from './list-columns.tsx';
import { DialogButton, StateFigures } from './parts.tsx';
import { SelectionBar } from './selection.tsx';

const ImportDialog = lazy(async () => (await import('./import-dialog.tsx')).ImportDialog);

interface ListProps {
  readonly session: SessionInfo;
  readonly products: readonly ProductModel[];
  readonly filter: ListFilter;
}

/** The Devices page: the list of devices, or the device that the URL names. */
export function Devices({ session }: ViewProps): VNode {
  const device = parameter('device');
  const filter = {
    search: parameter('search'),
    product: parameter('product'),
    label: parameter('label'),
    state: parameter('state'),
    // Filters by the state of a device's desired values, which the cluster writes to it until it reports them.
    wanted: parameter('wanted'),
  };
  return (
    <Show of={useApi(address('products'), 15_000)}>
      {(products) =>
        device === '' ? (
          <List session={session} products={products} filter={filter} />
        ) : (
          <Device
            key={device}
            device={device}
            session={session}
            product={products.find(({ name }) => name === nameToRef(device).product)}
          />
        )
      }
    </Show>
  );
}

function List(props: ListProps): VNode {
  const { products, filter } = props;
  const { product, label } = filter;
  const page = useApi(
    address('devices/table', {
      ...filter,
      after: parameter('after'),
      property: listRequestedProperties(products, product),
    }),
    5000,
  );
  const { data: counts, error } = useApi(address('devices/count', { product, label }), 10_000);
  // True if there are no devices at all: the first page is empty although no filter is set.
  const hasNoDevices = page.data?.devices.length === 0 && Object.values(filter).join('') + parameter('after') === '';
  const listedProducts = page.data?.devices.map(({ device }) => nameToRef(device).product) ?? [];
  const choices = [...new Set(['', product, ...products.map(({ name }) => name), ...listedProducts])].toSorted();
  return (
    <>
      <Notice text={error === page.error ? '' : error} />
      {!hasNoDevices && <StateFigures of={counts} />}
      <Card
        title="Devices"
        note={hasNoDevices ? undefined : 'Sorted by name.'}
        tools={page.data && <Tools {...props} page={page.data} />}
      >
        {!hasNoDevices && (
          <Filter
            fields={[
              { name: 'search', label: 'Name contains' },
              { name: 'product', label: 'Product', hint: 'any', choices },
              { name: 'label', label: 'Label', hint: 'site=north' },
              {
                name: 'state',
                label: 'State',
                hint: 'any',
                choices: ['', 'online', 'disconnected', 'offline', 'silent', 'unknown', 'refused'],
              },
              { name: 'wanted', label: 'Desired values', hint: 'any', choices: ['', 'in-sync', 'pending', 'refused'] },
            ]}
          />
        )}
        <Rows key={JSON.stringify(filter)} {...props} page={page} hasNoDevices={hasNoDevices} />
      </Card>
    </>
  );
}

/**
 * The buttons above the list. `scope` lists the devices to which the user's account is limited, which decides whether
 * it may add any.
 */
function Tools({ session, products, filter, page: { devices, scope } }: ListProps & { page: DeviceTablePage }): VNode {
  const properties = findPropertyColumns(devices, products);
  const addDialogProps = { products: products.map(({ name }) => name), product: filter.product, scope };
  const mayAdd = session.manage.includes('devices') && mayAddDevices(scope);
  return (
    <>
      {properties !== undefined && properties.all.length > 1 && (
        <DialogButton label="Columns">
          {(close) => <ColumnsDialog properties={properties} onClose={close} />}
        </DialogButton>
      )}
      {devices.length > 0 && (
        <DialogButton label="Export">{(close) => <ExportDialog filter={filter} onClose={close} />}</DialogButton>
      )}
      {mayAdd && (
        <>
          <DialogButton label="Import">{(close) => <ImportDialog {...addDialogProps} onClose={close} />}</DialogButton>
          <DialogButton label="Add a device" isPrimary>
            {(close) => <AddDialog {...addDialogProps} onClose={close} />}
          </DialogButton>
          {parameter('new') !== '' && <AddDialog {...addDialogProps} onClose={closeAddDialog} />}
        </>
      )}
    </>
  );
}

/**
 * The URL parameter `new` opens the dialog that adds a device, so closing the dialog removes it. If a device was added,
 * the URL already points to its page.
 */
function closeAddDialog(): void {
  if (parameter('new') !== '') location.replace(linkWith({ new: '' }));
}

/**
 * The device table and its selection. The selection survives paging, and is reset when the filter changes. If there are
 * no devices at all, a hint on how to begin replaces the table.
 */
function Rows({
  session,
  products,
  filter,
  page,
  hasNoDevices,
}: ListProps & { page: Loaded<DeviceTablePage>; hasNoDevices: boolean }): VNode {
  const [selected, setSelected] = useState<ReadonlySet<string>>(new Set());
  const alarms = useActiveAlarms(session);
  const hasMore = page.data?.next !== undefined || parameter('after') !== '';
  return (
    <div class="selectable-rows">
      {(selected.size > 0 || (page.data?.devices.length ?? 0) > 0) && (
        <SelectionBar
          selected={selected}
          select={setSelected}
          filter={filter}
          hasMore={hasMore}
          products={products}
          mayChange={session.manage.includes('devices')}
        />
      )}
      <Show of={page}>
        {({ devices, next, scope }) =>
          hasNoDevices ? (
            <FirstStep
              session={session}
              hasProducts={products.length > 0}
              mayAdd={session.manage.includes('devices') && mayAddDevices(scope)}
            />
          ) : (
            <>
              <Table
                name="Devices"
                rows={devices}
                keyOf={({ device }) => device}
                selection={{ keys: selected, onChange: setSelected }}
                empty="No device matches."
                columns={listColumns(devices, products, alarms)}
              />
              <Pages next={next} />
            </>
          )
        }
      </Show>
    </div>
  );
}

function FirstStep({
  session,
  hasProducts,
  mayAdd,
}: {
  session: SessionInfo;
  hasProducts: boolean;
  mayAdd: boolean;
}): VNode {
  if (!hasProducts && session.manage.includes('resources') && session.modules.includes('resources')) {
    return (
      <NextStep
        text="There is no device yet. Begin with a product: it says what its devices report, and which commands they take."
        action={{ label: 'Add a product', href: linkTo('resources', { new: 'product' }) }}
      />
    );
  }
  if (!mayAdd) {
    return (
      <NextStep text="There is no device that you may see. A device is listed when it is added or has connected." />
    );
  }
  return (
    <NextStep
      text="There is no device yet. Add one, or import a file with many. Its page shows the line that sends a first report."
      action={{ label: 'Add the first device', href: linkTo('devices', { new: 1 }) }}
    />
  );
}
