/**
 * Translates between MQTT topics and the topics of the cluster's event bus, on which MQTT messages appear below
 * `/mqtt`. A tenant (a customer who shares the cluster) has its own subtree in both: `$tenant/acme/a` in MQTT is
 * `/$tenant/acme/mqtt/a` on the bus.
 */
import { topicLengthMax, topicSegmentsMax } from '../../../base/limits.ts';
import { segmentToText, topicSegment } from '../../../base/topic.ts';
import { isTenantMqttTopic, mqttTenantsRoot } from '../../../base/tenant-names.ts';

/**
 * Maps an MQTT topic to its bus topic: `a/b` becomes `/mqtt/a/b`. Empty levels and characters that are special in bus
 * topics are escaped, so the mapping is one-to-one. Returns `undefined` if the result exceeds the limits of bus topics.
 */
export function findBusTopic(topic: string): string | undefined {
  const path = isPlain(topic) ? topic : topic.split('/').map(topicSegment).join('/');
  return topicIfWithinLimits(toBusPath(path));
}

/** Bus patterns that match all MQTT messages, including those of tenants. */
export const mqttPatterns: readonly string[] = ['/mqtt/**', '/$tenant/*/mqtt/**'];

/** Inserts the `/mqtt` level: at the root, or for a tenant's topic after the tenant prefix. */
function toBusPath(path: string): string {
  const end = isTenantMqttTopic(path) ? path.indexOf('/', mqttTenantsRoot.length) : -1;
  return end < 0 ? `/mqtt/${path}` : `/${path.slice(0, end)}/mqtt${path.slice(end)}`;
}

/** Maps a bus topic that matches `mqttPatterns` back to its MQTT topic. Returns `undefined` for any other topic. */
export function findMqttTopic(busTopic: string): string | undefined {
  if (busTopic.startsWith('/mqtt/')) {
    const topic = pathToTopic(busTopic.slice('/mqtt/'.length));
    // Reject tenant topics here, or a permission for `/mqtt/**` would reach the clients of tenants.
    return isTenantMqttTopic(topic) ? undefined : topic;
  }
  const [, root, path] = /^\/(\$tenant\/[^/]+\/)mqtt\/(.+)$/s.exec(busTopic) ?? [];
  return path === undefined ? undefined : `${root}${pathToTopic(path)}`;
}

function pathToTopic(path: string): string {
  return path.includes('%') ? path.split('/').map(segmentToText).join('/') : path;
}

/** Maps a topic filter to a bus pattern. Levels beyond `levelsMax` are replaced by `**`. */
export function filterToPattern(filter: string, levelsMax: number = topicSegmentsMax - 1): string {
  const levels = filter.split('/');
  const segments = levels.slice(0, levelsMax).map((level) => {
    if (level === '+') return '*';
    return level === '#' ? '**' : topicSegment(level);
  });
  const wildcardSuffix = levels.length > levelsMax && segments.at(-1) !== '**' ? ['**'] : [];
  // The truncated filter no longer names the tenant, so match all tenants.
  if (segments.length < 2 && isTenantMqttTopic(filter)) return '/$tenant/*/mqtt/**';
  return toBusPath([...segments, ...wildcardSuffix].join('/'));
}

function topicIfWithinLimits(busTopic: string): string | undefined {
  if (busTopic.length > topicLengthMax) return undefined;
  let segments = 0;
  for (let at = 0; at >= 0; at = busTopic.indexOf('/', at + 1)) segments += 1;
  return segments > topicSegmentsMax ? undefined : busTopic;
}

/** Whether a topic needs no escaping. This runs for every message. */
function isPlain(topic: string): boolean {
  let isStart = true;
  for (let index = 0; index < topic.length; index += 1) {
    const code = topic.charCodeAt(index);
    if (code === 0x2f) {
      if (isStart) return false;
      isStart = true;
      continue;
    }
    isStart = false;
    // Fast path for `0` to `z`, a range in which nothing is escaped.
    if (code > 0x2f && code < 0x7b) continue;
    if (code < 0x20 || escapedCodes.has(code)) return false;
  }
  return !isStart;
}

/** Character codes of `%`, `*`, `+`, `#`, `{`, `}`, `,` and DEL. */
const escapedCodes: ReadonlySet<number> = new Set([0x25, 0x2a, 0x2b, 0x23, 0x7b, 0x7d, 0x2c, 0x7f]);
