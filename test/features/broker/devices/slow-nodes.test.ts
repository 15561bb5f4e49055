import assert from 'node:assert/strict';
import { DirectoryOwner } from '../../../../src/features/devices/directory/directory-owner.ts';
import { Holders } from '../../../../src/features/devices/directory/holders.ts';
import { DeviceSite } from './device-site.ts';

function never(): Promise<never> {
  return new Promise(() => undefined);
}

describe('a client that only reports, while another node is slow', () => {
  /* oxlint-disable typescript/unbound-method -- they are put back, and called with their objects */
  const { call } = DirectoryOwner.prototype;
  const { visit } = Holders.prototype;
  /* oxlint-enable typescript/unbound-method */
  let site: DeviceSite;

  before(async () => {
    site = await new DeviceSite(['a', 'b']).start();
  });

  afterEach(() => {
    DirectoryOwner.prototype.call = call;
    Holders.prototype.visit = visit;
  });

  function stallRecords(): void {
    DirectoryOwner.prototype.call = function stall(this: DirectoryOwner, target, kind, input) {
      return kind === 'get' ? never() : call.bind(this)(target, kind, input);
    };
  }

  it('does not take over the device with its first report if the record is unreachable', async () => {
    const device = await site.connect('a', ['p/1/command/+']);
    await site.say(device, 'p/1/report', {});
    stallRecords();
    assert.equal(await site.say(await site.connect('b'), 'p/1/report', { t: 1 }), true);
    assert.equal(device.state, 'connected');
  });

  it('leaves the device with the node that already held it, and its messages stay in order', async () => {
    const device = await site.connect('a', ['p/2/command/+']);
    await site.say(device, 'p/2/report', {});
    const reporter = await site.connect('b');
    await site.say(reporter, 'p/2/report', {});
    const reader = await site.connect('b', ['p/2/report', 'plain']);
    await site.cluster.pass(600);
    stallRecords();
    Holders.prototype.visit = never;
    reporter.publish('p/2/report', '{"t":1}', 1);
    reporter.publish('plain', '2', 1);
    await site.say(reporter, 'p/2/report', { t: 3 });
    assert.deepEqual([device.state, reader.payloads], ['connected', ['{"t":1}', '2', '{"t":3}']]);
  });

  it('takes over the device when the node that held it has died', async () => {
    await site.connect('a', ['p/3/command/+']);
    const reporter = await site.connect('b');
    await site.say(reporter, 'p/3/report', {});
    site.cluster.kill('a', 'silent');
    await site.cluster.until(() => site.cluster.node('b').members().length === 1);
    await site.say(reporter, 'p/3/report', {});
    assert.equal((await site.cluster.settle(site.cluster.node('b').devices.get('p/3'))).state, 'online');
  });
});

describe('a device that reconnects to another node', () => {
  it('stays online, however late its old node reports the disconnect', async function () {
    this.timeout(60_000);
    const site = await new DeviceSite(['a', 'b']).start();
    const { cluster } = site;
    const found: unknown[] = [];
    for (const [id, delayMs] of [0, 0, 30, 30, 300, 300].entries()) {
      const will = { topic: `p/${id}/report`, payload: '{"up":false}', qos: 1, retain: false } as const;
      const options = { clientId: `plug${id}`, will };
      const first = await site.connect('a', [`p/${id}/command/+`], options);
      await site.say(first, will.topic, { up: true });
      cluster.network.faults.setEdge('a', 'b', { delayMinMs: delayMs, delayMaxMs: delayMs });
      if (id % 2 === 0) first.drop();
      const second = await site.connect('b', [`p/${id}/command/+`], options);
      await site.say(second, will.topic, { up: true });
      await cluster.pass(3000);
      const { devices } = cluster.node('b');
      const { state, node } = await cluster.settle(devices.get(`p/${id}`));
      found.push([second.state, state, node, (await cluster.settle(devices.read(`p/${id}`))).properties['up']]);
    }
    assert.deepEqual(
      found,
      found.map(() => ['connected', 'online', 'b', true]),
    );
  });
});
