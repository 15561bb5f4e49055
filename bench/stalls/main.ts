/** The longest turn of the event loop, in CPU time, while one account sends the largest things that a node with a heap of 256 MB takes. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { join } from 'node:path';
import { WebSocket } from 'ws';
import { createNode } from '../../src/index.js';
import { askApi, awaitTopic, key, type MeasuredNode, postByCoap, Rig, startBroker } from './rig.js';

const goalMs = 100;
const groups = { edge, yaml, kinds, sessions, retained, templates, api };
const chosen = Object.entries(groups).filter(([name]) => process.argv.includes(name));
const rows: object[] = [];
for (const [group, run] of chosen.length > 0 ? chosen : Object.entries(groups)) {
  const rig = new Rig(process.argv.includes('--smoke') ? 0.01 : 1);
  try {
    await run(rig, await rig.startNode());
  } finally {
    await rig.stop();
  }
  rows.push(...rig.rows.map((row) => ({ group, ...row, holds: row.turnMs <= goalMs })));
}
if (process.argv.includes('--json')) console.log(JSON.stringify({ bench: 'stalls', goalMs, rows }));
else console.table(rows);

async function edge(rig: Rig, node: MeasuredNode): Promise<void> {
  const own = { name: 'hall', label: 'hall', port: 0, seeds: [], data: join(rig.folder, 'hall') };
  const hall = createNode({ ...own, logger: false, edge: { hub: [node.find('address')], key } });
  await hall.start();
  const values = {
    '450,000 empty objects': () => rig.list(450_000, () => ({})),
    '135,000 readings': () => rig.list(135_000, (at) => ({ at, id: 'b1', value: 1.5 })),
    '2,000,000 numbers': () => rig.list(2_000_000, (at) => at + 0.5),
    'an object of 65,000 fields': () => Object.fromEntries(rig.list(65_000, (at) => [`field${at}`, at])),
    'a Map of 300,000 entries': () => new Map(rig.list(300_000, (at) => [`key${at}`, at])),
    '150,000 dates': () => rig.list(150_000, (at) => new Date(at)),
    'a text of 17 MB': () => rig.list(8500, () => 'ä'.repeat(1000)).join(''),
  };
  try {
    await awaitTopic(node, '/hall/first', () => hall.bus.publish('/hall/first', 1));
    for (const [at, [name, make]] of Object.entries(values).entries()) {
      await rig.measure(name, async () => {
        hall.bus.publish(`/hall/${at}`, make());
        await awaitTopic(node, `/hall/${at}`);
      });
    }
  } finally {
    await hall.stop();
  }
}

async function yaml(rig: Rig, node: MeasuredNode): Promise<void> {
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
  await rig.measure('apply a text of 1 MB', apply('text', ` "${rig.list(1000, () => 'a'.repeat(1000)).join('')}"`));
  await rig.measure('refuse 100,000 mistakes', apply('wrong', ` [a${rig.list(100_000, () => ',').join('')}]`, 400));
  await rig.measure('list the resources', () => askApi(node, 'resources'));
  const short = ` [${rig.list(7000, () => 1).join(',')}]`;
  const diffs = (): Promise<string>[] => rig.list(50, () => askApi(node, 'resources/diff', config('short', short)));
  await rig.measure('50 diffs of 14 kB at once', () => Promise.all(diffs()));
}

async function kinds(rig: Rig, node: MeasuredNode): Promise<void> {
  const rule = (fields: number): string =>
    `kind: rule\nname: wide\nfrom: /in\nto: /out\nselect:\n${rig.list(fields, (at) => `  f${at}: value.a + ${at}\n`).join('')}`;
  const product = (properties: number): string =>
    `kind: product\nname: wide\nproperties:\n${rig.list(properties, (at) => `  p${at}: { type: number, min: 0 }\n`).join('')}`;
  const events = rig.list(1000, () => ({ topic: '/in', value: { a: 1 } }));
  await rig.measure('check a rule of 60 kB', () => askApi(node, 'rules/check', { text: rule(2500) }));
  await rig.measure('try it with 1,000 events', () => askApi(node, 'rules/try', { text: rule(2500), events }));
  await rig.measure('apply a rule of 20,000 expressions', () =>
    askApi(node, 'resources/apply', { text: rule(20_000) }),
  );
  await rig.measure('check a product of 1,000 properties', () =>
    askApi(node, 'products/check', { text: product(1000) }),
  );
  await rig.measure('apply it', () => askApi(node, 'resources/apply', { text: product(1000) }));
}

async function sessions(rig: Rig, node: MeasuredNode): Promise<void> {
  const connect = await startBroker(node);
  const filters = rig.list(20_000, (at) => `site/${at % 50}/sensor${at}/+/state`);
  const stored = { clientId: 'large', clean: false, properties: { sessionExpiryInterval: 3600 } };
  let client = await connect(stored);
  await rig.measure('subscribe to 20,000 filters', () => client.subscribeAsync(filters, { qos: 1 }));
  await rig.measure('disconnect', () => client.endAsync());
  await rig.measure('resume', async () => (client = await connect(stored)));
  await rig.measure('take over', async () => (client = await connect(stored)));
  await rig.measure('list the clients', () => askApi(node, 'clients'));
  const other = await rig.startNode(node.find('address'));
  let connectOther = connect;
  await rig.measure('copy to a second node', async () => (connectOther = await startBroker(other)));
  await rig.measure('take over from there', async () => (client = await connectOther(stored)));
  await client.endAsync();
  await rig.measure('the first broker stops', () => node.ask('stop broker'));
  await rig.measure('end by a clean start', async () => (client = await connectOther({ clientId: 'large' })));
  await rig.measure('subscribe in a clean session', () => client.subscribeAsync(filters, { qos: 1 }));
  await rig.measure('unsubscribe', () => client.unsubscribeAsync(filters));
  // The most filters that a packet may have.
  const most = rig.list(200_000, () => 'a');
  await rig.measure('unsubscribe from 200,000 short filters', () => client.unsubscribeAsync(most));
  await client.endAsync();
}

async function retained(rig: Rig, node: MeasuredNode): Promise<void> {
  const client = await (await startBroker(node))();
  const topics = rig.list(50_000, (at) => `site/${at % 50}/sensor${at}`);
  await rig.measure('retain 50,000 messages', async () => {
    for (const topic of topics) client.publish(topic, 'on', { retain: true });
    await client.publishAsync('last', 'on', { retain: true, qos: 1 });
  });
  await rig.measure('get them with #', async () => {
    let left = topics.length + 1;
    const all = new Promise((resolve) => client.on('message', () => (left -= 1) === 0 && resolve(true)));
    await Promise.all([all, client.subscribeAsync('#')]);
  });
  await rig.measure('list them', () => askApi(node, 'retained'));
  await client.endAsync();
}

/** Each template runs until its steps are used up, in a process that has not run any. */
async function templates(rig: Rig, node: MeasuredNode): Promise<void> {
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

async function api(rig: Rig, node: MeasuredNode): Promise<void> {
  const wide = (length: number): object => Object.fromEntries(rig.list(length, (at) => [`f${at}`, 1]));
  const message = { topic: '/in', value: wide(90_000) };
  await rig.measure('publish JSON of 90,000 fields', () => askApi(node, 'publish', message));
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
