import { busRootOf, toOwnName } from '../../../base/tenant-names.js';
import { topicSegment } from '../../../base/topic.js';

/** The devices of a history. */
export interface HistoryScope {
  readonly tenant?: string | undefined;
  /** With or without the name of the tenant. `undefined` selects all, and also the alarms that belong to no device. */
  readonly products?: readonly string[] | undefined;
  /** What stands before the topics of edges, such as `/hall1`. Topics without a prefix are always selected. */
  readonly prefixes?: readonly string[] | undefined;
}

/**
 * The patterns that a history records. None has `**` before the name of the device: that would also match topics below
 * `/mqtt` and `/$tenant`, where others may publish.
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
