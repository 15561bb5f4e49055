import assert from 'node:assert/strict';
import { type ClusterNode, connectGuest, createNode, type NodeOptions } from '../../src/index.ts';
import { readNamedBlock } from '../docs/snippets.ts';
import { joinTimeoutMs } from '../patient-join.ts';
import { buildTimeoutMs } from './built-package.ts';
import { drawLabel, eventually, Programs } from './process-fixture.ts';

describe('the processes of a developer', function development() {
  this.timeout(buildTimeoutMs);
  const nodes: ClusterNode[] = [];
  let programs: Programs;

  async function start(options: NodeOptions): Promise<ClusterNode> {
    const node = createNode({ port: 0, seeds: [], logger: false, ...options });
    nodes.push(node);
    await node.start();
    return node;
  }

  beforeEach(() => void (programs = new Programs()));
  afterEach(() => Promise.all([programs.stop(), ...nodes.splice(0).map((node) => node.stop())]));

  for (const end of ['process.exit()', 'throw new Error()']) {
    it(`keep their quorum after a script has ended by ${end}`, async () => {
      // With this option a closed connection proves nothing, so only the last message of the script counts.
      const earlier = await start({});
      const advertise = earlier.address;
      await earlier.stop();
      const node = await start({ advertise, port: Number(advertise.split(':')[1]) });
      const kinds: string[] = [];
      node.members$.subscribe(({ kind }) => kinds.push(kind));
      const options = JSON.stringify({ port: 0, seeds: [node.address], joinTimeoutMs });
      await programs
        .run('script', `import { createNode } from 'scalebus'; await createNode(${options}).start(); ${end};`)
        .exit();
      await eventually('the script is removed', () => kinds.includes('failed'), 60_000);
      assert.deepEqual(node.cluster.partition, { knownCount: 1, lostCount: 0, partitioned: false, quorum: true });
    });
  }

  for (const [block, signal] of [
    ['watch', 'SIGTERM'],
    ['pm2', 'SIGINT'],
  ] as const) {
    it(`leave gracefully with the program of the guide: ${block}`, async () => {
      const common = { label: 'shop', key: 'a key that all nodes share' };
      const node = await start(common);
      const kinds: string[] = [];
      node.members$.subscribe(({ kind }) => kinds.push(kind));
      const own = JSON.stringify({ ...common, host: '127.0.0.1', port: 0, seeds: [node.address], joinTimeoutMs });
      const code = readNamedBlock('docs/guide/development.md', block).replace(
        /createNode\((\{.*?\s\})?\);/s,
        (_call, given = '{}') => `createNode({ ...${given}, ...${own} });`,
      );
      assert.ok(code.includes(own), 'the example must contact no other machine');
      const program = programs.run(block, `${code}\nconsole.log('started');`);
      await program.until(/started/);
      program.kill(signal);
      assert.equal(await program.exit(), 0);
      await eventually('it has left', () => kinds.includes('left'));

      const early = code.replace('await node.start()', `queueMicrotask(() => process.emit('${signal}'));\n$&`);
      const interrupted = programs.run(`${block}-early`, `${early}\nthrow new Error('it has started');`);
      assert.equal(await interrupted.exit(), 0, 'a signal during startup');
    });
  }

  it('say what to change in a worker of node:cluster', async () => {
    const { address } = await start({ name: 'api' });
    const program = programs.run(
      'workers',
      `import cluster from 'node:cluster';
      import { createNode, runProcesses } from 'scalebus';
      if (cluster.isPrimary) cluster.fork();
      else {
        const print = (error) => console.log(error.message);
        await createNode({ name: 'api', port: 0, seeds: ['${address}'], joinTimeoutMs: ${joinTimeoutMs} }).start().catch(print);
        await createNode({ port: ${address.split(':')[1]}, seeds: [] }).start().catch(print);
        await runProcesses({ processes: 2, port: 0, seeds: [] }, () => {}).catch(print);
        cluster.worker.disconnect();
      }`,
    );
    await program.exit(120_000);
    assert.match(
      program.out,
      /name-taken.*process\.pid.*\n.*address-in-use.*several ports.*\n.*invalid-options.*fork mode/,
    );
  });

  it('are found by their label, beside those of another project', async () => {
    const label = drawLabel();
    const addresses = [(await start({ name: 'api' })).address, (await start({ name: 'api', label })).address];
    const guest = await connectGuest({ addresses, label, timeoutMs: joinTimeoutMs });
    const members = await guest.members();
    await guest.stop();
    assert.deepEqual(
      members.map(({ address }) => address),
      addresses.slice(1),
    );
    await assert.rejects(connectGuest({ addresses, label: 'third' }), /no node with the label third answers/);
  });
});
