import type { VNode } from 'preact';
import { useEffect, useMemo, useState } from 'preact/hooks';
import type { Figure } from '../../../src/console/fleet/fleet-figures.ts';
import { address } from '../../data/addresses.ts';
import { useApi } from '../../data/api.ts';
import { numberToText, timeToText } from '../../data/format.ts';
import { linkWith, parameter } from '../../data/routing.ts';
import { Card, Show } from '../../ui/basics.tsx';
import { type Column, Table } from '../../ui/table.tsx';
import { countMinutes, type DayLine, findRange, findAxisMax, indexToMs, toDayLine, toRuns } from './day-lines.ts';

/** A chart: its title, and the figures whose sum it shows. */
export type ChartSpec = readonly [title: string, names: readonly Figure[]];

interface ChartLine {
  readonly title: string;
  readonly line: DayLine;
}

const rangeHours = [1, 6, 24];
const tableRows = 12;

/**
 * The Overview page's charts of the last 1, 6 or 24 hours. They show *figures*, which are cluster-wide totals that are
 * sampled once a minute, such as connected devices or active alarms. A `DayLine` has one value for each minute, with
 * `undefined` for a gap. All charts share one time axis and one pointer.
 */
export function LastDay({ series }: { series: readonly ChartSpec[] }): VNode {
  const loaded = useApi(address('fleet/day'), 30_000);
  // `endMs` is the time of the last recorded value.
  const { columns: valuesByFigure = {}, endMs = 0 } = loaded.data ?? {};
  const minutes = countMinutes(valuesByFigure);
  // Default to the shortest range that has all data. A short recording would be a thin stripe on a 24-hour axis.
  const defaultHours = rangeHours.find((one) => minutes > 0 && minutes <= 60 * one) ?? 24;
  const hours = rangeHours.find((one) => String(one) === parameter('hours')) ?? defaultHours;
  const [isTable, setTable] = useState(false);
  const [pointer, setPointer] = useState<number>();
  useEffect(() => setPointer(undefined), [hours]);
  const chartLines = useMemo(
    () => series.map(([title, names]) => ({ title, line: toDayLine(valuesByFigure, names, 60 * hours) })),
    [loaded.data, hours, series.join()],
  );
  const tools = (
    <>
      {rangeHours.map((one) => (
        <a key={one} class="button" aria-current={one === hours} href={linkWith({ hours: one })}>
          {one} h
        </a>
      ))}
      <button aria-pressed={isTable} onClick={() => setTable(!isTable)}>
        Table
      </button>
    </>
  );
  const title = hours === 1 ? 'Last hour' : `Last ${hours} hours`;
  return (
    <Card title={title} note="One value each minute. Grey is a time without a value." tools={tools}>
      <Show of={loaded}>
        {() => {
          if (minutes === 0) {
            return <p class="empty">The record begins within a minute, once a node runs devices, rules or streams.</p>;
          }
          if (isTable) return <MinMaxTable name={title} drawn={chartLines} length={60 * hours} endMs={endMs} />;
          return (
            <div class="day" onPointerLeave={() => setPointer(undefined)}>
              {chartLines.map((one) => (
                <DayChart key={one.title} {...one} endMs={endMs} pointer={pointer} onPoint={setPointer} />
              ))}
            </div>
          );
        }}
      </Show>
    </Card>
  );
}

interface DayChartProps extends ChartLine {
  readonly endMs: number;
  /** Index of the minute under the pointer, whose value is shown. */
  readonly pointer: number | undefined;
  readonly onPoint: (minuteIndex: number) => void;
}

function DayChart({ title, line, endMs, pointer, onPoint }: DayChartProps): VNode {
  const { length } = line;
  const axisMax = findAxisMax(findRange(line)?.[1] ?? 0);
  const shapes = useMemo(() => toShapes(line, axisMax), [line]);
  const clockAt = (minuteIndex: number): string => toClock(indexToMs(minuteIndex, length, endMs));
  const trackPointer = ({ clientX, currentTarget }: PointerEvent & { readonly currentTarget: Element }): void => {
    const { left, width } = currentTarget.getBoundingClientRect();
    onPoint(Math.max(0, Math.min(length - 1, Math.floor((length * (clientX - left)) / width))));
  };
  return (
    <figure>
      <figcaption>
        <b>{title}</b>
        <span class="muted">
          {pointer === undefined
            ? minMaxToText(line)
            : `${minMaxToText(line.slice(pointer, pointer + 1))} at ${clockAt(pointer)}`}
        </span>
      </figcaption>
      <div class="scale" aria-hidden="true">
        {[axisMax, axisMax / 2, 0].map((one) => (
          <span key={one}>{one.toLocaleString('en', { notation: 'compact' })}</span>
        ))}
      </div>
      <svg
        role="img"
        aria-label={`${title}: ${minMaxToText(line)}`}
        viewBox={`0 0 ${length} 100`}
        preserveAspectRatio="none"
        onPointerMove={trackPointer}
        onPointerDown={trackPointer}
      >
        <path class="gap" d={shapes.gap} />
        <path class="rules" d={[0, 50, 100].map((y) => `M0 ${y}h${length}`).join('')} />
        <path class="area" d={shapes.area} />
        <path class="line" d={shapes.line} />
        {pointer !== undefined && <path class="pointer" d={`M${pointer + 0.5} 0v100`} />}
      </svg>
      <div class="times" aria-hidden="true">
        {[0, 1, 2, 3].map((third) => (
          <span key={third}>{clockAt((third * length) / 3 - 1)}</span>
        ))}
      </div>
    </figure>
  );
}

/** Builds the SVG paths of a chart, in a view box with one unit per minute and a height of 100. */
function toShapes(line: DayLine, axisMax: number): Readonly<Record<'gap' | 'area' | 'line', string>> {
  const shapes = { gap: '', area: '', line: '' };
  const toY = (minuteIndex: number): string => (100 - (100 * (line[minuteIndex] ?? 0)) / axisMax).toFixed(1);
  for (const { from, to, isGap } of toRuns(line)) {
    if (isGap) shapes.gap += `M${from} 0H${to}V100H${from}Z`;
    else {
      const points = line.slice(from, to).map((_, index) => `L${from + index + 0.5} ${toY(from + index)}`);
      const path = `M${from} ${toY(from)}${points.join('')}H${to}`;
      shapes.line += path;
      shapes.area += `${path}V100H${from}Z`;
    }
  }
  return shapes;
}

/**
 * The table that can replace the charts. Each row has the minimum and maximum of each line in one twelfth of the
 * `length` minutes, newest row first.
 */
function MinMaxTable(props: { name: string; drawn: readonly ChartLine[]; length: number; endMs: number }): VNode {
  const { name, drawn, length, endMs } = props;
  const minutesPerRow = length / tableRows;
  const toColumn = ({ title, line }: ChartLine): Column<number> => [
    title,
    (from) => minMaxToText(line.slice(from, from + minutesPerRow)),
    'right',
  ];
  return (
    <Table<number>
      name={name}
      rows={Array.from({ length: tableRows }, (_, row) => length - (row + 1) * minutesPerRow)}
      columns={[
        ['Until', (from) => timeToText(indexToMs(from + minutesPerRow - 1, length, endMs))],
        ...drawn.map(toColumn),
      ]}
    />
  );
}

function minMaxToText(line: DayLine): string {
  return [...new Set(findRange(line)?.map(numberToText))].join(' to ') || 'no value';
}

function toClock(ms: number): string {
  return new Date(ms).toLocaleTimeString('sv', { timeStyle: 'short' });
}
