/** Makes the schemas of the forms of the console from the declarations. Load it by `loadDescribed`, or it has no help texts. */
import assert from 'node:assert/strict';
import { commonFieldsOf, loadDocumentKinds } from '../../src/cli/file-schemas.ts';
import {
  type Field,
  type Form,
  formOf,
  isAllowedInFile,
  type LeafForm,
  type Range,
  type Shape,
  findShortName,
} from '../../src/config/field.ts';
import { descriptionOf, defaultOf } from '../../src/config/json-schema.ts';
import { choice, fields } from '../../src/config/kinds.ts';
import { tokenPermissions } from '../../src/node/logins/stored-token.ts';
import { builtInConnectors } from '../../src/features/bridges/built-in-connectors.ts';
import { bridgeFieldsOf } from '../../src/features/bridges/options.ts';
import { tenantKinds } from '../../src/state/resources/tenant-documents.ts';
import type { DeclaredKinds, FormSchema, Variant } from '../../web/forms/form-schema.ts';
import { type FieldLook, fieldLooks, groupLooks } from './form-looks.ts';

const anyValue = { $ref: 'any' };
const anyForms: FormSchema = {
  anyOf: [
    { type: 'string' },
    { type: 'number' },
    { type: 'boolean' },
    { type: 'object', additionalProperties: anyValue },
    { type: 'array', items: anyValue },
  ],
};

/** Each group becomes a part with the name of its first place, so that groups can be shared and can contain themselves. */
class PartWriter {
  readonly parts: Record<string, FormSchema> = { any: anyForms };
  readonly unusedLooks = new Set([...Object.keys(groupLooks), ...Object.keys(fieldLooks)]);
  readonly #names = new Map<Form, string>();

  write(field: Field, place: string): FormSchema {
    const form = formOf(field);
    if (form.kind === 'group') return this.#share(form, place, (name) => this.#writeGroup(form.shape, name));
    if (form.kind === 'lazy') return this.#share(form, `${place}*`, () => this.write(form.get(), place));
    if (form.kind === 'map') return { type: 'object', additionalProperties: this.write(form.item, place) };
    if (form.kind === 'list') {
      return { type: 'array', items: this.write(form.item, place), ...(form.single !== false && { isSingle: true }) };
    }
    if (form.kind === 'either') return this.#writeChoices(form.choices.filter(isAllowedInFile), place);
    if (form.kind !== 'union') return leafToSchema(form, field, place);
    const { tag, groups } = form;
    const toChoice = (word: string, shape: Shape): FormSchema => ({
      ...this.write(fields({ [tag]: choice([word]), ...shape }), `${place}.${word}`),
      title: word,
      tag,
    });
    return { anyOf: Object.entries(groups).map(([word, { shape }]) => toChoice(word, shape)) };
  }

  #share(form: Form, place: string, write: (name: string) => FormSchema): FormSchema {
    const known = this.#names.get(form);
    if (known !== undefined) return { $ref: known };
    let name = place;
    while (name in this.parts) name += '+';
    this.#names.set(form, name);
    this.parts[name] = {};
    this.parts[name] = write(name);
    return { $ref: name };
  }

  #writeGroup(shape: Shape, place: string): FormSchema {
    const properties: Record<string, FormSchema> = {};
    const required: string[] = [];
    for (const [long, field] of Object.entries(shape).filter(([, one]) => isAllowedInFile(one))) {
      const name = findShortName(shape, long, field) ?? long;
      const aliases = [...(name === long ? [] : [long]), ...(field.traits.aliases ?? [])];
      const [description, defaultValue] = [descriptionOf(field), defaultOf(field, true)];
      const schema = {
        ...this.write(field, `${place}.${name}`),
        ...(description !== '' && { description }),
        ...(defaultValue !== undefined && { default: defaultValue }),
        ...(aliases.length > 0 && { aliases }),
        ...(field.traits.isOld === true && { deprecated: true }),
      };
      properties[name] = this.#findLooks(fieldLooks, `${place}.${name}`).reduce(withLook, schema);
      if (field.traits.required === true) required.push(name);
    }
    const [look] = this.#findLooks(groupLooks, place);
    for (const name of look?.main ?? []) assert.ok(name in properties, `${place} has no field ${name}`);
    return { type: 'object', properties, ...(required.length > 0 && { required }), ...look };
  }

  /** A plain value that only shortens a group needs no choice of its own. */
  #writeChoices(choices: readonly Field[], place: string): FormSchema {
    const all = choices.map((one) => ({ ...this.write(one, place), ...(one.traits.isOld && { deprecated: true }) }));
    const words = all.map((one) => one.enum ?? (one.type === 'boolean' ? [true, false] : undefined));
    if (words.every((some) => some !== undefined)) return { enum: words.flat() };
    const hasShort = all.some(({ $ref = '' }) => this.parts[$ref]?.short !== undefined);
    const anyOf = hasShort ? all.filter(({ $ref, type }) => $ref !== undefined || type === 'object') : all;
    const [only, second] = anyOf;
    return only !== undefined && second === undefined ? only : { anyOf };
  }

  #findLooks<Look>(looks: Readonly<Record<string, Look>>, place: string): Look[] {
    const found = Object.entries(looks).filter(([key]) =>
      new RegExp(`^(?:${key.replaceAll('.', '\\.')})$`).test(place),
    );
    for (const [key] of found) this.unusedLooks.delete(key);
    return found.map(([, look]) => look);
  }
}

function withLook(schema: FormSchema, look: FieldLook): FormSchema {
  return typeof look === 'function' ? look(schema) : { ...schema, ...look };
}

function leafToSchema(form: LeafForm, field: Field, place: string): FormSchema {
  const { kind } = form;
  if (kind === 'choice') return { enum: form.words };
  if (kind === 'boolean') return { type: 'boolean' };
  if (kind === 'count' || kind === 'number') {
    return { type: kind === 'count' ? 'integer' : kind, ...rangeToLimits(form) };
  }
  if (kind === 'duration' || kind === 'size') return { type: 'string', format: kind };
  if (kind === 'secret') return { type: 'string', format: secretToFormat(place) };
  if (kind === 'data') return dataToSchema(field);
  return kind === 'path' && form.takesPem ? { type: 'string', format: 'pem' } : { type: 'string' };
}

function rangeToLimits({ min, max }: Range): FormSchema {
  return {
    ...(min > -Number.MAX_SAFE_INTEGER && { minimum: min }),
    ...(max < Number.MAX_SAFE_INTEGER && { maximum: max }),
  };
}

function dataToSchema({ traits: { expected = '' } }: Field): FormSchema {
  return /^(?:a condition|an expression|count)/.test(expected) ? { type: 'string', format: 'expression' } : anyValue;
}

/** Many fields are declared as secrets only because they may name a variable, or hold a password. */
function secretToFormat(place: string): 'pem' | 'address' | 'secret' {
  if (/\.tls\.(?:ca|cert|key|crl)$|\.credentials$/.test(place)) return 'pem';
  return /(?:servers?|url|webhook|database|proxy|user|username|servername)$/i.test(place) ? 'address' : 'secret';
}

/** The schemas of all kinds of resources, and that of the rights of a token. */
export async function createFormSchemas(): Promise<DeclaredKinds> {
  const kinds = await loadDocumentKinds();
  const { tenant, ...common } = commonFieldsOf(kinds).shape;
  const writer = new PartWriter();
  const writeKind = (kind: string, own: Field, place: string): FormSchema => {
    const form = formOf(own);
    assert.ok(form.kind === 'group', `the kind ${kind} is no group of fields`);
    const around = { ...common, kind: choice([kind]), ...(tenantKinds.has(kind) && { tenant }) };
    const schema = writer.write(fields({ ...form.shape, ...around }), place);
    // The address says which kind is made.
    writer.parts[place] = { ...writer.parts[place], tag: 'kind' };
    return schema;
  };
  for (const [kind, { fields: own }] of kinds) writeKind(kind, own, kind);
  const variants = Object.entries(builtInConnectors).map(([type, { schemes, tlsSchemes }]): Variant => {
    const schema = writeKind('bridge', bridgeFieldsOf(type), `bridge-${type}`);
    return { type, schemes: [...schemes, ...tlsSchemes], schema };
  });
  writer.parts['bridge'] = { ...writer.parts['bridge'], variants };
  writer.write(tokenPermissions, 'token-rights');
  assert.deepEqual([...writer.unusedLooks], [], 'these looks name no field');
  return { kinds: [...kinds.keys()], tenantKinds: [...tenantKinds], parts: writer.parts };
}
