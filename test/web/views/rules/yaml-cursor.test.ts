import assert from 'node:assert/strict';
import { pathInYaml, readTypedYaml } from '../../../../web/forms/yaml-edit.ts';
import { YamlCursor } from '../../../../web/views/rules/yaml-cursor.ts';

function changed(text: string, change: (rule: YamlCursor) => void): string {
  const read = readTypedYaml(text);
  assert.ok('value' in read);
  let result = text;
  change(new YamlCursor(read.value, (edit) => void (result = edit(result))));
  return result;
}

describe('a location in a rule document', () => {
  it('keeps the spelling of the author, and inserts a new field in evaluation order', () => {
    const text = changed('from: /a\neveryMs: 5\nto: /b\n', (rule) => {
      rule.field('every').set('1s');
      rule.field('where').set('x');
    });
    assert.equal(text, 'from: /a\nwhere: x\neveryMs: 1s\nto: /b\n');
  });

  it('converts a single step to a list, and removes a list with its last step', () => {
    assert.equal(
      changed('steps: { to: /a }\n', (rule) => rule.field('steps').append({ to: '/b' })),
      'steps:\n  - to: /a\n  - to: /b\n',
    );
    assert.equal(
      changed('a: 1\nsteps: [{ to: /a }]\n', (rule) => rule.field('steps').removeItem(0)),
      'a: 1\n',
    );
  });

  it('renames an entry in place', () => {
    assert.equal(
      changed('m:\n  a: 1\n  b: 2\n', (rule) => rule.field('m').rename('a', 'z')),
      'm:\n  z: 1\n  b: 2\n',
    );
  });

  it('renames an entry without rewriting its value', () => {
    assert.equal(
      changed('m:\n  a: 007 # the id\n', (rule) => rule.field('m').rename('a', 'z')),
      'm:\n  z: 007 # the id\n',
    );
  });

  it('keeps the digits of an id when its step moves into a list', () => {
    assert.equal(
      changed('steps: { command: { device: 007 } }\n', (rule) => rule.field('steps').append({ to: '/b' })),
      'steps:\n  - command:\n      device: "007"\n  - to: /b\n',
    );
  });

  it('is found by the line and column of an error', () => {
    assert.deepEqual(pathInYaml('a: 1\nsteps:\n  - to: /a\n  - { if: x, to: /b }\n', 4, 11), ['steps', 1, 'if']);
  });
});
