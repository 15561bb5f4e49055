import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import * as fc from 'fast-check';
import { freePort } from '../../bench/harness/ports.ts';
import { EndRig, guideFile, guideTable, startMs } from '../features/bridges/connectors/connector-rig.ts';
import { clickHouse, startClickHouse, startInflux } from './bridge-databases/http-databases.ts';
import { skipBecause, skipWithout } from './needs.ts';

async function post(url: string, body: string | URLSearchParams): Promise<string> {
  const response = await fetch(url, { method: 'POST', body });
  const text = await response.text();
  assert.ok(response.ok, text);
  return text;
}

describe('a bridge to a real database over HTTP', function httpBridge() {
  this.timeout(180_000);
  const rig = new EndRig();

  it('runs the file of the guide for InfluxDB, and each string stays in its field or is rejected', async function influx() {
    skipWithout(this, ['influxd', 'version']);
    const port = await freePort();
    const server = await startInflux(port);
    rig.onEnd(() => server.remove());
    const query = async (q: string) => {
      const text = await post(`http://127.0.0.1:${port}/query?db=plant&epoch=ms`, new URLSearchParams({ q }));
      return (
        (JSON.parse(text) as { results: { series?: { values: [number, ...unknown[]][] }[] }[] }).results[0]?.series?.[0]
          ?.values ?? []
      );
    };
    await rig.start(guideFile('http', 'influx', port).fields);
    await rig.report('b1', { temperature: 20 });
    await rig.fails(/database not found/);
    await query('CREATE DATABASE plant');
    await rig.settled(1);
    await Promise.all(['hot', 21.5].map((temperature, n) => rig.report('b1', { temperature }, startMs + 1 + n)));
    await rig.settled(2, 1);
    assert.deepEqual(await query('SELECT * FROM boiler'), [
      [startMs, 'b1', 20],
      [startMs + 2, 'b1', 21.5],
    ]);

    const text = fc.string({ unit: fc.constantFrom(...'ab锅 ,="\\\n#'.split('')), minLength: 1, maxLength: 5 });
    const samples = await fc.sample(fc.tuple(text, text), { seed: 22, numRuns: 400 });
    await rig.send(
      '/device/texts/a/message/property/report',
      ...samples.map(([device, note], at) => ({ device, timeMs: startMs + at, properties: { note } })),
    );
    const writable = samples.flatMap(([device, note], at) =>
      /\n|\\([,= "]|$)/.test(device) ? [] : [[startMs + at, device, note.replaceAll('\n', '\\n')]],
    );
    await rig.settled(2 + writable.length, 401 - writable.length);
    assert.deepEqual(await query('SELECT * FROM texts'), writable);

    // Earlier releases wrote a long integer as a float, and no paths. So neither may cost a point.
    const counts = [2 + writable.length, 401 - writable.length] as const;
    await rig.report('b2', { total: 1, state: { code: 0 } });
    await rig.settled(counts[0] + 1, counts[1]);
    await rig.report(
      'b2',
      { total: '10000000000000001', state: { code: 'E4' }, sim: '8901260222780000001' },
      startMs + 1,
    );
    await rig.settled(counts[0] + 2, counts[1]);
    assert.deepEqual(await query(`SELECT total, "state", "state.code", sim FROM boiler WHERE device = 'b2'`), [
      [startMs, 1, '{"code":0}', 0, null],
      [startMs + 1, 1e16, '{"code":"E4"}', null, '8901260222780000001'],
    ]);
    assert.match(rig.warnings.join(), /the type that the server has/);

    for (const [precision, timeMs] of Object.entries({
      n: startMs,
      ns: startMs,
      u: startMs,
      us: startMs,
      ms: startMs,
      s: startMs - 123,
    })) {
      const address = `http://127.0.0.1:${port}/write?precision=${precision}&db=plant`;
      const forward = { from: '/out', remote_topic: `timed_${precision}`, time: String(startMs) };
      for (const one of [forward, { from: '/out', remote_topic: `plain_${precision}` }]) {
        const fields = { server: address, format: 'influx', ack: 'delivered', forwards: [one] };
        await rig.start(fields);
        await rig.send('/out', 1, 2, 3);
      }
      assert.deepEqual(await query(`SELECT * FROM timed_${precision}`), [[timeMs, 3]], precision);
      const points = await query(`SELECT value FROM plain_${precision} WHERE time > now() - 1h`);
      assert.deepEqual(
        points.map(([, value]) => value),
        [1, 2, 3],
        precision,
      );
    }
  });

  it('runs the file of the guide for ClickHouse', async function ndjson() {
    if (!existsSync(clickHouse)) skipBecause(this, 'clickhouse-server is not installed');
    const port = await freePort();
    const server = await startClickHouse(port);
    rig.onEnd(() => server.remove());
    const { fields } = guideFile('http', 'clickhouse', port);
    await post(`http://127.0.0.1:${port}`, guideTable('http', 'clickhouse'));
    await rig.start(fields);
    await Promise.all([20, 'hot', 21.5].map((temperature) => rig.report('b1', { temperature })));
    await rig.settled(2, 1);
    assert.equal(
      await post(`http://127.0.0.1:${port}`, 'SELECT device, temperature FROM readings FINAL ORDER BY temperature'),
      'b1\t20\nb1\t21.5\n',
    );
  });
});
