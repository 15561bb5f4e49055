import assert from 'node:assert/strict';
import { ClusterError, readField } from '../../src/base/errors.ts';
import { makeCommandLine } from './cli-fixture.ts';

/** What a command sends: the input of its last call, or the options of that call. */
async function sent(line: string, path: string): Promise<unknown> {
  const { run, guest } = makeCommandLine();
  await run(...line.split(' '));
  const [, , , input, options] = guest.asked.findLast(([what]) => String(what).startsWith('invoke')) ?? [];
  return path.split('.').reduce<unknown>((value, name) => readField(value, name), { input, options });
}

describe('times and sizes in flags', () => {
  const cases = [
    ['call s m --timeout', 'options.timeoutMs', { '90': 90, '9s': 9000, '500ms': 500 }],
    [
      'stream define s --max-age',
      'input.definition.retention.ageMs',
      { '90': 90_000, '1.5': 1500, '30d': 2_592_000_000 },
    ],
    [
      'stream define s --max-bytes',
      'input.definition.retention.bytes',
      { '90': 90, '1e9': 1e9, '64KiB': 65_536, '1GB': 2 ** 30 },
    ],
    ['device command p/d stop --keep', 'input.keepMs', { '90': 90, '2h': 7_200_000 }],
    ['bench --to n2 --duration', 'input.durationMs', { '90': 90, '5s': 5000 }],
    ['bench --to n2 --bytes', 'input.bytes', { '90': 90, '1KiB': 1024 }],
  ] as const;
  for (const [line, path, values] of cases) {
    it(`${line} takes a unit, and a bare number keeps its meaning`, async () => {
      for (const [word, value] of Object.entries(values)) assert.equal(await sent(`${line} ${word}`, path), value);
    });
  }

  it('drain accepts --wait 0 only with --force, because it would skip the replica check', async () => {
    const ask = async (...flags: string[]): Promise<readonly [boolean, string]> => {
      const { run, guest, terminal } = makeCommandLine();
      guest.error = new ClusterError('unavailable', 'the first question ends the command');
      await run('drain', 'n2', '--wait', '0', ...flags);
      return [guest.asked.length > 0, terminal.notes.join()];
    };
    assert.match((await ask()).join(), /^false,.*give a time above 0, or --force/);
    assert.equal((await ask('--force'))[0], true);
  });

  for (const [line, path, fromNowMs] of [
    ['client deny c --for 90', 'input.untilMs', 90_000],
    ['client deny c --for 500ms', 'input.untilMs', 500],
    ['stream read s --from 2h', 'input.from.time', -7_200_000],
    ['consumer reset s c --from 5m', 'input.from.time', -300_000],
  ] as const) {
    it(`${line} counts from now`, async () => {
      const before = Date.now();
      const at = Number(await sent(line, path)) - fromNowMs;
      assert.ok(at >= before && at <= Date.now(), String(at - before));
    });
  }

  it('have their default unit documented in the help', async () => {
    const { run, terminal } = makeCommandLine();
    await run('stream', 'define', '--help');
    const help = terminal.lines.join(' ').replaceAll(/\s+/g, ' ');
    assert.match(help, /--timeout <TIME> [^<]*; a bare number counts milliseconds/);
    assert.match(help, /--max-age <TIME> [^<]*; a bare number counts seconds/);
  });

  it('are refused with the name of the flag, before anything is tried', async () => {
    for (const line of [
      'members --timeout 5x',
      'drain n --wait soon',
      'registry lock l true --session 1M',
      'rule try r.yaml --wait 90',
    ]) {
      const { run, terminal, connects } = makeCommandLine();
      const words = line.split(' ');
      assert.deepEqual([await run(...words), connects], [2, []]);
      assert.ok(
        terminal.notes[0]?.includes(`${words.at(-2)} is "${words.at(-1)}"; expected a time`),
        terminal.notes[0],
      );
    }
  });
});
