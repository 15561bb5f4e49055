import { findDataError } from '../../base/data.ts';
import { isThenable } from '../../base/thenable.ts';
import { toReceived } from './data-codec.ts';
import { encodeInstance } from './register-class.ts';

/** A Standard Schema, reduced to what validation needs. */
interface Schema<Result> {
  readonly '~standard': { readonly validate: (value: unknown) => Result | Promise<Result> };
}

/**
 * Applies a schema so that what it accepts from another node, it accepts everywhere. A value from another node has had
 * its class instances converted, such as a `Decimal` to a string, and a value of this node has not. So if the schema
 * rejects a value with instances, it gets the converted one too. The original comes first, for schemas that expect the
 * instance.
 */
export function validateValue<Result extends { readonly issues?: unknown }>(
  schema: Schema<Result>,
  value: unknown,
): Result | Promise<Result> {
  const result = schema['~standard'].validate(value);
  if (isThenable(result)) {
    // The `then` of another library need not return a promise.
    return Promise.resolve(result).then((late) => (late.issues ? validateConverted(schema, value, late) : late));
  }
  return result.issues ? validateConverted(schema, value, result) : result;
}

function validateConverted<Result>(
  schema: Schema<Result>,
  value: unknown,
  rejection: Result,
): Result | Promise<Result> {
  const isConvertible = findDataError(value) !== undefined && findDataError(value, encodeInstance) === undefined;
  return isConvertible ? schema['~standard'].validate(toReceived(value)) : rejection;
}
