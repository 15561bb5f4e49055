import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { connect } from 'node:net';
import { freePort } from '../../../bench/harness/ports.ts';
import { skipWithout } from '../../servers/needs.ts';
import { Programs } from '../process-fixture.ts';
import { RealBrokers } from '../real-brokers.ts';

/** A CONNECT of MQTT 3.1.1 without a client id. */
const login = Uint8Array.of(16, 12, 0, 4, 77, 81, 84, 84, 4, 2, 0, 0, 0, 0);
const request = 'GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n';

describe('a node with more clients than its open file limit', () => {
  const real = new RealBrokers();

  function isAnswered(port: number, greeting: Uint8Array | string): Promise<boolean> {
    const socket = connect(port, '127.0.0.1');
    real.onEnd(() => socket.destroy());
    socket.write(greeting);
    return new Promise((resolve) => {
      socket.on('data', () => resolve(true));
      for (const event of ['error', 'close']) socket.on(event, () => resolve(false));
    });
  }

  async function countAnswered(count: number, port: number, greeting: Uint8Array | string): Promise<number> {
    return (await Promise.all(Array.from({ length: count }, () => isAnswered(port, greeting)))).filter(Boolean).length;
  }

  it('refuses some, keeps its console and disk working, and picks up a raised limit', async function full() {
    // Only Linux tells a process its limit, and has this command.
    skipWithout(this, ['prlimit', '--version']);
    this.timeout(180_000);
    const [mqtt, http] = [await freePort(), await freePort()];
    const programs = new Programs();
    real.onEnd(() => programs.stop());
    const node = programs.run(
      'node',
      `import { execFileSync } from 'node:child_process';
      import { createConsole, createMqttBroker, createNode } from 'scalebus';
      execFileSync('prlimit', ['--pid', String(process.pid), '--nofile=512:']);
      const logger = { error: console.log, warn: console.log, info() {}, debug() {} };
      const node = createNode({ port: 0, seeds: [], logger, data: ${JSON.stringify(real.file('data'))} });
      await node.start();
      await createMqttBroker(node, { listen: '127.0.0.1:${mqtt}' }).start();
      await createConsole(node, { listen: '127.0.0.1:${http}' }).start();
      process.on('SIGUSR2', async () => {
        await (await node.streams.define('new')).append(1);
        await node.shared.map('loaded-now').set('key', 1);
        console.log('stored');
      });
      console.log('process', process.pid);`,
    );
    const [, pid = ''] = await node.until(/^process (\d+)\n/m, 0, 90_000);
    const clients = await countAnswered(600, mqtt, login);
    assert.ok(clients > 300 && clients < 384, `${clients} clients`);
    await node.until(/raise the limit of open files/);
    assert.ok((await countAnswered(200, http, request)) > 10);
    node.kill('SIGUSR2');
    await node.until(/^stored/m, 0, 60_000);
    execFileSync('prlimit', ['--pid', pid, '--nofile=1024:']);
    assert.equal(await countAnswered(100, mqtt, login), 100);
  });
});
