import assert from 'node:assert/strict';
import { JsonLogger } from '../../src/io/nodejs/json-logger.ts';
import { ProcessMetrics } from '../../src/io/metrics/process-metrics.ts';
import { logEntryToLine } from '../../src/io/nodejs/repeat-limit-logger.ts';

const odd = '<script>"} 1\\\nerror  made up\u001b[2J\u202e';
const long = 'n'.repeat(65_536);

describe('strings from devices', () => {
  it('stay inside one short log line', () => {
    const fields = { device: odd, name: long, error: new Error(odd + long) };
    const lines = [logEntryToLine({ level: 'warn', text: 'refused', fields, repeats: 0 }, 0)];
    new JsonLogger({ write: (line) => void lines.push(line.trimEnd()) }).warn('refused', fields);
    for (const line of lines) {
      assert.doesNotMatch(line, /[\n\u001b\u202e]/);
      assert.ok(line.length < 15_000);
    }
    assert.equal((JSON.parse(lines[1] ?? '') as typeof fields).device, odd);
  });

  it('stay inside their metric label', () => {
    const metrics = new ProcessMetrics();
    for (const product of [odd, long, `${long}x`, '\ud800', '\ud801']) {
      metrics.counter('a_total', 'A', { product }).add();
    }
    const lines = metrics.toPrometheusText().trimEnd().split('\n').slice(2);
    assert.deepEqual(
      lines.map((line) => /^a_total\{product="(?:[^"\\]|\\["\\n]){1,200}"\} (\d)$/.exec(line)?.[1]),
      ['1', '2', '2'],
    );
  });

  it('cannot make the metrics larger than 1 MB, and are all counted', () => {
    const metrics = new ProcessMetrics();
    for (let device = 0; device < 1500; device += 1) {
      const labels = { device: `${device}${'ü'.repeat(300)}` };
      for (const name of 'abcde') {
        metrics.counter(`${name}_total`, 'A', labels).add();
        metrics.histogram(`${name}_ms`, 'A', labels).observe(1);
      }
    }
    metrics.gauge('late', 'A', { state: 'up' }).set(1);
    assert.ok(Buffer.byteLength(metrics.toPrometheusText()) < 1_000_000);
    assert.deepEqual(metrics.totals(['a_total']), { a_total: 1500 });
    assert.equal(metrics.find('late', { state: 'up' }), 1);
  });
});
