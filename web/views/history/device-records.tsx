import type { VNode } from 'preact';
import type { ProductModel } from '../../../src/features/devices/api/product.ts';
import { address } from '../../data/addresses.ts';
import { get, useApi } from '../../data/api.ts';
import { compareNames, timeToText } from '../../data/format.ts';
import { useLoad } from '../../data/use-load.ts';
import { Card, Show, Value } from '../../ui/basics.tsx';
import type { Span } from '../../ui/chart-lines.ts';
import { type Column, Table } from '../../ui/table.tsx';
import { findOwn, titleOf, valueToText } from '../devices/model-values.ts';
import { chartsMax, describeProperty, findHistory } from './history-series.ts';
import { readRange } from './range-bar.tsx';
import { readNewest } from './read-newest.ts';
import { findSpan } from './time-range.ts';

interface RecordsProps {
  readonly device: string;
  readonly product: ProductModel | undefined;
}

const [rowsMax, pageRows] = [20, 200];
const lookBackMs = 30 * 86_400_000;
/** Margin by which a query extends into the future, because the browser's clock may be behind the node's. */
const clockSkewMarginMs = 300_000;

/**
 * The Events and Readings tables on a device's page. They show the newest events and reported values that the history
 * (the cluster's store of device data) has, up to the end of the charts' time range. Renders nothing if no history
 * records the device, because the charts already explain that.
 */
export function DeviceRecords(props: RecordsProps): VNode | null {
  const histories = useApi(address('readings/histories'), 30_000).data ?? [];
  if (findHistory(histories, props.device) === undefined) return null;
  return (
    <>
      <Events {...props} />
      <Readings {...props} />
    </>
  );
}

/**
 * Loads the newest items of the 30 days before the end of the range, newest first. `read` fetches one page. An empty
 * `range.to` means now, and only then are the items polled.
 */
function useNewest<Item extends { readonly timeMs: number }>(
  device: string,
  read: (query: {
    device: string[];
    from: string;
    to: string;
    limit: number;
  }) => Promise<{ readonly items: readonly Item[]; readonly next?: string }>,
): ReturnType<typeof useLoad<readonly Item[]>> & { readonly note: string } {
  const range = readRange('1h');
  const readSpan = ({ fromMs, toMs }: Span): ReturnType<typeof read> =>
    read({ device: [device], from: new Date(fromMs).toISOString(), to: new Date(toMs).toISOString(), limit: pageRows });
  const load = async (): Promise<readonly Item[]> => {
    const { toMs = Date.now() } = findSpan(range, Date.now()) ?? {};
    const span = { fromMs: Math.max(0, toMs - lookBackMs), toMs: range.to === '' ? toMs + clockSkewMarginMs : toMs };
    return (await readNewest(readSpan, span, rowsMax)).toReversed();
  };
  const loaded = useLoad(`${device} ${range.to}`, load, range.to === '' ? 10_000 : 0);
  const endText = range.to === '' ? '' : ` before ${timeToText(Date.parse(range.to))}`;
  return { ...loaded, note: `The last ${rowsMax}${endText}. Move the range of the charts to see earlier ones.` };
}

function Readings({ device, product }: RecordsProps): VNode {
  const loaded = useNewest(device, (query) => get(address('readings', query)));
  const rows = loaded.data ?? [];
  const reported = new Set(rows.flatMap(({ properties }) => Object.keys(properties)).toSorted(compareNames));
  const paths = [
    ...new Set([...Object.keys(product?.properties ?? {}).filter((one) => reported.has(one)), ...reported]),
  ];
  const columns = paths.slice(0, chartsMax).map((property): Column<(typeof rows)[number]> => {
    const { title, unit } = describeProperty(product === undefined ? [] : [product], { device, property });
    return [
      unit === undefined ? title : `${title} (${unit})`,
      ({ properties }) => valueToText(findOwn(properties, property), findOwn(product?.properties, property)),
      'right',
    ];
  });
  const truncationNote = paths.length > chartsMax ? ` ${chartsMax} of ${paths.length} properties are shown.` : '';
  return (
    <Card title="Readings" note={loaded.note + truncationNote}>
      <Show of={loaded}>
        {() => (
          <Table
            name="Readings"
            rows={rows}
            empty="It has reported nothing in 30 days."
            columns={[['Time', ({ timeMs }) => timeToText(timeMs)], ...columns]}
          />
        )}
      </Show>
    </Card>
  );
}

function Events({ device, product }: RecordsProps): VNode {
  const loaded = useNewest(device, (query) => get(address('timeline', { ...query, kind: 'event' })));
  return (
    <Card title="Events" note={loaded.note}>
      <Show of={loaded}>
        {(rows) => (
          <Table
            name="Events"
            rows={rows}
            empty="It has sent no event in 30 days."
            columns={[
              ['Time', ({ timeMs }) => timeToText(timeMs)],
              ['Event', ({ name }) => titleOf(name, findOwn(product?.events, name))],
              ['Data', ({ value }) => ((value ?? undefined) === undefined ? undefined : <Value of={value} />), 'wide'],
            ]}
          />
        )}
      </Show>
    </Card>
  );
}
