import assert from 'node:assert/strict';
import { createLogger } from '../../../src/base/logger.ts';
import { defineObject } from '../../../src/features/objects/define-object.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';

describe('an object type that a lone node defines after it has begun to place other data', () => {
  it('logs no error, and fires its stored reminders', async () => {
    const cluster = new SimCluster(1, ['a']);
    const [errors, fired]: [string[], string[]] = [[], []];
    const logger = createLogger((level, text) => {
      if (level === 'error') errors.push(text);
    });
    const early = defineObject('early', { state: 0, slots: 1, methods: { touch: () => 1 } });
    const order = defineObject('order', {
      state: 0,
      slots: 4,
      methods: {
        place: (object) => object.setReminder('expire', { after: '1m' }),
        expire: ({ key }) => void fired.push(key),
      },
    });
    const start = async () => {
      const { objects } = await cluster.settle(cluster.start('a', { data: 'data', logger }));
      await cluster.settle(objects.define(early).then(() => objects.get(early, '1').touch()));
      await cluster.pass(5000);
      await cluster.settle(objects.define(order));
      return objects;
    };
    await cluster.settle((await start()).get(order, '17').place());
    await cluster.settle(cluster.stop('a'));
    await start();
    await cluster.pass(120_000);
    assert.deepEqual({ errors, fired }, { errors: [], fired: ['17'] });
  });
});
