import assert from 'node:assert/strict';
import { createProgram } from '../../src/cli/commands.ts';
import type { ClusterNode } from '../../src/node/cluster-node.ts';
import { createNode } from '../../src/node/create-node.ts';
import { makeFolder } from '../io/storage/real-folder.ts';
import { KeptTerminal } from './cli-fixture.ts';

describe('commands for streams', () => {
  const disk = makeFolder();
  let node: ClusterNode;

  before(async () => {
    node = createNode({ name: 'home', port: 0, data: disk.path, seeds: [], logger: false });
    await node.start();
  });

  after(async () => {
    await node.stop();
    disk.remove();
  });

  /** Runs a command and returns its exit code and what it printed. */
  async function run(...args: string[]): Promise<{ code: number; lines: string[]; notes: string }> {
    const terminal = new KeptTerminal();
    const code = await createProgram(terminal).run([...args, '--node', node.address]);
    return { code, lines: terminal.lines, notes: terminal.notes.join('\n') };
  }

  it('define, append, list, read and remove a stream', async () => {
    const defined = await run('stream', 'define', 'readings', '--topic', '/device/**', '--max-age', '3600');
    assert.deepEqual([defined.code, defined.lines], [0, ['readings at home: no records, 0 bytes']]);
    await node.bus.publishConfirmed('/device/b1/report', { t: 20 }, { level: 'handled' });
    const first = await run('stream', 'append', 'readings', '{"x":1}', '--id', 'one', '--header', 'unit=C');
    assert.deepEqual(first.lines, ['stored as record 2']);
    assert.deepEqual((await run('stream', 'append', 'readings', '{"x":1}', '--id', 'one')).lines, [
      'stored before as record 2',
    ]);
    const read = await run('stream', 'read', 'readings', '--until-now', '--json');
    const events = read.lines.map((line) => (JSON.parse(line) as { event: Record<string, unknown> }).event);
    assert.deepEqual(
      events.map(({ sequence, topic, value }) => [sequence, topic, value]),
      [
        [1, '/device/b1/report', { t: 20 }],
        [2, '/stream/readings', { x: 1 }],
      ],
    );
    assert.deepEqual(events[1]?.['headers'], { unit: 'C' });
    assert.match((await run('stream', 'ls')).lines.join('\n'), /^readings at home: records 1 to 2, \d+ bytes$/);
    assert.match((await run('stream', 'info', 'readings')).lines.join('\n'), /"retention":\{"ageMs":3600000\}/);
    assert.equal((await run('stream', 'remove', 'readings')).code, 0);
    assert.deepEqual((await run('stream', 'ls')).lines, []);
  });

  it('show and move the position of a consumer', async () => {
    const stream = await node.streams.define('jobs');
    await Promise.all([1, 2, 3].map((job) => stream.append(job)));
    await stream.consumer('worker').acknowledge(2);
    assert.match(
      (await run('consumer', 'ls', 'jobs')).lines.join(),
      /^worker at record 3: 1 pending, oldest \d{1,2} s, 0 in flight, 0 repeated, 0 programs$/,
    );
    assert.equal((await run('consumer', 'reset', 'jobs', 'worker', '--from', 'start')).code, 0);
    assert.match((await run('consumer', 'info', 'jobs', 'worker')).lines.join(), /^worker at record 1: 3 pending/);
    const unknown = await run('consumer', 'info', 'jobs', 'nobody');
    assert.deepEqual([unknown.code, unknown.notes], [3, 'scalebus: [not-found] stream jobs has no consumer nobody']);
  });

  it('read from a date', async () => {
    const stream = await node.streams.define('dated');
    await stream.append('one');
    const countFrom = async (date: string): Promise<number[]> => {
      const { code, lines } = await run('stream', 'read', 'dated', '--from', date, '--until-now', '--json');
      return [code, lines.length];
    };
    assert.deepEqual(await countFrom('2001-01-31T22:00:00Z'), [0, 1]);
    assert.deepEqual(await countFrom('2100-01-31T22:00:00Z'), [0, 0]);
  });

  it('reject invalid input, and state what they expect', async () => {
    const start = await run('stream', 'read', 'jobs', '--from', 'yesterday');
    assert.equal(start.code, 2);
    assert.match(start.notes, /--from is "yesterday"; expected start, new, a sequence or a date/);
    assert.match(
      (await run('stream', 'define', 'x', '--sync', 'often')).notes,
      /sync: give one of always, interval, never/,
    );
    assert.equal((await run('stream', 'info', 'nothing')).code, 3);
  });
});
