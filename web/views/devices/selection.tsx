import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import type { ProductModel } from '../../../src/features/devices/api/product.ts';
import { nameToRef } from '../../../src/features/devices/directory/device-name.ts';
import { address } from '../../data/addresses.ts';
import { get, post } from '../../data/api.ts';
import { numberToText } from '../../data/format.ts';
import { linkTo } from '../../data/routing.ts';
import { Notice } from '../../ui/basics.tsx';
import { useWork } from '../../ui/forms.tsx';
import { devicesMax, joinNames } from '../history/history-series.ts';
import { type BulkAction, BulkDialog, useStop } from './bulk-work.tsx';
import { changeDevice } from './change-device.ts';
import {
  AnyCommandFields,
  AnyValueFields,
  findWritable,
  hasChoice,
  readAnyCommand,
  readAnyValue,
} from './command-fields.tsx';
import { type ListFilter, ExportDialog } from './export-dialog.tsx';
import { countToText, DialogButton, AutocompleteField, CheckboxField } from './parts.tsx';

const selectedMax = 200_000;

interface SelectionProps {
  readonly selected: ReadonlySet<string>;
  readonly select: (devices: ReadonlySet<string>) => void;
  readonly filter: ListFilter;
  /** Whether the filter matches more devices than this page shows. */
  readonly hasMore: boolean;
  readonly products: readonly ProductModel[];
  readonly mayChange: boolean;
}

/**
 * The bar of actions for the selected devices. It precedes the rows in tab order, but is drawn below them so that they
 * do not shift.
 */
export function SelectionBar({ selected, select, filter, hasMore, products, mayChange }: SelectionProps): VNode {
  const [openDialog, setOpenDialog] = useState<{
    readonly action: BulkAction;
    readonly devices: readonly string[];
    readonly done: Set<string>;
  }>();
  const close = (): void => {
    // Devices that failed or were not attempted stay selected for a retry.
    select(new Set([...selected].filter((device) => openDialog?.done.has(device) !== true)));
    setOpenDialog(undefined);
  };
  const devices = [...selected];
  const { product: firstProduct } = nameToRef(devices[0] ?? '/');
  const isOneProduct = devices.every((device) => device.startsWith(`${firstProduct}/`));
  const actions = mayChange ? listActions(products.find(({ name }) => isOneProduct && name === firstProduct)) : [];
  return (
    <div class="row selection-bar" role="group" aria-label="Selection">
      <span role="status" class={selected.size === 0 ? 'muted' : undefined}>
        {selected.size === 0 ? 'Tick devices to act on several at once.' : <b>{countToText(selected.size)} selected</b>}
      </span>
      {selected.size > 0 && (
        <>
          {hasMore && <SelectAll filter={filter} select={select} />}
          <button type="button" onClick={() => select(new Set())}>
            Clear
          </button>
          <span class="gap" />
          {selected.size <= devicesMax && (
            <a class="button" href={linkTo('history', { devices: joinNames(devices) })}>
              Show history
            </a>
          )}
          <DialogButton label="Export these">
            {(closeDialog) => <ExportDialog filter={filter} only={selected} onClose={closeDialog} />}
          </DialogButton>
          {actions.map((action) => (
            <button
              key={action.label}
              type="button"
              aria-haspopup="dialog"
              onClick={() => setOpenDialog({ action, devices: devices.toSorted(), done: new Set() })}
            >
              {action.label}
            </button>
          ))}
        </>
      )}
      {openDialog !== undefined && (
        <BulkDialog
          action={openDialog.action}
          devices={openDialog.devices}
          onDone={(device) => openDialog.done.add(device)}
          onClose={close}
        />
      )}
    </div>
  );
}

/**
 * Selects all devices that match the filter. It fetches their names up front, so that an action can show the exact
 * count and does not affect devices added later.
 */
function SelectAll({ filter, select }: Pick<SelectionProps, 'filter' | 'select'>): VNode {
  const { isBusy, error, start } = useWork();
  const [count, setCount] = useState(0);
  const { signal } = useStop();
  const readAll = async (): Promise<void> => {
    const names = new Set<string>();
    for (let after: string | undefined = ''; after !== undefined && !signal.aborted;) {
      setCount(names.size);
      if (names.size >= selectedMax) throw new Error(`More than ${countToText(selectedMax)} match. Narrow the filter.`);
      const cursor: string = after;
      const { devices, next } = await get(address('devices', { ...filter, after: cursor, limit: 1000 }));
      for (const { device } of devices) names.add(device);
      after = next;
    }
    if (!signal.aborted) select(names);
  };
  return (
    <>
      <button type="button" aria-disabled={isBusy} onClick={() => start(readAll)}>
        {isBusy ? `Selecting… ${numberToText(count)}` : 'Select all that match'}
      </button>
      <Notice text={error} />
    </>
  );
}

/**
 * Returns the actions for the selected devices. `product` is undefined unless they all belong to one product that has a
 * model. Without it, the user types the name of a command or property.
 */
function listActions(product: ProductModel | undefined): readonly BulkAction[] {
  const command: BulkAction = {
    label: 'Send a command',
    question: 'Each device gets this command.',
    result: 'took the command',
    // Offline devices make many consecutive failures normal, so they must not stop the action.
    givesUp: false,
    fields: <AnyCommandFields product={product} />,
    prepare: (values) => {
      const request = readAnyCommand(values, product);
      return (device) => post('devices/command', { ...request, device });
    },
  };
  const setDesired: BulkAction = {
    label: 'Want a value',
    question: 'Each device gets this value now, or when it connects, until it reports it.',
    result: 'got the desired value',
    fields: <AnyValueFields product={product} />,
    prepare: (formValues) => {
      const values = readAnyValue(formValues, product);
      return (target) => post('devices/want', { target, values });
    },
  };
  return [
    ...(hasChoice(product?.commands) ? [command] : []),
    ...(hasChoice(findWritable(product)) ? [setDesired] : []),
    ...entryActions,
  ];
}

/** The actions that change or delete the stored record (entry) of each device, and so need no product model. */
const entryActions: readonly BulkAction[] = [
  {
    label: 'Set a label',
    question: 'Each device gets this label. Its other labels stay.',
    result: 'changed',
    fields: (
      <>
        <AutocompleteField name="name" label="Name of the label" initial="" suggestions={[]} isRequired />
        <AutocompleteField
          name="value"
          label="Value"
          hint="Leave it empty to remove the label."
          initial=""
          suggestions={[]}
        />
      </>
    ),
    prepare:
      ({ name = '', value = '' }) =>
      (device) =>
        changeDevice(device, { labels: { [name.trim()]: value } }),
  },
  {
    label: 'Enable',
    question: 'These devices may log in again.',
    result: 'enabled',
    prepare: () => (device) => changeDevice(device, { disabled: false }),
  },
  {
    label: 'Disable',
    question: 'This disconnects these devices, and refuses them until they are enabled.',
    result: 'disabled',
    isDangerous: true,
    prepare: () => (device) => changeDevice(device, { disabled: true }),
  },
  {
    label: 'Delete',
    question:
      'This disconnects these devices, and deletes their labels, settings, secrets and latest values. It cannot be undone.',
    result: 'deleted',
    isDangerous: true,
    fields: <CheckboxField name="history" label="Also delete their readings, events and alarms" />,
    prepare:
      ({ history }) =>
      (device) =>
        post('devices/remove', { device, ...(history !== undefined && { history: true }) }),
  },
];
