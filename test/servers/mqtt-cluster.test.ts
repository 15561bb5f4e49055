/** The guide of the broker cluster, with three processes and the clients of Mosquitto. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { type ClusterNode, createNode } from '../../src/index.ts';
import { Programs } from '../integration/process-fixture.ts';
import { RealBrokers } from '../integration/real-brokers.ts';
import { joinTimeoutMs } from '../patient-join.ts';
import { skipWithout } from './needs.ts';

const run = promisify(execFile);

describe('three MQTT brokers', function brokers() {
  this.timeout(140_000);
  const real = new RealBrokers();
  let programs: Programs | undefined;
  let seed: ClusterNode | undefined;
  afterEach(async () => {
    await programs?.stop();
    await seed?.stop();
  });

  it('deliver all messages to mosquitto_sub on another node after its node was killed', async function resume() {
    skipWithout(this, ['sh', '-c', 'command -v mosquitto_pub mosquitto_sub']);
    const started = (programs = new Programs());
    seed = createNode({ port: 0, seeds: [] });
    await seed.start();
    const { address } = seed;
    const config = real.file('node.yaml', `joinTimeoutMs: ${joinTimeoutMs}`);
    const start = async (name: string) => {
      const words = ['--name', name, '--seed', address, '--listen', '127.0.0.1:0', '--mqtt', '127.0.0.1:0'];
      const program = started.runCommand(name, ['node', '--config', config, ...words]);
      const [, port = ''] = await program.until(/^mqtt \S+:(\d+)$/m, 0, 60_000);
      return { program, port };
    };
    const [a, b, c] = await Promise.all([start('a'), start('b'), start('c')]);
    const session = ['-c', '-q', '1', '-i', 'me', '-t', 'room/#'];
    const publish = (from: number, to: number): Promise<unknown> =>
      run('sh', ['-c', `seq ${from} ${to} | mosquitto_pub -p ${b.port} -q 1 -t room/kitchen -l`]);
    await run('mosquitto_sub', ['-p', a.port, ...session, '-E']);
    await publish(1, 100);
    a.program.kill('SIGKILL');
    await publish(101, 200);
    const { stdout } = await run('mosquitto_sub', ['-p', c.port, ...session, '-C', '200', '-W', '60']);
    assert.equal(stdout, Array.from({ length: 200 }, (_, at) => `${at + 1}\n`).join(''));
  });
});
