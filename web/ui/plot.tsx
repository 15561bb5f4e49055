import type { RefObject, VNode } from 'preact';
import { useEffect, useLayoutEffect, useMemo, useRef, useState } from 'preact/hooks';
import uPlot from 'uplot';
import { durationToText, readingToText, timeToText, toVisible } from '../data/format.ts';
import { Text } from './basics.tsx';
import {
  type AlarmMark,
  findDots,
  findValueAt,
  groupMarks,
  type Lines,
  type Span,
  toPlotValues,
} from './chart-lines.ts';

/** The data and options of a `Plot`. */
export interface PlotProps {
  readonly title: string;
  readonly data: Lines;
  readonly unit?: string | undefined;
  readonly isFromZero?: boolean;
  /** If true, the legend shows the sum of each series instead of its last value. Use it for counts per period. */
  readonly showsSums?: boolean;
  /**
   * The time range to show.
   * @defaultValue from the first time to the last
   */
  readonly span?: Span | undefined;
  /** Time ranges in which values may be missing. They are shaded. */
  readonly gaps?: readonly Span[];
  readonly alarms?: readonly AlarmMark[];
  /** If set, the user can drag across a range to zoom. */
  readonly onZoom?: (span: Span) => void;
  /** If set, the plot is focusable and handles keys. `keys` describes them for screen readers. */
  readonly keyboard?: { readonly keys: string; readonly onKey: (event: KeyboardEvent) => void };
}

/** The props of the latest render, with the series in uPlot's format (`drawn`). */
type PlotState = PlotProps &
  ReturnType<typeof toPlotValues> & { readonly onCursor: (index: number | undefined) => void };

const colourCount = 8;

/**
 * A line chart, drawn on a canvas by uPlot. The legend is rendered here instead of by uPlot, so that names stay plain
 * text and the keyboard can reach it.
 *
 * The uPlot instance is recreated only when the theme, or the number or colours of the lines, change. Other updates
 * only set its data, and its callbacks read the current props through a ref (`PlotState`).
 */
export function Plot(props: PlotProps): VNode {
  const { title, data, unit, keyboard, showsSums = false, gaps = [], alarms = [] } = props;
  const [cursor, onCursor] = useState<number>();
  const [hiddenLineNames, setHidden] = useState<readonly string[]>([]);
  const { timesMs, drawn } = useMemo(() => toPlotValues(data), [data]);
  const container = usePlot({ ...props, timesMs, drawn, onCursor }, hiddenLineNames);
  const withUnit = (value: number | undefined): string =>
    value === undefined || unit === undefined ? readingToText(value) : `${readingToText(value)} ${toVisible(unit, 20)}`;
  const legendValues = drawn.map((values) => {
    const numbers = values.filter((value) => typeof value === 'number');
    return withUnit(showsSums ? numbers.reduce((sum, value) => sum + value, 0) : numbers.at(-1));
  });
  const legendCaption = showsSums ? 'in all' : 'last value';
  const label = `${toVisible(title)}: ${legendCaption} ${legendValues.join(', ')}`;
  return (
    <>
      <div
        ref={container}
        class="plot"
        role={keyboard === undefined ? 'img' : 'application'}
        aria-label={keyboard === undefined ? label : `${label}. ${keyboard.keys}`}
        tabIndex={keyboard === undefined ? undefined : 0}
        onKeyDown={keyboard?.onKey}
      />
      <div class="legend">
        {data.lines.map(({ name, colour }, index) => {
          const isShown = !hiddenLineNames.includes(name);
          const toggle = (): void =>
            setHidden(isShown ? [...hiddenLineNames, name] : hiddenLineNames.filter((one) => one !== name));
          const mark = <i class={`line-${(colour ?? index) % colourCount}`} />;
          const value = (
            <b>{cursor === undefined ? legendValues[index] : withUnit(findValueAt(drawn[index] ?? [], cursor))}</b>
          );
          return data.lines.length === 1 && isShown ? (
            <span key={name}>
              {mark} {colour !== undefined && <Text of={name} max={60} />} {value}
            </span>
          ) : (
            <button key={name} aria-pressed={isShown} onClick={toggle}>
              {mark} <Text of={name} max={60} /> {value}
            </button>
          );
        })}
        {groupMarks(alarms).map((mark, at) => (
          <span key={at}>
            <i class="alarm-mark" /> <Text of={mark.rule} /> {describeMark(mark)}
            {mark.limit !== undefined && `, limit ${withUnit(mark.limit)}`}
          </span>
        ))}
        {gaps.length > 0 && (
          <span>
            <i class="gap-mark" /> gap
          </span>
        )}
        <span class="muted">{cursor === undefined ? legendCaption : timeToText(timesMs[cursor])}</span>
      </div>
    </>
  );
}

/** Manages a uPlot instance. Returns the ref to attach to its container. */
function usePlot(state: PlotState, hidden: readonly string[]): RefObject<HTMLDivElement | null> {
  const { data, span, timesMs, drawn } = state;
  const container = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot | undefined>(undefined);
  const latest = useRef(state);
  latest.current = state;
  const theme = useTheme();
  const seriesSignature = data.lines.map(({ colour }) => colour).join() + data.lines.length;
  useLayoutEffect(() => {
    if (container.current === null) return undefined;
    const instance = (plot.current = createPlot(container.current, latest));
    const resizeObserver = new ResizeObserver(() => container.current && instance.setSize(sizeOf(container.current)));
    resizeObserver.observe(container.current);
    return () => {
      resizeObserver.disconnect();
      instance.destroy();
    };
  }, [theme, seriesSignature]);
  useLayoutEffect(() => {
    plot.current?.setData([timesMs, ...drawn]);
    for (const [at, { name }] of data.lines.entries()) {
      // Series 0 of uPlot is the time axis.
      plot.current?.setSeries(at + 1, { show: !hidden.includes(name) });
    }
  }, [theme, drawn, hidden, span?.fromMs, span?.toMs, JSON.stringify([state.gaps, state.alarms])]);
  useLayoutEffect(() => {
    const element = container.current;
    // A key press can move to a range without values, which unmounts the plot. Keep the focus nearby then.
    return () => {
      if (element === document.activeElement) {
        element?.closest<HTMLElement>('[tabindex="-1"]')?.focus({ preventScroll: true });
      }
    };
  }, []);
  return container;
}

/** Returns a string that changes with the page's colour scheme, which a canvas does not follow by itself. */
function useTheme(): string {
  const isDark = matchMedia('(prefers-color-scheme: dark)');
  const read = (): string => `${isDark.matches} ${document.documentElement.style.colorScheme}`;
  const [theme, setTheme] = useState(read);
  useEffect(() => {
    const update = (): void => setTheme(read());
    const styleObserver = new MutationObserver(update);
    styleObserver.observe(document.documentElement, { attributeFilter: ['style'] });
    isDark.addEventListener('change', update);
    return () => {
      styleObserver.disconnect();
      isDark.removeEventListener('change', update);
    };
  }, []);
  return theme;
}

function sizeOf({ clientWidth, clientHeight }: HTMLElement): { width: number; height: number } {
  return { width: clientWidth, height: clientHeight };
}

/**
 * Resolves a CSS colour variable. The variable holds the colours of both themes, so the browser must compute the
 * current one.
 */
function colourOf(container: HTMLElement, variable: string): string {
  container.style.color = `var(--${variable})`;
  return getComputedStyle(container).color;
}

function createPlot(container: HTMLElement, latest: { readonly current: PlotState }): uPlot {
  const { data, timesMs, drawn, isFromZero = false, onZoom } = latest.current;
  const axis = {
    stroke: colourOf(container, 'muted'),
    font: '11px Inter, system-ui, sans-serif',
    ticks: { show: false },
    grid: { stroke: colourOf(container, 'line'), width: 1 },
  };
  const series = data.lines.map(({ colour }, index): uPlot.Series => {
    const stroke = colourOf(container, `line-${(colour ?? index) % colourCount}`);
    const filter = (): number[] => findDots(latest.current.drawn[index] ?? []);
    // Fills the area under a single line with its colour at 10% opacity, by adding an alpha value to `rgb(...)`.
    const fill = isFromZero && data.lines.length === 1 ? stroke.replace(')', ', 0.1)') : 'transparent';
    return { stroke, width: 1.75, fill, points: { show: false, size: 5, fill: stroke, filter } };
  });
  const zoom = (plot: uPlot): void => {
    const { left, width } = plot.select;
    plot.setSelect({ left: 0, top: 0, width: 0, height: 0 }, false);
    // A drag of a few pixels is a click, not a zoom.
    if (width <= 4) return;
    latest.current.onZoom?.({ fromMs: plot.posToVal(left, 'x'), toMs: plot.posToVal(left + width, 'x') });
  };
  const tones = { gap: axis.stroke, alarm: colourOf(container, 'bad') };
  const options: uPlot.Options = {
    ...sizeOf(container),
    ms: 1,
    pxAlign: false,
    padding: [10, 24, 0, 4],
    legend: { show: false },
    cursor: { y: false, drag: { x: onZoom !== undefined, y: false, setScale: false } },
    scales: {
      x: { range: () => findTimeRange(latest.current) },
      y: { range: (_plot, low, high) => findValueRange(low, high, latest.current) },
    },
    axes: [
      { ...axis, size: 28, space: 80, values: (_plot, ticks) => timesToLabels(ticks) },
      { ...axis, size: 56, space: 32, values: (plot, ticks) => toValueLabels(plot, ticks) },
    ],
    series: [{}, ...series],
    hooks: {
      drawAxes: [(plot) => drawMarks(plot, latest.current, tones)],
      setSelect: [zoom],
      setCursor: [({ cursor }) => latest.current.onCursor(cursor.idx ?? undefined)],
    },
  };
  return new uPlot(options, [timesMs, ...drawn], container);
}

/**
 * Draws gaps and alarms behind the lines. Each has a minimum width, so that a gap of a second stays visible in a month.
 */
function drawMarks(plot: uPlot, { gaps = [], alarms = [] }: PlotState, tones: Record<'gap' | 'alarm', string>): void {
  const { ctx } = plot;
  const { left, top, width, height } = plot.bbox;
  const toX = (ms: number): number => plot.valToPos(ms, 'x', true);
  const shade = (fromX: number, toRight: number, alpha: number): void => {
    ctx.globalAlpha = alpha;
    ctx.fillRect(fromX, top, Math.max(toRight - fromX, 2 * uPlot.pxRatio), height);
  };
  ctx.save();
  ctx.beginPath();
  ctx.rect(left, top, width, height);
  ctx.clip();
  ctx.fillStyle = tones.gap;
  for (const { fromMs, toMs } of gaps) shade(toX(fromMs), toX(toMs), 0.25);
  ctx.fillStyle = ctx.strokeStyle = tones.alarm;
  ctx.lineWidth = uPlot.pxRatio;
  ctx.setLineDash([6 * uPlot.pxRatio, 4 * uPlot.pxRatio]);
  for (const { raisedMs, endedMs } of alarms) {
    shade(toX(raisedMs), endedMs === undefined ? left + width : toX(endedMs), 0.08);
    shade(toX(raisedMs) - uPlot.pxRatio, toX(raisedMs), 1);
  }
  ctx.globalAlpha = 1;
  for (const limit of new Set(alarms.flatMap((one) => one.limit ?? []))) {
    const y = plot.valToPos(limit, 'y', true);
    ctx.stroke(new Path2D(`M${left} ${y}h${width}`));
  }
  ctx.restore();
}

function describeMark({ raisedMs, endedMs, count }: AlarmMark & { readonly count: number }): string {
  if (endedMs === undefined) return `since ${timeToText(raisedMs)}`;
  return count > 1 ? `${count} times` : `at ${timeToText(raisedMs)} for ${durationToText(endedMs - raisedMs)}`;
}

function findTimeRange({ span, timesMs }: PlotState): [number, number] {
  const [first = span?.fromMs ?? 0, last = span?.toMs ?? 1] = [timesMs[0], timesMs.at(-1)];
  return [Math.min(first, span?.fromMs ?? first), Math.max(last, span?.toMs ?? last)];
}

/** Returns the range of the value axis. uPlot passes `null` if no value is visible. */
function findValueRange(
  low: number | null,
  high: number | null,
  { isFromZero = false, alarms = [] }: PlotState,
): uPlot.Range.MinMax {
  const limits = alarms.flatMap(({ limit }) => limit ?? []);
  if (low === null || high === null || [low, high, ...limits].every((one) => one === 0)) return [0, 1];
  return uPlot.rangeNum(Math.min(isFromZero ? 0 : low, low, ...limits), Math.max(high, ...limits), 0.1, true);
}

const dayMs = 86_400_000;

/**
 * Formats the ticks of the time axis as months, dates or times, depending on their distance. The Swedish locale gives
 * the ISO format.
 */
function timesToLabels(ticks: readonly number[]): string[] {
  const stepMs = (ticks[1] ?? 0) - (ticks[0] ?? 0);
  return ticks.map((ms) => {
    const [date = '', time = ''] = new Date(ms).toLocaleString('sv').split(' ');
    if (stepMs > 27 * dayMs) return date.slice(0, -3);
    if (time === '00:00:00') return date;
    return stepMs < 60_000 ? time : time.slice(0, -3);
  });
}

/** Formats ticks compactly, with more digits only if they would otherwise look equal. */
function ticksToLabels(ticks: readonly number[]): string[] {
  const write = (maximumSignificantDigits: number): string[] =>
    ticks.map((tick) => tick.toLocaleString('en', { notation: 'compact', maximumSignificantDigits }));
  return new Set(write(5)).size === ticks.length ? write(5) : write(8);
}

/**
 * Formats the ticks of the value axis. If all values are integers, such as counts of alarms, fractional ticks get no
 * label.
 */
function toValueLabels({ data }: uPlot, ticks: number[]): string[] {
  const areAllIntegers = data.slice(1).every((values) => Array.from(values).every((one) => Number.isInteger(one ?? 0)));
  return ticksToLabels(ticks).map((text, at) => (areAllIntegers && !Number.isInteger(ticks[at]) ? '' : text));
}
