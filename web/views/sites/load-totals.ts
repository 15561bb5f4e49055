import type { ProductModel } from '../../../src/features/devices/api/product.js';
import { refToName } from '../../../src/features/devices/directory/device-name.js';
import type { HistoryAggregate } from '../../../src/features/history/api.js';
import { address } from '../../data/addresses.js';
import { get, messageOf } from '../../data/api.js';
import { joinLines, type Lines, type Span } from '../../ui/chart-lines.js';
import { titleOf } from '../devices/model-values.js';
import { answerToSeries, chartsMax, describeProperty, findHistory, type Series } from '../history/history-series.js';
import { choosePeriod, findSpan, type TimeRange } from '../history/time-range.js';
import { type ChartKind, listSums, toChartKind } from './total-kinds.js';

/** What the page of a site asks for. */
export interface TotalsWish extends TimeRange {
  readonly label: string;
  /** The products of its devices. */
  readonly used: readonly string[];
  /** The device that has the totals of rules, if the session may ask for it. */
  readonly totalDevice: string | undefined;
  /** Without it, the unit of each property decides. */
  readonly kind: ChartKind | undefined;
}

/** One property of all devices of one product. */
export interface Total {
  readonly key: string;
  readonly title: string;
  readonly unit: string | undefined;
  readonly values: Readonly<Partial<Record<HistoryAggregate, number>>>;
  readonly kind: ChartKind;
  readonly every: string;
  readonly data: Lines;
}

/** The answer to a wish. */
export interface Totals {
  readonly span: Span;
  readonly totals: readonly Total[];
  readonly notes: readonly string[];
  readonly hasHistory: boolean;
}

interface Source {
  readonly title: string;
  /** A name by which its model and its history are found. */
  readonly device: string;
  readonly devices: { readonly product: string; readonly label: string } | { readonly device: string };
}

const productsMax = 8;
const spread = ['mean', 'min', 'max'] as const;
const lineNames = { mean: 'Mean', min: 'Minimum', max: 'Maximum', sumOfLast: 'Sum', increase: 'Increase' } as const;

/** Asks the history once for each product, because the same name can have another unit in another one. The failure of one must not cost the others. */
export async function loadTotals(wish: TotalsWish, products: readonly ProductModel[]): Promise<Totals> {
  const { label, used, totalDevice } = wish;
  const histories = await get(address('readings/histories'));
  const nowMs = Date.now();
  const span = findSpan(wish, nowMs) ?? { fromMs: nowMs, toMs: nowMs };
  const sources = used.slice(0, productsMax).map((product): Source => ({
    title: titleOf(
      product,
      products.find(({ name }) => name === product),
    ),
    device: refToName({ product, id: '*' }),
    devices: { product, label },
  }));
  const notes = new Set(used.length > productsMax ? [`Only the first ${productsMax} products have totals.`] : []);
  const hasHistory = sources.some(({ device }) => findHistory(histories, device) !== undefined);
  if (totalDevice !== undefined) {
    sources.unshift({ title: totalDevice, device: totalDevice, devices: { device: totalDevice } });
  }
  const totals: Total[] = [];
  for (const source of sources) {
    const history = findHistory(histories, source.device);
    if (history === undefined) {
      if (hasHistory && source.device !== totalDevice) notes.add(`No history records ${source.title}.`);
      continue;
    }
    try {
      totals.push(
        ...(await readSource(
          source,
          { ...wish, periods: choosePeriods(span, nowMs - history.keepMs) },
          products,
          notes,
        )),
      );
    } catch (error) {
      notes.add(`${source.title}: ${messageOf(error)}`);
    }
  }
  return { span, totals, notes: [...notes], hasHistory };
}

/** An increase gets periods that are ten times longer, because a meter may report less often than the others last. */
function choosePeriods({ fromMs, toMs }: Span, hoursUntilMs: number): Readonly<Record<ChartKind, string>> {
  const every = choosePeriod({ fromMs, toMs }, hoursUntilMs);
  const increase = choosePeriod({ fromMs, toMs: fromMs + 10 * (toMs - fromMs) }, hoursUntilMs);
  return { mean: every, sumOfLast: every, increase };
}

/** A mean has more digits than any device has measured. */
function round(value: number): number {
  return Number(Math.abs(value) < 1 ? value.toPrecision(3) : value.toFixed(2));
}

async function readSource(
  { title, device, devices }: Source,
  { from, to, periods, kind: wanted }: TotalsWish & { readonly periods: Readonly<Record<ChartKind, string>> },
  products: readonly ProductModel[],
  notes: Set<string>,
): Promise<readonly Total[]> {
  const ask = async (aggregate: readonly HistoryAggregate[], more: object): Promise<readonly Series[]> => {
    const answer = await get(address('readings/query', { ...devices, from, to, by: 'all', aggregate, ...more }));
    for (const note of answer.notes ?? []) notes.add(note);
    return aggregate.flatMap((one) => answerToSeries(answer, one));
  };
  const whole = [...(await ask(spread, {}))];
  const paths = [...new Set(whole.map(({ property }) => property))];
  if (paths.length > chartsMax) notes.add(`${title}: only ${chartsMax} of ${paths.length} properties are shown.`);
  const known = paths.slice(0, chartsMax).map((property) => {
    const { title: own, unit } = describeProperty(products, { device, property });
    const kind = wanted ?? toChartKind(unit);
    return { title: own, unit, property, kind, sums: [...listSums(unit), kind] };
  });
  const parts: Series[] = [];
  for (const kind of ['mean', 'sumOfLast', 'increase'] as const) {
    const summed = known.filter(({ sums }) => sums.includes(kind)).map(({ property }) => property);
    const drawn = known.filter((one) => one.kind === kind).map(({ property }) => property);
    if (kind !== 'mean' && summed.length > 0) whole.push(...(await ask([kind], { property: summed })));
    // One device has no spread worth three lines.
    const lines = kind === 'mean' && 'product' in devices ? spread : [kind];
    const every = periods[kind];
    const zone = /^\d/.test(every) ? '' : Intl.DateTimeFormat().resolvedOptions().timeZone;
    if (drawn.length > 0) parts.push(...(await ask(lines, { property: drawn, every, zone })));
  }
  return known.map(({ property, unit, kind, title: own }) => {
    const isOwn = (one: Series): boolean => one.property === property;
    const values = Object.fromEntries(
      whole.filter(isOwn).map(({ aggregate, points }) => [aggregate, points[0] && round(points[0][1])]),
    );
    const lines = Object.entries(lineNames).flatMap(([aggregate, name]) =>
      parts
        .filter((one) => isOwn(one) && one.aggregate === aggregate)
        .map(({ points }) => ({ name, points: points.map(([ms, value]) => [ms, round(value)] as const) })),
    );
    return {
      key: `${device} ${property}`,
      title: `${title} · ${own}`,
      unit,
      values,
      kind,
      every: periods[kind],
      data: joinLines(lines),
    };
  });
}
