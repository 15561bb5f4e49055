import assert from 'node:assert/strict';
import { createProgram } from '../../src/cli/commands.ts';
import type { ClusterNode } from '../../src/node/cluster-node.ts';
import { createNode } from '../../src/node/create-node.ts';
import { KeptTerminal } from './cli-fixture.ts';

describe('commands for jobs', () => {
  let node: ClusterNode;

  before(async () => {
    node = createNode({ name: 'home', port: 0, registry: true, seeds: [], logger: false });
    await node.start();
  });

  after(() => node.stop());

  /** The exit code, and all that the command has printed. */
  async function run(...args: string[]): Promise<string> {
    const terminal = new KeptTerminal();
    const code = await createProgram(terminal).run(['job', ...args, '--node', node.address]);
    return [`exit ${code}`, ...terminal.lines, ...terminal.notes].join('\n');
  }

  it('start, list, show, cancel and retry runs, also before a node defines the job', async () => {
    assert.match(await run('ls'), /^exit 0\nthere is no job/);
    assert.equal(
      await run('start', 'a/b', 'x', '{"n":2}', '--at', '2999-01-01T00:00:00Z'),
      'exit 0\nthe run is stored, but no running node defines this job: check its name with scalebus job ls',
    );
    assert.match(await run('start', 'a/b', 'x'), /knows this id already/);
    await run('start', 'a/b', 'y', '--delay', '1h');
    assert.equal(await run('ls'), 'exit 0\na/b on no node: 2 delayed');
    assert.match(
      await run('info', 'a/b', 'x'),
      /^exit 0\nx delayed until 2999-01-01T00:00:00.000Z; no running node defines the job\ncreated \S+\ninput {3}\{"n":2\}$/,
    );
    assert.match(await run('ls', 'a/b', '--limit', '1'), /^exit 0\nx delayed .*\nthere are more runs/);
    assert.match(await run('cancel', 'a/b', 'x'), /^exit 0\nx cancelled at \S+$/);
    assert.match(
      await run('ls', 'a/b', '--state', 'cancelled', '--json'),
      /^exit 0\n\{"id":"x".*"isCancelled":true.*\}$/,
    );
    await node.jobs.define<{ n: number }>('a/b', {}, ({ input }) => input.n * 2);
    assert.match(await run('retry', 'a/b', 'x'), /^exit 0/);
    await node.jobs.wait('a/b', 'x');
    assert.match(
      await run('info', 'a/b', 'x'),
      /^exit 0\nx done at \S+, attempt 1 on home\ncreated \S+\nstarted \S+\nresult {2}4$/,
    );
    assert.equal(await run('ls'), 'exit 0\na/b on home: 1 delayed, 1 done');
    assert.equal(await run('start', 'a/b', 'z', '--delay', '1h'), 'exit 0\nthe run is stored');
  });

  it('resume a list from its cursor, and show priorities', async () => {
    await run('start', 'fax', 'x');
    await run('start', 'fax', 'y', '--priority', '3');
    const [, cursor = ''] = /--after (\S+)/.exec(await run('ls', 'fax', '--limit', '1')) ?? [];
    assert.equal(await run('ls', 'fax', '--after', cursor), 'exit 0\ny waiting, priority 3');
  });

  it('pause a job, show why a run has failed, and change all runs of a state', async () => {
    await node.jobs.define('hook', {}, () => Promise.reject(new TypeError('failed', { cause: new Error('refused') })));
    assert.match(await run('pause', 'hook'), /^exit 0\nthe job is paused/);
    const [, id = ''] = /the run (\w{32}) is stored/.exec(await run('add', 'hook', '7')) ?? [];
    assert.match(await run('ls'), /hook on home, paused: 1 waiting/);
    assert.match(await run('info', 'hook', id), /^exit 0\n\w+ waiting; the job is paused\n/);
    await run('cancel', 'hook', id);
    assert.match(await run('retry', 'hook', id), /^exit 0\n\w+ waiting; the job is paused$/);
    assert.equal(await run('cancel-all', 'hook', '--state', 'waiting'), 'exit 0\nwaiting runs cancelled: 1');
    assert.equal(await run('retry-all', 'hook', '--state', 'cancelled', '--json'), 'exit 0\n{"count":1}');
    assert.equal(await run('resume', 'hook'), 'exit 0\nthe job is resumed');
    await node.jobs.wait('hook', id);
    assert.match(
      await run('info', 'hook', id),
      /: failed, caused by Error: refused\n.*error {3}TypeError: failed\n +at /s,
    );
    assert.equal(await run('start', 'hook', id, '--reuse-id', '--delay', '1h'), 'exit 0\nthe run is stored');
    assert.equal(await run('remove-all', 'hook', '--state', 'delayed'), 'exit 0\ndelayed runs removed: 1');
    assert.match(await run('remove-all', 'hook'), /^exit 2\n.*state/);
    assert.match(await run('remove-all', 'hook', '--state', 'running'), /^exit 2\n.*state/);
  });

  it('show that a result was discarded', async () => {
    await node.jobs.define('export', {}, () => 'x'.repeat(300_000));
    const id = await node.jobs.add('export');
    await assert.rejects(node.jobs.wait('export', id), { code: 'too-large' });
    assert.match(await run('info', 'export', id), /done at .*: the result was discarded, because it is too large\n/);
  });

  it('explain their errors', async () => {
    await run('start', 'mail', 'x');
    assert.match(await run('retry', 'mail', 'x'), /^exit 1\n.*x of mail is waiting: only a failed/);
    assert.match(await run('cancel', 'mail', 'y'), /^exit [13]\n.*mail has no run y/);
    assert.equal(await run('retry-all', 'mail', '--state', 'failed', '--json'), 'exit 0\n{"count":0}');
    assert.match(await run('retry-all', 'mial', '--state', 'failed'), /^exit [13]\n.*there is no job mial/);
    assert.match(await run('start', 'mail', 'y', '--at', '10'), /^exit 2\n.*give a date/);
    assert.match(await run('ls', 'mail', '--after', 'junk'), /^exit 2\n.*give the cursor/);
    assert.match(await run('ls', '--state', 'done'), /^exit 2\n.*needs the name/);
  });
});
