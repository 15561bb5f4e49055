import { topicLengthMax, topicSegmentsMax } from '../../../base/limits.js';
import { segmentToText, topicSegment } from '../../../base/topic.js';
import { isTenantMqttTopic, mqttTenantsRoot } from '../../../base/tenant-names.js';

/**
 * The bus topic of an MQTT topic: `a/b` is `/mqtt/a/b`. Characters that have a meaning in bus topics, and empty levels, are escaped, so that every topic has one
 * of its own. `undefined` if it would be longer than bus topics may be.
 */
export function findBusTopic(topic: string): string | undefined {
  const path = isPlain(topic) ? topic : topic.split('/').map(topicSegment).join('/');
  return limited(toBusPath(path));
}

/** The events of all MQTT messages, also those of tenants. */
export const mqttPatterns: readonly string[] = ['/mqtt/**', '/$tenant/*/mqtt/**'];

/** The messages of a tenant lie below `/mqtt` of its own part of the bus. */
function toBusPath(path: string): string {
  const end = isTenantMqttTopic(path) ? path.indexOf('/', mqttTenantsRoot.length) : -1;
  return end < 0 ? `/mqtt/${path}` : `/${path.slice(0, end)}/mqtt${path.slice(end)}`;
}

/** The MQTT topic of a bus topic of `mqttPatterns`; `undefined` for any other. */
export function findMqttTopic(busTopic: string): string | undefined {
  if (busTopic.startsWith('/mqtt/')) {
    const topic = pathToTopic(busTopic.slice('/mqtt/'.length));
    // Otherwise a right for `/mqtt/**` would reach the clients of tenants.
    return isTenantMqttTopic(topic) ? undefined : topic;
  }
  const [, root, path] = /^\/(\$tenant\/[^/]+\/)mqtt\/(.+)$/s.exec(busTopic) ?? [];
  return path === undefined ? undefined : `${root}${pathToTopic(path)}`;
}

function pathToTopic(path: string): string {
  return path.includes('%') ? path.split('/').map(segmentToText).join('/') : path;
}

/** The bus pattern of a topic filter, with at most `levelsMax` levels of it; what follows becomes `**`. */
export function filterToPattern(filter: string, levelsMax: number = topicSegmentsMax - 1): string {
  const levels = filter.split('/');
  const kept = levels.slice(0, levelsMax).map((level) => {
    if (level === '+') return '*';
    return level === '#' ? '**' : topicSegment(level);
  });
  const rest = levels.length > levelsMax && kept.at(-1) !== '**' ? ['**'] : [];
  // Too few levels are left to name the tenant.
  if (kept.length < 2 && isTenantMqttTopic(filter)) return '/$tenant/*/mqtt/**';
  return toBusPath([...kept, ...rest].join('/'));
}

function limited(busTopic: string): string | undefined {
  if (busTopic.length > topicLengthMax) return undefined;
  let segments = 0;
  for (let at = 0; at >= 0; at = busTopic.indexOf('/', at + 1)) segments += 1;
  return segments > topicSegmentsMax ? undefined : busTopic;
}

/** Whether a topic needs no escaping: every message asks. */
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
    // Letters and digits.
    if (code > 0x2f && code < 0x7b) continue;
    if (code < 0x20 || escapedCodes.has(code)) return false;
  }
  return !isStart;
}

/** % * + # { } , and DEL. */
const escapedCodes: ReadonlySet<number> = new Set([0x25, 0x2a, 0x2b, 0x23, 0x7b, 0x7d, 0x2c, 0x7f]);
