import type { ComponentChildren, VNode } from 'preact';
import { useId, useMemo, useState } from 'preact/hooks';
import type { ProductModel } from '../../../src/features/devices/api/product.ts';
import type { HistoryAggregate } from '../../../src/features/history/api.ts';
import type { Alarm } from '../../../src/features/rules/api/rule-state.ts';
import { address } from '../../data/addresses.ts';
import { useApi } from '../../data/api.ts';
import { timeToText, toVisible } from '../../data/format.ts';
import { linkWith, parameter } from '../../data/routing.ts';
import { useLoad } from '../../data/use-load.ts';
import { NextStep, Notice, Show, Text } from '../../ui/basics.tsx';
import { LinesChart } from '../../ui/chart.tsx';
import { entriesToEpisodes } from '../alarms/alarm-episodes.ts';
import {
  alarmsToMarks,
  type ChartAlarm,
  joinAlarms,
  listAlarmedProperties,
  putFirst,
  splitNotes,
} from './chart-marks.ts';
import { ExportHistory } from './export-history.tsx';
import { HistoryNotes } from './history-notes.tsx';
import { chartsMax, describeProperty, joinNames, seriesToCharts, splitNames } from './history-series.ts';
import { type HistoryRequest, loadHistory, type ShownHistory } from './load-history.ts';
import { NoHistory } from './no-history.tsx';
import { goBy, goToRange, RangeBar, readRange } from './range-bar.tsx';
import { findLengthMs, type Move, spanToRange } from './time-range.ts';

const defaultRange = '1h';
/** Maximum number of timeline entries from which past alarms are marked. */
const alarmEntriesMax = 1000;
const aggregates: readonly (readonly [HistoryAggregate, string])[] = [
  ['mean', 'Mean'],
  ['min', 'Minimum'],
  ['max', 'Maximum'],
  ['sum', 'Sum'],
  ['count', 'Count'],
  ['first', 'First'],
  ['last', 'Last'],
  ['increase', 'Increase'],
  ['timeMean', 'Time-weighted mean'],
  ['integral', 'Integral'],
  ['hoursInState', 'Running hours'],
  ['median', 'Median'],
  ['p90', '90th percentile'],
  ['p95', '95th percentile'],
  ['p99', '99th percentile'],
];
const periods = [
  ['', 'Automatic'],
  ['1m', 'Minute'],
  ['15m', '15 minutes'],
  ['1h', 'Hour'],
  ['day', 'Day'],
  ['week', 'Week'],
  ['month', 'Month'],
] as const;
const movesByKey: Readonly<Record<string, Move>> = {
  '+': 'in',
  '=': 'in',
  '-': 'out',
  ArrowLeft: 'earlier',
  ArrowRight: 'later',
};
const keyboard = {
  keys: 'Plus and minus zoom, and the left and right arrows move the range.',
  onKey: (event: KeyboardEvent): void => {
    const move = movesByKey[event.key];
    if (move === undefined || event.ctrlKey || event.metaKey || event.altKey) return;
    event.preventDefault();
    goBy(move, defaultRange);
  },
};
/** Shared empty list. Its stable identity keeps `useMemo` from recomputing while the products load. */
const noProducts: readonly ProductModel[] = [];

/**
 * Charts of the stored readings of the given devices, one for each property, for the History page and the page of a
 * device. The controls keep their state in the URL: the time range, the properties, the period (the length of one time
 * bucket) and the aggregate (how the readings of a bucket are combined).
 *
 * The charts refresh only while the range ends now, which an empty `to` means. The active `alarms` are marked on them, and their
 * properties come first. With `showsPastAlarms`, those in the timeline are marked too. `children` are rendered at the top of the controls card.
 */
export function HistoryCharts({
  devices,
  alarms = [],
  showsPastAlarms,
  tools,
  children,
}: {
  devices: readonly string[];
  alarms?: readonly Alarm[];
  showsPastAlarms: boolean;
  tools?: ComponentChildren;
  children?: ComponentChildren;
}): VNode {
  const request = { ...readHistoryRequest(devices), first: listAlarmedProperties(alarms) };
  // A range with a fixed end is never refreshed (0). One that ends now is refreshed every 5 s if it is at most an hour
  // long, and otherwise every minute.
  const refreshMs = request.to !== '' ? 0 : (findLengthMs(request.from) ?? Infinity) <= 3_600_000 ? 5000 : 60_000;
  const loaded = useLoad(JSON.stringify(request), () => loadHistory(request), refreshMs);
  const products = useApi(address('products'), 60_000).data ?? noProducts;
  const history = loaded.data;
  const past = usePastAlarms(showsPastAlarms ? history : undefined, refreshMs);
  return (
    <>
      <section class="card history-tools">
        {children}
        {devices.length > 0 && (
          <>
            <div class="top">
              <RangeBar usual={defaultRange} />
              <div class="row chart-actions">
                {tools}
                {history !== undefined && history.series.length > 0 && (
                  <ExportHistory shown={history} products={products} />
                )}
              </div>
            </div>
            <ChartOptions request={request} shown={history} products={products} />
          </>
        )}
      </section>
      {devices.length > 0 && (
        <div
          class="stack history-charts"
          role="group"
          aria-label="Charts"
          tabIndex={-1}
          aria-busy={loaded.isStale ? true : undefined}
          onKeyDown={(event) => event.target === event.currentTarget && keyboard.onKey(event)}
        >
          <Notice tone="info" text={past.note} />
          <Show of={loaded}>
            {(data) => <Charts shown={data} alarms={joinAlarms(alarms, past.alarms, data.span)} products={products} />}
          </Show>
        </div>
      )}
    </>
  );
}

/** Loads the alarms of the devices and the range of the charts from the timeline. `note` says if some are missing. */
function usePastAlarms(
  shown: ShownHistory | undefined,
  refreshMs: number,
): { alarms: readonly ChartAlarm[]; note: string } {
  // The query has no end, because the only entry of an alarm that covers the whole range may be its later end.
  const query = { device: shown?.recorded ?? [], from: shown?.wish.from ?? '', kind: 'alarm', limit: alarmEntriesMax };
  const { data, error } = useApi(query.device.length === 0 ? undefined : address('timeline', query), refreshMs);
  const alarms = useMemo(() => entriesToEpisodes(data?.items ?? []), [data]);
  if (error !== undefined) return { alarms, note: `Past alarms are not marked: ${error}` };
  const lastMs = data?.next === undefined ? Infinity : (data.items.at(-1)?.timeMs ?? 0);
  if (lastMs >= (shown?.span.toMs ?? 0)) return { alarms, note: '' };
  const note = `Past alarms are marked only until ${timeToText(lastMs)}. Zoom in for later ones.`;
  return { alarms: alarms.filter(({ endedMs }) => endedMs !== undefined), note };
}

function readHistoryRequest(devices: readonly string[]): HistoryRequest {
  return {
    ...readRange(defaultRange),
    devices,
    properties: splitNames(parameter('properties')),
    aggregate: aggregates.find(([name]) => name === parameter('aggregate'))?.[0] ?? 'mean',
    every: periods.find(([name]) => name === parameter('every'))?.[0] ?? '',
  };
}

/** The selects for aggregate, period and properties. `shown` is the data that was loaded, if any. */
function ChartOptions({
  request,
  shown,
  products,
}: {
  request: HistoryRequest;
  shown: ShownHistory | undefined;
  products: readonly ProductModel[];
}): VNode {
  const { properties, devices } = request;
  const [isOpen, setOpen] = useState(false);
  const titleOf = (property: string): string => {
    // A title comes from the model of a product, so find a device that reports the property.
    const device = shown?.known.find((one) => one.property === property)?.device ?? devices[0] ?? '';
    return describeProperty(products, { device, property }).title;
  };
  const addableProperties = (shown?.known ?? [])
    .map(({ property }) => property)
    .filter((one) => !properties.includes(one));
  return (
    <div class="filter">
      <button type="button" class="fold" aria-expanded={isOpen} onClick={() => setOpen(!isOpen)}>
        Chart options
      </button>
      <Select
        label="Aggregate"
        value={request.aggregate}
        choices={aggregates}
        onSelect={(aggregate) => navigate({ aggregate })}
      />
      <Select label="Period" value={request.every} choices={periods} onSelect={(every) => navigate({ every })} />
      <Select
        label="Properties"
        value=""
        choices={[
          ['', properties.length === 0 ? 'All' : 'Add another'],
          ...addableProperties.slice(0, 1000).map((one) => [one, titleOf(one)] as const),
        ]}
        onSelect={(one) => selectProperties([...properties, one])}
      />
      {properties.map((one) => (
        <Chip
          key={one}
          name={titleOf(one)}
          remove={() => selectProperties(properties.filter((other) => other !== one))}
        />
      ))}
    </div>
  );
}

function selectProperties(properties: readonly string[]): void {
  navigate({ properties: joinNames(properties) });
}

function navigate(query: Readonly<Record<string, string>>): void {
  location.hash = linkWith(query);
}

/** A labelled select that reports each change immediately, without a submit button. */
export function Select({
  label,
  value,
  choices,
  onSelect,
}: {
  label: string;
  value: string;
  choices: readonly (readonly [value: string, text: string])[];
  onSelect: (value: string) => void;
}): VNode {
  const id = useId();
  return (
    <div class="field narrow">
      <label for={id}>{label}</label>
      <select id={id} value={value} onInput={({ currentTarget }) => onSelect(currentTarget.value)}>
        {choices.map(([one, text]) => (
          <option key={one} value={one}>
            {toVisible(text, 60)}
          </option>
        ))}
      </select>
    </div>
  );
}

/** A chip for a chosen item. A click removes the item, and moves the focus to the input that adds items. */
export function Chip({ name, colour, remove }: { name: string; colour?: number; remove: () => void }): VNode {
  return (
    <button
      type="button"
      class="choice-chip"
      aria-label={`Remove ${toVisible(name, 60)}`}
      onClick={({ currentTarget }) => {
        [...(currentTarget.parentElement?.querySelectorAll<HTMLElement>('input, select') ?? [])].at(-1)?.focus();
        remove();
      }}
    >
      {colour !== undefined && <i class={`line-${colour}`} />}
      <Text of={name} max={60} /> <span aria-hidden="true">×</span>
    </button>
  );
}

function Charts({
  shown,
  alarms,
  products,
}: {
  shown: ShownHistory;
  alarms: readonly ChartAlarm[];
  products: readonly ProductModel[];
}): VNode {
  const { wish: request, span, every: period, series, known: availableProperties, notes } = shown;
  const charts = useMemo(() => putFirst(seriesToCharts(series, products, request), request.first), [shown, products]);
  const aggregate = aggregates.find(([name]) => name === request.aggregate)?.[1];
  const hasOmittedCharts =
    availableProperties.length > chartsMax && new Set(series.map(({ property }) => property)).size === chartsMax;
  return (
    <>
      <HistoryNotes notes={notes} />
      <Notice
        tone="info"
        text={
          hasOmittedCharts
            ? `At most ${chartsMax} of the ${availableProperties.length} properties are drawn. Choose others under Properties.`
            : ''
        }
      />
      {charts.length === 0 ? (
        <NoCharts shown={shown} />
      ) : (
        <>
          <div class="columns">
            {charts.map(({ key, property, title, unit, data }) => (
              <LinesChart
                key={key}
                title={unit === undefined ? title : `${title} (${unit})`}
                note={`${aggregate} of each ${period}`}
                unit={unit}
                data={data}
                span={span}
                gaps={splitNotes(notes).gaps}
                alarms={alarmsToMarks(alarms, property, request.aggregate)}
                keyboard={keyboard}
                onZoom={(selectedSpan) => goToRange(spanToRange(selectedSpan))}
              />
            ))}
          </div>
          <p class="muted">Drag across a chart to zoom. In a chart, + and − zoom, and ← and → move the range.</p>
        </>
      )}
    </>
  );
}

/** Explains why there is nothing to draw. */
function NoCharts({ shown }: { shown: ShownHistory }): VNode {
  // `isUnrecorded` means that the reports of these devices are stored nowhere: neither in a history, the dedicated
  // store of readings, nor in an event stream.
  const { wish: request, notes, hasHistory, isUnrecorded } = shown;
  return (
    <div class="card">
      {hasHistory || (notes.length === 0 && !isUnrecorded) ? (
        <NextStep
          text="No numbers were reported in this range."
          action={
            request.from === '30d'
              ? undefined
              : { label: 'Show the last 30 days', href: linkWith({ from: '30d', to: '', every: '' }) }
          }
        />
      ) : (
        <NoHistory text="No history records these reports. With a history, charts appear here." />
      )}
    </div>
  );
}
