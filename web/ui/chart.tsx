import type { VNode } from 'preact';
import { useMemo, useState } from 'preact/hooks';
import type { Point } from '../data/cluster.ts';
import { numberToText, readingToText, timeToText, toVisible } from '../data/format.ts';
import { Card } from './basics.tsx';
import { joinLines, type Lines } from './chart-lines.ts';
import { lazy } from './lazy.tsx';
import type { PlotProps } from './plot.tsx';
import { type Column, Table } from './table.tsx';

const Plot = lazy(async () => (await import('./plot.tsx')).Plot);
const pageRows = 100;

interface ChartProps {
  readonly title: string;
  readonly note?: string;
  readonly points: readonly Point[];
  readonly isFromZero?: boolean;
}

/** A value over time, as a line or as a table. */
export function Chart({ points, ...props }: ChartProps): VNode {
  const data = useMemo(() => joinLines([{ name: 'Value', points }]), [points]);
  return <LinesChart {...props} data={data} />;
}

/** Several values over time, as lines or as a table. `data` must keep its identity until its contents change. */
export function LinesChart({ note, ...props }: PlotProps & { readonly note?: string | undefined }): VNode {
  const { title, data, span } = props;
  const [isTable, setTable] = useState(false);
  // Without a given time range (`span`), the time axis needs at least two points.
  const isDrawable = span !== undefined || data.timesMs.length > 1;
  const plot = isDrawable ? <Plot {...props} /> : <p class="empty">Waiting for more values.</p>;
  return (
    <Card
      title={title}
      note={note}
      tools={
        <button aria-pressed={isTable} onClick={() => setTable(!isTable)}>
          Table
        </button>
      }
    >
      <div class="chart-body">{isTable ? <ValuesTable title={title} data={data} /> : plot}</div>
    </Card>
  );
}

function ValuesTable({ title, data: { timesMs, lines } }: { title: string; data: Lines }): VNode {
  const [requestedPage, setPage] = useState(0);
  const rows = [...timesMs.keys()].filter((at) => lines.some(({ values }) => values[at] !== null)).toReversed();
  const pages = Math.ceil(rows.length / pageRows);
  const page = Math.max(0, Math.min(requestedPage, pages - 1));
  const columns = lines.map(({ name, values }): Column<number> => [
    toVisible(name),
    (at) => readingToText(values[at] ?? undefined),
    'right',
  ]);
  return (
    <>
      <Table
        name={toVisible(title)}
        rows={rows.slice(page * pageRows, (page + 1) * pageRows)}
        columns={[['Time', (at) => timeToText(timesMs[at])], ...columns]}
      />
      {pages > 1 && (
        <div class="row end">
          <span class="muted">
            Page {page + 1} of {numberToText(pages)}
          </span>
          <button onClick={() => setPage(page - 1)}>Newer</button>
          <button onClick={() => setPage(page + 1)}>Older</button>
        </div>
      )}
    </>
  );
}
