import { findTenant, toClusterName } from '../../../base/tenant-names.ts';
import { segmentToText, topicToSegments } from '../../../base/topic.ts';
import { findName } from '../../devices/api/device-names.ts';
import type { HistoryEntryKind } from '../api.ts';

/**
 * What a topic says about its events: which device they belong to, and as what kind of data a history stores them. For
 * example, `/device/boiler/7/online` is a `connection` entry named `online` of the device `boiler/7`.
 */
export interface TopicMeaning {
  /**
   * `points` is a batch of readings that were given to `write` at an edge, a remote node that sends its data to this
   * cluster.
   */
  readonly kind: 'report' | 'points' | HistoryEntryKind;
  /** The product's cluster-wide name, including any tenant. Empty for an alarm without a device. */
  readonly product: string;
  /** The device's cluster-wide name, `product/id`, or empty. */
  readonly device: string;
  /** The name of an event, or `online` or `offline`. Empty for other kinds. */
  readonly name: string;
}

/** A parsed topic, without tenant and edge prefix. `product` and `id` are still encoded as topic segments. */
interface ParsedTopic extends Pick<TopicMeaning, 'kind' | 'name'> {
  readonly product: string;
  readonly id: string;
}

/**
 * Parses a topic of `historyTopics`. Returns `undefined` for any other topic, and for those of another tenant. The
 * device comes only from the topic, never from the value, because permissions are granted for topics.
 */
export function findMeaning(topic: string, tenant: string | undefined): TopicMeaning | undefined {
  const segments = topicToSegments(topic);
  // Remove a leading `/$tenant/NAME`, which must name the history's tenant.
  if ((segments[0] === '$tenant' ? segments.splice(0, 2)[1] : undefined) !== tenant) return undefined;
  // The topics of an edge have a prefix of unknown length, so try each position.
  for (let start = 0; start < segments.length; start += 1) {
    const parsed = parseSegments(segments.slice(start));
    if (parsed === undefined) continue;
    const { kind, name } = parsed;
    if (parsed.product === '') return { kind, name, product: '', device: '' };
    const product = toClusterName(tenant, segmentToText(parsed.product));
    // The prefix of an edge becomes part of the id, as it does in the device directory.
    const device = findName({ product, id: [...segments.slice(0, start), segmentToText(parsed.id)].join('/') });
    return device === undefined || findTenant(product) !== tenant ? undefined : { kind, name, product, device };
  }
  return undefined;
}

function parseSegments([root, ...rest]: readonly string[]): ParsedTopic | undefined {
  if (root === 'scalebus') return rest[0] === 'history' ? parseInternalSegments(rest.slice(1)) : undefined;
  const [product, id, ...below] = rest;
  if (product === undefined || id === undefined) return undefined;
  if (root === 'history') return below.length === 0 ? { kind: 'report', name: '', product, id } : undefined;
  if (root !== 'device') return undefined;
  const path = below.join('/');
  if (path === 'message/property/report') return { kind: 'report', name: '', product, id };
  if (path === 'online' || path === 'offline') return { kind: 'connection', name: path, product, id };
  const isEvent = below.length === 3 && path.startsWith('message/event/');
  return isEvent ? { kind: 'event', name: segmentToText(below[2] ?? ''), product, id } : undefined;
}

/** Parses the segments below `/scalebus/history`. */
function parseInternalSegments([product = '', id, kind, more]: readonly string[]): ParsedTopic | undefined {
  if (id === undefined) return product === 'alarm' ? { kind: 'alarm', name: '', product: '', id: '' } : undefined;
  const isKnown = kind === 'command' || kind === 'alarm' || kind === 'points';
  return more === undefined && isKnown ? { kind, name: '', product, id } : undefined;
}
