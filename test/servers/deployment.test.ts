import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { RealBrokers } from '../integration/real-brokers.js';
import { skipWithout } from './needs.js';

function run(program: string, ...words: readonly string[]): string {
  const env = { ...process.env, SCALEBUS_KEY: 'key', ADMIN_PASSWORD: 'password' };
  const { status, stdout, stderr } = spawnSync(program, words, { encoding: 'utf8', env });
  assert.equal(status, 0, stdout + stderr);
  return stdout + stderr;
}

describe('the files for a deployment, read by their own tools', () => {
  const real = new RealBrokers();

  it('Prometheus accepts each query of the dashboard', function queries() {
    skipWithout(this, ['promtool', '--version']);
    const text = readFileSync('deploy/grafana-dashboard.json', 'utf8').replaceAll('$__rate_interval', '1m');
    const rules = Array.from(text.matchAll(/"expr":(".*?[^\\]")/g), ([, expr = ''], at) => ({
      record: `panel${at}`,
      expr: JSON.parse(expr) as string,
    }));
    const file = real.file('panels.yaml', JSON.stringify({ groups: [{ name: 'panels', rules }] }));
    assert.match(run('promtool', 'check', 'rules', file), /SUCCESS: \d{2,} rules/);
  });

  it('Prometheus raises the alerts for a lost node and lost events, and no others', function alerts() {
    skipWithout(this, ['promtool', '--version']);
    const firing = (time: string, ...names: readonly string[]): object => ({
      expr: 'count by (alertname) (ALERTS{alertstate="firing"})',
      eval_time: time,
      exp_samples: names.map((name) => ({ labels: `{alertname="Scalebus${name}"}`, value: 1 })),
    });
    const series = [
      { series: 'scalebus_members{job="j"}', values: '3x10 2x20' },
      { series: 'scalebus_bus_gaps_total{job="j"}', values: '0x18 4x12' },
    ];
    const tests = [
      {
        interval: '1m',
        input_series: series,
        promql_expr_test: [firing('12m'), firing('21m', 'NodeMissing', 'EventsLost')],
      },
    ];
    const file = real.file(
      'test.yaml',
      JSON.stringify({ rule_files: [resolve('deploy/prometheus-alerts.yaml')], tests }),
    );
    assert.match(run('promtool', 'test', 'rules', file), /SUCCESS/);
  });

  it('systemd has no remark about the unit', function unit() {
    skipWithout(this, ['systemd-analyze', '--version']);
    assert.doesNotMatch(run('systemd-analyze', 'verify', 'deploy/scalebus.service'), /scalebus\.service/);
  });

  it('Compose finds three nodes', function compose() {
    skipWithout(this, ['docker-compose', '--version']);
    const services = run('docker-compose', '--file', 'deploy/compose.yaml', 'config', '--services');
    assert.deepEqual(services.match(/^\w$/gm)?.toSorted(), ['a', 'b', 'c']);
  });
});
