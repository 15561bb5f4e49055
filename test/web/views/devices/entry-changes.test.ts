import assert from 'node:assert/strict';
import {
  generateSecret,
  findChanges,
  readSetting,
  settingsToPairs,
} from '../../../../web/views/devices/entry-changes.ts';

describe('the device editor', () => {
  it('sends only changes, and sends an empty string to remove a value', () => {
    const before = Object.entries({ site: 'north', floor: '2', ' odd ': 'x' });
    const typed = Object.entries({ site: 'north', ' odd ': 'x', ' room ': '7', '': '' });
    assert.deepEqual(Object.fromEntries(findChanges('label', before, typed)), { floor: '', room: '7' });
  });

  it('rejects a row that would be lost', () => {
    assert.throws(() => findChanges('label', [], [['', 'x']]), /no name/);
    assert.throws(() => findChanges('label', [], [['a', '']]), /no value/);
    assert.throws(() => findChanges('label', [], Object.entries({ a: '1', 'a ': '2' })), /twice/);
  });

  it('keeps the type of each setting', () => {
    const settings = { a: 'eco', b: '21', c: 21, d: 'true', e: { on: [null] }, f: '89490200001234567890' };
    assert.deepEqual(
      Object.fromEntries(settingsToPairs(settings).map(([name, text]) => [name, readSetting(text)])),
      settings,
    );
  });

  it('generates a different secret each time', () => {
    assert.match(generateSecret(), /^[a-z\d]{24}$/);
    assert.notEqual(generateSecret(), generateSecret());
  });
});
