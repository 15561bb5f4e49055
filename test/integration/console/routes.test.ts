import assert from 'node:assert/strict';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { json } from 'node:stream/consumers';
import mqtt from 'mqtt';
import type { Receivers } from '../../../src/node/summary/explain-receivers.ts';
import type { Rows } from '../../../src/host/operations/paging.ts';
import { createConsole, createMqttBroker } from '../../../src/index.ts';
import { eventually } from '../process-fixture.ts';
import { Consoles, key } from './console-fixture.ts';
import { everybody } from '../../console/everybody.ts';

describe('the HTTP API of the console', function routes() {
  this.timeout(60_000);
  const consoles = new Consoles();
  afterEach(() => consoles.stop());

  it('serves a page of less than 150 KB, with relative URLs and a strict content security policy', async () => {
    const { client } = await consoles.start({}, { accounts: true });
    const names = Array.from((await client.text('..')).matchAll(/(?:src|href)="(.*?)"/g), ([, name]) => name);
    assert.equal(names.length, 3);
    let bytes = 0;
    // The loop also reaches the files that it adds: those that a script imports before it runs.
    const files = new Set(['', ...names]);
    for (const name of files) {
      const imports = (await client.text(`../${name}`)).matchAll(/(?:from|import)"\.\/(.*?)"/g);
      for (const [, imported] of imports) files.add(imported);
      const { status, headers } = await client.send(`../${name}`);
      assert.deepEqual([status, headers.get('content-encoding')], [200, 'gzip']);
      assert.match(headers.get('content-security-policy') ?? '', /^default-src 'none'; script-src 'self';/);
      bytes += Number(headers.get('content-length'));
    }
    assert.ok(bytes > 10_000 && bytes < 150_000, `${bytes} bytes`);
  });

  it('responds to probes while its node stops, and then closes its port', async () => {
    const { node, client } = await consoles.start();
    let seen: number[] = [];
    node.parts.onStop(
      'probe',
      async () => void (seen = [await client.status('../livez'), await client.status('../readyz')]),
    );
    await node.stop();
    assert.deepEqual(seen, [200, 503]);
    await assert.rejects(client.status('../livez'));
  });

  it('accepts a body that a framework has parsed, and survives one that is nested too deeply', async () => {
    const { node } = await consoles.start();
    const { handler } = createConsole(node, everybody);
    const server = createServer(
      (request, response) => void json(request).then((body) => handler(Object.assign(request, { body }), response)),
    ).listen(0, '127.0.0.1');
    node.parts.onStop('server', () => Promise.resolve(server.close().closeAllConnections()));
    await once(server, 'listening');
    const publish = async (depth: number): Promise<number> => {
      const body = `{"topic":"/a","value":${'['.repeat(depth)}${']'.repeat(depth)}}`;
      const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/api/publish`;
      return (await fetch(url, { method: 'POST', body, headers: { 'content-type': 'application/json' } })).status;
    };
    assert.ok((await publish(50_000)) >= 400);
    assert.deepEqual([await publish(1000), await publish(2)], [400, 200]);
  });

  it('says why each subscription would get an event or not', async () => {
    const { node: own, client } = await consoles.start();
    const { node } = await consoles.start();
    const ignore = (): void => undefined;
    for (const pattern of ['/Order/**', '/order/*/paid/*', '/other/**', '/order/{id}/sent']) {
      node.bus.subscribe(pattern, ignore);
    }
    node.bus.subscribe('/order/**', ignore, { broker: false });
    node.bus.subscribe('/order/*/paid', ignore);
    for (const one of [own, node]) {
      one.bus.subscribe('/order/7/*', ignore, { group: { name: 'mail', strategy: 'random' } });
    }
    await eventually(
      'the interest arrives',
      () =>
        own.bus.explain('/order/7/paid').groups[0]?.members.length === 2 &&
        own.rpc.instances('scalebus.node').length === 2,
    );
    const { receivers } = await client.json<Receivers>('receivers?topic=/order/7/paid');
    assert.deepEqual(
      receivers.filter((one) => one.node === 'n1').map(({ gets, reason }) => `${gets}: ${reason}`),
      [
        'yes: The pattern matches.',
        'maybe: One of the 2 members of the group mail gets it (random).',
        'no: The pattern matches, but the subscription takes only events of its own node.',
        'no: Segment 1 of the topic is "order", but the pattern wants "Order".',
        'no: The topic ends where the pattern wants "*".',
        'no: Segment 3 of the topic is "paid", but the pattern wants "sent".',
      ],
    );
    for (const one of [node, own]) {
      one.bus.subscribe('/turn', ignore, { group: { name: 'first', strategy: 'oldest' } });
    }
    await eventually('the group is known', () => own.bus.explain('/turn').groups[0]?.members.length === 2);
    const turn = await client.json<Receivers>('receivers?topic=/turn');
    const members = turn.receivers.filter(({ reason }) => reason.includes('group first'));
    assert.deepEqual(
      [members.map(({ gets }) => gets), members[0]?.node],
      [['yes', 'no'], own.bus.explain('/turn').groups[0]?.winner],
    );
  });

  it('reads and changes streams, objects, keys and resources', async () => {
    const { node, client } = await consoles.start({ registry: true, data: consoles.folder() });
    await client.text('streams/log/define', { definition: {} });
    for (const value of ['a', 'b', 'c']) await client.text('streams/log/append', { value });
    assert.match(await client.text('streams/log/events?limit=1'), /"value":"a".*"hasMore":true/);
    assert.match(await client.text('streams/log/events?limit=1&last=true'), /"value":"c".*"hasMore":false/);
    for await (const first of (await node.streams.open('log')).consumer('mail')) {
      await first.done();
      break;
    }
    await client.text('streams/log/reset', { consumer: 'mail', from: { sequence: 3 } });
    assert.match(await client.text('streams/log'), /"pending":1/);
    await client.text('streams/log/remove', {});
    assert.deepEqual(await client.json('streams'), []);

    await node.objects.define('order', {
      state: { paid: 0 },
      methods: { pay: ({ state }, amount: number) => (state.paid += amount) },
    });
    assert.equal(await client.json('objects/order/pay', { key: '7', input: 30 }), 30);
    assert.match(await client.text('objects/order?key=7'), /"stored"/);

    for (const path of ['/a/1', '/a/2']) await client.text('registry/put', { path, value: 'x' });
    assert.equal(await client.status('registry/put', { path: '/a/1', value: 'y', ifRevision: 0 }), 409);
    assert.match(await client.text('registry?path=/a&after=/a/1'), /"rows":\[\{"path":"\/a\/2"/);
    await client.text('registry/delete', { path: '/a/2' });
    assert.equal(await node.registry.get('/a/2'), undefined);

    assert.equal(await client.status('resources/apply', { text: 'kind: rule\nname: a' }), 400);
    await client.text('resources/apply', { text: 'kind: role\nname: a\nview: [audit]' });
    await client.text('resources/delete', { ids: ['role/a'] });
    await client.text('resources/rollback', {});
    assert.match(await client.text('resources/history'), /created.*deleted.*console \(local\)/);
    assert.equal(await client.status('clients'), 404);
  });

  it('manages clients and devices, and limits an account to its devices', async () => {
    const accounts = {
      anna: { key, manage: ['*'], publish: ['/**'], subscribe: ['/**'] },
      ben: { key, manage: ['devices'], view: ['clients'], devices: ['site=north'] },
    };
    const { node, client } = await consoles.start({ accounts });
    const [anna, ben] = [client.as('anna'), client.as('ben')];
    const broker = createMqttBroker(node, { listen: '127.0.0.1:0', devices: true });
    await broker.start();
    const device = await mqtt.connectAsync(broker.urls[0] ?? '', {
      clientId: 'c1',
      username: 'anna',
      password: key,
      reconnectPeriod: 0,
    });
    await device.publishAsync('door', 'open', { retain: true, qos: 1 });
    assert.match(await anna.text('retained'), /b3Blbg==/);
    assert.deepEqual(await ben.json('retained'), { rows: [{ topic: 'door', qos: 1 }], hasMore: false });
    assert.deepEqual(await anna.json('retained/remove', { filter: 'door' }), { removed: 1 });
    assert.equal(await anna.json('clients/kick', { clientId: 'c1' }), true);
    await anna.text('clients/deny', { by: 'client', value: 'c1' });
    assert.match(await anna.text('clients/denied'), /"c1"/);

    for (const site of ['north', 'south']) {
      await anna.text('devices/put', { device: `pump/${site}`, entry: { labels: { site } } });
    }
    assert.deepEqual((await ben.text('devices')).match(/pump\/\w+/g), ['pump/north']);
    assert.deepEqual((await anna.text('devices?label=site=south')).match(/pump\/\w+/g), ['pump/south']);
    assert.equal(await ben.status('devices/put', { device: 'pump/north', entry: { parent: 'pump/south' } }), 403);
    assert.deepEqual(JSON.parse(await ben.text('devices/export')), {
      devices: [{ device: 'pump/north', entry: { labels: { site: 'north' } } }],
    });
    assert.deepEqual((await ben.text('devices/table')).match(/"device":"[^"]+/g), ['"device":"pump/north']);
    assert.equal(await ben.status('devices/try-put', { device: 'pump/south' }), 403);
    assert.equal(await ben.status('devices/try-put', { device: 'pump/north', entry: { parent: 'pump/south' } }), 403);
    assert.deepEqual(
      JSON.parse(await ben.text('devices/try-put', { device: 'pump/north', entry: { disabled: true } })),
      {
        result: 'changed',
        changes: ['disabled'],
      },
    );
    const all = await ben.text('devices/command-all', { product: '*', name: 'stop' });
    assert.deepEqual(all.match(/"device":"[^"]*/g), ['"device":"pump/north']);
    assert.equal(await ben.status('devices/history?device=pump/north&stream=other'), 403);
    assert.equal(await ben.status('devices/read?device=pump/south'), 403);
    assert.equal(await ben.status('devices/command', { device: 'pump/south', name: 'stop' }), 403);
    const unsent = await ben.send('devices/command', { device: 'pump/north', name: 'stop' });
    assert.match(await unsent.text(), /"offline".*"ran":false/);
    assert.match(
      await ben.text('devices/command', { device: 'pump/north', name: 'stop', ifOffline: 'keep' }),
      /"kept"/,
    );
    assert.match(await ben.text('devices/history?device=pump/north'), /"hint"/);
  });

  it('returns each session and each retained message once, in pages', async () => {
    const { node, client } = await consoles.start();
    const broker = createMqttBroker(node, { listen: '127.0.0.1:0' });
    await broker.start();
    const ids = Array.from({ length: 520 }, (_, index) => `c${index}`).toSorted();
    for (const clientId of ids) {
      const clean = clientId.endsWith('7');
      const one = await mqtt.connectAsync(broker.urls[0] ?? '', { clientId, clean, reconnectPeriod: 0 });
      await one.publishAsync(clientId, 'x', { retain: true, qos: 1 });
      if (!clean) await one.endAsync(true);
    }
    for (const [path, field] of Object.entries({ clients: 'clientId', retained: 'topic' })) {
      const seen: string[] = [];
      for (let hasMore = true; hasMore;) {
        const page = await client.json<Rows<Record<string, string>>>(`${path}?limit=23&after=${seen.at(-1) ?? ''}`);
        seen.push(...page.rows.map((row) => row[field] ?? ''));
        hasMore = page.hasMore;
      }
      assert.deepEqual(seen.toSorted(), ids);
    }
  });

  it('accepts durations with units, also as the start position in a stream', async () => {
    const { node, client } = await consoles.start({ data: consoles.folder() });
    const stream = await node.streams.define('log');
    await stream.append('a');
    await stream.consumer('mail').acknowledge(1);
    for (const from of ['2h', '1']) assert.match(await client.text(`streams/log/events?from=${from}`), /"value":"a"/);
    assert.doesNotMatch(await client.text('streams/log/events?from=2999-01-01'), /"value"/);
    await client.text('streams/log/reset', { consumer: 'mail', from: '2h' });
    assert.match(await client.text('streams/log'), /"pending":1/);
    node.bus.respond('/silent', () => new Promise(() => undefined));
    for (const wait of [{ timeout: '20ms' }, { timeoutMs: '20ms' }, { timeoutMs: 20 }]) {
      assert.match(
        await (await client.send('request', { topic: '/silent', ...wait })).text(),
        /deadline-exceeded.*\b20 ms/,
      );
    }
    const queries = ['timeout=5s', 'timeoutMs=5s', 'timeoutMs=5000', 'timeout=5', 'timeoutMs=soon'];
    assert.deepEqual(
      await Promise.all(queries.map((query) => client.status(`members?${query}`))),
      [200, 200, 200, 400, 400],
    );
  });

  it('finds a rare event among many in a tap', async () => {
    const { node, client } = await consoles.start();
    const { data } = await client.first('live?topic=/a&limit=1&search=rare', undefined, () => {
      for (const value of ['usual', 'usual', 'rare']) node.bus.publish('/a', value);
    });
    assert.match(JSON.stringify(data), /"value":"rare"/);
  });

  it('accepts no network address or file path where the command line would', async () => {
    const { node, client } = await consoles.start({ registry: true, data: consoles.folder() });
    const address = new URL(client.url).host;
    assert.equal(await client.status('registry/voters/add', { node: address }), 404);
    assert.equal(await client.status('registry/voters/remove', { address }), 404);
    assert.equal(await client.status('bench', { kind: 'calls', to: address }), 404);
    assert.equal(await client.status('drain', { node: '' }), 404);
    const file = join(consoles.folder(), 'name.txt');
    writeFileSync(file, 'properties: { hidden: number }');
    for (const text of [`name: !file ${file}`, `properties: { a: { type: number, unit: !file ${file} } }`, '']) {
      assert.doesNotMatch(await (await client.send('products/check', { name: file, text })).text(), /hidden/);
    }
    assert.equal(node.state, 'running');
  });

  it('shows the source and the activity of a rule only to those who manage rules', async () => {
    const { node, client } = await consoles.start({
      registry: true,
      accounts: { anna: { key, manage: ['rules'] }, ben: { key, view: ['rules'] } },
    });
    const text = `kind: rule\nname: a\nfrom: /a\nwhere: value > 1\nhttp: { url: "${client.url}livez?token=private" }`;
    await node.resources.wait((await node.resources.apply([{ file: 'a', text }])).revision);
    assert.match(await client.as('anna').text('rules/info?name=a'), /name: a\\n.*url: !hidden secret/);
    assert.doesNotMatch(await client.as('anna').text('rules/info?name=a'), /private/);
    assert.doesNotMatch(await client.as('ben').text('rules/info?name=a'), /private|name: a|livez/);
    assert.equal(await client.as('ben').status('rules/live?name=a'), 403);
    const { body } = await client.as('anna').send('rules/live?name=a');
    const timer = setInterval(() => node.bus.publish('/a', 0), 20);
    const first = await body
      ?.getReader()
      .read()
      .finally(() => clearInterval(timer));
    assert.match(new TextDecoder().decode(first?.value), /^event: activity\n.*filtered/);
  });
});
