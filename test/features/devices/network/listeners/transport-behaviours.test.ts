import assert from 'node:assert/strict';
import { defineDeviceProtocol } from '../../../../../src/features/devices/gateway/define-device-protocol.js';
import { replyTo, Site } from './site.js';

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
