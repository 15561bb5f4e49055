import assert from 'node:assert/strict';
import { createSocket } from 'node:dgram';
import { request } from 'node:http';
import { text } from 'node:stream/consumers';
import { freePort } from '../../../bench/harness/ports.ts';
import { createNode } from '../../../src/index.ts';
import { replyTo } from '../../features/devices/network/listeners/site.ts';
import { eventually, Programs } from '../process-fixture.ts';
import { RealBrokers } from '../real-brokers.ts';
import { joinTimeoutMs } from '../../patient-join.ts';

describe('connectionless listeners in two processes', function suite() {
  this.timeout(240_000);
  const real = new RealBrokers();

  it('keep a device with its commands, and move when their process releases them', async () => {
    const programs = new Programs();
    real.onEnd(() => programs.stop());
    const config = real.file('node.yaml', 'name: a\nlisten: 127.0.0.1:0\nseeds: []\nprocesses: 2');
    const group = programs.runCommand('node', ['node', '--config', config]);
    const [, seed = ''] = await group.until(/^node a\.2 (\S+)/m, 0, 120_000);
    const node = createNode({ port: 0, seeds: [seed], joinTimeoutMs, logger: false, registry: { voters: 'self' } });
    real.onEnd(() => node.stop());
    await node.start();
    const port = await freePort();
    const deploy = async (nodes: string): Promise<void> => {
      const documents = ['http', 'udp'].map(
        (name) => `{ kind: listener, name: ${name}, nodes: ${nodes}, listen: '${name}://127.0.0.1:${port}' }`,
      );
      const { revision } = await node.resources.apply([{ file: 'l.yaml', text: documents.join('\n---\n') }]);
      assert.doesNotMatch(JSON.stringify(await node.resources.wait(revision, 60_000)), /failed|starting/);
    };
    // Each request has its own connection, as with curl.
    const ask = (path: string, body?: string): Promise<string> =>
      new Promise((resolve, reject) => {
        const options = { method: body === undefined ? 'GET' : 'POST', agent: false };
        request(`http://127.0.0.1:${port}/p/d/${path}`, options, (response) => resolve(text(response)))
          .on('error', reject)
          .end(body);
      });
    await deploy('[a, a.2]');
    await ask('report', '{}');
    await eventually('it is online', async () => (await node.devices.get('p/d')).state === 'online', 60_000);
    const result = node.devices.command('p/d', 'fan', true, { timeoutMs: 30_000 });
    await ask('reply', replyTo(await ask('command'), 'done'));
    assert.deepEqual(await result, { status: 'replied', output: 'done' });
    const socket = createSocket('udp4');
    real.onEnd(() => void socket.close());
    const reportsAt = (isRight: (name: string | undefined) => boolean) =>
      eventually(
        'a datagram arrives',
        async () => {
          socket.send('p/u/report {}', port, '127.0.0.1');
          return isRight((await node.devices.get('p/u')).node);
        },
        60_000,
      );
    await reportsAt((name) => name !== undefined);
    const other = (await node.devices.get('p/u')).node === 'a' ? 'a.2' : 'a';
    await deploy(`[${other}]`);
    await reportsAt((name) => name === other);
  });
});
