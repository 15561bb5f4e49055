import { hasFields } from '../../../core/value-paths.js';

type Fields = Readonly<Record<string, unknown>>;

/** The properties of a report without the paths that its `quality` names. The latest values and the history have only good values. */
export function goodValues(properties: Fields, quality: unknown): Fields {
  return hasFields(quality) ? withoutPaths(properties, quality, '') : properties;
}

function withoutPaths(fields: Fields, paths: Fields, prefix: string): Fields {
  return Object.fromEntries(
    Object.entries(fields)
      .filter(([name]) => !Object.hasOwn(paths, prefix + name))
      .map(([name, value]) => [name, hasFields(value) ? withoutPaths(value, paths, `${prefix}${name}.`) : value]),
  );
}
