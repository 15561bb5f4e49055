/** Makes the Grafana dashboard and the Prometheus alert rules from the page of metrics. */
import { stringify } from 'yaml';

/** A row of the page. */
export interface ListedMetric {
  readonly section: string;
  readonly name: string;
  readonly labels: readonly string[];
  readonly description: string;
}

/** The metrics of the page, in its order. */
export function readMetrics(page: string): readonly ListedMetric[] {
  return readRows(page).flatMap(({ section, cells: [first = '', second = ''] }) => {
    const [description = '', labels = ''] = second.replace(/^\*\w+\*\. /, '').split(' **Labels:** ');
    return Array.from(first.matchAll(/`(scalebus_\w+)`/g), ([, name = '']) => ({
      section,
      name,
      labels: labels.match(/(?<=`)\w+(?=`)/g) ?? [],
      description,
    }));
  });
}

/** The files of `deploy` by name. */
export function createMonitoringFiles(page: string): Readonly<Record<string, string>> {
  const rules = readRows(page)
    .filter(({ section, cells }) => section === 'Alerts' && cells[1]?.startsWith('`') === true)
    .map(({ cells: [name, expression = '', duration, severity, summary] }) => ({
      alert: `Scalebus${name}`,
      expr: expression.slice(1, -1),
      for: duration,
      labels: { severity },
      annotations: { summary },
    }));
  return {
    'prometheus-alerts.yaml': `# npm run monitoring makes this file from docs/reference/metrics.md.\n${stringify({ groups: [{ name: 'scalebus', rules }] }, { lineWidth: 0 })}`,
    'grafana-dashboard.json': `${JSON.stringify(createDashboard(readMetrics(page))).replaceAll('{"id":', '\n{"id":')}\n`,
  };
}

function readRows(page: string): readonly { readonly section: string; readonly cells: readonly string[] }[] {
  return page.split(/^## /m).flatMap((part) => {
    const [section = '', ...lines] = part.split('\n');
    return lines
      .filter((line) => line.startsWith('|'))
      .map((line) => ({
        section,
        cells: line
          .split(/(?<!\\)\|/)
          .slice(1)
          .map((cell) => cell.trim().replaceAll('\\|', '|')),
      }));
  });
}

const datasource = { type: 'prometheus', uid: '$datasource' };
const headlines =
  /^scalebus_(?:members|bus_events_sent_total|rpc_calls_total|mqtt_clients|placement_incomplete|disk_free_bytes)$/;

/** The classic model, which all versions of Grafana import. Rows are closed, so that only the headlines cost queries. */
function createDashboard(metrics: readonly ListedMetric[]): object {
  let id = 0;
  const toPanels = (some: readonly ListedMetric[], y: number): object[] =>
    some.map((metric, at) =>
      Object.assign(
        { id: (id += 1), gridPos: { x: (at % 3) * 8, y: y + Math.floor(at / 3) * 8, w: 8, h: 8 } },
        toPanel(metric),
      ),
    );
  const first = toPanels(
    metrics.filter(({ name }) => headlines.test(name)),
    0,
  );
  const rows = [...new Set(metrics.map(({ section }) => section))].map((title, at) => ({
    id: (id += 1),
    type: 'row',
    title,
    collapsed: true,
    gridPos: { x: 0, y: 16 + at, w: 24, h: 1 },
    panels: toPanels(
      metrics.filter(({ section }) => section === title),
      17 + at,
    ),
  }));
  const choice = { type: 'query', datasource, refresh: 2 };
  const list = [
    { name: 'datasource', type: 'datasource', query: 'prometheus' },
    { name: 'job', ...choice, query: 'label_values(scalebus_rpc_calls_total, job)' },
    {
      name: 'instance',
      ...choice,
      query: 'label_values(scalebus_rpc_calls_total{job="$job"}, instance)',
      multi: true,
      includeAll: true,
    },
  ];
  return {
    uid: 'scalebus',
    title: 'scalebus',
    schemaVersion: 39,
    refresh: '30s',
    time: { from: 'now-1h', to: 'now' },
    templating: { list },
    panels: [...first, ...rows],
  };
}

function toTargets({ name, labels: exposed }: ListedMetric): readonly object[] {
  // By default, Prometheus renames the labels that clash with those of its target.
  const labels = exposed.map((label) => (label === 'job' || label === 'instance' ? `exported_${label}` : label));
  const [isCounter, isHistogram] = [name.endsWith('_total'), name.endsWith('_duration_seconds')];
  const series = `${name}${isHistogram ? '_bucket' : ''}{job="$job",instance=~"$instance"}`;
  const by = (isCounter || isHistogram) && labels.length > 0 ? labels : ['instance', 'process', ...labels];
  const legendFormat = by.map((label) => `{{${label}}}`).join(' ');
  const rateBy = (kept: readonly string[]): string => `sum by (${kept.join(', ')}) (rate(${series}[$__rate_interval]))`;
  if (!isHistogram) return [{ refId: 'A', expr: isCounter ? rateBy(by) : series, legendFormat }];
  return [50, 99].map((percent) => ({
    refId: `p${percent}`,
    expr: `histogram_quantile(${percent / 100}, ${rateBy([...by, 'le'])})`,
    legendFormat: `p${percent} ${legendFormat}`,
  }));
}

function toPanel(metric: ListedMetric): object {
  const { name, description } = metric;
  const unit = units.find(([ending]) => name.endsWith(ending))?.[1] ?? 'short';
  return {
    type: 'timeseries',
    title: name.replaceAll(/^scalebus_|_(?:total|seconds)$/g, '').replaceAll('_', ' '),
    description,
    datasource,
    fieldConfig: { defaults: { unit, min: 0 } },
    targets: toTargets(metric),
  };
}

const units = [
  ['_bytes_total', 'Bps'],
  ['_total', 'cps'],
  ['_bytes', 'bytes'],
  ['_ms', 'ms'],
  ['_seconds', 's'],
] as const;
