import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { type ClusterNode, defineObject } from '../../src/index.ts';
import { anySample, assertArrived, assertOutcome, exactValue } from '../any-values.ts';
import { fuzzRuns } from '../fuzz-runs.ts';
import { Place } from './place.ts';

const passingWays = ['call', 'streaming call', 'channel', 'one-way call', 'request', 'confirmed event'];
/** A job and an object return their input, so it travels in both directions. */
const storingWays = ['consumer', 'stored stream', 'object', 'job', 'shared map', 'shared queue'];

const box = defineObject('box', {
  state: { content: undefined as unknown },
  methods: { put: ({ state }, content: unknown) => void (state.content = content) },
  reads: { look: ({ state }) => state.content },
});

describe('a value arrives exactly, or is refused when it is given', () => {
  for (const [caller, ways] of [
    ['caller', [...passingWays, ...storingWays]],
    ['server', storingWays],
  ] as const) {
    describe(caller === 'server' ? 'within one node' : 'between two nodes', () => {
      const place = new Place(caller);
      before(() => place.start());

      for (const way of ways) {
        it(`through a ${way}`, async () => {
          const send = await place.open(way, (input) => input);
          const property = fc.property(anySample, async (sample) => {
            assertOutcome(sample, await place.cluster.settle(send(sample.value).catch((error: unknown) => error)));
          });
          await fc.assert(property, { ...fuzzRuns(way === 'stored stream' ? 25 : 60), endOnFailure: true });
        });
      }
    });
  }

  it('in the state of an object, before and after a restart', async () => {
    const { cluster } = await new Place('server').start();
    const values = await fc.sample(exactValue, fuzzRuns());
    const assertStored = async (node: ClusterNode): Promise<void> => {
      for (const [at, value] of values.entries()) {
        assertArrived(value, await cluster.settle(node.objects.get(box, `k${at}`).look()));
      }
    };
    const first = cluster.node('server');
    await cluster.settle(first.objects.define(box));
    await cluster.settle(Promise.all(values.map((value, at) => first.objects.get(box, `k${at}`).put(value))));
    await assertStored(first);
    await cluster.settle(cluster.stop('server'));
    const second = await cluster.settle(cluster.start('server', { data: 'data', registry: true }));
    await cluster.settle(second.objects.define(box));
    await assertStored(second);
  });

  it('but a shared map refuses undefined, which it could not tell from no value', async () => {
    const { cluster, server } = await new Place('server').start();
    await assert.rejects(cluster.settle(server.shared.map('m').set('k', undefined)), { code: 'invalid-value' });
  });
});
