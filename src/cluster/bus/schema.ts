import { ClusterError } from '../../base/errors.ts';
import { optionError } from '../../base/option-checks.ts';
import { filterFields, type Parsed } from '../../base/schema-filter.ts';
import { isThenable } from '../../base/thenable.ts';
import type { validateValue } from '../../io/codec/validate-value.ts';

/** The subset of Standard Schema that the bus needs. Any library that implements the standard is compatible. */
export interface StandardSchema {
  /** The interface of Standard Schema. The library of the schema provides it. */
  readonly '~standard': {
    /** Returns the checked value, or its issues. */
    readonly validate: (value: unknown) => SchemaResult | Promise<SchemaResult>;
  };
}

/** A schema of zod, valibot, arktype or another Standard Schema library, which takes `In` and returns `Out`. */
export type TypedSchema<In, Out> = StandardSchema & {
  /** The interface of Standard Schema. The library of the schema provides it. */
  readonly '~standard': {
    /** For the compiler only. */
    readonly types?:
      | {
          /** The input type of the schema. */
          readonly input: In;
          /** The output type of the schema. */
          readonly output: Out;
        }
      | undefined;
  };
};

type SchemaResult =
  | { readonly value: unknown; readonly issues?: undefined | null }
  | { readonly issues: readonly SchemaIssue[] };

interface SchemaIssue {
  readonly message: string;
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
}

/**
 * The global under which a bus provides `validateValue`, which converts class instances for a schema. An import would not
 * do: a definition from `scalebus/browser` is a second copy of this code, which does not know the registered classes.
 */
export const validatorKey: unique symbol = Symbol.for('scalebus.validator');

/**
 * Makes a `decode` function from a schema of any Standard Schema library. It throws `invalid-value`; `details` lists
 * the paths. Schemas that validate asynchronously are refused, because events do not wait.
 */
export function decodeWith(schema: StandardSchema): (value: unknown) => unknown {
  if (!hasStandard(schema)) {
    throw optionError('schema', 'give a schema of a Standard Schema library, such as zod, valibot or arktype', schema);
  }
  return (value) => {
    const result = validateSync(schema, value);
    if (result === undefined) {
      throw new ClusterError(
        'invalid-value',
        'the schema validates asynchronously; a subscription needs one that validates synchronously',
      );
    }
    if (!result.issues) return result.value;
    const details = result.issues.map((issue) => ({ path: pathToText(issue.path), message: issue.message }));
    const first = details[0];
    throw new ClusterError('invalid-value', `${first?.path ?? ''}: ${first?.message ?? 'the schema refused it'}`, {
      details,
    });
  };
}

/**
 * Makes the function of a sender: it checks a value like `decodeWith`, and returns it without the fields that the schema
 * does not keep.
 */
export function filterWith(schema: StandardSchema): (value: unknown) => unknown {
  const decode = decodeWith(schema);
  const parse = (candidate: unknown): Parsed => {
    const result = validateSync(schema, candidate);
    return result === undefined || result.issues ? undefined : result;
  };
  return (value) => filterFields(value, decode(value), parse);
}

/** Returns `undefined` if the schema returns a promise. */
export function validateSync(schema: StandardSchema, value: unknown): SchemaResult | undefined {
  const validate: typeof validateValue | undefined = Reflect.get(globalThis, validatorKey);
  const result = validate?.<SchemaResult>(schema, value) ?? schema['~standard'].validate(value);
  if (!isThenable(result)) return result;
  // The result is not needed; this avoids an unhandled rejection.
  Promise.resolve(result).catch(() => undefined);
  return undefined;
}

/** Checks whether a value has the `~standard` property of Standard Schema. */
export function hasStandard(schema: unknown): schema is StandardSchema {
  // Some libraries use functions as schemas.
  const canHaveProperties = (typeof schema === 'object' && schema !== null) || typeof schema === 'function';
  return canHaveProperties && '~standard' in schema;
}

export function pathToText(path: SchemaIssue['path']): string {
  return (path ?? []).map((part) => String(typeof part === 'object' ? part.key : part)).join('.');
}
