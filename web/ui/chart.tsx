import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import type { Point } from '../data/cluster.js';
import { readingToText, timeToText, toVisible } from '../data/format.js';
import { Card } from './basics.js';
import { Table } from './table.js';

interface ChartProps {
  readonly title: string;
  readonly note?: string;
  readonly points: readonly Point[];
  readonly isFromZero?: boolean;
}

/** A value over time, as a line or as a table. */
export function Chart(props: ChartProps): VNode {
  const { title, note, points } = props;
  const [isTable, setTable] = useState(false);
  const line = points.length < 2 ? <p class="empty">Waiting for more values.</p> : <Line {...props} />;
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
      <div class="chart">
        {isTable ? (
          <Table
            name={toVisible(title)}
            rows={points.toReversed()}
            columns={[
              ['Time', ([ms]) => timeToText(ms)],
              ['Value', ([, value]) => readingToText(value), 'right'],
            ]}
          />
        ) : (
          line
        )}
      </div>
    </Card>
  );
}

function Line({ title, points, isFromZero = false }: ChartProps): VNode {
  const [pointer, setPointer] = useState<number>();
  const values = points.map(([, value]) => value);
  const ticks = findTicks(Math.min(...values, ...(isFromZero ? [0] : [])), Math.max(...values));
  const [low = 0, high = 1, first = 0, last = 1] = [ticks[0], ticks.at(-1), points[0]?.[0], points.at(-1)?.[0]];
  const toX = (ms: number): number => (100 * (ms - first)) / (last - first || 1);
  const toY = (value: number): number => (100 * (high - value)) / (high - low);
  const toPath = (run: readonly Point[]): string =>
    run.map(([ms, value]) => `${toX(ms).toFixed(2)} ${toY(value).toFixed(2)}`).join('L');
  const runs = splitAtGaps(points);
  const near = pointer === undefined ? undefined : points.find(([ms]) => toX(ms) >= pointer);
  return (
    <svg
      role="img"
      aria-label={`${toVisible(title)}: last value ${readingToText(values.at(-1))}`}
      onPointerLeave={() => setPointer(undefined)}
      onPointerMove={({ clientX, currentTarget }) =>
        setPointer((100 * (clientX - currentTarget.getBoundingClientRect().left)) / currentTarget.clientWidth)
      }
    >
      {ticks.map((tick) => (
        <g key={tick}>
          <line x2="100%" y1={`${toY(tick)}%`} y2={`${toY(tick)}%`} />
          <text x="-10" y={`${toY(tick)}%`} dy="4" text-anchor="end">
            {tick.toLocaleString('en', { notation: 'compact', maximumSignificantDigits: 5 })}
          </text>
        </g>
      ))}
      <svg viewBox="0 0 100 100" preserveAspectRatio="none">
        <path class="area" d={runs.map((run) => `M${toPath(run)}V100H${toX(run[0]?.[0] ?? 0).toFixed(2)}Z`).join('')} />
        <path class="line" d={runs.map((run) => `M${toPath(run)}h0`).join('')} />
      </svg>
      <text y="100%" dy="20">
        {timeToText(first)}
      </text>
      <text x="100%" y="100%" dy="20" text-anchor="end">
        {timeToText(last)}
      </text>
      {near !== undefined && (
        <>
          <circle cx={`${toX(near[0])}%`} cy={`${toY(near[1])}%`} r="4" />
          <text class="reading" x="50%" y="100%" dy="20" text-anchor="middle">
            {readingToText(near[1])} at {timeToText(near[0])}
          </text>
        </>
      )}
    </svg>
  );
}

/** A line across a time without values would invent them. */
function splitAtGaps(points: readonly Point[]): readonly (readonly Point[])[] {
  const steps = points.map(([ms], index) => ms - (points[index - 1]?.[0] ?? ms));
  const usualMs = steps.toSorted((left, right) => left - right)[steps.length >> 1] ?? 0;
  const starts = steps.flatMap((ms, index) => (index === 0 || ms > 5 * usualMs ? index : []));
  return starts.map((start, index) => points.slice(start, starts[index + 1]));
}

/** Round values from below `low` to above `high`. */
function findTicks(low: number, high: number): readonly number[] {
  const rough = Math.max(high / 3 - low / 3, Math.abs(high) / 1000) || 1;
  const power = 10 ** Math.floor(Math.log10(rough));
  const step = power * ([1, 2, 5].find((one) => one * power >= rough) ?? 10);
  // A constant value at the bottom would look like 0.
  const start = Math.floor(low / step) - (low === high && low !== 0 ? 1 : 0);
  return Array.from({ length: Math.min(6, Math.floor(high / step) - start + 2) }, (_, index) => (start + index) * step);
}
