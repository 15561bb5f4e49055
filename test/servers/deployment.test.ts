import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { readMetrics } from '../../scripts/monitoring.ts';
import { bytesToText } from '../../src/base/text.ts';
import { mergeMetricLines, readMetricLines } from '../../src/io/metrics/metrics-page.ts';
import { ProcessMetrics } from '../../src/io/metrics/process-metrics.ts';
import { NodeClock } from '../../src/io/nodejs/node-clock.ts';
import { RealBrokers } from '../integration/real-brokers.ts';
import { skipWithout } from './needs.ts';
import { RpcMetrics } from '../../src/cluster/rpc/rpc-metrics.ts';

function run(program: string, ...words: readonly string[]): string {
  const env = { ...process.env, SCALEBUS_KEY: 'key', SCALEBUS_DATA_KEY: 'key', ADMIN_PASSWORD: 'password' };
  const { status, stdout, stderr } = spawnSync(program, words, { encoding: 'utf8', env });
  assert.equal(status, 0, stdout + stderr);
  return stdout + stderr;
}

describe('the deployment files, checked by their own tools', () => {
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

  it('Prometheus accepts the alert rules', function rules() {
    skipWithout(this, ['promtool', '--version']);
    assert.match(
      run('promtool', 'check', 'rules', '--lint-fatal', 'deploy/prometheus-alerts.yaml'),
      /SUCCESS: \d{2,} rules/,
    );
  });

  it('Prometheus flags no metric except the already released ones in milliseconds', async function names() {
    skipWithout(this, ['promtool', '--version']);
    const [clock, metrics] = [new NodeClock(), new ProcessMetrics()];
    await real.start({}, { metrics });
    new RpcMetrics(metrics).served('shop', 'order').latency?.record(50);
    const live = bytesToText(
      await mergeMetricLines(clock, await readMetricLines({ clock, metrics }, { processes: 1 })),
    );
    assert.match(live, /^scalebus_mqtt_clients\b/m);
    // The features that this node does not run are checked by their names in the reference.
    const others = readMetrics(readFileSync('docs/reference/metrics.md', 'utf8'))
      .filter(({ name }) => !live.includes(`# TYPE ${name} `))
      .map(
        ({ name }) => `# HELP ${name} x\n# TYPE ${name} ${name.endsWith('_total') ? 'counter' : 'gauge'}\n${name} 0\n`,
      );
    const input = live + others.join('');
    const { stdout, stderr } = spawnSync('promtool', ['check', 'metrics'], { input, encoding: 'utf8' });
    const released = [
      'consumer_oldest_ms',
      'edge_hub_away_ms',
      'edge_oldest_ms',
      'process_busy_ms_total',
      'process_cpu_ms_total',
    ];
    assert.deepEqual(
      (stdout + stderr).trim().split('\n'),
      released.map((name) => `scalebus_${name} metric names should not contain abbreviated units`),
    );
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

  it('Prometheus raises the alerts for a slow disk and slow acknowledgements only where they are slow', function slow() {
    skipWithout(this, ['promtool', '--version']);
    const series = ['log_sync', 'mqtt_acknowledgement'].flatMap((name) =>
      ['slow', 'fast'].flatMap((instance) =>
        ['0.1', '2.5', '5', '+Inf'].map((le, at) => ({
          series: `scalebus_${name}_duration_seconds_bucket{instance="${instance}",le="${le}"}`,
          values: `0+${instance === 'slow' && at < 2 ? 95 : 100}x20`,
        })),
      ),
    );
    const firing = {
      expr: 'count by (alertname, instance) (ALERTS{alertstate="firing"})',
      eval_time: '15m',
      exp_samples: ['DiskSlow', 'AcknowledgementsSlow'].map((name) => ({
        labels: `{alertname="Scalebus${name}",instance="slow"}`,
        value: 1,
      })),
    };
    const tests = [{ interval: '1m', input_series: series, promql_expr_test: [firing] }];
    const file = real.file(
      'slow.yaml',
      JSON.stringify({ rule_files: [resolve('deploy/prometheus-alerts.yaml')], tests }),
    );
    assert.match(run('promtool', 'test', 'rules', file), /SUCCESS/);
  });

  it('systemd reports no problem with the unit', function unit() {
    skipWithout(this, ['systemd-analyze', '--version']);
    assert.doesNotMatch(run('systemd-analyze', 'verify', 'deploy/scalebus.service'), /scalebus\.service/);
  });

  it('Compose finds three nodes', function compose() {
    skipWithout(this, ['docker-compose', '--version']);
    const services = run('docker-compose', '--file', 'deploy/compose.yaml', 'config', '--services');
    assert.deepEqual(services.match(/^\w$/gm)?.toSorted(), ['a', 'b', 'c']);
  });
});
