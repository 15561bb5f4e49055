/**
 * Merges device reports for the `latest` joins of a rule. A device may report only the fields that have changed, and a
 * rule that reads the last report must still see the others. A report has `properties`, and may have `quality`, a map
 * from the path of a property to its quality.
 */
import { hasFields, mergeByPath } from '../../../base/value-paths.ts';

type Fields = Readonly<Record<string, unknown>>;

/**
 * True if a value is a device report with only the changed fields. On other topics, `partial` may mean something else.
 */
export function isPartialReport(topic: string, value: unknown): value is Fields {
  return hasFields(value) && value['partial'] === true && topic.endsWith('/message/property/report');
}

/**
 * Completes a partial report with the fields of the earlier one. The result is partial only if both are. Any other
 * value is returned unchanged.
 */
export function joinReports(topic: string, earlier: unknown, next: unknown): unknown {
  if (!isPartialReport(topic, next) || !hasFields(earlier)) return next;
  const { partial, quality, properties, ...otherFields } = next;
  const qualityEntries = [
    ...entriesOf(earlier['quality']).filter(([path]) => !isReplaced(path, properties)),
    ...entriesOf(quality),
  ];
  return {
    ...otherFields,
    properties: mergeByPath(earlier['properties'], properties),
    ...(earlier['partial'] === true && { partial }),
    ...(qualityEntries.length > 0 && { quality: Object.fromEntries(qualityEntries) }),
  };
}

/**
 * True if `changes` replaces the value at `path`. A name may itself contain dots, so each dot of the path is tried as a
 * separator.
 */
function isReplaced(path: string, changes: unknown): boolean {
  if (!hasFields(changes) || Object.hasOwn(changes, path)) return true;
  return [...path.matchAll(/\./g)].some(({ index }) => {
    const name = path.slice(0, index);
    return Object.hasOwn(changes, name) && isReplaced(path.slice(index + 1), changes[name]);
  });
}

function entriesOf(value: unknown): [string, unknown][] {
  return hasFields(value) ? Object.entries(value) : [];
}
