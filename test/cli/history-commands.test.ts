import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { readField } from '../../src/base/errors.ts';
import { makeCommandLine } from './cli-fixture.ts';

describe('the history commands', () => {
  it('use a long timeout for a compaction, unless --timeout is shorter', async () => {
    const { guest, run } = makeCommandLine();
    const timeoutsMs: unknown[] = [];
    guest.invoke = async (_service, _method, _input, options) => {
      timeoutsMs.push(options?.timeoutMs);
      return [];
    };
    assert.deepEqual([await run('readings', 'compact'), await run('readings', 'compact', '--timeout', '5s')], [0, 0]);
    assert.deepEqual(timeoutsMs, [600_000, 5000]);
  });

  it('print the notes of a result, and warn if it is incomplete for more than the last ten seconds', async () => {
    const { terminal, guest, run } = makeCommandLine();
    for (const agoMs of [10_000, 11_000]) {
      const completeUntilMs = terminal.clock.wallMs() - agoMs;
      guest.invoke = async () => ({ timesMs: [], series: [], completeUntilMs, notes: [`note ${agoMs}`] });
      await run('readings', 'query');
    }
    assert.deepEqual(terminal.notes.join().match(/note \d+|may be missing/g), [
      'note 10000',
      'may be missing',
      'note 11000',
    ]);
  });
});

describe('an export for a spreadsheet', () => {
  let folder: string;
  before(() => void (folder = mkdtempSync(join(tmpdir(), 'scalebus-readings-'))));
  after(() => rmSync(folder, { recursive: true }));

  it('has a column for each property, and local times that disambiguate the repeated DST hour', async () => {
    const { terminal, guest, run } = makeCommandLine();
    guest.invokeStream = async function* read() {
      const items = [
        { device: 'a/1', timeMs: Date.parse('2026-10-25T00:30Z'), properties: { y: 2 } },
        { device: 'a/1', timeMs: Date.parse('2026-10-25T01:30Z'), properties: { x: 'on', y: 3 } },
      ];
      yield { items, completeUntilMs: terminal.clock.wallMs() };
    };
    const file = join(folder, 'out.csv');
    assert.notEqual(await run('readings', 'export', file, '--local-times'), 0);
    assert.notEqual(await run('readings', 'export', join(folder, 'out.parquet'), '--wide'), 0);
    assert.equal(await run('readings', 'export', file, '--wide', '--local-times', '--zone', 'Europe/Berlin'), 0);
    assert.deepEqual(readFileSync(file, 'utf8').split('\r\n'), [
      '\uFEFFdevice,time,x,y',
      'a/1,2026-10-25T02:30:00.000+02:00,,2',
      'a/1,2026-10-25T02:30:00.000+01:00,on,3',
      '',
    ]);
  });
});

describe('the progress output of readings', () => {
  let folder: string;
  before(() => void (folder = mkdtempSync(join(tmpdir(), 'scalebus-readings-'))));
  after(() => rmSync(folder, { recursive: true }));

  it('is shown every two seconds in an export, separately from the results', async () => {
    const { terminal, guest, run } = makeCommandLine();
    guest.invokeStream = async function* read() {
      for (const id of ['1', '2', '3', '4\u001B', '5']) {
        terminal.clock.run(1000);
        const items = [{ device: `a/${id}`, timeMs: 1, properties: { x: 1, y: 2 } }];
        yield { items, completeUntilMs: terminal.clock.wallMs() };
      }
    };
    const file = join(folder, 'out.csv');
    assert.equal(await run('readings', 'export', file, '--json'), 0);
    assert.deepEqual(terminal.notes, ['4 readings, at device a/2', String.raw`8 readings, at device a/4\u001b`]);
    assert.deepEqual(terminal.json, [{ file, readings: 10, devices: 5 }]);
    if (process.platform !== 'win32') assert.equal(statSync(file).mode & 0o777, 0o600);
  });

  it('begins an import by showing how the flags interpret the file', async () => {
    const { terminal, guest, run } = makeCommandLine();
    let said = '';
    guest.invoke = async (_service, method) => {
      if (method === 'products') return [];
      said = terminal.notes.join('\n');
      return { points: 2, faults: [] };
    };
    const file = join(folder, 'flags.csv');
    writeFileSync(file, 'Meter,a,b,t\np/a,01/02/2026,09:00,1\np/A,01/02/2026,10:00,1');
    const flags = '--time-column a --time-column b --date-format mdy --rename Meter=device --zone UTC'.split(' ');
    assert.equal(await run('readings', 'import', file, ...flags), 0, terminal.notes.join());
    assert.match(said, /is 2026-01-02T09:00:00.000Z, month first.*\n.*:3: p\/A is another device than p\/a/);
  });

  it('suggests flags that map an import to declared properties, and continues if products are unavailable', async () => {
    const { terminal, guest, run } = makeCommandLine();
    const properties = { co2: { unit: 'ppm' }, t: { title: 'Inside', unit: 'Cel' }, on: {} };
    let products = (): unknown => [
      { name: 'room', properties },
      { name: 'hall', properties },
    ];
    guest.invoke = async (_service, method) => (method === 'products' ? products() : { points: 2, faults: [] });
    const file = join(folder, 'titles.csv');
    writeFileSync(file, 'time,CO2 (ppm),Inside [°F],on,x\n1769846400,1,2,3,4 W\n1769846401,1,2,3,4 W');
    const advise = async (...flags: string[]): Promise<unknown> => {
      const { length } = terminal.notes;
      assert.equal(await run('readings', 'import', file, '--device', 'room/a', ...flags), 0, terminal.notes.join());
      return terminal.notes
        .slice(length)
        .join('\n')
        .match(/in °C|--.*|not compared/g);
    };
    assert.deepEqual(await advise(), ["--unit 'x=W'", "--rename 'CO2 (ppm)=co2'", 'in °C', "--rename 'Inside [°F]=t'"]);
    assert.equal(await advise('--unit', 'x=W', '--rename', 'CO2 (ppm)=co2', '--rename', 'Inside [°F]=t'), null);
    products = () => assert.fail('no answer');
    assert.deepEqual(await advise('--unit', 'x=W'), ['not compared']);
    const instances = await guest.instances();
    guest.instances = async (service?: string) => (service === 'scalebus.devices' ? [] : instances);
    const documents = [
      { id: 'product/room', text: 'properties: { co2: { type: number } }' },
      { id: 'product/hall', text: 'model: !file hall.json' },
    ];
    guest.invoke = async (_service, method) => (method === 'get' ? documents : { points: 2, faults: [] });
    assert.deepEqual(await advise('--unit', 'x=W'), ["--rename 'CO2 (ppm)=co2'"]);
  });

  it('shows the stored readings and the percentage of the file in an import @slow', async () => {
    const { terminal, guest, run } = makeCommandLine();
    const stored: number[] = [];
    guest.invoke = async (_service, method, input) => {
      if (method === 'products') return [];
      const points = readField(input, 'points');
      assert.ok(Array.isArray(points));
      stored.push((stored.at(-1) ?? 0) + points.length);
      terminal.clock.run(1000);
      return { points: points.length, faults: [] };
    };
    const file = join(folder, 'in.csv');
    const rows = Array.from({ length: 1000 }, (_, at) => `a/1,${1_767_225_600_000 + at},${'x'.repeat(1000)}`);
    writeFileSync(file, ['device,time,text', ...rows].join('\n'));
    assert.equal(await run('readings', 'import', file), 0);
    const lines = terminal.notes.slice(3);
    assert.match(terminal.notes.join('\n'), /^columns: .*\ntimes: .*\nstored as text: text\n/);
    assert.deepEqual([stored.length, lines.length], [6, 2]);
    for (const [at, line] of lines.entries()) {
      const [, readings, percent] = /^(\d+) readings, (\d+)% of the file$/.exec(line) ?? assert.fail(line);
      assert.equal(Number(readings), stored[2 * at + 1]);
      // Up to two parts of 64 KiB are read ahead, which are 13 % of the file.
      const ahead = Number(percent) - Math.floor(Number(readings) / 10);
      assert.ok(ahead >= 0 && ahead <= 13, line);
    }
    assert.deepEqual(terminal.lines, ['1000 readings stored, 0 bad rows']);
  });
});
