import type { VNode } from 'preact';
import { useEffect, useMemo, useState } from 'preact/hooks';
import type { ProductModel } from '../../../src/features/devices/api/product.ts';
import type { HistoryPoint } from '../../../src/features/history/api.ts';
import { csvHeader, pointsToCsv } from '../../../src/features/history/files/write-csv.ts';
import { address } from '../../data/addresses.ts';
import { get } from '../../data/api.ts';
import { numberToText, sumOf } from '../../data/format.ts';
import { saveFile } from '../../data/save-file.ts';
import { Notice } from '../../ui/basics.tsx';
import { Dialog } from '../../ui/forms.tsx';
import { reportToPoint, seriesToCsv } from './history-csv.ts';
import type { ShownHistory } from './load-history.ts';

interface ExportProps {
  readonly shown: ShownHistory;
  readonly products: readonly ProductModel[];
}

/** Maximum number of readings in an export. The browser holds the whole file in memory until it is complete. */
const readingsMax = 1_000_000;
const [chartValuesChoice, rawReadingsChoice] = ['The values of the charts', 'Each reading, as it was reported'];

/**
 * The Export button of the history charts, which saves the shown time range as a CSV file. The user chooses between the
 * aggregated values that the charts show, and the raw readings, which are fetched for the export.
 */
export function ExportHistory(props: ExportProps): VNode {
  const [dialogProps, setDialogProps] = useState<ExportProps>();
  return (
    <>
      <button aria-haspopup="dialog" onClick={() => setDialogProps(props)}>
        Export
      </button>
      {dialogProps !== undefined && <ExportDialog {...dialogProps} onClose={() => setDialogProps(undefined)} />}
    </>
  );
}

function ExportDialog({ shown, products, onClose }: ExportProps & { onClose: () => void }): VNode {
  const [count, setCount] = useState(0);
  const abortController = useMemo(() => new AbortController(), []);
  useEffect(() => () => abortController.abort(), []);
  const saveReadings = async (): Promise<void> => {
    const parts = [csvHeader];
    let total = 0;
    for await (const points of readPoints(shown)) {
      abortController.signal.throwIfAborted();
      setCount((total += sumOf(points, ({ properties }) => Object.keys(properties).length)));
      if (total > readingsMax) {
        throw new Error(
          `The range has more than ${numberToText(readingsMax)} readings. Choose a shorter one, or use scalebus readings export.`,
        );
      }
      parts.push(pointsToCsv(points));
    }
    saveFile('readings.csv', parts);
  };
  return (
    <Dialog
      label="Save as CSV"
      question="The file has the chosen devices, properties and range. Its times are in UTC."
      fields={[{ name: 'content', label: 'Content', choices: [chartValuesChoice, rawReadingsChoice] }]}
      run={async ({ content }) =>
        content === rawReadingsChoice
          ? saveReadings()
          : saveFile('history.csv', [seriesToCsv(shown.series, products, shown.every)])
      }
      onClose={onClose}
    >
      <Notice tone="info" text={count === 0 ? '' : `${numberToText(count)} readings so far.`} />
    </Dialog>
  );
}

/**
 * Yields the raw readings of the charts' request in batches. Readings normally come from the history, the dedicated
 * store of readings. For some devices and time ranges, only an event stream has recorded them. Those are read first.
 */
async function* readPoints({
  wish: request,
  recorded: devicesInHistory,
  streamed: streamRanges,
}: ShownHistory): AsyncGenerator<readonly HistoryPoint[]> {
  const { from, to, properties } = request;
  for (const range of streamRanges) {
    const { points } = await get(address('devices/history', range));
    yield points.map((report) => reportToPoint(range.device, report, properties));
  }
  // The empty cursor requests the first page, and `undefined` means that there is no further page.
  let after = devicesInHistory.length === 0 ? undefined : '';
  while (after !== undefined) {
    const page = await get(
      address('readings', { device: devicesInHistory, property: properties, from, to, after, limit: 5000 }),
    );
    yield page.items;
    after = page.next;
  }
}
