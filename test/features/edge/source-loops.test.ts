import assert from 'node:assert/strict';
import type { StreamDefinition } from '../../../src/state/streams/api.ts';
import { EdgePair } from './edge-pair.ts';

const collect = (stream: string, edge?: string): StreamDefinition => {
  return { sources: [edge === undefined ? { stream } : { stream, edge }] };
};

/** Defines a stream that must be refused, and returns the message. */
async function refusal(pair: EdgePair, node: string, name: string, definition: StreamDefinition): Promise<string> {
  let text = '';
  await assert.rejects(pair.define(node, name, definition), (error: Error & { readonly code?: string }) => {
    text = error.message;
    return error.code === 'invalid-options';
  });
  return text;
}

describe('a stream that would collect its own records', () => {
  it('is rejected within one cluster, with the path of the cycle', async () => {
    const pair = new EdgePair(51);
    await pair.startHub();
    assert.match(await refusal(pair, 'hub', 'a', collect('a')), /a -> a/);
    await pair.define('hub', 'a', collect('b'));
    await pair.define('hub', 'b', collect('c'));
    assert.match(await refusal(pair, 'hub', 'c', collect('a')), /c -> b -> a -> c/);
    await pair.define('hub', 'c', collect('d'));
    await pair.stop();
  });

  it('is rejected by the edge that closes the cycle', async () => {
    const pair = new EdgePair(52, { account: { follow: ['*'] } });
    await pair.start();
    await pair.define('hub', 'all', collect('readings', '*'));
    await pair.define('hub', 'chosen', collect('all'));
    const text = await refusal(pair, 'edge', 'readings', collect('chosen', 'hub'));
    assert.match(text, /readings -> all -> chosen of the hub -> readings/);
    await pair.define('edge', 'others', collect('chosen', 'hub'));
    await pair.stop();
  });

  it('is rejected by the hub that closes the cycle', async () => {
    const pair = new EdgePair(53, { account: { follow: ['*'] } });
    await pair.start();
    await pair.define('edge', 'config', collect('orders', 'hub'));
    await pair.define('edge', 'copy', collect('config'));
    await pair.cluster.pass(10_000);
    const text = await refusal(pair, 'hub', 'orders', collect('copy', 'edge1'));
    assert.match(text, /orders -> config -> copy of edge edge1 -> orders/);
    await pair.stop();
  });

  it('transfers nothing if both halves of the cycle were defined while the hub was unreachable', async () => {
    const pair = new EdgePair(54, { account: { follow: ['*'] } });
    await pair.start();
    await pair.define('hub', 'a', collect('b', '*'));
    pair.cluster.network.faults.isolate('hub');
    await pair.cluster.pass(30_000);
    await pair.define('edge', 'b', collect('a', 'hub'));
    await pair.append('edge', 'b', [1]);
    await pair.append('hub', 'a', [2]);
    pair.cluster.network.faults.heal();
    await pair.cluster.pass(60_000);
    assert.deepEqual(await pair.values('edge', 'b'), [1]);
    assert.deepEqual(await pair.values('hub', 'a'), [2]);
    await pair.stop();
  });
});
