import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import type { ExportedDevice } from '../../../src/features/devices/api.ts';
import { address } from '../../data/addresses.ts';
import { get } from '../../data/api.ts';
import { saveFile } from '../../data/save-file.ts';
import { Notice } from '../../ui/basics.tsx';
import { type FormValues, onSubmit, useWork } from '../../ui/forms.tsx';
import { useStop } from './bulk-work.tsx';
import { SelectField, countToText, Modal } from './parts.tsx';

/**
 * The filter of the device list, as read from the URL. An empty field matches all devices. `wanted` selects by whether
 * a device has reported its desired values, such as `pending`.
 */
export type ListFilter = Readonly<Record<'search' | 'product' | 'label' | 'state' | 'wanted', string>>;

const formats = [
  ['csv', 'CSV, for a spreadsheet'],
  ['jsonl', 'JSON lines'],
] as const;

/**
 * Dialog that downloads the labels and settings of the devices that match `filter`, or of just those in `only`. The
 * file has the same format as that of `scalebus device export`, and can be imported again.
 */
export function ExportDialog({
  filter,
  only,
  onClose,
}: {
  filter: ListFilter;
  only?: ReadonlySet<string>;
  onClose: () => void;
}): VNode {
  const { isBusy, error, start } = useWork();
  const { signal } = useStop();
  const [note, setNote] = useState('');
  const save = async ({ format = 'csv' }: FormValues): Promise<void> => {
    const { DeviceTable, toJsonLine } = await import('../../../src/features/devices/commands/device-table.ts');
    const devices: ExportedDevice[] = [];
    const lastSelectedName = only && [...only].toSorted().at(-1);
    // The state or labels of a selected device may have changed since it was selected, so filter by name only.
    const query = only === undefined ? filter : { search: filter.search, product: filter.product };
    for (let after: string | undefined = ''; after !== undefined;) {
      setNote(`${countToText(devices.length)} so far…`);
      const cursor: string = after;
      const page = await get(address('devices/export', { ...query, after: cursor, limit: 1000 }));
      if (signal.aborted) return;
      devices.push(...page.devices.filter(({ device }) => only?.has(device) ?? true));
      // Pages are sorted by name, so stop once the last selected device has been read.
      after =
        lastSelectedName !== undefined && (page.next ?? lastSelectedName) >= lastSelectedName ? undefined : page.next;
    }
    if (devices.length === 0) {
      setNote('None of these devices has an entry, so there is nothing to save.');
      return;
    }
    const table = new DeviceTable();
    for (const device of devices) table.add(device);
    // Without a byte order mark, Excel reads the file in the code page of Windows.
    const lines =
      format === 'csv'
        ? [`\uFEFF${table.header()}`, ...devices.map((one) => table.line(one))]
        : devices.map(toJsonLine);
    saveFile(
      `devices.${format}`,
      lines.map((line) => `${line}\n`),
    );
    setNote(`The file devices.${format} has ${countToText(devices.length)}.`);
  };
  return (
    <Modal title="Export devices" onClose={onClose}>
      {(close) => (
        <form class="stack" onSubmit={onSubmit((values) => start(() => save(values)))}>
          <p>
            The file has the labels and settings of{' '}
            {only === undefined ? 'all devices that match the filter' : 'the selected devices'}, and no secrets. An
            import reads it again. A device that has only connected, and was never added, is left out.
          </p>
          <SelectField name="format" label="Format" choices={formats} />
          <Notice tone="info" text={error === '' ? note : ''} />
          <Notice text={error} />
          <div class="row end">
            <button type="button" onClick={close}>
              {isBusy ? 'Stop' : 'Close'}
            </button>
            <button class="primary" aria-disabled={isBusy}>
              Save the file
            </button>
          </div>
        </form>
      )}
    </Modal>
  );
}
