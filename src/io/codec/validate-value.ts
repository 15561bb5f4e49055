import { findDataError, isStringLike } from '../../base/data.ts';
import { isThenable } from '../../base/thenable.ts';
import { toEncodable } from './data-codec.ts';
import { encodeInstance } from './register-class.ts';
import { unwrapInstances, wrapRegistered } from './class-envelope.ts';

/** A Standard Schema, reduced to what validation needs. */
interface Schema<Result> {
  readonly '~standard': { readonly validate: (value: unknown) => Result | Promise<Result> };
}

/**
 * Applies a schema so that it accepts the same on every node, and may describe the JSON form of an instance, such as a
 * string for a `Decimal` or a `Temporal.Instant`. If it rejects a value with instances, it gets the converted value too.
 * The original comes first, for schemas that expect the instance.
 */
export function validateValue<Result extends Outcome>(
  schema: Schema<Result>,
  value: unknown,
): Result | Promise<Result> {
  return validateForm(schema, value, undefined);
}

interface Outcome {
  readonly issues?: unknown;
}

/** `others` are the forms to try next. They are computed only once the original has been rejected. */
function validateForm<Result extends Outcome>(
  schema: Schema<Result>,
  value: unknown,
  others: readonly unknown[] | undefined,
): Result | Promise<Result> {
  const result = schema['~standard'].validate(value);
  if (isThenable(result)) {
    // The `then` of another library need not return a promise.
    return Promise.resolve(result).then((late) =>
      late.issues ? validateNext(schema, others ?? convert(value), late) : late,
    );
  }
  return result.issues ? validateNext(schema, others ?? convert(value), result) : result;
}

function validateNext<Result extends Outcome>(
  schema: Schema<Result>,
  forms: readonly unknown[],
  rejection: Result,
): Result | Promise<Result> {
  return forms.length === 0 ? rejection : validateForm(schema, forms[0], forms.slice(1));
}

/** The other forms of a value: with its unregistered instances converted, and with Temporal and URL as strings too. */
function convert(value: unknown): readonly unknown[] {
  const hasInstances = findDataError(value) !== undefined;
  if (hasInstances && findDataError(value, encodeInstance) !== undefined) return [];
  const stringLikes: object[] = [];
  const converted = toEncodable(value, (one) => {
    if (!isStringLike(one)) return wrapRegistered(one);
    stringLikes.push(one);
    return one;
  });
  const forms = hasInstances ? [converted] : [];
  if (stringLikes.length > 0) forms.push(toEncodable(value, wrapRegistered));
  return forms.map((form) => unwrapInstances(form));
}
