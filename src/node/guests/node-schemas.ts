/**
 * The JSON Schemas of the application's services and events, and helpers with which the console builds its OpenAPI and
 * AsyncAPI documents from them.
 */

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
