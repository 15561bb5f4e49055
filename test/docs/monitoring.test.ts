import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { createMonitoringFiles, readMetrics } from '../../scripts/monitoring.ts';

const read = (path: string): string => readFileSync(path, 'utf8');

describe('the monitoring files', () => {
  const page = read('docs/reference/metrics.md');

  it('have the dashboard and the alerts that npm run monitoring writes', () => {
    for (const [name, text] of Object.entries(createMonitoringFiles(page))) {
      assert.ok(read(`deploy/${name}`) === text, `${name} is outdated`);
    }
  });

  it('use the name that Prometheus gives to a label that clashes with its own', () => {
    assert.match(read('deploy/grafana-dashboard.json'), /by \(exported_job, outcome\) \(rate\(scalebus_job_attempts/);
  });

  it('have alerts that use only listed metrics, labels and values', () => {
    const metrics = readMetrics(page);
    const uses = [...read('deploy/prometheus-alerts.yaml').matchAll(/(scalebus_\w+)(?:\{(\w+)=~?"(.*?)"\})?/g)];
    assert.ok(uses.length > 10);
    for (const [use, name, label, values] of uses) {
      const metric = metrics.find((one) => one.name === name?.replace(/(?<=_duration_seconds)_bucket$/, ''));
      assert.ok(metric !== undefined && (label === undefined || metric.labels.includes(label)), use);
      for (const value of values?.split('|') ?? []) assert.ok(metric.description.includes(`\`${value}\``), use);
    }
  });
});
