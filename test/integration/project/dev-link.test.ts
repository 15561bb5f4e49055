import assert from 'node:assert/strict';
import { appendFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { buildTimeoutMs, builtCommand, createModuleFolder } from '../built-package.ts';
import { Program } from '../process-fixture.ts';
import { OwnPorts } from './own-ports.ts';

describe('scalebus dev in a project without accounts', function dev() {
  this.timeout(buildTimeoutMs);

  it('prints a link that still logs in after a restart of a node without a data directory', async () => {
    const folder = createModuleFolder();
    const file = join(folder, 'node.yaml');
    const ports = await OwnPorts.draw([7700, 7780]);
    writeFileSync(file, ports.inText('name: main\nlisten: 127.0.0.1:7700\nseeds: []\nhttp: 127.0.0.1:7780\n'));
    const program = new Program('dev', [builtCommand(), 'dev'], { cwd: folder });
    try {
      const [, url, token] = await program.until(/^Console +(\S+)#token=(\w+)$/m, 0, 120_000);
      appendFileSync(file, 'tags: { saved: again }\n');
      await program.until(/runs as process[^]*runs as process/, 0, 60_000);
      const response = await fetch(`${url}api/members`, { headers: { authorization: `Bearer ${token}` } });
      assert.match(await response.text(), /"saved":"again"/);
    } finally {
      if (program.isRunning) program.kill('SIGTERM');
      await program.exit(60_000);
      rmSync(folder, { recursive: true });
    }
  });
});
