import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createProgram } from '../../src/cli/commands.ts';
import type { ClusterNode } from '../../src/node/cluster-node.ts';
import { createNode } from '../../src/node/create-node.ts';
import { makeFolder } from '../io/storage/real-folder.ts';
import { KeptTerminal } from './cli-fixture.ts';

describe('commands that delete stored data @slow', () => {
  const disk = makeFolder();
  let node: ClusterNode;

  before(async () => {
    node = createNode({ port: 0, data: join(disk.path, 'data'), registry: true, seeds: [], logger: false });
    await node.start();
  });

  beforeEach(() => run([...applyKeep('400d'), '--wait']));

  after(async () => {
    await node.stop();
    disk.remove();
  });

  /** With an `answer`, a person is at the terminal. */
  async function run(args: readonly string[], answer?: boolean | 'none'): Promise<string> {
    const terminal = new KeptTerminal();
    const confirm = async (): Promise<boolean | undefined> => {
      terminal.notes.push('asked');
      return answer === 'none' ? undefined : answer;
    };
    const code = await createProgram(Object.assign(terminal, answer !== undefined && { confirm })).run([
      ...args,
      '--node',
      node.address,
    ]);
    return [...terminal.notes, ...terminal.lines, code === 0 ? 'done' : 'failed'].join('\n');
  }

  function applyKeep(keep: string): string[] {
    const file = join(disk.path, 'history.yaml');
    writeFileSync(file, `{ kind: history, name: h, keep: ${keep} }\n---\n{ kind: rule, name: r, from: /in, to: /out }`);
    return ['apply', '-f', file];
  }

  it('change nothing in a dry run, or when the prompt is declined', async () => {
    await run(applyKeep('500d'));
    const commits = await node.resources.history();
    for (const command of [applyKeep('1d'), ['rollback'], ['delete', 'rule/r']]) {
      assert.match(await run([...command, '--dry-run']), /! deletes .*within a day.*\ndry run, nothing changed\ndone$/);
      assert.match(await run(command, false), /^\S+ will be \w+\n! deletes .*\nasked\n.*failed$/s);
    }
    assert.match(
      await run(['diff', ...applyKeep('1d').slice(1)]),
      /! deletes readings, events and alarms older than 1d/,
    );
    assert.deepEqual(await node.resources.history(), commits);
  });

  it('prompt only on an interactive terminal, and only for data loss', async () => {
    assert.doesNotMatch(await run(applyKeep('500d'), false), /asked|deletes|failed/);
    assert.match(await run(applyKeep('9d'), true), /asked.*done$/s);
    assert.doesNotMatch(await run([...applyKeep('8d'), '--yes'], false), /asked|failed/);
    assert.match(await run([...applyKeep('7d'), '--purge']), /older than 7d; this cannot be undone.*done$/s);
  });

  it('change nothing if the prompt gets no reply', async () => {
    assert.match(await run(applyKeep('2d'), 'none'), /nobody has answered; give --yes.*failed$/s);
    assert.match(await run([...applyKeep('2d'), '--purge'], 'none'), /older than 2d; this cannot be undone.*failed$/s);
  });

  it('do not prompt before a deleted rule is applied again', async () => {
    await run(['delete', 'rule/r']);
    assert.doesNotMatch(await run(applyKeep('400d'), false), /asked|deletes|failed/);
  });

  it('purge along with a harmless edit, but not while a limit is raised', async () => {
    await run(applyKeep('2d'));
    assert.doesNotMatch(await run([...applyKeep('3d'), '--purge']), /history\/h changed\n!|failed/);
    assert.match(
      await run([...applyKeep('72h'), '--purge']),
      /history\/h changed\n! deletes what it has given up.*done$/s,
    );
  });

  it('purge a rule that is deleted already', async () => {
    await run(['delete', 'rule/r']);
    assert.match(await run(['delete', 'rule/r']), /there is no resource.*failed$/s);
    assert.match(await run(['delete', 'rule/r', '--purge']), /during the last day; this cannot be undone.*done$/s);
    assert.match(await run(['delete', 'rule/r', '--purge']), /there is no resource.*failed$/s);
  });

  it('report that a resource has recreated its removed stream', async () => {
    await node.resources.apply([{ file: 'f', text: '{ kind: stream, name: s }' }]);
    await run([...applyKeep('400d'), '--wait']);
    assert.match(await run(['stream', 'remove', 's']), /the resource stream\/s has made it again.*done$/s);
    await run(['delete', 'stream/s']);
    assert.equal(await run(['stream', 'remove', 's']), 'stream s and its records are deleted\ndone');
  });

  it('remove the inbox of a running history only with --yes', async () => {
    assert.match(await run(['stream', 'remove', 'history.h.inbox']), /belongs to the running history h.*failed$/s);
    assert.match(await run(['stream', 'remove', 'history.h.inbox', '--yes']), /done$/);
    assert.match(await run(['stream', 'remove', 'scalebus-job.mail']), /holds the runs of a job.*failed$/s);
  });
});
