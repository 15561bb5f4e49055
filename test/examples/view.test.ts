import assert from 'node:assert/strict';
import { stripVTControlCharacters } from 'node:util';
import type { View } from '../../examples/demo/process.ts';
import { type Shown, viewLines } from '../../examples/demo/view.ts';

describe('the live view of the demo', () => {
  const view: View = {
    kind: 'view',
    members: ['gateway', 'rules', 'observer'].map((name) => ({ name, status: 'suspect', address: '127.0.0.1:65535' })),
    rates: { gateway: 1234.5, rules: 1234.5, observer: 1234.5 },
    seen: { reports: 99_999, alarms: 9999, acknowledged: 9999, refused: 999 },
    lastAlarms: Array.from({ length: 9 }, (_, index) => `room r${index} is too warm: 31.2 degrees`),
    lastRoundTripsMs: Array.from({ length: 100 }, () => 1234.5),
  };
  const shown: Shown = {
    view,
    viewAgeMs: 500,
    fleet: { connected: 20, reports: 99_999, commands: 9999 },
    processes: new Map([
      ['gateway', 4_194_304],
      ['rules', 4_194_304],
    ]),
    urls: ['mqtt://127.0.0.1:41883', 'tcp://127.0.0.1:41884', 'http://127.0.0.1:41885'],
    notes: ['a note that is very long '.repeat(9), 'short'],
  };
  const read = (changes: Partial<Shown> = {}): string[] =>
    viewLines({ ...shown, ...changes }).map(stripVTControlCharacters);

  it('fits 80 x 24, whatever it shows', () => {
    for (const changes of [{}, { view: undefined }, { viewAgeMs: 9000 }, { fleet: undefined, notes: [] }]) {
      const lines = read(changes);
      assert.equal(lines.length, 23);
      for (const line of lines) assert.ok(line.length < 80, line);
    }
  });

  it('shows that the observer is starting, and which processes run meanwhile', () => {
    const lines = read({ viewAgeMs: 9000 });
    assert.ok(lines.includes('  the observer is starting'));
    assert.match(lines[4] ?? '', /^ {2}gateway +4194304 +running/);
    assert.match(lines[6] ?? '', /^ {2}observer +ended/);
  });
});
