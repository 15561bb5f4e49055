import type { StandardSchemaV1 } from '@standard-schema/spec';
import { errorText, withoutCode } from '../../base/errors.ts';
import { toEncodable } from '../../io/codec/data-codec.ts';
import type { PlainData } from '../../io/codec/plain-data-type.ts';

/**
 * The Standard Schema that `plainData` returns. It has a name in this package, so that a program's declaration files
 * need not import the package of the standard, which pnpm hides from them.
 */
export type PlainDataSchema<T> = StandardSchemaV1<T, PlainData<T>>;

/**
 * A schema that converts all instances in a value to plain data, so that the receiver has the same value and the right
 * type on every node. It refuses what cannot be sent, and checks nothing else.
 *
 * @example
 * const find = call({ input: plainData<string>(), output: plainData<Order>() });
 */
export function plainData<T>(): PlainDataSchema<T>;
export function plainData(): StandardSchemaV1 {
  return { '~standard': { version: 1, vendor: 'scalebus', validate } };
}

/** Says whether `plainData` has made a schema. */
export function isPlainDataSchema(schema: StandardSchemaV1 | undefined): boolean {
  return schema?.['~standard'].validate === validate;
}

function validate(value: unknown): StandardSchemaV1.Result<unknown> {
  try {
    return { value: toEncodable(value) };
  } catch (error) {
    return { issues: [{ message: withoutCode(errorText(error)) }] };
  }
}
