import type { StandardSchemaV1 } from '@standard-schema/spec';
import { ClusterError } from '../../../base/errors.ts';
import { filterFieldsAsync } from '../../../base/schema-filter.ts';
import { isThenable } from '../../../base/thenable.ts';
import { validateValue } from '../../../io/codec/validate-value.ts';

/** One validation issue that a schema found. */
export interface SchemaIssue {
  /** Path of the invalid field, such as `readings.0.celsius`; empty for the value itself. */
  readonly path: string;
  readonly message: string;
}

type Result = StandardSchemaV1.Result<unknown>;

/** Maximum number of issues in one error. */
const issuesMax = 32;

const finalErrors = new WeakMap<ClusterError, Promise<unknown>>();

/**
 * Validates the input or output of a call against the schema in its contract. Returns the value that the schema
 * returns, or a promise of it for an asynchronous schema. Throws `invalid-value`, in whose message `what` names the
 * value.
 */
export function checkValue(schema: StandardSchemaV1, value: unknown, what: string): unknown {
  const result = validateValue<Result>(schema, value);
  return isThenable(result) ? result.then((late) => unwrapResult(late, what)) : unwrapResult(result, what);
}

/**
 * Checks a value like `checkValue`, and returns it without the fields that the schema does not keep. Use it for a value
 * that is stored, and to which the schema is applied again later.
 */
export async function filterValue(schema: StandardSchemaV1, value: unknown, what: string): Promise<unknown> {
  return filterFieldsAsync(value, await checkValue(schema, value, what), async (candidate) => {
    const result = await validateValue<Result>(schema, candidate);
    return result.issues ? undefined : result;
  });
}

/** Like `checkValue`, for callers that cannot wait: an asynchronous schema is rejected. */
export function checkValueSync(schema: StandardSchemaV1, value: unknown, what: string): unknown {
  const result = validateValue<Result>(schema, value);
  if (!isThenable(result)) return unwrapResult(result, what);
  const text = `${what}: the schema has thrown or is asynchronous; channel inputs and Observables need a synchronous one`;
  const error = new ClusterError('invalid-value', text);
  // A rejection without a handler would end the process.
  finalErrors.set(
    error,
    Promise.resolve(result).then(
      () => error,
      (thrown: unknown) => thrown,
    ),
  );
  throw error;
}

/**
 * Zod also returns a promise if a synchronous transform throws. For the error with which `checkValueSync` has rejected a
 * promise, this resolves with what the schema has thrown, or else with that error.
 */
export function findFinalError(error: unknown): Promise<unknown> | undefined {
  return error instanceof ClusterError ? finalErrors.get(error) : undefined;
}

function unwrapResult(result: Result, what: string): unknown {
  // Libraries may also set `issues` to null.
  if (!result.issues) return result.value;
  const issues = result.issues.slice(0, issuesMax).map(toSchemaIssue);
  const listed = issues.map(({ path, message }) => (path === '' ? message : `${path}: ${message}`)).join('; ');
  throw new ClusterError('invalid-value', `${what} does not fit its schema: ${listed}`, { details: issues });
}

function toSchemaIssue(issue: StandardSchemaV1.Issue): SchemaIssue {
  const path = (issue.path ?? []).map((part) => String(typeof part === 'object' ? part.key : part)).join('.');
  return { path, message: issue.message };
}
