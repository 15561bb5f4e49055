/**
 * The JSON Schemas of the application's services and events, and helpers with which the console builds its OpenAPI and
 * AsyncAPI documents from them.
 */
import { errorText, readField } from '../../base/errors.ts';

/** The JSON Schemas that one node knows. */
export interface NodeSchemas {
  readonly methods: readonly MethodSchemas[];
  readonly events: readonly {
    readonly topic: string;
    readonly description: string | undefined;
    readonly payload: object;
  }[];
}

/** The JSON Schemas of one method. */
export interface MethodSchemas {
  readonly service: string;
  readonly version: string;
  readonly method: string;
  readonly input: object;
  readonly output: object;
  readonly errors: readonly ErrorSchema[];
}

/** An error that a method declares, with the JSON Schema of its data. */
export interface ErrorSchema {
  readonly code: string;
  readonly status: number;
  readonly description: string | undefined;
  readonly data: object;
}

/**
 * Converts a schema using Standard JSON Schema. If that is not possible, returns a schema that accepts any value and
 * whose description says why.
 */
export function toJsonSchema(schema: unknown, side: 'input' | 'output', target: 'draft-2020-12' | 'draft-07'): object {
  if (schema === undefined) return {};
  // An arktype schema is a function.
  const standard: unknown = Reflect.get(Object(schema), '~standard');
  const converter = readField(standard, 'jsonSchema');
  const convert = readField(converter, side);
  if (typeof convert !== 'function') {
    return { description: 'It is checked by a schema that offers no Standard JSON Schema.' };
  }
  // Without this option, a single date would make zod fail to convert the whole schema.
  const isZod = readField(standard, 'vendor') === 'zod';
  const options = { target, ...(isZod && { libraryOptions: { unrepresentable: 'any' } }) };
  try {
    const { $schema: _dialect, ...rest } = JSON.parse(JSON.stringify(Reflect.apply(convert, converter, [options])));
    return rest;
  } catch (error) {
    return { description: `It is checked by a schema that JSON Schema cannot express: ${errorText(error)}` };
  }
}

/**
 * Adds a schema to `components.schemas` of a document, and returns a reference to it. The schema's internal references
 * are rebased to that location.
 */
export function addSchema(schemas: Record<string, unknown>, name: string, schema: object): object {
  const $ref = `#/components/schemas/${name}`;
  schemas[name] = JSON.parse(JSON.stringify(schema), (key, value: unknown) =>
    key === '$ref' && typeof value === 'string' ? value.replace(/^#(?=\/|$)/, $ref) : value,
  );
  return { $ref };
}

/** Derives a name for generated code, such as `boilerIdReport`, that is not yet in `taken`, and adds it there. */
export function takeName(taken: Set<string>, text: string): string {
  const base =
    text.replace(/^\W+/, '').replaceAll(/\W+(\w?)/g, (_all, letter: string) => letter.toUpperCase()) || 'event';
  let name = base;
  for (let count = 2; taken.has(name); count += 1) name = `${base}${count}`;
  taken.add(name);
  return name;
}
