import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { connect } from 'node:net';
import { createLogger } from '../../../src/base/logger.ts';
import { noMetrics } from '../../../src/io/metrics/no-metrics.ts';
import { LayeredListener } from '../../../src/io/transport/layered-listener.ts';
import { createProxyLayer } from '../../../src/io/transport/proxy-layer.ts';
import { Simulator } from '../../../src/testing/simulator.ts';

describe('a listener behind a load balancer', () => {
  it('does not report a health check that was reset before it was accepted', async () => {
    const reasons: unknown[] = [];
    const listener = new LayeredListener({
      clock: new Simulator({ seed: 1 }),
      logger: createLogger((_level, _text, fields) => reasons.push(fields['reason'])),
      metrics: noMetrics,
      layers: [createProxyLayer((remote) => remote.startsWith('127.0.0.1:'))],
      handshakeMs: 9000,
      handshakesMax: 9,
      port: 'mqtt',
    });
    const server = await listener.listen({ host: '127.0.0.1', port: 0 }, () => assert.fail('nobody has a header'));
    try {
      // This process is blocked meanwhile, so it accepts the connection only after the reset.
      const check = `const socket = net.connect(${server.local.port}, '127.0.0.1', () => socket.resetAndDestroy())`;
      execFileSync(process.execPath, ['-e', check]);
      // Connections are accepted in order, so the check is over when this one has been refused.
      const client = connect(server.local).resume();
      client.write('this is no header of the PROXY protocol\r\n');
      await once(client, 'close');
      assert.deepEqual(reasons, ['it sent no valid PROXY header; turn that on in the load balancer']);
      assert.equal(listener.failed, 1);
    } finally {
      await server.close();
    }
  }).timeout(20_000);
});
