import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { until } from '../../bench/harness/clock.ts';
import { freePort } from '../../bench/harness/ports.ts';
import { readNamedBlock } from '../docs/snippets.ts';
import { drawLabel, rootFolder } from '../integration/process-fixture.ts';
import { skipWithout } from './needs.ts';
import { ShellJobs } from './shell-jobs.ts';
import { builtCommand } from '../integration/built-package.ts';
import { dataKey } from '../fixtures/data-key.ts';

/** The blocks in the order in which a reader types them, saves them under their names, or sees them printed. */
const steps = [
  ['type', 'code-key'],
  ['type', 'start'],
  ['save', 'lines.yaml'],
  ['type', 'send-line'],
  ['see', 'line-seen'],
  ['save', 'meter.mjs'],
  ['type', 'try'],
  ['see', 'tried'],
  ['save', 'meters.csv'],
  ['save', 'meters.yaml'],
  ['type', 'play-meter'],
  ['see', 'meter-seen'],
  ['type', 'command'],
  ['see', 'received'],
] as const;

/** Runs the TCP sections as they stand. Only the ports differ. */
describe('the page on devices with other protocols, word for word', function guide() {
  this.timeout(180_000);
  let folder: string;
  let shell: ShellJobs;

  before(() => {
    folder = mkdtempSync(join(rootFolder, 'test', 'programs-'));
    writeFileSync(join(folder, 'data.key'), dataKey);
    shell = new ShellJobs(folder);
    shell.env['SCALEBUS_LABEL'] = drawLabel();
  });

  after(async () => {
    await shell.stop();
    rmSync(folder, { recursive: true });
  });

  it('leads from a captured frame to a command', async function test() {
    skipWithout(this, ['which', 'nc']);
    const ports = [await freePort(), await freePort()];
    for (const [action, name] of steps) {
      const given = readNamedBlock('docs/guide/other-protocols.md', name);
      const text = given.replaceAll(/\b700([01])\b/g, (_, index) => String(ports[Number(index)]));
      if (action === 'type') for (const line of text.split('\n')) await type(line);
      else if (action === 'save') writeFileSync(join(folder, name), `${text}\n`);
      else for (const part of text.split(/\.\.\.|\n/)) await printed(part);
    }
    assert.equal(
      readFileSync(join(folder, 'meter.mjs'), 'utf8'),
      readFileSync(join(rootFolder, 'examples/protocols/meter.mjs'), 'utf8'),
    );
  });

  async function type(given: string): Promise<void> {
    const line = given.replace(/^scalebus/, `'${process.execPath}' '${builtCommand()}'`);
    const [, name, value = ''] = /^export (\w+)=(.*)/.exec(line) ?? [];
    if (name !== undefined) shell.env[name] = value;
    else if (given.startsWith('scalebus node')) {
      shell.start(`${line} --listen 127.0.0.1:0`);
      await printed('node gate ');
      shell.env['SCALEBUS_NODE'] = /^node gate (\S+)/m.exec(shell.output)?.[1] ?? '';
    } else if (given.startsWith('scalebus sub')) {
      shell.start(line);
      await until('the subscriber', async () => {
        await type('scalebus pub /device/a/b/message/probe 1');
        return /^\/device\/a\/b\/message\/probe 1/m.test(shell.output);
      });
    } else if (line.endsWith('&')) shell.start(`${line} wait`);
    else await shell.run(line);
  }

  function printed(text: string): Promise<void> {
    return until(text, async () => shell.output.includes(text)).catch(() =>
      assert.fail(`no ${text} in\n${shell.output}`),
    );
  }
});
