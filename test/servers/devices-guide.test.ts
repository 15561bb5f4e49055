import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { until } from '../../bench/harness/clock.js';
import { freePort } from '../../bench/harness/ports.js';
import { findAllBlocks } from '../docs/snippets.js';
import { drawLabel, rootFolder } from '../integration/process-fixture.js';
import { skipWithout } from './needs.js';
import { ShellJobs } from './shell-jobs.js';
import { builtCommand } from '../integration/built-package.js';

/** Runs the TCP sections as they stand. Only the ports differ. */
describe('the guide to devices, word for word', function guide() {
  this.timeout(180_000);
  const all = findAllBlocks('docs/guide/devices.md');
  const blocks = all.slice(
    0,
    all.findIndex(({ info }) => info.startsWith('ts')),
  );
  let folder: string;
  let shell: ShellJobs;

  before(() => {
    folder = mkdtempSync(join(rootFolder, 'test', 'programs-'));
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
    const files = ['lines.yaml', 'meter.mjs', 'meters.csv', 'meters.yaml'];
    for (const { info, text: given } of blocks) {
      const text = given.replaceAll(/\b700([01])\b/g, (_, index) => String(ports[Number(index)]));
      if (info === 'sh') for (const line of text.split('\n')) await type(line);
      else if (info !== 'text' || text.startsWith('product,')) {
        writeFileSync(join(folder, files.shift() ?? ''), `${text}\n`);
      } else for (const part of text.split(/\.\.\.|\n/)) await printed(part);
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
