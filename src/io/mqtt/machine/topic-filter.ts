import { findTenant, isTenantMqttTopic, toClusterName } from '../../../base/tenant-names.ts';

/** Maximum number of levels in a topic or filter: the limit for bus topics, minus one level for the prefix `/mqtt`. */
export const topicLevelsMax = 31;

/** Maximum length of a topic or filter. A bus topic has at most 1,024 characters, of which the prefix takes five. */
export const topicCharactersMax = 1019;

export interface ParsedFilter {
  /** The filter without `$share/{group}/` or `$queue/`. */
  readonly filter: string;
  /** The name of the group of a shared subscription. */
  readonly group: string | undefined;
}

/**
 * Parses a subscription filter. Returns `undefined` if it is invalid (MQTT 5, 4.7 and 4.8.2). `$queue/a` is a shared
 * subscription with an empty group name.
 */
export function parseFilter(text: string): ParsedFilter | undefined {
  if (text.startsWith('$queue/')) return filterIfValid({ filter: text.slice('$queue/'.length), group: '' });
  if (!text.startsWith('$share/')) return filterIfValid({ filter: text, group: undefined });
  const end = text.indexOf('/', '$share/'.length);
  const group = text.slice('$share/'.length, end);
  return end < 0 || group === '' || /[+#]/.test(group)
    ? undefined
    : filterIfValid({ filter: text.slice(end + 1), group });
}

function filterIfValid(parsed: ParsedFilter): ParsedFilter | undefined {
  return isFilter(parsed.filter) ? parsed : undefined;
}

function isFilter(filter: string): boolean {
  return (
    filter.length <= topicCharactersMax && filter.split('/').length <= topicLevelsMax && isWellFormedFilter(filter)
  );
}

/** Whether a filter is not empty and has its wildcards where MQTT allows them (4.7.1). It checks no limits. */
export function isWellFormedFilter(filter: string): boolean {
  return filter !== '' && filter.split('/').every(isWellFormedLevel);
}

function isWellFormedLevel(level: string, index: number, levels: readonly string[]): boolean {
  return level === '+' || (level === '#' ? index === levels.length - 1 : !/[+#]/.test(level));
}

/**
 * Validates the topic of a message. Returns `violation` if MQTT forbids it (3.3.2.1), or `beyond-limits` if it exceeds
 * this broker's limits.
 */
export function findTopicError(topic: string): 'violation' | 'beyond-limits' | undefined {
  if (topic === '') return 'violation';
  let levels = 1;
  for (let index = 0; index < topic.length; index += 1) {
    const code = topic.charCodeAt(index);
    if (code === 0x2f) levels += 1;
    else if (code === 0x2b || code === 0x23) return 'violation';
  }
  return levels > topicLevelsMax || topic.length > topicCharactersMax ? 'beyond-limits' : undefined;
}

/**
 * Whether a topic matches a valid filter. This is the reference implementation of section 4.7; faster matchers must
 * agree with it.
 */
export function matchesFilter(filter: string, topic: string): boolean {
  return levelsCover(filter.split('/'), topic.split('/'));
}

/** Whether some topic matches both filters. */
export function filtersOverlap(one: string, other: string): boolean {
  return levelsOverlap(one.split('/'), other.split('/'));
}

/** Removes each filter that another one covers, because a broker may send a message once per matching filter. */
export function widestFilters(filters: readonly string[]): readonly string[] {
  const all = [...new Set(filters)];
  return all.filter(
    (narrow) => !all.some((wide) => wide !== narrow && levelsCover(wide.split('/'), narrow.split('/'))),
  );
}

/**
 * Whether `wide` matches a topic, or every topic of another filter. Both are given as levels. `#` counts as wider than
 * `+/#`, although they match the same topics, so that two different filters never cover each other.
 */
export function levelsCover(wide: readonly string[], narrow: readonly string[]): boolean {
  if (isHiddenFromWildcard(wide[0], narrow[0])) return false;
  for (let index = 0; index < wide.length; index += 1) {
    const level = wide[index];
    const other = narrow[index];
    if (level === '#') return true;
    if (other === undefined || other === '#' || (level !== '+' && level !== other)) return false;
  }
  return wide.length === narrow.length;
}

/** Like `filtersOverlap`, for filters that are given as levels. */
export function levelsOverlap(one: readonly string[], other: readonly string[]): boolean {
  if (isHiddenFromWildcard(one[0], other[0]) || isHiddenFromWildcard(other[0], one[0])) return false;
  for (let index = 0; index < Math.max(one.length, other.length); index += 1) {
    const left = one[index];
    const right = other[index];
    if (left === '#' || right === '#') return true;
    if (left === undefined || right === undefined || (left !== right && left !== '+' && right !== '+')) return false;
  }
  return true;
}

/** A wildcard in the first level does not match a topic that begins with `$` (4.7.2). */
function isHiddenFromWildcard(wildcard = '', level = ''): boolean {
  return (wildcard === '#' || wildcard === '+') && level.startsWith('$');
}

/**
 * Returns the recipient of a point-to-point topic, whose messages go to one client only. That is the client id in
 * `$p2p/{clientId}/…` or, if `allowsParentForm` is set (the broker's option `p2p`), in `{parent}/p2p/{clientId}`, where
 * the parent is any first level. Returns `undefined` for any other topic.
 *
 * The topic of a tenant, a customer who shares the cluster, begins with `$tenant/{name}/`. Its recipient is a client of
 * that tenant, so the id gets the tenant's prefix.
 */
export function findRecipient(topic: string, allowsParentForm: boolean): string | undefined {
  if (!topic.includes('p2p/')) return undefined;
  const levels = topic.split('/');
  const tenant = isTenantMqttTopic(topic) ? levels.splice(0, 2)[1] : undefined;
  const clientId = findNamedClient(levels, allowsParentForm);
  if (clientId === undefined) return undefined;
  // A topic must not reach another tenant's client by naming its prefixed id. Return the empty id, which no connected
  // client has.
  return findTenant(clientId) === undefined ? toClusterName(tenant, clientId) : '';
}

function findNamedClient([first, second, ...rest]: readonly string[], allowsParentForm: boolean): string | undefined {
  if (first === '$p2p') return second;
  return allowsParentForm && second === 'p2p' && rest.length === 1 ? rest[0] : undefined;
}
