import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { makeFolder } from '../io/storage/real-folder.ts';
import { makeCommandLine } from './cli-fixture.ts';

describe('the progress of device import', () => {
  const disk = makeFolder();
  after(() => disk.remove());

  it('shows the line number at most every two seconds, separately from the results', async () => {
    const { terminal, guest, run } = makeCommandLine();
    guest.invoke = async (_service, method) => {
      if (method === 'products') return [];
      terminal.clock.run(10);
      return 'added';
    };
    const file = join(disk.path, 'devices.csv');
    writeFileSync(file, ['product,id', ...Array.from({ length: 600 }, (_, at) => `boiler,b${at}`)].join('\n'));
    assert.equal(await run('device', 'import', file), 0, terminal.notes.join());
    assert.deepEqual(terminal.notes.slice(1), [`${file}: at line 257`, `${file}: at line 513`]);
    assert.deepEqual(terminal.lines, ['600 added, 0 changed, 0 unchanged, 0 bad']);
  });
});
