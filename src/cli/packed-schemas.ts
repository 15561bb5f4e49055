import type { JsonSchema } from '../config/json-schema.ts';

/** JSON Schemas by file type. */
type Schemas = Readonly<Record<string, JsonSchema>>;

/**
 * Returns the JSON Schemas. In a checkout, it builds them from the doc comments of the source. In the package,
 * scripts/bundle.ts has replaced this file with one that reads the prebuilt result.
 */
export async function readPackedSchemas(): Promise<Schemas> {
  const script = new URL('../../scripts/described-fields.ts', import.meta.url);
  const { buildSchemas }: { readonly buildSchemas: () => Promise<Schemas> } = await import(script.href);
  return buildSchemas();
}
