import assert from 'node:assert/strict';
import { EdgeSite } from '../../edge/edge-site.ts';

describe('a property whose declared name has a dot @slow', () => {
  it('is found by that name after a device has reported it', async () => {
    const site = new EdgeSite();
    await site.start();
    await site.apply(
      'edge',
      '{ kind: history, name: all }',
      '{ kind: product, name: room, properties: { pm2.5: number } }',
    );
    await site.cluster.pass(10_000);
    await site.report('room/r1', { 'pm2.5': 12.5 }, 5000);
    const { series } = await site.settle(site.edge.history.query({ product: 'room', properties: ['pm2.5'] }));
    assert.deepEqual(
      series.map(({ property, values }) => [property, values.mean]),
      [[String.raw`pm2\.5`, [12.5]]],
    );
    await site.stop();
  });
});
