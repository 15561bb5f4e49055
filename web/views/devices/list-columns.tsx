/**
 * The columns of the device table, which the Devices page and the pages of a product and of a site share. If all rows
 * belong to one product, the latest values get one column for each property, and the user can choose which. Otherwise a
 * single column summarizes the first few values of each device.
 */
import type { VNode } from 'preact';
import { findDisplayName, listOtherLabels } from '../../../src/features/devices/api/display-name.ts';
import type { ProductModel } from '../../../src/features/devices/api/product.ts';
import { nameToRef } from '../../../src/features/devices/directory/device-name.ts';
import type { DeviceTableRow } from '../../../src/features/devices/fleet-operations.ts';
import type { AlarmPage } from '../../../src/features/rules/api/rule-state.ts';
import type { Loaded } from '../../data/api.ts';
import { timeToText } from '../../data/format.ts';
import { linkTo, linkWith, parameter, viewName } from '../../data/routing.ts';
import { Badge, Link, Text } from '../../ui/basics.tsx';
import { Dialog, type FormValues } from '../../ui/forms.tsx';
import type { Column } from '../../ui/table.tsx';
import { compareUrgency, findDevice } from '../alarms/alarm-info.ts';
import { joinNames, splitNames } from '../history/history-series.ts';
import { findOwn, labelOf, titleOf, valueToText, valueWithUnit } from './model-values.ts';
import { Chips, StateBadge, CheckboxField, DesiredBadge } from './parts.tsx';

const [defaultColumnCount, columnsMax, summaryValuesMax] = [4, 12, 3];

function readChosenColumns(): readonly string[] {
  return splitNames(parameter('columns')).slice(0, columnsMax);
}

/**
 * Returns the properties that may become columns. A row has only a limited number of values, so the query names these
 * properties to make the node return them first.
 */
export function listRequestedProperties(products: readonly ProductModel[], product: string): readonly string[] {
  const models = products.filter(({ name }) => product === '' || name === product);
  const defaults = models.flatMap(({ properties = {} }) => Object.keys(properties).slice(0, defaultColumnCount));
  return [...new Set([...readChosenColumns(), ...defaults])].slice(0, 60);
}

/** The properties that can be shown as columns when all rows belong to one product. */
export interface PropertyColumns {
  readonly product: ProductModel | undefined;
  readonly all: readonly string[];
  readonly shown: readonly string[];
}

/** Returns the available and shown property columns, or `undefined` unless all rows belong to one product. */
export function findPropertyColumns(
  rows: readonly DeviceTableRow[],
  products: readonly ProductModel[],
): PropertyColumns | undefined {
  const [name, secondProduct] = new Set(rows.map(({ device }) => nameToRef(device).product));
  if (name === undefined || secondProduct !== undefined) return undefined;
  const product = products.find((one) => one.name === name);
  const reported = rows.flatMap(({ values }) => Object.keys(values)).toSorted();
  const all = [...new Set([...Object.keys(product?.properties ?? {}), ...reported])];
  const chosen = readChosenColumns().filter((one) => all.includes(one));
  return { product, all, shown: chosen.length > 0 ? chosen : all.slice(0, defaultColumnCount) };
}

/**
 * Returns the columns for these rows, each as `[title, cell renderer, optional style]`. A column that no row needs is
 * `false`.
 */
export function listColumns(
  rows: readonly DeviceTableRow[],
  products: readonly ProductModel[],
  alarms: Loaded<AlarmPage>,
): readonly (Column<DeviceTableRow> | false)[] {
  const properties = findPropertyColumns(rows, products);
  const values = properties?.shown.map((name): Column<DeviceTableRow> => {
    const model = findOwn(properties.product?.properties, name);
    const read = (row: DeviceTableRow): VNode | undefined => {
      const text = valueToText(findOwn(row.values, name), model);
      return text === '' ? undefined : <Text of={text} max={40} />;
    };
    const isNumber =
      model === undefined
        ? rows.some((row) => typeof row.values[name] === 'number')
        : /number|integer/.test(model.type);
    return isNumber ? [labelOf(name, model), read, 'right'] : [labelOf(name, model), read];
  });
  return [
    ['Device', (row) => <DeviceLink of={row} />],
    ['State', (row) => <StateBadge of={row} />],
    alarmColumn(alarms),
    ...(values ?? [['Latest values', (row) => toSummary(row, products)] satisfies Column<DeviceTableRow>]),
    [
      'Last report',
      ({ reportedMs, fault: readError }) =>
        readError === undefined ? reportedMs && timeToText(reportedMs) : `Not read: ${readError}`,
    ],
    // A desired value is one that the cluster writes to the device until the device reports it.
    rows.some(({ wanted: desired }) => desired !== undefined) && [
      'Desired',
      ({ wanted: desired }) => desired && <DesiredBadge of={desired.state} />,
    ],
    // When and why the cluster last refused a login or a message of the device.
    rows.some(({ refused: lastRefusal }) => lastRefusal !== undefined) && [
      'Refused',
      ({ refused: lastRefusal }) =>
        lastRefusal && <Text of={`${timeToText(lastRefusal.timeMs)}: ${lastRefusal.why}`} max={240} />,
      'wide',
    ],
    ['Labels', ({ labels }) => <Chips of={listOtherLabels(labels)} shownMax={3} />, 'wide'],
  ];
}

function DeviceLink({ of: { device, labels } }: { of: DeviceTableRow }): VNode {
  const name = findDisplayName(labels);
  return (
    <>
      <Link of={name ?? device} href={linkOf(device)} />
      {name !== undefined && (
        <div class="muted">
          <Text of={device} />
        </div>
      )}
    </>
  );
}

/**
 * Returns the column with the highest alarm severity of each device. An empty cell means no alarm, so if the list of
 * alarms is incomplete, the cell says "not known" instead.
 */
function alarmColumn({ data, error }: Loaded<AlarmPage>): Column<DeviceTableRow> | false {
  const isComplete = error === undefined && data?.next === undefined && data?.partial !== true;
  // The most urgent alarm comes last, so that it overwrites the others of its device in the map.
  const worstLast = data?.alarms.toSorted(compareUrgency).toReversed() ?? [];
  const severities = new Map(worstLast.map((alarm) => [findDevice(alarm), alarm.severity]));
  const read = ({ device }: DeviceTableRow): VNode | undefined => {
    const severity = severities.get(device);
    if (severity === undefined && isComplete) return undefined;
    return <a href={linkTo('alarms', { device })}>{severity === undefined ? 'not known' : <Badge of={severity} />}</a>;
  };
  return (severities.size > 0 || !isComplete) && ['Alarm', read];
}

/**
 * Returns the link to a device's page. On the device list, the link keeps the filter so that the back link can restore
 * it.
 */
function linkOf(device: string): string {
  return viewName() === 'devices' ? linkWith({ device }) : linkTo('devices', { device });
}

function toSummary({ device, values }: DeviceTableRow, products: readonly ProductModel[]): VNode | undefined {
  const { properties = {} } = products.find(({ name }) => name === nameToRef(device).product) ?? {};
  const names = [...new Set([...Object.keys(properties), ...Object.keys(values)])].filter((name) =>
    Object.hasOwn(values, name),
  );
  if (names.length === 0) return undefined;
  return (
    <span class="device-summary">
      {names.slice(0, summaryValuesMax).map((name) => (
        <span key={name}>
          <span class="muted">
            <Text of={titleOf(name, findOwn(properties, name))} max={30} />
          </span>{' '}
          <Text of={valueWithUnit(values[name], findOwn(properties, name))} max={30} />
        </span>
      ))}
    </span>
  );
}

/** Dialog to choose which properties are shown as columns. The choice is stored in the URL. */
export function ColumnsDialog({
  properties: { product, all, shown },
  onClose,
}: {
  properties: PropertyColumns;
  onClose: () => void;
}): VNode {
  const choose = async (checkedBoxes: FormValues): Promise<void> => {
    const chosen = all.filter((_name, index) => `c${index}` in checkedBoxes);
    if (chosen.length > columnsMax) throw new Error(`Choose at most ${columnsMax} properties.`);
    location.hash = linkWith({ columns: joinNames(chosen) });
  };
  return (
    <Dialog
      label="Show these columns"
      question="Each property is a column with its latest value."
      run={choose}
      onClose={onClose}
    >
      <div class="device-fields">
        {all.map((name, index) => (
          <CheckboxField
            key={name}
            name={`c${index}`}
            label={labelOf(name, findOwn(product?.properties, name))}
            isOn={shown.includes(name)}
          />
        ))}
      </div>
    </Dialog>
  );
}
