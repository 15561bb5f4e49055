import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { stringify } from 'yaml';
import { parseYaml, type YamlDocument } from '../../src/config/yaml.ts';

function parseOne(text: string): YamlDocument {
  const [document] = parseYaml(text);
  assert.ok(document);
  return document;
}

describe('the YAML reader', () => {
  it('finds a duplicate key in any map, without the slow check of the parser', () => {
    const document = parseOne('a: 1\nb: [{ a: 1, c: 2, "c": 3 }]\na: 2');
    assert.equal(document.tree.options.uniqueKeys, false);
    assert.deepEqual(document.findError(), { line: 2, column: 19, message: 'Map keys must be unique' });
    assert.equal(parseOne('a: { a: 1 }\nb: { a: 1 }').findError(), undefined);
  });

  it('reads what another program wrote, with any line ending @slow', async () => {
    const values = fc.dictionary(fc.stringMatching(/^[a-z]{1,5}$/), fc.jsonValue({ maxDepth: 2 }), { minKeys: 1 });
    await fc.assert(
      fc.property(values, fc.constantFrom('\n', '\r\n', '\r'), (value, end) => {
        const json = JSON.stringify(value);
        const document = parseOne(stringify(JSON.parse(json)).replaceAll('\n', end));
        assert.equal(document.findError(), undefined);
        assert.deepEqual(document.values().value, JSON.parse(json));
      }),
      { seed: 1 },
    );
  });

  it('keeps each scalar as it was typed', async () => {
    await fc.assert(
      fc.property(fc.stringMatching(/^0?[0-9][0-9xeo.]{0,6}$/), (text) => {
        assert.deepEqual(parseOne(`a: ${text}`).values().asWritten, { a: text });
      }),
      { seed: 1 },
    );
  });

  it('either parses a corrupt file or reports a line number, without quoting the content @slow', async () => {
    const pieces = fc.constantFrom(
      'a: ',
      'zzz',
      '\n',
      '  ',
      '- ',
      '*',
      '&',
      '!',
      '"',
      '\\',
      '{',
      '}',
      '[',
      '|',
      '\t',
      '@',
      '%',
      '${',
    );
    await fc.assert(
      fc.property(fc.string({ unit: pieces, maxLength: 10 }), (text) => {
        for (const document of parseYaml(`b: 1\n${text}`)) {
          const fault = document.findError();
          if (fault === undefined) assert.ok(document.values().value !== undefined);
          else assert.ok(fault.line <= text.split('\n').length + 1 && !fault.message.includes('zzz'), fault.message);
        }
      }),
      { seed: 1, numRuns: 2000 },
    );
  });

  it('checks many aliases in one pass, each against the last anchor before it', () => {
    assert.equal(parseOne(`a: &a 1\nb: [${'*a, '.repeat(15_000)}]`).findError(), undefined);
    assert.equal(parseOne('a: &a [&a 1, *a]').findError(), undefined);
    assert.equal(parseOne('a: &a [*a]').findError()?.column, 8);
    assert.equal(parseOne('a: *a\nb: &a 1').findError()?.line, 1);
  });

  it('says that a placeholder in braces needs quotes', () => {
    assert.match(parseOne('users: { anna: ${PASSWORD} }').findError()?.message ?? '', /needs quotes/);
  });
});
