import { ClusterError } from '../../core/errors.js';
import { optionError } from '../../core/option-checks.js';
import { isThenable } from '../../core/thenable.js';

/** The part of Standard Schema that is needed here. All libraries that implement it fit. */
export interface StandardSchema {
  readonly '~standard': {
    readonly validate: (value: unknown) => SchemaResult | Promise<SchemaResult>;
  };
}

type SchemaResult =
  | { readonly value: unknown; readonly issues?: undefined | null }
  | { readonly issues: readonly SchemaIssue[] };

interface SchemaIssue {
  readonly message: string;
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
}

/**
 * Makes a `decode` function from a schema of any Standard Schema library. It throws `invalid-value`; `details` lists
 * the paths. Schemas that validate asynchronously are refused, because events do not wait.
 */
export function decodeWith(schema: StandardSchema): (value: unknown) => unknown {
  checkSchema(schema);
  return (value) => {
    const result = schema['~standard'].validate(value);
    if (isThenable(result)) {
      // The result is not needed; this avoids an unhandled rejection.
      Promise.resolve(result).catch(() => undefined);
      throw new ClusterError(
        'invalid-value',
        'the schema validates asynchronously; a subscription needs one that validates at once',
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

function checkSchema(schema: unknown): void {
  // Some libraries use functions as schemas.
  const mayHold = (typeof schema === 'object' && schema !== null) || typeof schema === 'function';
  if (mayHold && '~standard' in schema) return;
  throw optionError('schema', 'give a schema of a Standard Schema library, such as zod, valibot or arktype', schema);
}

function pathToText(path: SchemaIssue['path']): string {
  return (path ?? []).map((part) => String(typeof part === 'object' ? part.key : part)).join('.');
}
