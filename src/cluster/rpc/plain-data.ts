import type { StandardSchemaV1 } from '@standard-schema/spec';
import { errorText, withoutCode, readField } from '../../base/errors.ts';
import { isStringLike } from '../../base/data.ts';
import { toEncodable } from '../../io/codec/data-codec.ts';
import type { PlainData } from '../../io/codec/plain-data-type.ts';
import { encodeInstance } from '../../io/codec/register-class.ts';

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
export function isPlainDataSchema(schema: unknown): boolean {
  return readField(readField(schema, '~standard'), 'validate') === validate;
}

function validate(value: unknown): StandardSchemaV1.Result<unknown> {
  try {
    return { value: toEncodable(value, toPlainPart) };
  } catch (error) {
    return { issues: [{ message: withoutCode(errorText(error)) }] };
  }
}

function toPlainPart(value: object): unknown {
  return isStringLike(value) && value[Symbol.toStringTag] !== 'URL' ? value : encodeInstance(value);
}

/**
 * Converts an input for a `plainData` schema before it is encoded, which would refuse a `Decimal`. A value that cannot
 * be converted is returned unchanged, so that its error is reported as for any other schema.
 */
export function toPlainInput(value: unknown): unknown {
  const result = validate(value);
  return result.issues === undefined ? result.value : value;
}
