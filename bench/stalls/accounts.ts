/** The largest values and documents of an edge, the API and devices. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { WebSocket } from 'ws';
import { countParts } from './count-parts.ts';
import { openSocket } from './heap.ts';
import { watch } from './passed.ts';
import { askApi, awaitTopic, key, type MeasuredNode, postByCoap, type Rig, startBroker } from './rig.ts';

/** Values that stay on the hub. */
export function edge(rig: Rig, node: MeasuredNode): Promise<void> {
  return sendValues(rig, node, node);
}

/** Values that the hub encodes again for another node, which decodes them. */
export async function forwarded(rig: Rig, node: MeasuredNode): Promise<void> {
  await sendValues(rig, node, await rig.startNode(node.find('address')));
}

async function sendValues(rig: Rig, hub: MeasuredNode, receiver: MeasuredNode): Promise<void> {
  const hall = await rig.startEdge(hub);
  const values = {
    '450,000 empty objects': () => rig.list(450_000, () => ({})),
    '135,000 readings': () => rig.list(135_000, (at) => ({ at, id: 'b1', value: 1.5 })),
    '2,000,000 numbers': () => rig.list(2_000_000, (at) => at + 0.5),
    'an object of 65,000 fields': () => Object.fromEntries(rig.list(65_000, (at) => [`field${at}`, at])),
    'a Map of 300,000 entries': () => new Map(rig.list(300_000, (at) => [`key${at}`, at])),
    '150,000 dates': () => rig.list(150_000, (at) => new Date(at)),
    'a text of 17 MB': () => rig.list(8500, () => 'ä'.repeat(1000)).join(''),
    '2,000,000 fractions and a text': () => [...rig.list(2_000_000, (at) => at + 0.5), 'end'],
  };
  try {
    await awaitTopic(receiver, '/hall/first', () => hall.bus.publish('/hall/first', 1));
    for (const [at, [name, make]] of Object.entries(values).entries()) {
      await rig.measure(name, async () => {
        const value = make();
        hall.bus.publish(`/hall/${at}`, value);
        await awaitTopic(receiver, `/hall/${at} ${countParts(value)}"`);
      });
    }
  } finally {
    await hall.stop();
  }
}

export async function yaml(rig: Rig, node: MeasuredNode): Promise<void> {
  const config = (name: string, value: string): object => ({ text: `kind: config\nname: ${name}\nvalue:${value}\n` });
  const apply = (name: string, value: string, status?: number) => () =>
    askApi(node, 'resources/apply', config(name, value), status);
  const fields = rig.list(32_000, (at) => `\n  f${at}: ${at}`).join('');
  await rig.measure('apply a map of 32,000 fields', apply('map', `\n  password: open sesame${fields}`));
  await rig.measure('apply it again with !hidden', apply('map', `\n  password: !hidden secret${fields}0`));
  await rig.measure('apply a list of 64,000 numbers', apply('list', ` [${rig.list(64_000, (at) => at).join(',')}]`));
  const objects = JSON.stringify(rig.list(12_000, (at) => ({ at, id: 'b1' })));
  await rig.measure('diff with 12,000 objects', () => askApi(node, 'resources/diff', config('list', ` ${objects}`)));
  const aliases = `\n  a: &a []\n  b: &b [${rig.list(9000, () => '*a').join(',')}]\n  c: *b`;
  await rig.measure('apply 9,000 aliases', apply('aliases', aliases));
  const some = fields.slice(0, fields.lastIndexOf('\n', fields.length * 0.99));
  const merged = `\n  a: &a {x: 1}\n  b: *a\n  c: !!set {d}${some}`;
  await rig.measure('apply the map with an alias and a set', apply('merged', merged));
  await rig.measure('refuse the map with a wrong merge at its end', apply('keyed', `${some}\n  !!merge <<: 1`, 400));
  const list = `[${rig.list(60_000, (at) => at).join(',')}]`;
  await rig.measure('refuse a key that is a list of 60,000 numbers', apply('key', `\n  ? ${list}\n  : 1`, 400));
  await rig.measure('apply a text of 1 MB', apply('text', ` "${rig.list(1000, () => 'a'.repeat(1000)).join('')}"`));
  await rig.measure('refuse 100,000 mistakes', apply('wrong', ` [a${rig.list(100_000, () => ',').join('')}]`, 400));
  await rig.measure('list the resources', () => askApi(node, 'resources'));
  const short = ` [${rig.list(7000, () => 1).join(',')}]`;
  const diffs = (): Promise<string>[] => rig.list(15, () => askApi(node, 'resources/diff', config('short', short)));
  await rig.measure('15 diffs of 14 kB at once', () => Promise.all(diffs()));
}

/** Each template runs until its steps are used up, in a process that has not run any. */
export async function templates(rig: Rig, node: MeasuredNode): Promise<void> {
  const connect = await startBroker(node);
  const client = await connect();
  const { protocol, host, port } = client.options;
  const listener = {
    connect: `${protocol}://${host}:${port}`,
    user: 'fleet',
    password: key,
    protocol: 'homeassistant',
  };
  await askApi(node, 'resources/apply', { text: JSON.stringify({ kind: 'listener', name: 'home', ...listener }) });
  const announce = (id: string, entity: string, template: string): Promise<unknown> => {
    const config = { state_topic: `state/${id}`, value_template: template, device: { identifiers: [id] } };
    return client.publishAsync(`homeassistant/sensor/${id}/${entity}/config`, JSON.stringify(config), { qos: 1 });
  };
  const report = (id: string): Promise<void> =>
    awaitTopic(node, `/${id}/message/property`, () => client.publishAsync(`state/${id}`, 'Ab 12 '.repeat(50)));
  await awaitTopic(node, '/first/message/property', async () => {
    await announce('first', 'plain', '{{ value }}');
    await client.publishAsync('state/first', '1');
  });
  const bodies = {
    loops: '{% for b in range(999) %}{{ b }}{% endfor %}',
    patterns: String.raw`{{ value | regex_replace('(?i)(\\pL)|' ~ a, 'x') }}`,
    matches: "{{ value | regex_findall('(.)(.)') | length }}",
    times: '{{ a | timestamp_custom }}{{ now() | as_timestamp }}',
    lists: "{{ range(200) | map('string') | select('ne', 'a') | list | tojson | from_json }}",
    formats: "{{ '%5.2f %x' | format(a, a) }}{{ value | title }}",
  };
  for (const [id, body] of Object.entries(bodies)) {
    await rig.measure(`first runs of ${id}`, async () => {
      await announce(id, 'plain', '{{ value }}');
      for (const at of [1, 2, 3, 4]) {
        await announce(id, `e${at}`, `{% for a in range(999) %}${body.repeat(at)}{% endfor %}`);
      }
      await report(id);
    });
  }
  await client.endAsync();
}

export async function api(rig: Rig, node: MeasuredNode): Promise<void> {
  const wide = (length: number): object => Object.fromEntries(rig.list(length, (at) => [`f${at}`, 1]));
  const message = { topic: '/in', value: wide(90_000) };
  await rig.measure('publish JSON of 90,000 fields', () => askApi(node, 'publish', message));
  await rig.measure('the same with a number above 2^53', async () => {
    const value = { ...wide(90_000), long: 2 ** 60 };
    await askApi(node, 'publish', { topic: '/hall/long', value });
    await awaitTopic(node, `/hall/long ${countParts(value)}"`);
  });
  await rig.measure('publish 60,000 objects', () =>
    askApi(node, 'publish', { topic: '/in', value: rig.list(60_000, (at) => ({ at })) }),
  );
  await rig.measure('the same fields by WebSocket', async () => {
    const headers = { authorization: `Basic ${btoa(`admin:${key}`)}` };
    const socket = new WebSocket(`${node.find('console').replace('http', 'ws')}api/socket`, { headers });
    await once(socket, 'open');
    for (const [id, frame] of [{ type: 'hello' }, { type: 'publish', ...message }].entries()) {
      socket.send(JSON.stringify({ id, ...frame }));
      const [answer] = await once(socket, 'message');
      assert.doesNotMatch(String(answer), /"error"/);
    }
    socket.close();
  });
  await rig.measure('import 2,000 devices', async () => {
    for (const group of rig.list(40, (at) => at)) {
      const ids = Array.from({ length: 50 }, (_, at) => `meter/d${group}-${at}`);
      await Promise.all(ids.map((device) => askApi(node, 'devices/put', { device, entry: { labels: { site: 'a' } } })));
    }
  });
  const labels = Object.fromEntries(Array.from({ length: 40_000 }, (_, at) => [`k${at}`, 'v']));
  await rig.measure('refuse a device with 40,000 labels', () =>
    askApi(node, 'devices/put', { device: 'meter/wide', entry: { labels } }, 413),
  );
  await rig.measure('list 500 devices', () => askApi(node, 'devices?limit=500'));
  await rig.measure('20 reports of 6,000 properties by HTTP', async () => {
    const request = { method: 'POST', body: JSON.stringify(wide(6000)) };
    const answers = await Promise.all(
      rig.list(20, (at) => fetch(new URL(`/meter/h${at}/report`, node.find('http')), request)),
    );
    for (const { status } of answers) assert.equal(status, 204);
  });
  const paths = rig.list(20, (at) => `meter/c${at}/report`);
  await rig.measure('the same by CoAP', () => postByCoap(node, paths, Buffer.from(JSON.stringify(wide(6000)))));
}

/** The widest JSON that a browser or a script can send. */
export async function browsers(rig: Rig, node: MeasuredNode): Promise<void> {
  const toWide = (length: number): object => Object.fromEntries(rig.list(length, (at) => [at.toString(36), 1]));
  const value = toWide(115_000);
  await rig.measure('115,000 fields for ten browsers', () =>
    watch(rig, node, () => askApi(node, 'publish', { topic: '/hall/seen', value })),
  );
  const wrong = { topic: '/in', value: { ...value, last: JSON.parse('{"__proto__":1}') } };
  await rig.measure('refuse its last field in a body', () => askApi(node, 'publish', wrong, 400));
  await rig.measure('refuse it in a message of a browser', async () => {
    const socket = await openSocket(node);
    socket.send(JSON.stringify({ id: 1, type: 'publish', ...wrong }));
    assert.match(String((await once(socket, 'message'))[0]), /invalid-value/);
    socket.close();
  });
  const second = await rig.startNode(node.find('address'));
  await awaitTopic(second, '/hall/first', () => askApi(node, 'publish', { topic: '/hall/first', value: 1 }));
  await rig.measure('65,535 fields for another node', async () => {
    const widest = toWide(65_535);
    await askApi(node, 'publish', { topic: '/hall/wide', value: widest });
    await awaitTopic(second, `/hall/wide ${countParts(widest)}"`);
  });
  await rig.measure('drop 115,000 fields for it', async () => {
    const { dropped } = JSON.parse(await askApi(node, 'publish', { topic: '/hall/wide', value }));
    assert.equal(dropped, countParts(value) > 65_535 ? 1 : 0);
  });
}
