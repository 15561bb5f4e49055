import assert from 'node:assert/strict';
import { declaredKinds } from '../../../web/forms/declared-kinds.ts';
import {
  findInputKind,
  type FormSchema,
  itemSchemaOf,
  resolveRefs,
  nameToLabel,
} from '../../../web/forms/form-schema.ts';
import {
  createBlankValue,
  chooseAlternative,
  findKey,
  describeExternalSource,
  listFields,
  textToValue,
  withStringsAsWritten,
  withValue,
} from '../../../web/forms/form-values.ts';
import { completeYaml } from '../../../web/forms/yaml-completion.ts';
import { readTypedYaml, readYaml } from '../../../web/forms/yaml-edit.ts';
import { pathToKey, mapErrorsToFields, renameInYaml } from '../../../web/forms/yaml-positions.ts';
import { listNames, withTenant } from '../../../web/views/resources/resource-form.ts';

const parts = resolveRefs(declaredKinds.parts);
const fieldOf = (part: string, name: string): FormSchema => parts[part]?.properties?.[name] ?? {};

describe('the values of a form', () => {
  it('keep the digits of a string that looks like a number', () => {
    const shown = (kind: string, text: string): unknown => {
      const [plain, typed] = [readYaml(text), readTypedYaml(text)];
      assert.ok('value' in plain && 'value' in typed);
      return withStringsAsWritten(parts[kind] ?? {}, plain.value, typed.value);
    };
    assert.deepEqual(shown('rollout', 'version: 2.10\ndevices: 007\nlabels: { floor: 01 }\natOnce: 05\n'), {
      version: '2.10',
      devices: '007',
      labels: { floor: '01' },
      atOnce: 5,
    });
    assert.deepEqual(shown('config', 'value: { price: 0.30 }\n'), { value: { price: 0.3 } });
  });

  it('are found under every spelling of their key', () => {
    assert.equal(findKey({ online_for_ms: 5 }, 'onlineFor', fieldOf('product', 'onlineFor')), 'online_for_ms');
    assert.equal(findKey({ ssl: true }, 'tls', fieldOf('bridge', 'tls')), 'ssl');
    assert.equal(nameToLabel('jwksUrl'), 'JWKS URL');
  });

  it('choose the input that can show them', () => {
    const input = fieldOf('product.commands', 'input');
    const values = [undefined, 'number', { type: 'text' }, { minutes: 'integer' }, { type: { type: 'text' } }];
    assert.deepEqual(
      values.map((value) => findInputKind(chooseAlternative(input, value))),
      ['map', 'group', 'group', 'map', 'map'],
    );
    const login = itemSchemaOf(fieldOf('mqtt-broker', 'logins'));
    assert.equal(chooseAlternative(login, { kind: 'jwt' }).title, 'jwt');
    assert.equal(createBlankValue(itemSchemaOf(fieldOf('product', 'properties'))), 'number');
  });

  it('offer a limit only for types that support it, or if it is already set', () => {
    const has = (value: object): boolean =>
      listFields(parts['product.properties'] ?? {}, value).some(([name]) => name === 'min');
    assert.deepEqual([{ type: 'number' }, { type: 'text' }, { type: 'text', min: 1 }].map(has), [true, false, true]);
  });

  it('keep a string of digits as a string, and say where a secret is stored', () => {
    assert.deepEqual([textToValue({ type: 'string' }, '007'), textToValue({ type: 'integer' }, '7')], ['007', 7]);
    assert.equal(describeExternalSource(fieldOf('bridge', 'password'), { env: 'BRIDGE_X' }), 'The variable BRIDGE_X');
    assert.equal(describeExternalSource(fieldOf('bridge', 'password'), '!hidden secret'), 'Stored, and hidden');
    assert.deepEqual(withValue({ a: 'x' }, ['a', 1], 'y'), { a: ['x', 'y'] });
  });

  it('name the tenant of a document for the operator, and offer only its roles', () => {
    assert.equal(withTenant('role/tenant--acme.r', 'kind: role\n'), 'kind: role\ntenant: acme\n');
    assert.equal(withTenant('role/r', 'kind: role\n'), 'kind: role\n');
    assert.deepEqual(listNames(['role/a', 'role/tenant--acme.b'], 'role', { tenant: 'acme' }), ['b']);
  });
});

describe('the positions in the YAML of a form', () => {
  it('rename an entry, and keep its comment and its hidden value', () => {
    const text = 'f:\n  h:\n    a: !hidden secret # why\n    b: 1\n';
    assert.equal(renameInYaml(text, ['f', 0, 'h', 'a'], 'x: y'), text.replace(' a:', ' "x: y":'));
  });

  it('map an error to its field, even a missing one', () => {
    const placed = mapErrorsToFields('kind: bridge\nforwards:\n  - from: /a\n  - qos: 7\n', [
      { line: 4, column: 5, message: 'qos: give 0, 1 or 2' },
      { line: 3, column: 5, message: 'forwards[0].table: give a table' },
    ]);
    assert.equal(placed.get(pathToKey(['forwards', 1, 'qos'])), 'give 0, 1 or 2');
    assert.equal(placed.get(pathToKey(['forwards', 0, 'table'])), 'give a table');
  });

  it('autocomplete keys and values at every depth', () => {
    const offer = (part: string, text: string): string[] =>
      completeYaml(parts[part] ?? {}, text)?.options.map(({ label }) => label) ?? [];
    assert.deepEqual(offer('product', 'ifInvalid: r'), ['count', 'refuse']);
    assert.ok(offer('product', 'properties:\n  t:\n    type: number\n    u').includes('unit'));
    assert.ok(!offer('product', 'title: x\nproperties:\n  t: number\nt').includes('title'));
    assert.ok(offer('bridge-mqtt', 'forwards:\n  - qos: 1\n  - q').includes('qos'));
    assert.ok(!offer('bridge-mqtt', 'forwards:\n  - qos: 1\n    q').includes('qos'));
    assert.deepEqual(offer('bridge-mqtt', 'forwards:\n- from: /a\n  qos: '), ['0', '1', '2']);
    assert.deepEqual(offer('product', '# a comment'), []);
  });
});
