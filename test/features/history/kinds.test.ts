import assert from 'node:assert/strict';
import { Plant } from '../../state/resources/plant.ts';

describe('histories in one apply', () => {
  let plant: Plant;
  before(async () => {
    plant = await Plant.of({ a: { data: 'data' } });
  });
  const diff = (...documents: readonly string[]): Promise<unknown> =>
    plant.settle(plant.resources.diff([{ file: 'plant.yaml', text: documents.join('\n---\n') }]));

  it('are rejected if two list the same product, or both list none', async () => {
    const one = '{ kind: history, name: one, products: [valve, pump] }';
    await assert.rejects(
      plant.commit(one, '{ kind: history, name: two, products: [boiler, pump] }'),
      /plant.yaml:3:\d+.*products: pump is in history\/one too/,
    );
    await assert.rejects(
      plant.commit('{ kind: history, name: one }', '{ kind: history, name: two }'),
      /every other product is in history\/one too/,
    );
    assert.deepEqual(await plant.settle(plant.resources.get()), []);
  });

  it('may have different products, or the same ones in different tenants', async () => {
    await assert.doesNotReject(
      diff(
        '{ kind: tenant, name: acme }',
        ...['', ', tenant: acme'].flatMap((tenant) => [
          `{ kind: history, name: all${tenant} }`,
          `{ kind: history, name: pumps, products: [pump, pump]${tenant} }`,
        ]),
      ),
    );
  });
});
