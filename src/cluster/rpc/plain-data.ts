import type { StandardSchemaV1 } from '@standard-schema/spec';
import { errorText, withoutCode } from '../../base/errors.js';
import { toEncodable } from '../../io/codec/data-codec.js';
import type { PlainData } from '../../io/codec/plain-data-type.js';

/**
 * A schema that converts all instances in a value to plain data, so that the receiver has the same value and the right
 * type on every node. It refuses what cannot be sent, and checks nothing else.
 *
 * @example
 * const find = call({ input: plainData<string>(), output: plainData<Order>() });
 */
export function plainData<T>(): StandardSchemaV1<T, PlainData<T>>;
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
