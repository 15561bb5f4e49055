import { errorText, readField } from './errors.ts';

/** Without these options, one part that JSON Schema cannot express, such as a date, would fail the whole conversion. */
const optionsByVendor = new Map<unknown, object>([
  ['zod', { unrepresentable: 'any' }],
  ['valibot', { errorMode: 'ignore' }],
  ['arktype', { fallback: (context: { readonly base: unknown }) => context.base }],
]);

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
  const libraryOptions = optionsByVendor.get(readField(standard, 'vendor'));
  const options = { target, ...(libraryOptions && { libraryOptions }) };
  try {
    const { $schema: _dialect, ...rest } = JSON.parse(JSON.stringify(Reflect.apply(convert, converter, [options])));
    return rest;
  } catch (error) {
    return { description: `It is checked by a schema that JSON Schema cannot express: ${errorText(error)}` };
  }
}
