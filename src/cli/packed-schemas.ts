import type { JsonSchema } from '../config/json-schema.js';

/** JSON Schemas by the type of their file. */
type Schemas = Readonly<Record<string, JsonSchema>>;

/** In a clone this reads the doc comments of the source. In the package, scripts/bundle.ts has replaced this file by one that reads the result. */
export async function readPackedSchemas(): Promise<Schemas> {
  const script = new URL('../../scripts/described-fields.ts', import.meta.url);
  const { buildSchemas }: { readonly buildSchemas: () => Promise<Schemas> } = await import(script.href);
  return buildSchemas();
}
