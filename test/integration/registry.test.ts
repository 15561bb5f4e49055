import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createProgram } from '../../src/cli/commands.ts';
import { SeededRandom } from '../../src/base/random.ts';
import { type ClusterNode, createNode, type NodeOptions } from '../../src/index.ts';
import { RegistryLoad } from '../../src/testing/conformance/registry-load.ts';
import { KeptTerminal } from '../cli/cli-fixture.ts';
import { joinTimeoutMs } from '../patient-join.ts';
import { eventually, Programs } from './process-fixture.ts';

const patienceMs = 90_000;
const key = 'the key of this test cluster';
const job = [
  process.execPath,
  '-e',
  'console.log("token", process.env.SCALEBUS_LOCK_TOKEN); setTimeout(() => {}, 200000)',
];

describe('the registry in real processes', function registry() {
  this.timeout(240_000);
  let programs: Programs;
  let folder: string;
  let node: ClusterNode;
  const nodes: ClusterNode[] = [];

  const start = async (options: NodeOptions): Promise<ClusterNode> => {
    const started = createNode({
      port: 0,
      seeds: [],
      key,
      logger: false,
      data: join(folder, `${nodes.length}`),
      ...options,
    });
    nodes.push(started);
    await started.start();
    return started;
  };
  const env = () => ({ SCALEBUS_NODE: node.address, SCALEBUS_KEY: key });
  const spawn = (...args: string[]) => programs.runCommand('scalebus', args, env());
  const run = async (args: readonly string[], terminal = new KeptTerminal()) => {
    Object.assign(terminal.env, env());
    return [await createProgram(terminal).run(['registry', ...args]), ...terminal.lines];
  };

  beforeEach(() => {
    programs = new Programs();
    folder = mkdtempSync(join(tmpdir(), 'scalebus-registry-'));
  });

  afterEach(async () => {
    await Promise.all([programs.stop(), ...nodes.splice(0).map((one) => one.stop())]);
    rmSync(folder, { recursive: true });
  });

  it('writes, reads, lists and watches with the command line', async () => {
    node = await start({ registry: true });
    const watcher = new KeptTerminal();
    const watching = run(['watch', '/config/'], watcher);
    await eventually('the snapshot', () => watcher.lines.length === 1);
    assert.deepEqual(await run(['put', '/config/a', '007']), [0, 'revision 1']);
    assert.deepEqual(await run(['put', '/config/a', 'x', '--if-revision', '0']), [1]);
    assert.deepEqual(await run(['get', '/config/a']), [0, '007']);
    assert.deepEqual(await run(['ls', '--stale']), [0, '/config/a = 007  (revision 1)']);
    assert.deepEqual(await run(['delete', '/config/a']), [0]);
    assert.deepEqual([await run(['get', '/config/a']), await run(['get', 'config'])], [[3], [2]]);
    await eventually('the changes', () => watcher.lines.length === 3);
    watcher.abort.abort();
    assert.deepEqual(await watching, [
      0,
      'end of snapshot (revision 0)',
      'put /config/a = 007  (revision 1)',
      'delete /config/a  (revision 2)',
    ]);
    assert.deepEqual(await run(['lock', 'job', '--', process.execPath, '-e', 'process.exit(42)']), [42]);
    assert.deepEqual(await run(['lock', 'job', '--', join(folder, 'missing')]), [2]);
    await node.registry.lock('job');
    assert.deepEqual(await run(['lock', 'job', '--wait', '0', '--', ...job]), [4]);
  });

  it('starts the second command when the first is killed, and ends a command whose lock is lost', async () => {
    node = await start({ registry: true });
    const first = spawn('registry', 'lock', 'job', '--session', '3000', '--', ...job);
    const [, firstToken] = await first.until(/token (\d+)/, 0, patienceMs);
    const second = spawn('registry', 'lock', 'job', '--', ...job);
    first.kill('SIGKILL');
    // The output closes only when the command has ended too.
    await first.exit();
    const [, secondToken] = await second.until(/token (\d+)/, 0, patienceMs);
    assert.ok(Number(secondToken) > Number(firstToken));
    for (const { path } of (await node.registry.list('/locks')).entries) await node.registry.delete(path);
    assert.equal(await second.exit(), 5);
    assert.match(second.errors, /lock job was lost/);
  });

  it('refuses a lock holder that SIGSTOP paused until its session expired', async () => {
    node = await start({ registry: true });
    const holder = programs.run(
      'holder',
      `import { writeSync } from 'node:fs';
      import { createNode } from 'scalebus';
      const node = createNode({ port: 0, seeds: [], key: '${key}', registry: { voters: ['${node.address}'], sessionMs: 2000 } });
      await node.start();
      const lock = await node.registry.lock('job');
      writeSync(1, 'locked\\n');
      process.kill(process.pid, 'SIGSTOP');
      console.log('held', lock.isHeld, await node.registry.put('/k', 'late', { lock }).catch(({ code }) => code));`,
    );
    await holder.until(/locked/, 0, patienceMs);
    await node.registry.lock('job');
    holder.kill('SIGCONT');
    assert.equal((await holder.until(/held .*\n/))[0], 'held false conflict\n');
  });

  it('grows to three voters, and loses nothing when the leader is killed under load', async () => {
    // With `copies`, a node expects voters, and does not become its own.
    node = await start({ copies: 3 });
    assert.deepEqual(await run(['ls']), [3]);
    const leader = spawn(
      'node',
      '--registry',
      '--data',
      join(folder, 'leader'),
      '--listen',
      '127.0.0.1:0',
      '--seed',
      node.address,
    );
    await eventually('the registry', () => node.registry.state === 'connected', patienceMs);
    const load = new RegistryLoad(new SeededRandom(1), 5);
    for (const one of [node, await start({ seeds: [node.address], joinTimeoutMs })]) {
      assert.equal((await run(['voters', 'add', one.address]))[0], 0);
      load.add({ registry: one.registry, clock: one.parts.clock });
    }
    await eventually('writes', () => load.counts.writes > 50, patienceMs);
    leader.kill('SIGKILL');
    const { writes } = load.counts;
    await eventually('more writes', () => load.counts.writes > writes + 50, patienceMs);
    await load.stop(node.registry);
    assert.deepEqual(load.findViolations(), []);
    const [, down = ''] = /(\S+) +down/.exec((await run(['voters', 'status'])).join('\n')) ?? [];
    assert.deepEqual(await run(['voters', 'remove', node.address]), [5]);
    assert.equal((await run(['voters', 'remove', down])).length, 3);
  });
});
