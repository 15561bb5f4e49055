import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import type { SimulatedEvent } from '../../../src/features/devices/simulated/machine/device-plan.ts';
import { simulateDevices } from '../../../src/index.ts';
import { eventually } from '../process-fixture.ts';
import { RealBrokers } from '../real-brokers.ts';
import { dataKey } from '../../fixtures/data-key.ts';

const productSecret = 'from-the-factory-2030';
const product = { name: 'lamp', properties: { level: { type: 'integer', min: 0, max: 100, write: true } } } as const;
const firmware = randomBytes(100_000);

describe('a simulated fleet', function () {
  this.timeout(240_000);
  const brokers = new RealBrokers();

  for (const download of ['auto', 'mqtt'] as const) {
    it(`is provisioned, configured and updated by a real node, with the download ${download}`, async () => {
      const options = { data: brokers.file('data'), dataKey, registry: true, files: { listen: '127.0.0.1:0' } };
      const { node, url } = await brokers.start({ devices: true, logins: [{ kind: 'devices' }] }, options);
      const apply = (document: object): Promise<unknown> =>
        node.resources.apply([{ file: 'fleet.json', text: JSON.stringify(document) }]);
      await apply({
        kind: 'product',
        ...product,
        ifInvalid: 'refuse',
        provisioning: { secret: productSecret, devices: 'any' },
      });
      const orders: SimulatedEvent[] = [];
      const simulation = await simulateDevices({
        product,
        brokers: url,
        productSecret,
        count: 50,
        failing: 0.1,
        download,
        install: '50ms',
        onEvent: (_id, event) => {
          if (event.kind === 'order') orders.push(event);
        },
      });
      brokers.onEnd(() => simulation.stop());
      await simulation.online();
      const failing = simulation.ids.filter((id) => simulation.find(id)?.isFailing === true);

      const trial = await node.devices.tryPut('lamp/sim-1', { secrets: { password: 'other' } });
      assert.deepEqual(trial, { result: 'changed', changes: ['secrets.password'] });

      // No device begins with a value outside the middle of its range.
      await node.devices.want('lamp/*', { level: 99 });
      const count = async (wanted: 'in-sync' | 'refused'): Promise<number> =>
        (await node.devices.count({ wanted })).online;
      await eventually(
        'the wanted state',
        async () => (await count('in-sync')) === 45 && (await count('refused')) === 5,
        60_000,
      );

      await node.files.put('lamp.bin', firmware);
      const limits = { waves: ['all'], atOnce: 10, failedMax: '100%' };
      await apply({ kind: 'rollout', name: 'lamps', product: 'lamp', file: 'lamp.bin', version: '2.0', ...limits });
      for await (const { state } of node.rollouts.watch('lamps')) if (state === 'done') break;
      const { devices } = await node.rollouts.devices('lamps');
      const namesIn = (wanted: string): string[] =>
        devices.filter(({ state }) => state === wanted).map(({ device }) => device);
      assert.equal(namesIn('done').length, 45);
      assert.deepEqual(new Set(namesIn('failed')), new Set(failing.map((id) => `lamp/${id}`)));
      const stats = simulation.stats();
      assert.deepEqual([stats.provisioned, stats.updated, stats.dropped, orders.length], [50, 45, 0, 50]);
      assert.ok(stats.updatingMax <= 10 && stats.downloadedBytes >= 50 * firmware.length, JSON.stringify(stats));
    });
  }
});
