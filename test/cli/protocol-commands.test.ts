import { deepEqual, match } from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createProgram } from '../../src/cli/commands.ts';
import { resolveNodeConfig } from '../../src/cli/node-config.ts';
import { readNamedBlock } from '../docs/snippets.ts';
import { KeptTerminal } from './cli-fixture.ts';

describe('scalebus protocol and product', () => {
  let folder = '';
  before(() => void (folder = mkdtempSync(join(tmpdir(), 'scalebus-protocol-'))));
  after(() => rmSync(folder, { recursive: true }));

  const save = (name: string, text: string) => {
    writeFileSync(join(folder, name), text);
    return join(folder, name);
  };
  const run = async (...args: string[]) => {
    const terminal = new KeptTerminal();
    return [await createProgram(terminal).run(args), [...terminal.lines, ...terminal.notes].join('\n')] as const;
  };
  const block = (page: string, name: string) => readNamedBlock(`docs/guide/${page}.md`, name);

  it('prints what the guide shows', async () => {
    const args = ['--topic', 'meters/m1/data', '--hex', '08 fd 01', '--command', 'relay', '--input', 'false'];
    deepEqual(await run('protocol', 'try', save('meter.yaml', block('profiles', 'profile')), ...args), [
      0,
      block('profiles', 'tried'),
    ]);
  });

  // The bytes are the example "Device with 2 temperature sensors" of myDevices' Cayenne LPP documentation.
  it('splits captured bytes into frames for a module, and reports leftover bytes', async () => {
    const file = save(
      'lpp.mjs',
      `export const protocol = { product: 'lpp', frame: { size: 4 },
      decode: (frame, { view }) => ({ device: frame[0], properties: { t: view.getInt16(2) / 10 } }) };`,
    );
    deepEqual(await run('protocol', 'try', file, '--hex', '03 67 01 10 05', '--hex', '0x67, 0x00, 0xFF'), [
      0,
      'report lpp/3 {"t":27.2}\nreport lpp/5 {"t":25.5}',
    ]);
    deepEqual(await run('protocol', 'try', file, '--base64', 'A2c='), [
      1,
      'incomplete 2 bytes wait for the rest of their frame',
    ]);
    match((await run('protocol', 'try', file, '--hex', '3 67')).join(), /^2,.*two hexadecimal digits/);
  });

  it('reads the profile and the product that it has printed', async () => {
    const profile = save('own.yaml', (await run('protocol', 'show', 'shelly'))[1]);
    deepEqual(await run('protocol', 'try', profile, '--topic', 's/online', '--text', 'true', '--json'), [
      0,
      '{"kind":"online","device":"shelly/s"}',
    ]);
    const product = save(
      'again.yaml',
      (await run('product', 'show', save('boiler.yaml', block('models', 'product'))))[1],
    );
    const args = ['--topic', 'boiler/b1/report', '--text', '{"temperature":900}', '--product', product];
    match((await run('protocol', 'try', 'json', ...args)).join(), /^1,.*\ninvalid temperature is 900/);
  });

  it('--devices jetlinks adds the login that a public address requires', () => {
    const { mqtt, devices } = resolveNodeConfig({ mqtt: '0.0.0.0:1883', devices: ['json, jetlinks'] }, {});
    deepEqual([mqtt?.logins, devices], [[{ kind: 'jetlinks' }], ['json', 'jetlinks']]);
  });
});
