import assert from 'node:assert/strict';
import { must } from '../../../../../src/base/assert.ts';
import { bytesToText, textToBytes } from '../../../../../src/base/text.ts';
import { defineDeviceProtocol } from '../../../../../src/features/devices/gateway/define-device-protocol.ts';
import { loadDeviceProtocol } from '../../../../../src/features/devices/products/load-protocol.ts';
import { writeMetric } from '../../../../../src/features/devices/protocols/sparkplug/birth.ts';
import { type Message, RetainingBroker } from './retaining-broker.ts';
import { replyTo, Site } from './site.ts';
import { connect } from './speeches.ts';

/** `NAME SECRET` logs in, and any other line is the report of a child. */
const protocol = defineDeviceProtocol({
  product: 'hub',
  needsLogin: true,
  frame: { delimiter: '\n' },
  decode(_, { text }) {
    const [device = '', secret] = text.split(' ');
    return secret === undefined ? { device, via: true, properties: {} } : { device, login: { secret } };
  },
});

/** Returns the status of the answer. */
async function post(site: Site, node: string, path: string, body: string): Promise<string> {
  const request = `POST ${path} HTTP/1.1\r\nContent-Length: ${body.length}\r\n\r\n${body}`;
  return (await (await site.dial(`${node}:7001`)).say(request)).take().slice(9, 12);
}

/** The last report that node a has seen, and the state and the properties that it reads. */
async function look(site: Site, device: string): Promise<unknown[]> {
  const state = await site.state(device);
  return [site.reports.at(-1), state, (await site.settle(site.node('a').devices.read(device))).properties];
}

async function speakBy(site: Site, there: string, scheme: string, port: number): Promise<void> {
  await site.listen({ listen: `${scheme}://${there}:${port}` }, there);
  const [name, device] = [`p/${scheme}`, await connect(site, scheme, there, port)];
  device.say(`${name}/report`, textToBytes('{"t":3}'));
  assert.deepEqual(await look(site, name), [`${scheme} {"t":3}`, 'online', { t: 3 }]);
  await device.ask(`${name}/command`);
  const ended = await site.command(name, 'fan');
  assert.deepEqual(
    device.got.map(({ topic }) => topic),
    [`${name}/command/fan`],
  );
  device.say(
    `${name}/reply`,
    textToBytes(replyTo(device.got.map(({ payload }) => bytesToText(payload)).join(), 'done')),
  );
  assert.equal(await ended(), 'done');
}

/** A device at another broker. Its messages set `level` to 3. */
interface Platform {
  readonly device: string;
  readonly messages: readonly Message[];
  readonly command: readonly [name: string, input: unknown];
  readonly sent: readonly [topic: string, payload: Buffer];
}

const toMetric = (name: string, value: number): Buffer =>
  Buffer.from(writeMetric({ name, type: 3, alias: undefined }, value) ?? []);

const platforms: Readonly<Record<string, Platform>> = {
  homeassistant: {
    device: 'homeassistant/tank',
    messages: [
      ['homeassistant/number/tank/level/config', { stat_t: 'tank/level', cmd_t: 'tank/set' }],
      ['tank/level', '3'],
    ],
    command: ['level', 5],
    sent: ['tank/set', Buffer.from('5')],
  },
  sparkplug: {
    device: 'plant/tank',
    messages: [['spBv1.0/plant/NBIRTH/tank', toMetric('level', 3)]],
    command: ['level', 5],
    sent: ['spBv1.0/plant/NCMD/tank', toMetric('level', 5)],
  },
  chirpstack: {
    device: 'chirpstack/tank',
    messages: [['application/farm/device/tank/event/up', { object: { level: 3 } }]],
    command: ['down', { data: 'BQ==' }],
    sent: [
      'application/farm/device/tank/command/down',
      Buffer.from('{"fPort":1,"confirmed":false,"data":"BQ==","devEui":"tank"}'),
    ],
  },
};

async function speakAs(site: Site, there: string, name: string, port: number): Promise<void> {
  const { device, messages, command, sent } = must(platforms[name], 'a platform');
  const broker = new RetainingBroker();
  await site.serve(port, broker.accept);
  await site.listen({ connect: `mqtt://field:${port}`, protocol: await loadDeviceProtocol([name]) }, there);
  site.reports.length = 0;
  for (const message of messages) broker.publish(message);
  assert.deepEqual(await look(site, device), ['tank {"level":3}', 'online', { level: 3 }]);
  assert.equal(await (await site.command(device, ...command, { wait: 'sent' }))(), 'sent');
  // Sparkplug puts the time before its metrics.
  assert.deepEqual(
    broker.published.map(([topic, payload]) => [
      topic,
      name === 'sparkplug' ? payload.subarray(-sent[1].length) : payload,
    ]),
    [sent],
  );
}

/** The program runs on node a. The device, or its second connection, uses `there`. */
const behaviours: Readonly<Record<string, (site: Site, there: string) => Promise<void>>> = {
  async 'sends lines of JSON and replies to a command'(site, there) {
    const peer = await (await site.dial(`${there}:7000`)).say('p/line/report {"t":1}\n');
    const ended = await site.command('p/line', 'fan');
    await peer.say(`p/line/reply ${replyTo(peer.take(), 'done')}\n`);
    assert.deepEqual([site.reports.at(-1), await ended()], ['line {"t":1}', 'done']);
  },
  async 'gets its commands on its newest connection'(site, there) {
    const older = await (await site.dial()).say('p/moved/report {}\n');
    const newer = await (await site.dial(`${there}:7000`)).say('p/moved/report {}\n');
    await site.command('p/moved', 'fan', 1, { wait: 'sent' });
    assert.deepEqual([older.isClosed, newer.take().split(' ')[0]], [true, 'p/moved/command/fan']);
  },
  async 'keeps its connection when it also reports and replies by HTTP'(site, there) {
    const peer = await (await site.dial()).say('p/both/report {}\n');
    assert.equal(await post(site, there, '/p/both/report', '{"t":2}'), '204');
    const ended = await site.command('p/both', 'fan');
    await post(site, there, '/p/both/reply', replyTo(peer.take(), 'done'));
    assert.deepEqual([peer.isClosed, site.reports.at(-1), await ended()], [false, 'both {"t":2}', 'done']);
  },
  async 'polls for a command by HTTP'(site, there) {
    const poll = await (await site.dial(`${there}:7001`)).say('GET /p/web/command HTTP/1.1\r\n\r\n');
    const ended = await site.command('p/web', 'fan');
    await post(site, there, '/p/web/reply', replyTo(poll.take(), 'done'));
    assert.equal(await ended(), 'done');
  },
  async 'logs in with the password of its entry, until that changes'(site, there) {
    const { devices } = site.node('a');
    await site.settle(devices.put('hub/h1', { secrets: { password: 'right' } }));
    const wrong = await (await site.dial(`${there}:7002`)).say('h1 wrong\n');
    const right = await (await site.dial(`${there}:7002`)).say('h1 right\n');
    assert.deepEqual([wrong.isClosed, right.isClosed], [true, false]);
    await site.settle(devices.put('hub/h1', { secrets: { password: 'new' } }));
    await site.pass(100);
    assert.equal(right.isClosed, true);
  },
  async 'goes offline with its parent'(site, there) {
    const { devices } = site.node('a');
    await site.settle(devices.put('hub/h2', { secrets: { password: 'right' } }));
    await site.settle(devices.put('hub/child', { parent: 'hub/h2' }));
    const hub = await (await site.dial(`${there}:7002`)).say('h2 right\n', 'child\n');
    assert.equal(await site.state('hub/child'), 'online');
    hub.connection.destroy();
    await site.pass(1500);
    assert.equal((await site.settle(devices.get('hub/child'))).reason, 'parent-offline');
  },
  ...Object.fromEntries(
    ['udp', 'coap', 'ws'].map((scheme, index) => [
      `reports, is read and replies to a command by ${scheme}`,
      (site: Site, there: string) => speakBy(site, there, scheme, 7010 + index),
    ]),
  ),
  ...Object.fromEntries(
    Object.keys(platforms).map((name, index) => [
      `reports, is read and gets a command by ${name} at another broker`,
      (site: Site, there: string) => speakAs(site, there, name, 1883 + index),
    ]),
  ),
};

for (const [where, others] of [
  ['on one node', []],
  ['across two nodes', ['b']],
] as const) {
  describe(`a device of a listener ${where}`, function suite() {
    this.timeout(120_000);
    let site: Site;

    before(async () => {
      site = await Site.open(...others);
      for (const node of ['a', ...others]) {
        await site.listen({ listen: `tcp://${node}:7000` }, node);
        await site.listen({ listen: `http://${node}:7001` }, node);
        await site.listen({ listen: `tcp://${node}:7002`, protocol }, node);
      }
    });

    for (const [title, behave] of Object.entries(behaviours)) it(title, () => behave(site, others.at(-1) ?? 'a'));
  });
}
