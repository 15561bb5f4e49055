import assert from 'node:assert/strict';
import { textToBytes } from '../../../../src/base/text.ts';
import { alarmToLine } from '../../../../src/features/rules/commands/alarm-lines.ts';
import { utf8Length } from '../../../../src/base/text.ts';
import type { Alarm } from '../../../../src/features/rules/api/rule-state.ts';
import { alarmsToText, alarmsToTitle, truncateUtf8 } from '../../../../src/features/rules/receivers/alarm-text.ts';

const base = { id: 'i', rule: 'leak', change: 'raised', active: true, seen: false, severity: 'major' } as const;
const alarmOf = (key: string, more: Partial<Alarm> = {}): Alarm => ({
  ...base,
  key,
  raisedMs: 0,
  atMs: 0,
  value: null,
  ...more,
});

describe('the message about alarms', () => {
  it('names the device and what it has reported', () => {
    const value = { product: 'leak', device: 'k1', properties: { wet: true } };
    assert.equal(
      alarmsToText([alarmOf('k1', { value })], 2048),
      'leak raised (major): leak/k1\n- leak/k1, {"wet":true}, raised 1970-01-01T00:00:00.000Z',
    );
  });

  it('begins the subject and each line with the reason, and keeps what select has chosen', () => {
    const alarm = {
      ...alarmOf('k1', { reason: 'wet is true', value: { floor: 2 } }),
      displayName: 'Cellar',
      site: 'north',
    };
    assert.equal(alarmsToTitle([alarm]), 'Cellar, north: wet is true - leak raised (major)');
    assert.match(
      alarmsToText([alarm, alarmOf('k2')], 2048),
      /\n- Cellar \(k1\), north: wet is true, \{"floor":2\}, raised /,
    );
  });

  it('counts the alarms that it cannot list, and still lists the few with a different change', () => {
    const cleared = alarmOf('dry', { change: 'cleared', active: false });
    const alarms = [cleared, ...Array.from({ length: 300 }, (_, at) => alarmOf(`漏水${at}`))];
    const text = alarmsToText(alarms, 2048);
    assert.ok(utf8Length(text) <= 2048);
    assert.match(text, /\n- and 280 more\nleak cleared: dry\n/);
    assert.equal(alarmsToTitle(alarms), 'leak raised (major): 300 alarms; leak cleared: dry');
  });

  it('names a gateway before its children, and the state of a device in words', () => {
    const gone = (device: string, more: object): Alarm =>
      alarmOf(device, { rule: 'gone', device, value: { device, state: 'offline', sinceMs: 0, node: 'n1', ...more } });
    const children = ['kid/a', 'kid/b'].map((id) => gone(id, { reason: 'parent-offline', via: 'hub/g1' }));
    const alarms = [...children, gone('hub/g1', { reason: 'left' })];
    assert.equal(alarmsToTitle(alarms), 'gone raised (major): 3 alarms, 2 behind gateway hub/g1');
    assert.deepEqual(alarmsToText(alarms, 2048).split('\n').slice(1, 3), [
      '- hub/g1, offline (left), raised 1970-01-01T00:00:00.000Z',
      '- kid/a, offline (parent-offline), raised 1970-01-01T00:00:00.000Z',
    ]);
    assert.equal(alarmsToTitle(children), 'gone raised (major): 2 alarms, 2 behind gateway hub/g1');
    const silent = ['kid/a', 'kid/b'].map((id) => gone(id, { reason: 'silent', via: 'hub/g1' }));
    assert.equal(alarmsToTitle(silent), 'gone raised (major): 2 alarms');
  });

  it('describes the return of an edge in words', () => {
    const value = { edge: 'hall1', state: 'connected', sinceMs: 1, lastSeenMs: 1 };
    assert.equal(
      alarmsToText([alarmOf('hall1', { change: 'cleared', active: false, reason: 'lost', value })], 2048),
      'hall1: lost, now connected\nleak cleared: hall1, raised 1970-01-01T00:00:00.000Z, was major',
    );
  });

  it('does not let a key inject a line, and does not truncate inside a character', () => {
    assert.equal(alarmsToText([alarmOf('a\nleak cleared: b')], 2048).split('\n').length, 2);
    assert.equal(truncateUtf8('😀😀😀', 10), '😀…');
  });
});

describe('the value of an alarm, in a message and in a list', () => {
  const state = { device: 'p/a', state: 'offline', sinceMs: 1, node: 'n0', reason: 'left' };
  for (const [value, text] of [
    [{ ...state, state: 'silent', reason: 'silent' }, 'silent'],
    [state, 'offline (left)'],
    [textToBytes('{"level":2}'), '{"level":2}'],
    [{ base64: 'eyJsZXZlbCI6Mn0=' }, '{"level":2}'],
    [Uint8Array.of(255, 0), '{"base64":"/wA="}'],
    [{ base64: '?' }, '{"base64":"?"}'],
  ] as const) {
    it(`is ${text}`, () => {
      const fields = {
        id: 'i',
        rule: 'r',
        key: 'k',
        change: 'raised',
        severity: 'info',
        raisedMs: 0,
        atMs: 0,
      } as const;
      const alarm = { ...fields, active: true, seen: false, value };
      assert.ok(alarmsToText([alarm], 1000).includes(`, ${text}, raised`));
      assert.ok(alarmToLine(alarm).endsWith(`Z  ${text}`));
    });
  }
});
