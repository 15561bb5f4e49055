import assert from 'node:assert/strict';
import type { Account } from '../../../src/cluster/access/options.ts';
import { readField } from '../../../src/base/errors.ts';
import { bytesToText, textToBytes } from '../../../src/base/text.ts';
import type { TransportMessage } from '../../../src/features/devices/api/device.ts';
import { SimDevice, SimFleet } from '../../testing/scenarios/devices/sim-fleet.ts';
import { deviceRequestHandlers } from '../../../src/features/edge/device-requests/device-request-handlers.ts';
import { hostOf } from '../../../src/host/host-of.ts';
import { settleLoading } from '../../settle-loading.ts';
import { fetchInSim } from '../files/file-fixture.ts';
import { EdgePair, type PairOptions } from './edge-pair.ts';

const rights = { prefix: '/hall', publish: ['/device/**'], answer: ['/device/*/*/command/*'] };
let pair: EdgePair;
let fleet: SimFleet;

/** It only asks, and takes no commands. */
class Asker extends SimDevice {
  readonly answers: unknown[] = [];

  override async send(message: TransportMessage): Promise<void> {
    if (!message.topic.includes('/answer/')) {
      await super.send(message);
      return;
    }
    this.answers.push(JSON.parse(bytesToText(message.payload)));
  }
}

async function start(account: Omit<Account, 'key'> = rights, more: PairOptions = {}): Promise<void> {
  pair = new EdgePair(1, { account, others: ['gateway', 'device'], ...more });
  await pair.start();
  fleet = new SimFleet(pair.cluster);
  await pair.settle(fleet.open(pair.cluster.node('edge')));
}

/** The output of the answer, or the code of its error. */
async function ask(name: string, question: string, node = 'edge'): Promise<unknown> {
  const device = new Asker(fleet, pair.cluster.node(node), name);
  fleet.accept(node, device);
  device.publish(`ask/${question}`, {});
  await pair.cluster.until(() => device.answers.length > 0, 20_000);
  const [answer] = device.answers;
  return readField(readField(answer, 'error'), 'code') ?? readField(answer, 'output');
}

async function askValues(name: string, node?: string): Promise<unknown> {
  const answer = await ask(name, 'wanted', node);
  return readField(answer, 'values') ?? answer;
}

async function want(node: string, target: string, values: Record<string, unknown>): Promise<void> {
  await pair.settle(pair.cluster.node(node).devices.want(target, values));
}

describe('a device that sends requests through an edge', function suite() {
  this.timeout(120_000);

  it('gets the desired values of the hub for its prefixed name, on any node, merged over those of the edge', async () => {
    await start();
    await pair.settle(fleet.start('gateway', { label: 'edge', seeds: ['edge:7700'] }));
    assert.deepEqual(await ask('p/a', 'wanted'), { version: 0, values: {} });
    const { devices } = pair.cluster.node('hub');
    for (const name of ['p/hall/a', 'p/a']) {
      await pair.settle(devices.put(name));
      await want('hub', name, { name });
    }
    await want('hub', 'p/*', { limit: 1 });
    const { version } = (await pair.settle(devices.get('p/hall/a'))).wanted ?? {};
    assert.deepEqual(await ask('p/a', 'wanted'), { version, values: { name: 'p/hall/a', limit: 1 } });
    await want('edge', 'p/*', { limit: 2, on: true });
    assert.deepEqual(await askValues('p/b', 'gateway'), { limit: 1, on: true });
  });

  it('gets an error instead of partial values while the hub is unreachable', async () => {
    await start();
    await want('hub', 'p/*', { limit: 1 });
    pair.cluster.network.faults.partition(['hub'], ['edge']);
    assert.equal(await askValues('p/a'), 'deadline-exceeded');
    await pair.cluster.pass(60_000);
    assert.deepEqual([await askValues('p/b'), await ask('p/c', 'firmware')], ['unavailable', 'unavailable']);
  });

  for (const [lack, account] of Object.entries({
    'the right answer': { ...rights, answer: ['/device/*/*/command/firmware'] },
    'the right publish': { ...rights, publish: [] },
    'the device in its scope': { ...rights, devices: ['q/*'] },
  })) {
    it(`gets only the values of the edge if its account is missing ${lack}`, async () => {
      await start(account);
      await want('hub', 'p/*', { limit: 1 });
      await want('edge', 'p/*', { on: true });
      assert.deepEqual(await askValues('p/a'), { on: true });
    });
  }

  it('cannot act as a tenant of the hub, and an edge has a limited number of pending requests', async () => {
    await start({ publish: ['/**'], answer: ['/**'] });
    await want('hub', 'tenant--acme.p/*', { limit: 1 });
    const hub = hostOf(pair.cluster.node('hub'));
    const { wanted } = deviceRequestHandlers(hub, () => hub.parts.access.principalOf('edge1'));
    const codeOf = (device: unknown): Promise<unknown> =>
      Promise.resolve(wanted({ device } as never, {} as never)).catch((error: unknown) => readField(error, 'code'));
    const wrong = ['tenant--acme.p/a', `p/${'x'.repeat(1_000_000)}`, 5];
    assert.deepEqual(await pair.settle(Promise.all(wrong.map(codeOf))), [null, null, null]);
    const many = await pair.settle(Promise.all(Array.from({ length: 520 }, () => codeOf('p/a'))));
    assert.equal(many.filter((code) => code === 'overloaded').length, 8);
    assert.deepEqual(await pair.settle(codeOf('p/a')), { version: 0, values: {} });
  });

  it('gets the order of a rollout of the hub, with the address of the edge @slow', async () => {
    await start(rights, {
      hubNode: { registry: true, files: { listen: 'hub:80' } },
      edgeNode: { files: { listen: 'edge:80' } },
    });
    const hub = pair.cluster.node('hub');
    assert.equal(await ask('lamp/a', 'firmware'), null);
    await pair.settle(hub.devices.put('lamp/hall/a'));
    await pair.settle(hub.files.put('lamp.bin', textToBytes('two')));
    const rollout = { kind: 'rollout', name: 'two', product: 'lamp', file: 'lamp.bin', version: '2', waves: 'all' };
    const applying = hub.resources.apply([{ file: 'plant.yaml', text: JSON.stringify(rollout) }]);
    await settleLoading(pair.cluster.simulator, applying);
    await pair.cluster.pass(5000);
    const order = await ask('lamp/a', 'firmware');
    const url = `http://edge:80/${String(readField(order, 'ticket'))}/lamp.bin`;
    assert.deepEqual([readField(order, 'version'), readField(order, 'url')], ['2', url]);
    assert.equal(bytesToText((await fetchInSim(pair.cluster, 'device', url)).body), 'two');
  });
});
