import { readField } from '../../../base/errors.ts';
import { hasFields } from '../../../base/value-paths.ts';
import { isHeavy } from '../../../base/heap-bytes.ts';

type Fields = Readonly<Record<string, unknown>>;

/**
 * Returns the properties of a report without the paths listed in its `quality`, where a protocol marks values as bad or
 * stale, as in `{ 'Motor.rpm': 'bad' }`. Only the remaining values go into the latest values and the history.
 */
export function goodValues(properties: Fields, quality: unknown): Fields {
  return hasFields(quality) ? withoutPaths(properties, quality, '') : properties;
}

/**
 * Like `goodValues`, for a report that no gateway has validated. Properties that are not an object count as empty.
 * Returns `undefined` if a report with `quality` is too large to copy.
 */
export function findGoodValues(report: unknown): Fields | undefined {
  const [properties, quality] = [readField(report, 'properties'), readField(report, 'quality')];
  if (!hasFields(properties)) return {};
  return hasFields(quality) && isHeavy(properties) ? undefined : goodValues(properties, quality);
}

function withoutPaths(fields: Fields, paths: Fields, prefix: string): Fields {
  return Object.fromEntries(
    Object.entries(fields)
      .filter(([name]) => !Object.hasOwn(paths, prefix + name))
      .map(([name, value]) => [name, hasFields(value) ? withoutPaths(value, paths, `${prefix}${name}.`) : value]),
  );
}
