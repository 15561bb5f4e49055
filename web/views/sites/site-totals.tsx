import type { VNode } from 'preact';
import type { ProductModel } from '../../../src/features/devices/api/product.ts';
import type { HistoryAggregate } from '../../../src/features/history/api.ts';
import { linkWith, parameter } from '../../data/routing.ts';
import { useLoad } from '../../data/use-load.ts';
import { Card, Show } from '../../ui/basics.tsx';
import { LinesChart } from '../../ui/chart.tsx';
import { type Column, Table } from '../../ui/table.tsx';
import { valueWithUnit } from '../devices/model-values.ts';
import { Select } from '../history/history-charts.tsx';
import { HistoryNotes } from '../history/history-notes.tsx';
import { splitNotes } from '../history/chart-marks.ts';
import { NoHistory } from '../history/no-history.tsx';
import { goToRange, RangeBar, readRange } from '../history/range-bar.tsx';
import { spanToRange } from '../history/time-range.ts';
import { loadTotals, type Total, type TotalsRequest } from './load-totals.ts';

const defaultRange = '24h';
const kinds = [
  ['mean', 'Mean'],
  ['sumOfLast', 'Sum of the last values'],
  ['increase', 'Increase'],
] as const;
/** The caption of each kind of chart. The period is appended, as in `The readings of each 15m`. */
const captionPrefixes = {
  mean: 'The readings of each',
  sumOfLast: 'Sum of all devices at the end of each',
  increase: 'Increase of all devices in each',
};

/**
 * The Totals section of a site's page, as a table and as charts. A site is the set of devices with a certain label,
 * such as `site=north`, and a total aggregates the stored readings of one property over them for a time range. There
 * are separate totals for each product of these devices. `totalDevice` is the device name under which a rule may
 * publish further totals for the site.
 */
export function SiteTotals({
  products,
  ...site
}: Pick<TotalsRequest, 'label' | 'used' | 'totalDevice'> & { products: readonly ProductModel[] }): VNode {
  const request = {
    ...site,
    ...readRange(defaultRange),
    kind: kinds.find(([name]) => name === parameter('aggregate'))?.[0],
  };
  const loaded = useLoad(
    JSON.stringify([request, products]),
    () => loadTotals(request, products),
    request.to === '' ? 60_000 : 0,
  );
  const { totals = [], span, hasHistory = true } = loaded.data ?? {};
  return (
    <>
      <Card
        title="Totals"
        note="Over all devices of each product, in this range of time."
        tools={hasHistory && <RangeBar usual={defaultRange} />}
      >
        <HistoryNotes notes={loaded.data?.notes} />
        <Show of={loaded}>
          {() =>
            hasHistory || totals.length > 0 ? (
              <TotalsTable totals={totals} />
            ) : (
              <NoHistory text="No history records these reports. With a history, totals and charts appear here." />
            )
          }
        </Show>
      </Card>
      {span !== undefined && totals.length > 0 && (
        <>
          <div class="row">
            <Select
              label="Charts show"
              value={request.kind ?? ''}
              choices={[['', 'What fits the unit'], ...kinds]}
              onSelect={(aggregate) => void (location.hash = linkWith({ aggregate }))}
            />
          </div>
          <div class="columns" role="group" aria-label="Charts" aria-busy={loaded.isStale ? true : undefined}>
            {totals.map(({ key, title, unit, kind, every, data }) => (
              <LinesChart
                key={key}
                title={unit === undefined ? title : `${title} (${unit})`}
                note={`${captionPrefixes[kind]} ${every}`}
                unit={unit}
                data={data}
                span={span}
                gaps={splitNotes(loaded.data?.notes).gaps}
                onZoom={(selectedSpan) => goToRange(spanToRange(selectedSpan))}
              />
            ))}
          </div>
        </>
      )}
    </>
  );
}

function TotalsTable({ totals }: { totals: readonly Total[] }): VNode {
  const toColumn = (title: string, aggregate: HistoryAggregate): Column<Total> | false =>
    totals.some(({ values }) => values[aggregate] !== undefined) && [
      title,
      ({ values, unit }) => valueWithUnit(values[aggregate], { type: 'number', ...(unit !== undefined && { unit }) }),
      'right',
    ];
  return (
    <Table
      name="Totals"
      rows={totals}
      keyOf={({ key }) => key}
      empty="No numbers were reported in this range."
      columns={[
        ['Property', ({ title }) => title, 'wide'],
        toColumn('Sum at the end', 'sumOfLast'),
        toColumn('Increase', 'increase'),
        toColumn('Mean reading', 'mean'),
        toColumn('Lowest', 'min'),
        toColumn('Highest', 'max'),
      ]}
    />
  );
}
