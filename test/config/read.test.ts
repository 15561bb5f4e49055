import assert from 'node:assert/strict';
import { Ajv } from 'ajv';
import type { Field, Given, ReadOptions, Resolved } from '../../src/config/field.ts';
import { fieldToSchema } from '../../src/config/json-schema.ts';
import {
  boolean,
  callback,
  choice,
  converted,
  count,
  duration,
  either,
  fields,
  lateSecret,
  lazy,
  list,
  map,
  path,
  secret,
  size,
  text,
  union,
} from '../../src/config/kinds.ts';
import { read } from '../../src/config/read.ts';
import { retry } from '../../src/config/retry-field.ts';
import { resolveSecret } from '../../src/config/secret-text.ts';
import { parseYaml } from '../../src/config/yaml.ts';
import { ClusterError, withoutCode } from '../../src/base/errors.ts';

const sample = fields({
  slots: count({ defaultValue: 256, max: 16_384 }),
  drainMs: duration({ defaultValue: '5s', min: 0, max: '10m' }),
  age: duration({ bare: 's' }),
  packetBytesMax: size(),
  queueMax: count(),
  queueBytesMax: size(),
  label: text({ aliases: ['title'] }),
  isOn: boolean(),
  mode: choice(['fast', 'safe']),
  aclFile: path(),
  key: secret({ min: 4 }),
  token: lateSecret(),
  tags: map(text()),
  hook: callback<() => void>(),
  retry: retry({ attempts: 3, backoff: '1s', backoffMax: '1m' }),
  logins: list(union('kind', { file: fields({ file: path({ required: true }) }), jwt: fields({ secret: secret() }) })),
  users: map(either([secret(), fields({ password: secret({ required: true }) })])),
});

function readText(yaml: string, options: ReadOptions = {}): Resolved<typeof sample> {
  const [document] = parseYaml(yaml);
  assert.ok(document);
  assert.equal(document.findError(), undefined);
  const { value, asWritten: typed } = document.values((name) => `content of ${name}\n`);
  try {
    return read(sample, value, { from: 'file', asWritten: typed, withoutDefaults: true, variables: {}, ...options });
  } catch (error) {
    const lines = document.locate(error)?.map(({ line, column, message }) => `${line}:${column}: ${message}`);
    throw new Error(lines?.join('\n'), { cause: error });
  }
}

function refusalOf(work: () => unknown): string {
  try {
    work();
  } catch (error) {
    assert.ok(error instanceof Error);
    return withoutCode(error.message);
  }
  return assert.fail('it was not refused');
}

describe('the reader of declared options in code', () => {
  it('fills in defaults and reads units', () => {
    const given: Given<typeof sample> = { drain: '2m', packetMax: '64KiB', queueBytesMax: '1GB', age: 90 };
    const resolved = read(sample, given);
    const slots: number = resolved.slots;
    assert.equal(slots, 256);
    assert.deepEqual(resolved, {
      slots: 256,
      drainMs: 120_000,
      age: 90_000,
      packetBytesMax: 65_536,
      queueBytesMax: 2 ** 30,
      retry: { attempts: 3, backoffMs: 1000, backoffMaxMs: 60_000 },
    });
  });

  it('names the option and its owner, and reports every error', () => {
    const message = refusalOf(() =>
      read(sample, { slot: 1, drainMs: -1, queueMax: '5' }, { ownerName: 'createThing' }),
    );
    assert.match(message, /^createThing takes no option slot; did you mean slots\?/);
    assert.match(message, /\noption drainMs: give a time from 0ms to 10m.*not -1\n/);
    assert.match(message, /option queueMax: give an integer of at least 1, not '5'$/);
  });

  it('refuses two spellings of one field, and a bare number under the name without its unit', () => {
    assert.throws(() => read(sample, { drainMs: 1, drain: '1s' }), /drain: drainMs is the same field/);
    assert.throws(() => read(sample, { drain: 5 }), /with a unit/);
  });

  it('reads and validates inherited fields, but not those of Object.prototype', () => {
    const group = fields({ slots: count({ defaultValue: 1 }), waitMs: duration(), constructor: text() });
    class Settings {
      get slots(): number {
        return 3;
      }
    }
    assert.deepEqual(read(group, new Settings()), { slots: 3 });
    assert.deepEqual(read(group, Object.create({ waitMs: 5 })), { slots: 1, waitMs: 5 });
    assert.throws(() => read(group, Object.create({ slots: 'many' })), /slots/);
  });

  it('takes a secret literally', () => {
    assert.equal(read(sample, { key: '${NAME}' }).key, '${NAME}');
  });

  it('reads an inherited field in each of its spellings, unless the object has its own', () => {
    const inherited = read(sample, Object.assign(Object.create({ slots: 2, drain: '1s' }), { slots: 3 }));
    assert.deepEqual([inherited.slots, inherited.drainMs], [3, 1000]);
  });

  it('drops unknown fields if allowsUnknown is set', () => {
    assert.deepEqual(read(sample, { later: 1, slots: 2 }, { allowsUnknown: true, withoutDefaults: true }), {
      slots: 2,
    });
  });

  it('names the field whose conversion throws, and preserves a specific error code', () => {
    const failing = (error: Error): Field =>
      fields({
        a: converted(text(), () => {
          throw error;
        }),
      });
    assert.throws(() => read(failing(new Error('give more')), { a: 'x' }), /\[invalid-options\] a: give more/);
    assert.throws(() => read(failing(new ClusterError('invalid-topic', 'no')), { a: 'x' }), { code: 'invalid-topic' });
  });
});

describe('the reader of declared options in files', () => {
  it('accepts both spellings, but does not convert user-defined names', () => {
    const yaml = 'drain_ms: "70"\nis_on: TRUE\ntitle: 0123\nmode: Safe\ntags: { my_Tag: 1.10 }\nacl_file: a';
    assert.deepEqual(readText(yaml, { toPath: (name) => `/etc/${name}` }), {
      drainMs: 70,
      label: '0123',
      isOn: true,
      mode: 'safe',
      aclFile: '/etc/a',
      tags: { my_Tag: '1.10' },
    });
  });

  it('reports the line and column of each error', () => {
    const lines = refusalOf(() => readText('slots: 0\nlogins:\n  - kind: file\n    fiel: a\nhook: a\nlabel:')).split(
      '\n',
    );
    assert.deepEqual(lines, [
      '1:8: slots: give an integer from 1 to 16384, not 0',
      '4:5: logins[0].fiel: there is no such field; did you mean file? Or give file',
      '3:5: logins[0].file: it is missing; give a path',
      '5:7: hook: this can only be set in code, not in a file',
      '6:7: label: give a string, not nothing',
    ]);
  });

  it('accepts digits as the file name of a secret', () => {
    for (const name of ['90', '0123', '1e3', 'true']) {
      assert.deepEqual(readText(`token: { file: ${name} }`), { token: [{ source: 'file', name }] });
    }
  });

  it('resolves every form of a secret', () => {
    const variables = { A: 'value of a' };
    const keyOf = (yaml: string): unknown => readText(`key: ${yaml}`, { variables }).key;
    assert.deepEqual(['${A}', '{ env: A }', 'x-${A}-y', '$${A}', '!file f', '0123', '$abc${'].map(keyOf), [
      'value of a',
      'value of a',
      'x-value of a-y',
      '${A}',
      'content of f',
      '0123',
      '$abc${',
    ]);
  });

  it('never uses an unresolved placeholder as the secret', () => {
    assert.throws(() => readText('key: ${B}'), /1:6: key: set the variable B/);
    assert.throws(() => readText('key: ${B}', { variables: { B: '' } }), /set the variable B/);
    assert.throws(() => readText('users: { a: { env: B } }'), /users\.a: set the variable B/);
    assert.throws(() => readText('key: ${B:-usual}'), /write a variable as \$\{B\}/);
    assert.throws(() => readText('token: ${B}', { variablePrefix: 'RULE_' }), /begin with RULE_, not B/);
  });

  it('rejects an unclosed placeholder, unless it is stored', () => {
    for (const key of ['${BC', 'abc${B_2', 'a${!${B']) {
      assert.throws(() => readText(`key: ${key}`), /key: close the placeholder/, key);
      assert.equal(readText(`key: ${key}`, { keepsPlaceholders: true }).key, key);
    }
    assert.deepEqual(
      ['ab$${B', 'ab${B!', 'a${!$${B'].map((key) => readText(`key: ${key}`).key),
      ['ab${B', 'ab${B!', 'a${!${B'],
    );
  });

  it('reads a hexadecimal number in a flag', () => {
    const given = { slots: '0x10', age: '0X10', packetBytesMax: '0x1e0', queueMax: '0b11', label: '0x10' };
    const { slots, age, packetBytesMax, queueMax, label } = read(sample, given, { from: 'text' });
    assert.deepEqual([slots, age, packetBytesMax, queueMax, label], [16, 16_000, 480, 3, '0x10']);
  });

  it('keeps the placeholder of a stored document, and warns', () => {
    const warnings: string[] = [];
    assert.equal(readText('key: ${B}', { keepsPlaceholders: true, warn: (line) => warnings.push(line) }).key, '${B}');
    assert.match(warnings.join(), /^key: the stored text \$\{B\}/);
  });

  it('resolves a lazy secret when it is used', async () => {
    const { token = [] } = readText('token: Bearer ${T}');
    assert.equal(await resolveSecret(token, (source, name) => Promise.resolve(`${source} ${name}`)), 'Bearer env T');
  });

  it('uses the name of a file, and not its content, as a path', () => {
    assert.equal(readText('aclFile: !file acl.txt').aclFile, 'acl.txt');
  });

  it('reads a long string in one pass', () => {
    const unclosed = '${a'.repeat(500_000);
    assert.ok(read(sample, { key: `${unclosed}$\${` }, { from: 'file' }).key === `${unclosed}\${`);
    assert.throws(() => read(sample, { slots: '://'.repeat(500_000) }), /slots: give an integer/);
  });

  it('shows no secret in an error', () => {
    const texts = ['key: zzz', 'users: zzz', 'logins: [zzz]', '{ key: abcd,zzz }', '{ key:zzz }', 'slots: a://b:zzz@c'];
    for (const yaml of texts) {
      assert.doesNotMatch(
        refusalOf(() => readText(yaml)),
        /zzz/,
      );
    }
  });
});

describe('the JSON Schema of declared options', () => {
  const compile = (field: Field) => new Ajv({ strict: true }).compile(fieldToSchema(field, { isFile: true }));

  it('accepts both spellings, units and secrets, and nothing else', () => {
    const holds = compile(sample);
    const right = [{ drain: '5s' }, { drain_ms: 5 }, { retry: { backoff_max: '1m' } }, { key: { env: 'A' } }];
    const wrong = [{ slots: 0 }, { hook: 1 }, { logins: [{ kind: 'file' }] }, { retry: { wait: 1 } }, { drain: 'x' }];
    assert.deepEqual(
      right.filter((value) => !holds(value)),
      [],
    );
    assert.deepEqual(
      wrong.filter((value) => holds(value)),
      [],
    );
  });

  it('accepts a bare number as a duration only where the reader does', () => {
    const times = fields({
      drainMs: duration({ min: 0 }),
      late: duration({ bare: 'refused' }),
      age: sample.shape.age,
    });
    const holds = compile(times);
    for (const value of [{ drain: 0 }, { drain: '2 min' }, { drainMs: 30 }, { drain_ms: '30' }, { age: 30 }]) {
      assert.ok(holds(value), JSON.stringify(value));
      assert.doesNotThrow(() => read(times, value, { from: 'file' }));
    }
    for (const value of [{ drain: 30 }, { drain: '30' }, { late: 30 }]) {
      assert.ok(!holds(value), JSON.stringify(value));
      assert.throws(() => read(times, value, { from: 'file' }), /with a unit/);
    }
  });

  it('describes a recursive field', () => {
    const tree: Field = fields({ size: count(), parts: list(lazy(() => tree)) });
    assert.ok(compile(tree)({ parts: [{ parts: [{ size: 1 }] }] }));
    assert.ok(!compile(tree)({ parts: [{ parts: [{ size: 0 }] }] }));
    assert.throws(() => read(tree, { parts: [{ size: 0 }] }), /parts\[0\]\.size/);
  });
});

describe('reading very large inputs', () => {
  const many = Array.from({ length: 2000 }, (_, at) => `k${at}`);
  const wide = Object.fromEntries(many.map((name) => [name, 'v']));

  it('checks the size of a list or a map before it reads any entry', () => {
    const never = converted(text(), () => assert.fail('it was read'));
    assert.throws(() => read(list(never, { max: 10 }), many), /^[^\n]*not 2000 items$/);
    assert.throws(() => read(map(never, { max: 10 }), wide), /^[^\n]*at most 10 names, not 2000$/);
    assert.deepEqual(read(map(text(), { max: 2000 }), wide), wide);
  });

  it('stops after a hundred errors in a list, a map or a group', () => {
    assert.throws(() => read(list(count()), many), /and at least 91 more mistakes$/);
    assert.throws(() => read(map(count()), wide), /and at least 91 more mistakes$/);
    assert.throws(() => read(fields({ size: count() }), wide), /and at least 91 more mistakes$/);
  });
});

describe('a duration in fractional milliseconds', () => {
  it('is rounded up, in a program and in a file', () => {
    assert.equal(read(sample, { retry: { backoffMs: 100.5 } }).retry.backoffMs, 101);
    assert.equal(readText('drainMs: 0.2').drainMs, 1);
  });

  it('is unchanged with hasFractions, and refused below its minimum', () => {
    assert.equal(read(duration({ hasFractions: true }), 100.5), 100.5);
    assert.throws(() => read(sample, { drainMs: -0.5 }), { code: 'invalid-options' });
    assert.throws(() => read(duration(), 0.5), { code: 'invalid-options' });
  });
});
