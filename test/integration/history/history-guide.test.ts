import assert from 'node:assert/strict';
import { existsSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import mqtt from 'mqtt';
import { WebSocket } from 'ws';
import { connect } from '../../../src/clients/browser/index.ts';
import { createProgram } from '../../../src/cli/commands.ts';
import { type ClusterNode, createMqttBroker } from '../../../src/index.ts';
import { KeptTerminal } from '../../cli/cli-fixture.ts';
import { readNamedBlock } from '../../docs/snippets.ts';
import { type Client, Consoles, key } from '../console/console-fixture.ts';
import { eventually } from '../process-fixture.ts';

const readBlock = (name: string): string => readNamedBlock('docs/guide/history.md', name);

describe('the guide to the history', function guide() {
  this.timeout(240_000);
  const consoles = new Consoles();
  let node: ClusterNode;
  let client: Client;
  let folder: string;
  let data: string;
  after(() => consoles.stop());

  /** Runs the lines that begin with `npx scalebus`, and gives all that they print. */
  async function type(lines: string): Promise<string> {
    const terminal = new KeptTerminal();
    for (const [line] of lines.matchAll(/(?<=^npx scalebus ).*?(?= +#|$)/gm)) {
      const words = line.split(' ').map((word) => (/\.(?:csv|parquet)$/.test(word) ? join(folder, word) : word));
      await createProgram(terminal).run([...words, '--node', node.address, '--timeout', '60000']);
    }
    return [...terminal.lines, ...terminal.notes].join('\n').replaceAll(`${folder}/`, '');
  }

  const apply = async (text: string): Promise<unknown> =>
    node.resources.wait((await node.resources.apply([{ file: 'guide.yaml', text }])).revision);

  before(async () => {
    folder = consoles.folder();
    data = consoles.folder();
    ({ node, client } = await consoles.start({ registry: true, history: true, data }));
    const broker = createMqttBroker(node, { listen: '127.0.0.1:0', devices: true });
    await broker.start();
    await node.devices.put('boiler/b1', { labels: { site: 'north' } });
    await apply(`${readBlock('resource')}\n---\n${readBlock('rule')}`);
    const device = await mqtt.connectAsync(broker.urls[0] ?? '', { clientId: 'b1', reconnectPeriod: 0 });
    const report = '{"temperature":31,"motor":{"speed":1400},"phases":[1,2],"total":18446744073709551615}';
    await device.publishAsync('boiler/b1/report', report, { qos: 1 });
    await device.publishAsync('boiler/b2/report', '{"temperature":20}', { qos: 1 });
    await device.publishAsync('meter/m1/report', '{"volts":230,"amperes":2}', { qos: 1 });
    await device.endAsync();
    await eventually('the rule has written', async () => (await type('npx scalebus readings ls')).includes('watts'));
  });

  it('shows the reports of MQTT devices, what a rule derives from them, and their connects', async () => {
    assert.match(await type(readBlock('first-question')), /boiler\/b1 +temperature +31\n.*"motor.speed":1400/s);
    assert.match(await type(readBlock('by-site')), /north +temperature +31 +31/);
    assert.match(await type('npx scalebus readings ls --property watts'), /meter\/m1 +\{"watts":460\}/);
    assert.match(await type('npx scalebus timeline --device boiler/b1'), /connection +online/);
    assert.match(await type(readBlock('timeline')), /no entries match/);
    assert.match(
      await type('npx scalebus readings histories'),
      /^default +readings 30d.*\nmeters +readings 400d.*meter$/,
    );
  });

  it('counts the hours of a state', async () => {
    const fromMs = (Math.floor(Date.now() / 86_400_000) - 2) * 86_400_000;
    const modes = ['running', 'idle'].map((mode, at) => ({
      device: 'fan/f1',
      timeMs: fromMs + at * 5_400_000,
      properties: { mode },
    }));
    await node.history.write(modes);
    assert.match(await type(readBlock('running-hours')), /fan\/f1 +mode +1\.5\n/);
    await node.history.remove('fan/f1');
  });

  it('returns the reports from devices.history in their original form', async () => {
    assert.deepEqual(
      (await node.devices.history('boiler/b1')).map(({ properties }) => properties),
      [{ temperature: 31, motor: { speed: 1400 }, phases: [1, 2], total: '18446744073709551615' }],
    );
  });

  it('lets neither a stream nor a table of latest values hide the history from devices.history', async () => {
    const [device, topic] = ['pump/p1', '/device/pump/p1/message/property/report'];
    const read = async (): Promise<unknown[]> =>
      (await node.devices.history(device)).map(({ properties }) => properties['in']);
    await node.history.write([{ device, timeMs: Date.now() - 60_000, properties: { in: 'history' } }]);
    await node.streams.define('latest', { topics: [topic], retention: { eventsPerTopic: 1 } });
    assert.deepEqual(await read(), ['history']);
    const stream = await node.streams.define('reports', { topics: [topic] });
    await stream.append({ timeMs: Date.now() - 1000, properties: { in: 'stream' } }, { topic });
    assert.deepEqual(await read(), ['history', 'stream']);
    await Promise.all([node.streams.remove('latest'), node.streams.remove('reports'), node.history.remove(device)]);
  });

  it('gives Grafana a table', async () => {
    const address = readBlock('grafana').replace('${__timeFrom}', `${Date.now() - 3_600_000}`);
    const { rows } = await client.json<{ rows: { timeMs: number; group: string; mean: number | null }[] }>(
      address.replace('${__timeTo}', `${Date.now()}`).replace(/^.*\/api\//, ''),
    );
    const filled = rows.flatMap(({ group, mean }) => (mean === null ? [] : `${group} ${mean}`));
    assert.deepEqual(filled.toSorted(), ['boiler/b1 31', 'boiler/b2 20']);
  });

  it('rejects a parameter that it would ignore, because the result would be that of a different query', async () => {
    for (const path of ['readings', 'readings/all', 'readings/query', 'readings/rows', 'timeline']) {
      assert.equal(await client.status(`${path}?devices=boiler/b1`), 400, path);
    }
    for (const query of ['product=boiler&product=meter', 'device=&device=boiler/b1', 'label=site=a&label=site=b']) {
      assert.equal(await client.status(`readings?${query}`), 400, query);
    }
    const points = [{ device: 'boiler/b9', timeMs: Date.now(), properties: { temperature: 0 } }];
    assert.equal(await client.status('readings/write?dryRun=true', { points }), 400);
    assert.equal(await client.status('readings?device=boiler/b1&device=boiler/b2&after=&timeout=50s'), 200);
    assert.equal(await client.status('devices?unknown=1'), 200);
  });

  it('exports readings and no timeline, and imports them under another name of the device', async () => {
    assert.match(await type('npx scalebus timeline --device boiler/b1'), /online/);
    await type('npx scalebus readings export renamed.csv --device boiler/b1');
    const file = join(folder, 'renamed.csv');
    const text = readFileSync(file, 'utf8');
    assert.equal(text.match(/boiler\/b1/g)?.length, 4, text);
    assert.doesNotMatch(text, /online/);
    writeFileSync(file, text.replaceAll('boiler/b1', 'heater/h1'));
    await type('npx scalebus readings import renamed.csv');
    const before = await type('npx scalebus readings ls --device boiler/b1');
    assert.equal(
      await type('npx scalebus readings ls --device heater/h1'),
      before.replaceAll('boiler/b1', 'heater/h1'),
    );
    await node.history.remove('heater/h1');
  });

  it('deletes a wrong reading, keeps the history of a replaced meter, and exports a table', async () => {
    const nowMs = Date.now();
    const points = [
      ['m1', 100],
      ['m1', 101],
      ['m2', 9000],
      ['m2', 9002],
    ] as const;
    await node.history.write(
      points.map(([id, energy], at) => ({
        device: `counter/${id}`,
        timeMs: nowMs - 9000 + at * 1000,
        properties: { energy },
      })),
    );
    assert.match(await type(readBlock('move')), /^moved 2 readings from counter\/m1 to counter\/m2$/);
    const { series } = await node.history.query({ product: 'counter', aggregates: ['increase'] });
    assert.deepEqual(series, [{ group: 'counter/m2', property: 'energy', values: { increase: [3] } }]);
    const time = new Date(nowMs - 6000).toISOString();
    const cuts = await type(readBlock('cut').replace('2026-01-31T08:15:02.120Z', time));
    assert.match(cuts, /^deleted 1 readings .*\nwould delete 0 readings/);
    assert.match(await type(readBlock('wide')), /^wrote 4 readings/);
    assert.match(
      readFileSync(join(folder, 'audit.csv'), 'utf8'),
      /device,time,energy\r\ncounter\/m2,\S+\+0[12]:00,100\r/,
    );
    await node.history.remove('counter/m2');
  });

  it('exports files, which bring back a deleted history', async () => {
    const whole = await type('npx scalebus readings ls --product boiler');
    assert.match(await type(readBlock('export')), /wrote 5 readings of 2 devices.*5 readings would be stored/s);
    await type('npx scalebus readings export boilers.parquet --product boiler');
    for (const file of ['boilers.csv', 'boilers.parquet']) {
      await type('npx scalebus readings rm boiler/b1\nnpx scalebus readings rm boiler/b2');
      await type(`npx scalebus readings import ${file} --dry-run`);
      assert.match(await type('npx scalebus readings ls --product boiler'), /no readings match/);
      await type(`npx scalebus readings import ${file}`);
      assert.equal(await type('npx scalebus readings ls --product boiler'), whole);
    }
  });

  it('erases a removed device from the files on request', async () => {
    const findFiles = (): string[] =>
      readdirSync(data, { recursive: true, encoding: 'utf8' })
        .map((name) => join(data, name))
        .filter((file) => statSync(file, { throwIfNoEntry: false })?.isFile() && readFileSync(file).includes('Anna'));
    await node.history.write([{ device: 'watch/w1', timeMs: Date.now(), properties: { wearer: 'Anna' } }]);
    assert.match(await type(readBlock('compact')), /^compacted default, meters$/);
    assert.notDeepEqual(findFiles(), []);
    await node.history.remove('watch/w1');
    assert.deepEqual(await node.history.compact(), ['default', 'meters']);
    await eventually('no file has the reading', () => findFiles().length === 0);
  });

  it('exports readings of a clock that is ahead, unless the range has an end', async () => {
    writeFileSync(join(folder, 'ahead.csv'), 'device,time,t\nclock/c1,2199-01-01T00:00:00Z,1');
    await type('npx scalebus readings import ahead.csv');
    assert.match(await type('npx scalebus readings export ahead.csv --product clock'), /^wrote 1 reading/);
    assert.match(await type('npx scalebus readings export ahead.csv --product clock --to now'), /^wrote 0 readings/);
    await type('npx scalebus readings rm clock/c1');
  });

  it('reports only that the erasure of a removed history is queued', async () => {
    assert.match(await type('npx scalebus readings rm clock/c2'), /^the history of clock\/c2 is hidden .* queued$/);
  });

  it('leaves an earlier file as it was when an export fails', async () => {
    writeFileSync(join(folder, 'kept.csv'), 'earlier');
    assert.match(await type('npx scalebus readings export kept.csv --from yesterday'), /from: give a time/);
    assert.equal(readFileSync(join(folder, 'kept.csv'), 'utf8'), 'earlier');
    assert.ok(!existsSync(join(folder, 'kept.csv.partial')));
  });

  it('imports the valid rows of a file, and names the line of each invalid one', async () => {
    const today = new Date().toISOString().slice(0, 10);
    const text = readBlock('table').replace('2026-01-31', today).replace('2026-01-31', '2001-01-01');
    writeFileSync(join(folder, 'old.csv'), `${text}\nboiler/b3,soon,1,on`);
    assert.match(
      await type('npx scalebus readings import old.csv'),
      /^2 readings stored, 2 bad rows\n(?:.*\n)+old.csv:3: .*too old.*\nold.csv:4: write the time/,
    );
  });

  it('responds on a node without a history', async () => {
    const other = await consoles.startNode();
    await eventually('it knows the service', () => other.rpc.instances('scalebus.history').length > 0);
    const { series } = await other.history.query({ devices: ['boiler/b2'] });
    assert.deepEqual(series, [{ group: 'boiler/b2', property: 'temperature', values: { mean: [20] } }]);
    await other.stop();
  });

  it('limits an account to its devices and permissions, and records its changes', async () => {
    await apply(`{ kind: account, name: anna, key: ${key}, manage: [devices], devices: ['site=north'] }
---
{ kind: account, name: root, key: ${key}, manage: ['*'] }`);
    const anna = client.as('anna');
    for (const path of ['readings', 'readings/query', 'readings/rows', 'timeline']) {
      assert.deepEqual(
        [...new Set((await anna.text(path)).match(/(?:boiler|meter)\/\w+/g))],
        ['boiler/b1'].slice(path === 'timeline' ? 1 : 0),
      );
      assert.equal(await anna.status(`${path}?device=boiler/b2`), 403);
    }
    assert.equal(await anna.status('timeline?kind=alarm'), 403);
    const points = [{ device: 'boiler/b2', timeMs: Date.now(), properties: { temperature: 0 } }];
    assert.equal(await anna.status('readings/write', { points, source: 'mine' }), 403);
    assert.equal(await anna.status('readings/remove', { device: 'boiler/b2' }), 403);
    assert.match(await client.as('root').text('audit'), /readings\/write.{0,40}mine stored/);
  });

  it('serves a browser with the same permissions, and lets it change nothing', async () => {
    const browser = await connect(client.url, { WebSocket, user: 'anna', password: key });
    try {
      const { series } = await browser.history.query({
        properties: ['temperature'],
        from: new Date(Date.now() - 3_600_000),
      });
      assert.deepEqual(series, [{ group: 'boiler/b1', property: 'temperature', values: { mean: [31] } }]);
      const read: unknown[] = [];
      for await (const { properties } of browser.history.read({ properties: ['total'] })) read.push(properties);
      assert.deepEqual(read, [{ total: '18446744073709551615' }]);
      const other = { devices: ['boiler/b2'], scope: ['*'] };
      await assert.rejects(browser.history.points(other), { code: 'unauthorized' });
      await assert.rejects(browser.history.entries({ kinds: ['alarm'] }), { code: 'unauthorized' });
      await assert.rejects(browser.call('scalebus.history', 'remove', { device: 'boiler/b1' }), {
        code: 'unauthorized',
      });
    } finally {
      browser.close();
    }
  });

  describe('with a login', () => {
    const tokens = new Map<string, string>();
    const timeMs = Date.now() - 60_000;

    /** Gives the exit code, and all that it prints. */
    async function runAs(user: string, command: string, file: string, ...flags: readonly string[]): Promise<string> {
      const terminal = new KeptTerminal();
      Object.assign(terminal.env, { SCALEBUS_TOKEN: tokens.get(user), SCALEBUS_NODE: client.url });
      const code = await createProgram(terminal).run(['readings', command, join(folder, file), ...flags]);
      return [code, ...terminal.lines, ...terminal.notes].join(' ');
    }

    function importAs(user: string, device: string, value: string): Promise<string> {
      writeFileSync(join(folder, 'login.csv'), `device,time,by\n${device},${timeMs},${value}\n`);
      return runAs(user, 'import', 'login.csv');
    }

    /** The device and the value of each row. */
    async function exportAs(user: string, ...flags: readonly string[]): Promise<readonly string[]> {
      assert.match(await runAs(user, 'export', 'login.csv', '--property', 'by', ...flags), /^0 wrote/);
      const rows = readFileSync(join(folder, 'login.csv'), 'utf8').trim().split(/\r?\n/).slice(1);
      return rows.map((row) => row.replace(/,.*,by,(\w+),text$/, ' $1'));
    }

    before(async () => {
      await apply(
        [
          '{ kind: tenant, name: acme }',
          '{ kind: history, name: all, tenant: acme }',
          `{ kind: account, name: admin, tenant: acme, key: ${key}, manage: [devices] }`,
          `{ kind: account, name: operator, key: ${key}, manage: [devices] }`,
          `{ kind: account, name: fitter, key: ${key}, manage: [devices], devices: [valve/v1] }`,
          `{ kind: account, name: viewer, key: ${key}, view: [devices] }`,
          `{ kind: account, name: guest, key: ${key}, view: [cluster] }`,
        ].join('\n---\n'),
      );
      for (const user of ['admin@acme', 'operator', 'fitter', 'viewer', 'guest']) {
        const { token } = await client.as(user).json<{ token: string }>('tokens/create', { label: 'test' });
        tokens.set(user, token);
      }
    });

    it('imports and exports only with the permission, and only the devices of the account', async () => {
      assert.match(await importAs('fitter', 'valve/v1', 'fitter'), /^0 1 readings stored/);
      assert.match(await importAs('operator', 'valve/v2', 'operator'), /^0 1 readings stored/);
      assert.match(await importAs('fitter', 'valve/v2', 'fitter'), /^5 .*may not use device valve\/v2/);
      assert.match(await importAs('viewer', 'valve/v1', 'viewer'), /^5 .*unauthorized.*manage/);
      assert.deepEqual(await exportAs('viewer'), ['valve/v1 fitter', 'valve/v2 operator']);
      assert.deepEqual(await exportAs('fitter'), ['valve/v1 fitter']);
      assert.match(await runAs('fitter', 'export', 'no.csv', '--device', 'valve/v2'), /^5 .*may not use device/);
      assert.match(await runAs('guest', 'export', 'no.csv'), /^5 .*unauthorized.*view/);
      assert.deepEqual(
        readdirSync(folder).filter((name) => name.startsWith('no.csv')),
        [],
      );
    });

    it('limits the files of a tenant to its own devices, under their own names', async () => {
      assert.match(await importAs('operator', 'tank/t1', 'operator'), /^0 1 readings stored/);
      assert.match(await importAs('admin@acme', 'tank/t1', 'acme'), /^0 1 readings stored/);
      assert.deepEqual(await exportAs('admin@acme'), ['tank/t1 acme']);
      assert.deepEqual(await exportAs('operator', '--product', 'tank'), ['tank/t1 operator']);
      assert.deepEqual(await exportAs('operator', '--product', 'tenant--acme.tank'), ['tenant--acme.tank/t1 acme']);
    });
  });

  it('deletes the history with a device only on request', async () => {
    await node.devices.remove('boiler/b2');
    assert.match(await type(readBlock('remove')), /^removed boiler\/b1; its history is hidden .* queued$/);
    const { items } = await node.history.points({ devices: ['boiler/b1', 'boiler/b2'] });
    assert.deepEqual(
      items.map(({ device }) => device),
      ['boiler/b2'],
    );
  });
});
