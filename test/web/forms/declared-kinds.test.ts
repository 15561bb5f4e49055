import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { createDeclaredKinds, declaredKindsFile } from '../../../scripts/forms/declared-kinds.ts';
import { loadDocumentKinds } from '../../../src/cli/file-schemas.ts';
import { type Field, formOf, isAllowedInFile } from '../../../src/config/field.ts';
import { declaredKinds } from '../../../web/forms/declared-kinds.ts';
import { findInputKind, type FormSchema, itemSchemaOf, resolveRefs } from '../../../web/forms/form-schema.ts';
import { chooseVariant, findKey } from '../../../web/forms/form-values.ts';
import { sortKinds, describeKind } from '../../../web/views/resources/kind-descriptions.ts';

const parts = resolveRefs(declaredKinds.parts);

const inputsByForm: Readonly<Record<string, readonly string[]>> = {
  boolean: ['choice'],
  choice: ['choice'],
  count: ['number'],
  number: ['number'],
  duration: ['duration'],
  size: ['size'],
  secret: ['secret', 'address', 'pem'],
  path: ['text', 'pem'],
  text: ['text', 'choice'],
  name: ['text'],
  address: ['text'],
  data: ['text', 'expression'],
};

function listChoices(schema: FormSchema, depth = 0): readonly FormSchema[] {
  return schema.anyOf && depth < 4 ? schema.anyOf.flatMap((one) => listChoices(one, depth + 1)) : [schema];
}

/** The places of the declared values for which none of these schemas has a fitting input. */
function findMisfits(field: Field, given: readonly FormSchema[], place: string, outer: readonly object[]): string[] {
  const form = formOf(field);
  if (outer.includes(form) || !isAllowedInFile(field)) return [];
  const schemas = given.flatMap((one) => listChoices(one));
  const go = (inner: Field, some: readonly FormSchema[], step = ''): string[] =>
    findMisfits(inner, some, place + step, [...outer, form]);
  if (form.kind === 'lazy') return go(form.get(), schemas);
  if (form.kind === 'either') return form.choices.flatMap((one) => go(one, schemas));
  if (form.kind === 'union') return Object.values(form.groups).flatMap((one) => go(one, schemas));
  if (form.kind === 'list' || form.kind === 'map') {
    return go(form.item, schemas.filter((one) => findInputKind(one) === form.kind).map(itemSchemaOf), '[]');
  }
  const fields = schemas.flatMap(({ properties = {} }) => Object.entries(properties));
  if (form.kind === 'group') {
    const find = (name: string): FormSchema[] =>
      fields.flatMap(([key, one]) => (findKey({ [name]: 1 }, key, one) === undefined ? [] : [one]));
    return Object.entries(form.shape).flatMap(([name, inner]) => go(inner, find(name), `.${name}`));
  }
  // A plain value that stands for a field of a group has the input of that field.
  const shorts = schemas.flatMap(({ properties, short = '' }) => properties?.[short] ?? []);
  const inputs = [...schemas, ...shorts.map((one) => one.items ?? one)].map((one) => one.format ?? findInputKind(one));
  return inputs.some((input) => inputsByForm[form.kind]?.includes(input ?? '')) ? [] : [place];
}

describe('the schemas of the forms', () => {
  it('match the declarations; `npm run options` generates them @slow', async () => {
    assert.ok(readFileSync(declaredKindsFile, 'utf8') === (await createDeclaredKinds()));
  }).timeout(120_000);

  it('give each field of each kind a suitable input', async () => {
    const kinds = await loadDocumentKinds();
    assert.deepEqual(declaredKinds.kinds, [...kinds.keys()]);
    assert.deepEqual(
      [...kinds].flatMap(([kind, { fields }]) => findMisfits(fields, [parts[kind] ?? {}], kind, [])),
      [],
    );
    const stream = kinds.get('stream')?.fields;
    assert.ok(stream && findMisfits(stream, [parts['role'] ?? {}], '', []).includes('.copies'));
  }).timeout(120_000);

  it('offer each field of a bridge only for the server types that support it', async () => {
    const [bridge = {}, declared] = [parts['bridge'], (await loadDocumentKinds()).get('bridge')?.fields];
    const variants = (bridge.variants ?? []).map(({ schema }) => schema);
    assert.deepEqual(declared && findMisfits(declared, variants, 'bridge', []), []);
    const has = (value: object): boolean[] =>
      ['sasl', 'keepalive', 'subscription'].map((name) => name in (chooseVariant(bridge, value).properties ?? {}));
    assert.deepEqual(has({ server: 'kafkas://a' }), [true, false, true]);
    assert.deepEqual(has({ server: [{ server: 'MQTT://a' }] }), [false, true, true]);
    assert.deepEqual(has({ type: 'http', server: '!hidden secret' }), [false, false, false]);
  }).timeout(120_000);

  it('describe each kind and each of its fields', () => {
    for (const kind of sortKinds(declaredKinds.kinds)) {
      assert.notEqual(describeKind(kind).about, '', kind);
      const fields = Object.entries(parts[kind]?.properties ?? {});
      const bare = fields.filter(([name, { description }]) => name !== 'kind' && description === undefined);
      assert.deepEqual(
        bare.map(([name]) => `${kind}.${name}`),
        [],
      );
    }
  });
});
