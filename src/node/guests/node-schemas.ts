import { errorText, readField } from '../../base/errors.js';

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
  /** Nodes of earlier releases send none. */
  readonly errors?: readonly ErrorSchema[];
}

/** An error that a method declares, with the JSON Schema of its data. */
export interface ErrorSchema {
  readonly code: string;
  readonly status: number;
  readonly description: string | undefined;
  readonly data: object;
}

/** Converts a schema by Standard JSON Schema. Without one, any value fits, and the description says why. */
export function toJsonSchema(schema: unknown, side: 'input' | 'output', target: 'draft-2020-12' | 'draft-07'): object {
  if (schema === undefined) return {};
  // A schema of arktype is a function.
  const standard: unknown = Reflect.get(Object(schema), '~standard');
  const converter = readField(standard, 'jsonSchema');
  const convert = readField(converter, side);
  if (typeof convert !== 'function') {
    return { description: 'It is checked by a schema that offers no Standard JSON Schema.' };
  }
  // Otherwise one date would cost zod's whole schema.
  const isZod = readField(standard, 'vendor') === 'zod';
  const options = { target, ...(isZod && { libraryOptions: { unrepresentable: 'any' } }) };
  try {
    const { $schema: _dialect, ...rest } = JSON.parse(JSON.stringify(Reflect.apply(convert, converter, [options])));
    return rest;
  } catch (error) {
    return { description: `It is checked by a schema that JSON Schema cannot express: ${errorText(error)}` };
  }
}

/** Puts a schema into `components.schemas` of a document, and returns the reference. Its own references then begin there. */
export function addSchema(schemas: Record<string, unknown>, name: string, schema: object): object {
  const $ref = `#/components/schemas/${name}`;
  schemas[name] = JSON.parse(JSON.stringify(schema), (key, value: unknown) =>
    key === '$ref' && typeof value === 'string' ? value.replace(/^#(?=\/|$)/, $ref) : value,
  );
  return { $ref };
}

/** A name for generated code, such as `boilerIdReport`, that is not in `taken` yet. */
export function takeName(taken: Set<string>, text: string): string {
  const base =
    text.replace(/^\W+/, '').replaceAll(/\W+(\w?)/g, (_all, letter: string) => letter.toUpperCase()) || 'event';
  let name = base;
  for (let count = 2; taken.has(name); count += 1) name = `${base}${count}`;
  taken.add(name);
  return name;
}
