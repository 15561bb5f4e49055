import type { StandardSchemaV1 } from '@standard-schema/spec';
import { readField } from '../../../base/errors.ts';
import { isThenable } from '../../../base/thenable.ts';
import type { ServedMethod } from './registration.ts';

type Result = StandardSchemaV1.Result<unknown>;

/**
 * Adapts a method for external callers: a `null` field that its schema rejects counts as absent, because Python and
 * Jackson write unset fields as `null`.
 */
export function withOptionalNulls(method: ServedMethod): ServedMethod {
  const standard = method.input?.['~standard'];
  if (standard === undefined) return method;
  const validate = (value: unknown): Result | Promise<Result> => {
    const retry = (result: Result): Result | Promise<Result> => {
      const paths = Array.from(result.issues ?? []).flatMap((issue) => findNulls(value, issue));
      return paths.length === 0 ? result : standard.validate(withoutFields(value, paths));
    };
    const first = standard.validate(value);
    return isThenable(first) ? first.then(retry) : retry(first);
  };
  return { ...method, input: { '~standard': { version: 1, vendor: standard.vendor, validate } } };
}

/** The paths of the `null` fields that cause an issue; none if it has another cause. */
function findNulls(value: unknown, issue: StandardSchemaV1.Issue): (readonly string[])[] {
  const path = toKeys(issue);
  if (isNullField(value, path)) return [path];
  // Zod reports a union as one issue, which lists the issues of each variant.
  const variants = readField(issue, 'errors');
  if (!Array.isArray(variants)) return [];
  const union = path.reduce((part, key) => readField(part, key), value);
  // Choose the variant that needs the fewest removals. With more, another variant could match and lose a `null` that it
  // accepts.
  const [fewest = []] = variants
    .filter((issues) => Array.isArray(issues))
    .map((issues: readonly StandardSchemaV1.Issue[]) => issues.map((variantIssue) => findNulls(union, variantIssue)))
    // Keep only the variants whose issues are all caused by `null` fields.
    .filter((causes) => causes.every(({ length }) => length > 0))
    .map((causes) => causes.flat())
    .toSorted((left, right) => left.length - right.length);
  return fewest.map((subPath) => path.concat(subPath));
}

function toKeys({ path = [] }: StandardSchemaV1.Issue): readonly string[] {
  return Array.from(path, (part) => String(typeof part === 'object' ? part.key : part));
}

function isNullField(value: unknown, path: readonly string[]): boolean {
  const parent = path.slice(0, -1).reduce((part, key) => readField(part, key), value);
  return !Array.isArray(parent) && path.slice(-1).some((key) => readField(parent, key) === null);
}

/**
 * Returns the value without the fields at `paths`. It copies what it changes, because a caller in this process still
 * holds the value.
 */
function withoutFields(value: unknown, paths: readonly (readonly string[])[]): unknown {
  const subPathsByKey = new Map<string, string[][]>();
  for (const [key = '', ...subPath] of paths) {
    const subPaths = subPathsByKey.get(key) ?? [];
    subPaths.push(subPath);
    subPathsByKey.set(key, subPaths);
  }
  const copy = Object.assign(Array.isArray(value) ? [] : {}, value);
  for (const [key, subPaths] of subPathsByKey) {
    const part = readField(value, key);
    if (part === null) Reflect.deleteProperty(copy, key);
    else Reflect.set(copy, key, withoutFields(part, subPaths));
  }
  return copy;
}
