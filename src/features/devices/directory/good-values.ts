import { readField } from '../../../base/errors.js';
import { hasFields } from '../../../base/value-paths.js';
import { isHeavy } from '../../../io/codec/known-bytes.js';

type Fields = Readonly<Record<string, unknown>>;

/** The properties of a report without the paths that its `quality` names. The latest values and the history have only good values. */
export function goodValues(properties: Fields, quality: unknown): Fields {
  return hasFields(quality) ? withoutPaths(properties, quality, '') : properties;
}

/**
 * The same for a report that no gateway has checked. Properties that are no object count as none. Returns `undefined` if a report with `quality`
 * is too heavy to be copied.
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
