/**
 * Derives the model of a value from a Standard Schema, by way of its JSON Schema. The model accepts all that the schema
 * accepts, because nodes without the contract check by the model alone. What a model cannot express is therefore left
 * out, down to the type `any`.
 */
import { isRecord } from '../../../config/field-errors.ts';
import { readField } from '../../../base/errors.ts';
import { withoutUndefined } from '../../../base/option-checks.ts';
import { toJsonSchema } from '../../../base/to-json-schema.ts';
import type { StandardSchema } from '../../../cluster/bus/schema.ts';
import type { ValueModel } from '../api/product.ts';

type JsonSchema = Readonly<Record<string, unknown>>;

interface Scope {
  /** The whole JSON Schema, into which `$ref` points. */
  readonly root: unknown;
  /** The references that lead to this value. One that occurs again is a recursive schema. */
  readonly references: readonly string[];
  /** True if the value is checked as in a command, where only the type `any` accepts `null`. */
  readonly isStrict: boolean;
}

const anyValue: ValueModel = { type: 'any' };

/** Returns the model of what a schema takes. `isStrict` is for values that are sent to devices, and for settings. */
export function schemaToModel(schema: StandardSchema, isStrict: boolean): ValueModel {
  const root = toJsonSchema(schema, 'input', 'draft-2020-12');
  return toModel(root, { root, references: [], isStrict });
}

function toModel(json: unknown, scope: Scope): ValueModel {
  if (!isRecord(json)) return anyValue;
  const [title, unit] = [json['title'], json['unit']].map((text) => (typeof text === 'string' ? text : undefined));
  return { ...toUntitledModel(json, scope), ...withoutUndefined({ title, unit }) };
}

function toUntitledModel(json: JsonSchema, scope: Scope): ValueModel {
  const { $ref, type } = json;
  if (typeof $ref === 'string') {
    if (scope.references.includes($ref)) return anyValue;
    return toModel(resolve($ref, scope), { ...scope, references: [...scope.references, $ref] });
  }
  const choices = findChoices(json);
  if (choices !== undefined) {
    const others = choices.filter((choice) => readField(choice, 'type') !== 'null');
    if (scope.isStrict && others.length < choices.length) return anyValue;
    return others.length === 1 ? toModel(others[0], scope) : toEnumModel(others.flatMap(listConstants));
  }
  if ('const' in json || 'enum' in json) return toEnumModel(listConstants(json));
  if (type === 'number' || type === 'integer') return toNumberModel(json, type);
  if (type === 'boolean') return { type };
  if (type === 'object') return toObjectModel(json, scope);
  return toSequenceModel(json, scope);
}

function toSequenceModel(json: JsonSchema, scope: Scope): ValueModel {
  const { type, format, items, prefixItems } = json;
  if (type === 'string' && format === 'date-time') return { type: 'time' };
  if (type === 'string') return withoutUndefined({ type: 'text', lengthMax: findLengthMax(json['maxLength']) });
  if (type !== 'array') return anyValue;
  return withoutUndefined({
    type: 'list',
    lengthMax: findLengthMax(json['maxItems']),
    items: items === undefined || prefixItems !== undefined ? undefined : toModel(items, scope),
  });
}

/** An exclusive limit of a number becomes an inclusive one. The range of safe integers says nothing about a value. */
function toNumberModel(json: JsonSchema, type: 'number' | 'integer'): ValueModel {
  const findLimit = (inclusive: unknown, exclusive: unknown, step: number): number | undefined => {
    if (typeof exclusive !== 'number') {
      return typeof inclusive === 'number' && Math.abs(inclusive) !== Number.MAX_SAFE_INTEGER ? inclusive : undefined;
    }
    return type === 'integer' && Number.isInteger(exclusive) ? exclusive + step : exclusive;
  };
  const min = findLimit(json['minimum'], json['exclusiveMinimum'], 1);
  return withoutUndefined({ type, min, max: findLimit(json['maximum'], json['exclusiveMaximum'], -1) });
}

function toEnumModel(values: readonly unknown[]): ValueModel {
  if (values.length === 0) return anyValue;
  if (values.every((value) => typeof value === 'boolean')) return { type: 'boolean' };
  if (values.every((value) => typeof value === 'number')) return { type: 'number', oneOf: values };
  if (!values.every((value) => typeof value === 'string')) return anyValue;
  // The choices of a model cannot be empty.
  return values.includes('') ? { type: 'text' } : { type: 'text', oneOf: values };
}

function toObjectModel(json: JsonSchema, scope: Scope): ValueModel {
  const { properties, required, additionalProperties, patternProperties } = json;
  const toField = ([name, field]: [string, unknown]): [string, ValueModel] => {
    const model = toModel(field, scope);
    // For a model, a field that is `null` is missing.
    const isRequired =
      Array.isArray(required) && required.includes(name) && model.type !== 'any' && !isNullable(field, scope);
    return [name, isRequired ? { ...model, required: true } : model];
  };
  const others = patternProperties === undefined ? additionalProperties : true;
  return withoutUndefined({
    type: 'object',
    fields: isRecord(properties) ? Object.fromEntries(Object.entries(properties).map(toField)) : undefined,
    items: others === undefined || others === false ? undefined : toModel(others, scope),
  });
}

/** The schema must have a model other than `any`, which rules out a cycle of references. */
function isNullable(json: unknown, scope: Scope): boolean {
  if (!isRecord(json)) return false;
  if (typeof json['$ref'] === 'string') return isNullable(resolve(json['$ref'], scope), scope);
  return json['type'] === 'null' || findChoices(json)?.some((choice) => isNullable(choice, scope)) === true;
}

/** Returns the alternatives of a union. */
function findChoices(json: JsonSchema): readonly unknown[] | undefined {
  const { type, anyOf, oneOf } = json;
  if (Array.isArray(type)) return Array.from(type, (one: unknown) => ({ ...json, type: one }));
  return [anyOf, oneOf].find((choices) => Array.isArray(choices));
}

/** Lists the values of an enum or a constant. Any other schema gives one `undefined`, which no enum model takes. */
function listConstants(json: unknown): readonly unknown[] {
  const values = readField(json, 'enum');
  return Array.isArray(values) ? values : [readField(json, 'const')];
}

function resolve(reference: string, { root }: Scope): unknown {
  return reference.split('/').slice(1).reduce(readField, root);
}

function findLengthMax(limit: unknown): number | undefined {
  return typeof limit === 'number' && limit > 0 ? limit : undefined;
}
