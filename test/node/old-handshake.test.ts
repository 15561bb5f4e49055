import assert from 'node:assert/strict';
import { emptyBytes } from '../../src/base/bytes.ts';
import { silentLogger } from '../../src/base/logger.ts';
import { bytesToText } from '../../src/base/text.ts';
import type { StreamSink } from '../../src/cluster/link/api.ts';
import { introduce } from '../../src/cluster/link/hello-dialer.ts';
import { encodeHello, splitProof } from '../../src/cluster/link/hello-message.ts';
import { LinkHub } from '../../src/cluster/link/link-hub.ts';
import { resolveLinkOptions } from '../../src/cluster/link/link-options.ts';
import { ignoringSink } from '../../src/cluster/link/machine/ignoring-sink.ts';
import { helloByte } from '../../src/cluster/link/stream-kinds.ts';
import { noMetrics } from '../../src/io/metrics/no-metrics.ts';
import { NodeSecrets } from '../../src/io/nodejs/node-secrets.ts';
import { SimCluster } from '../../src/testing/sim-cluster.ts';

const key = 'a key of more than thirty-two characters';

/** The answer of node `a` to a stranger without a key who greets like an earlier release. */
async function greetInOldWay(cluster: SimCluster): Promise<Uint8Array> {
  const { clock, connections } = cluster.network.machine('stranger');
  const self = { name: 'stranger', epoch: 1, role: 'peer', address: '' } as const;
  const options = resolveLinkOptions({});
  const hub = new LinkHub({ self, clock, logger: silentLogger, metrics: noMetrics }, options, {
    onSetup: () => 'accept',
    onHello: () => ignoringSink,
    onProgress: () => undefined,
    onTick: () => undefined,
    onEnded: () => undefined,
  });
  const link = hub.create(await connections.dial({ host: 'a', port: 7700 }, { timeoutMs: 1000 }), true);
  const data = encodeHello('hello', {
    ...introduce({ self, secrets: new NodeSecrets(), options }, ''),
    dialerFirst: false,
  });
  return new Promise((resolve) => {
    const sink: StreamSink = {
      ...ignoringSink,
      onNext: (payload) => resolve(payload.data().slice()),
      onFail: (fault) => resolve(fault.kind === 'link' ? emptyBytes : fault.data.slice()),
    };
    link.openHandshakeStream(
      helloByte,
      { kind: 'rpc', interaction: 'response', metadata: emptyBytes, data, credit: 1 },
      sink,
    );
  });
}

describe('the option refuseOldHandshake', () => {
  it('is off unless set, so an earlier release gets the proof of the node', async () => {
    const cluster = new SimCluster(1, ['a']);
    await cluster.startAll({ key });
    assert.notEqual(splitProof(await cluster.settle(greetInOldWay(cluster))), undefined);
  });

  it('gives an unauthenticated client no proof, while nodes with and without it form one cluster', async () => {
    const cluster = new SimCluster(1, ['a', 'b']);
    await cluster.settle(cluster.start('a', { key, refuseOldHandshake: true }));
    const [a, b] = await cluster.startAll({ key });
    assert.ok(a !== undefined && b !== undefined);
    assert.equal(bytesToText(await cluster.settle(greetInOldWay(cluster))), 'incompatible');
    await cluster.settle(a.bus.respond('/q', () => 'linked').ready({ scope: 'cluster' }));
    assert.equal((await cluster.settle(b.bus.request('/q', '', { timeoutMs: 1000 }))).value, 'linked');
  });
});
