import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { moveInYaml, type Path, readYaml, setInYaml, valueAt } from '../../../web/forms/yaml-edit.ts';

const sample = `# c1
kind: rule # c2
from:
- /a/{b} # c3
# c4
- '/c'

where:   value.x > 3    # c5
empty: # c6
token: !hidden
alarm: { raise: x > 1, severity: { major: y } } # c7
list: [
  1, # c8
  !file a.pem, [2, 3] # c9
  ]
text: | # c10
  one
  two
steps:
  # c11
  - to: /x # c12
    # c13
    if: a
  - http:
      url: "http://a" # c14
      headers: {}

  - - 1
    - 2 # c15
  - k: >-
      folded
      text
# c16
`;

function read(text: string): unknown {
  const found = readYaml(text);
  assert.ok('value' in found, text);
  return found.value;
}

function pathsOf(value: unknown, path: Path = []): Path[] {
  if (typeof value !== 'object' || value === null) return [path];
  const names = Array.isArray(value) ? [...value.keys()] : Object.keys(value);
  const inner = names.flatMap((name) => pathsOf(valueAt(value, [name]), [...path, name]));
  return [path, ...inner, [...path, Array.isArray(value) ? value.length : 'added']];
}

/** The same change in plain data. */
function changed(all: unknown, path: Path, change: (old: unknown) => unknown): unknown {
  const [name, ...rest] = path;
  if (name === undefined) return change(all);
  const inner = changed(valueAt(all, [name]), rest, change);
  if (Array.isArray(all)) return all.toSpliced(Number(name), 1, ...(inner === undefined ? [] : [inner]));
  return JSON.parse(JSON.stringify(Object.assign({}, all, { [name]: inner })));
}

/** The lines of all fields but one, without comments that have a line of their own. */
function otherLines(text: string, field: unknown): string[] {
  const fields = text.replaceAll(/^ *(#.*)?\n/gm, '').split(/^(?=\w+:)/m);
  return fields.filter((one) => !one.startsWith(`${String(field)}:`));
}

const commentsOf = (text: string): string[] => (text.match(/# c\d+/g) ?? []).toSorted();

describe('edits of YAML', () => {
  it('change the value, and keep every comment and the lines of other fields @slow', async () => {
    const texts = [
      '',
      'a: b',
      'a #b',
      '{device}',
      'x, y]',
      'one\ntwo\n',
      '12',
      'true',
      '- a',
      `"it's"`,
      '!x',
      '!hidden',
    ];
    const leaf = fc.oneof(fc.constantFrom(...texts, '!file b c', null, true, 1.5), fc.string());
    const map = fc.dictionary(
      fc.constantFrom('a', 'to', 'x y', 'if'),
      fc.oneof(leaf, fc.array(leaf, { maxLength: 2 })),
    );
    const value = fc.oneof(fc.constant(undefined), leaf, map, fc.array(fc.oneof(leaf, map), { maxLength: 3 }));
    const edit = fc.record({ at: fc.nat(), value, from: fc.nat(), to: fc.nat(), isMove: fc.boolean() });
    const property = fc.property(fc.array(edit, { minLength: 1, maxLength: 6 }), (edits) => {
      let text = sample;
      for (const one of edits) {
        const [before, old] = [text, read(text)];
        const paths = pathsOf(old).slice(1);
        const path = paths[one.at % paths.length] ?? [];
        const list = valueAt(old, path);
        let wanted: unknown = one.value === undefined ? undefined : JSON.parse(JSON.stringify(one.value));
        if (Array.isArray(list) && list.length > 0 && one.isMove) {
          const [from, to] = [one.from % list.length, one.to % list.length];
          wanted = list.toSpliced(from, 1).toSpliced(to, 0, list[from]);
          text = moveInYaml(text, path, from, to);
        } else text = setInYaml(text, path, wanted);
        const expected = changed(old, path, () => wanted);
        assert.deepEqual(read(text), expected, `${path.join('.')}\n${text}`);
        assert.deepEqual(commentsOf(text), commentsOf(sample));
        assert.deepEqual(otherLines(text, path[0]), otherLines(before, path[0]));
      }
    });
    await fc.assert(property, { numRuns: 300 });
  });

  it('touch only the line of a value, also deep in a field', () => {
    assert.equal(setInYaml(sample, ['steps', 1, 'http', 'url'], 'b'), sample.replace('"http://a"', 'b'));
    assert.equal(setInYaml(sample, ['alarm', 'for'], '5s'), sample.replace('y } }', 'y }, for: 5s }'));
    assert.equal(setInYaml('a: 1 # c\r\n', ['b', 0, 'c'], 2), 'a: 1 # c\r\nb:\r\n  - c: 2\r\n');
    assert.equal(setInYaml('# c', ['a'], 1), '# c\na: 1\n');
  });

  it('insert a new key before given ones, and move an item with its comments', () => {
    assert.equal(setInYaml('a: 1\n# c\nz: 2\n', ['m'], 3, ['z']), 'a: 1\nm: 3\n# c\nz: 2\n');
    assert.equal(moveInYaml('l:\n  - a # 1\n  # 2\n  - b\n', ['l'], 1, 0), 'l:\n  # 2\n  - b\n  - a # 1\n');
  });

  it('keep tags, copy an alias that is changed, and refuse to remove its anchor', () => {
    assert.deepEqual(read('a: !hidden\nb: !file x.pem'), { a: '!hidden', b: '!file x.pem' });
    assert.equal(setInYaml('a: !hidden\n', ['a'], 'new'), 'a: new\n');
    const shared = 'a: &x { b: 1 }\nc: *x\n';
    assert.deepEqual(read(setInYaml(shared, ['c', 'b'], 2)), { a: { b: 1 }, c: { b: 2 } });
    assert.throws(() => setInYaml(shared, ['a'], undefined), /Make this change in the text/);
  });

  it('report why a document cannot be parsed', () => {
    assert.match(JSON.stringify(readYaml('a: [\nb: 1')), /"error":".* at line 2/);
    assert.deepEqual(readYaml('a: 1\n---\nb: 2'), { error: 'The text has several documents.' });
  });

  it('reject a circular value, which no form could render', () => {
    assert.ok('error' in readYaml('a: &a [*a]\n'));
    assert.deepEqual(read('a: &a [1]\nb: *a\n'), { a: [1], b: [1] });
  });
});
