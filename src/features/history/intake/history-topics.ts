import { busRootOf, toOwnName } from '../../../base/tenant-names.ts';
import { topicSegment } from '../../../base/topic.ts';

/** Selects the devices of a history. */
export interface HistoryScope {
  readonly tenant?: string | undefined;
  /**
   * Product names, with or without the tenant prefix. `undefined` selects all products, and also alarms without a
   * device.
   */
  readonly products?: readonly string[] | undefined;
  /**
   * Topic prefixes, such as `/hall1`, under which the events of edges (remote nodes that send to this cluster) arrive.
   * Topics without a prefix are always selected.
   */
  readonly prefixes?: readonly string[] | undefined;
}

/**
 * Returns the topic patterns that a history records. None has `**` before the device name, because that would also
 * match topics below `/mqtt` and `/$tenant`, where others may publish.
 */
export function historyTopics({ tenant, products, prefixes = [] }: HistoryScope): string[] {
  const roots = ['', ...prefixes].map((prefix) => busRootOf(tenant) + prefix);
  const segments = products?.map((product) => topicSegment(toOwnName(product))) ?? ['*'];
  const patterns = segments.flatMap((product) => [
    `/device/${product}/*/message/property/report`,
    `/device/${product}/*/message/event/*`,
    `/device/${product}/*/online,offline`,
    `/history/${product}/*`,
    `/scalebus/history/${product}/*/command,alarm,points`,
  ]);
  if (products === undefined) patterns.push('/scalebus/history/alarm');
  return [...new Set(roots.flatMap((root) => patterns.map((pattern) => root + pattern)))];
}
