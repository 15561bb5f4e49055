import assert from 'node:assert/strict';
import { readdirSync, readFileSync, statSync } from 'node:fs';
import { dirname } from 'node:path';
import { createProgram } from '../../../src/cli/commands.ts';
import { dryRunImport } from '../../../src/features/devices/commands/import-devices.ts';
import type { CommandRuntime } from '../../../src/host/commands/command.ts';
import { type ClusterNode, loadProducts } from '../../../src/index.ts';
import { KeptTerminal } from '../../cli/cli-fixture.ts';
import { readNamedBlock } from '../../docs/snippets.ts';
import { collect } from '../../features/devices/directory/fleet-fixture.ts';
import { eventually } from '../process-fixture.ts';
import { RealBrokers } from '../real-brokers.ts';

const readBlock = (name: string): string => readNamedBlock('docs/guide/device-state.md', name);
const [csv, dryRun, plan] = [readBlock('csv-with-settings'), readBlock('dry-run'), readBlock('plan')];
const [exports, table] = [readBlock('export'), readBlock('exported')];
const jsonLine = readNamedBlock('docs/reference/device-directory.md', 'json-line');

describe('import and export of devices', function () {
  this.timeout(120_000);
  const brokers = new RealBrokers();

  async function type(node: ClusterNode, line: string): Promise<{ code: number; out: string; notes: string }> {
    const terminal = new KeptTerminal();
    const words = line.replace('npx scalebus ', '').split(' ');
    const args = words.map((word) => (/\.(csv|jsonl)$/.test(word) ? brokers.file(word) : word));
    const code = await createProgram(terminal).run([...args, '--node', node.address, '--timeout', '60000']);
    return { code, out: terminal.lines.join('\n'), notes: terminal.notes.join('\n') };
  }

  it('work as the guide says, and a dry run changes nothing', async () => {
    const { node } = await brokers.start({ devices: true });
    brokers.file('devices.csv', csv);
    await node.devices.put('boiler/b2', { settings: { limit: '85.5' }, secrets: { password: 'old' } });
    const before = await node.devices.list();
    assert.equal((await type(node, dryRun)).out, plan);
    assert.deepEqual(await node.devices.list(), before);
    assert.equal((await node.devices.tryPut('boiler/b2', { secrets: { password: 'old' } })).result, 'unchanged');
    assert.match((await type(node, 'device import devices.csv')).out, /^1 added, 1 changed/);
    assert.match((await type(node, dryRun)).out, /^0 to add, 0 to change, 2 unchanged/);
    const [first = '', second = ''] = exports.split('\n');
    assert.equal((await type(node, first)).out, table);
    assert.match((await type(node, second)).out, /^2 devices are in/);
    assert.equal(readFileSync(brokers.file('devices.jsonl'), 'utf8').split('\n')[0], jsonLine);
  });

  it('check settings by the product of the reference, and keep those that are stored', async () => {
    const { node } = await brokers.start({ devices: true });
    const settingsOf = async (device: string): Promise<unknown> => (await node.devices.get(device)).settings;
    brokers.file('limits.csv', 'id,setting.limit\nb1,90\nb2,85\nb3,9O\n');
    const untyped = await type(node, 'device import limits.csv --product boiler');
    assert.deepEqual([untyped.code, await settingsOf('boiler/b1')], [0, { limit: '90' }]);
    assert.match(untyped.notes, /limits.csv:4: warning: setting limit of boiler is the text '9O' among numbers/);
    await node.devices.put('boiler/b3', { settings: { old: 1 } });
    await loadProducts(node, [brokers.file('boiler.yaml', readNamedBlock('docs/guide/models.md', 'product'))]);
    const typed = await type(node, 'device import limits.csv --product boiler');
    assert.match(typed.out, /2 changed, 0 unchanged, 1 bad/);
    assert.match(typed.notes, /limits.csv:4: setting limit is '9O', not a number/);
    assert.doesNotMatch(typed.notes, /warning/);
    await node.devices.put('boiler/b3', { labels: { site: 'north' } });
    assert.deepEqual(await settingsOf('boiler/b3'), { limit: '9O', old: 1 });
    await type(node, 'device put boiler/b3 --setting limit=90 --setting old=');
    assert.deepEqual(await settingsOf('boiler/b3'), { limit: 90 });
    assert.match((await type(node, 'device put boiler/b3 --setting limit=900')).notes, /above the maximum 110/);
    await assert.rejects(
      node.devices.tryPut('boiler/b3', { settings: { limt: 1 } }),
      /no setting 'limt'; it has limit/,
    );
  });

  it('carry the display name, which a spreadsheet, a flag or a program can set', async () => {
    const { node } = await brokers.start({ devices: true });
    brokers.file('names.csv', 'product,id,Display name\np,a,Cellar\n');
    await type(node, 'device import names.csv');
    assert.equal((await node.devices.list()).devices[0]?.displayName, 'Cellar');
    await type(node, 'device put p/a --display-name Roof');
    await node.devices.put('p/b', { displayName: 'Hall' });
    assert.match((await type(node, 'device ls')).out, /p\/a.*"Roof"\n.*p\/b.*"Hall"$/);
    await type(node, 'device export --out all.csv');
    if (process.platform !== 'win32') assert.equal(statSync(brokers.file('all.csv')).mode & 0o777, 0o600);
    await node.devices.put('p/a', { displayName: '' });
    assert.equal((await node.devices.get('p/a')).displayName, undefined);
    await type(node, 'device import all.csv');
    assert.equal((await node.devices.get('p/a')).displayName, 'Roof');
  });

  it('have a command that cancels a queued command by its name', async () => {
    const { node } = await brokers.start({ devices: true });
    await node.devices.command('p/a', 'fan', 1, { ifOffline: 'keep' });
    assert.match(
      (await type(node, 'device cancel p/a fun')).notes,
      /no command fun is kept for device p\/a; it has fan/,
    );
    assert.equal((await type(node, 'device cancel p/a fan')).out, 'cancelled fan for p/a');
    assert.equal((await node.devices.get('p/a')).kept, undefined);
  });

  it('move more than a page of entries to another cluster, without secrets or unregistered devices', async () => {
    const { node, url } = await brokers.start({ devices: true });
    await (await brokers.connect(url)).publishAsync('p/stranger/report', '{}', { qos: 1 });
    await eventually('the stranger', async () => (await node.devices.count()).online === 1);
    await Promise.all(
      Array.from({ length: 1100 }, (_, at) => node.devices.put(`p/${at}`, { settings: { at: -at - 1 } })),
    );
    const entry = {
      parent: 'p/1',
      disabled: true,
      labels: { note: '=1+1', odd: ' a\r\n' },
      settings: { at: '5', on: [true] },
    };
    await node.devices.put('炉/-7', { ...entry, secrets: { password: 'hidden' } });
    const all = await collect(node.devices.export());
    assert.deepEqual([all.length, all.at(-1)], [1101, { device: '炉/-7', entry }]);
    for (const name of ['all.csv', 'all.jsonl']) {
      await type(node, `device export --out ${name}`);
      assert.doesNotMatch(readFileSync(brokers.file(name), 'utf8'), /hidden|password|stranger/);
      assert.match((await type(node, `device import ${name}`)).out, /^0 added, 0 changed, 1101 unchanged/);
      const { node: other } = await brokers.start({ devices: true });
      await type(other, `device import ${name}`);
      assert.deepEqual(await collect(other.devices.export()), all);
    }
  });

  it('name what an import would refuse, and leave no file after a failed export', async () => {
    const { node } = await brokers.start({ devices: true });
    await node.devices.put('p/full', { labels: { a: 'x'.repeat(16_000) } });
    const path = brokers.file('bad.csv', `id,b\np/full,${'x'.repeat(1000)}\n,x\np/new,x`);
    const { code, out } = await type(node, 'device import bad.csv --dry-run');
    assert.match(
      out,
      /^refuse .*:2: .*at most 16384 bytes.*\nrefuse .*:3: the id is empty\nadd +p\/new\n1 to add.* 2 to refuse/,
    );
    assert.equal(code, 2);
    assert.match((await type(node, 'device import bad.csv')).out, /^1 added, 0 changed, 0 unchanged, 2 bad/);
    const labels = Array.from({ length: 101 }, (_, at) => `--label l${at}=x`).join(' ');
    assert.equal((await type(node, `device export --out no.csv ${labels}`)).code, 2);
    assert.deepEqual(readdirSync(dirname(path)), ['bad.csv']);
  });

  it('count the capacity of each tenant across the rows of a dry run', async () => {
    const lines: unknown[] = [];
    const work = { terminal: new KeptTerminal(), print: (_value: unknown, line: string) => lines.push(line) };
    const path = brokers.file('three.csv', 'id\ntenant--a.p/a\ntenant--a.p/b\ntenant--b.p/a\ntenant--a.p/c');
    await assert.rejects(
      dryRunImport(work as unknown as CommandRuntime, path, {}, async () => ({
        result: 'added',
        changes: [],
        room: 2,
      })),
    );
    assert.match(lines.join('\n'), /^(?:add .*\n){3}refuse .*:5: .*registeredDevicesMax/);
  });
});
