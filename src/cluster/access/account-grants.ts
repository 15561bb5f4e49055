/**
 * Turns the permission lists of an account or API token into *grants*: one predicate per action, which a `Principal`
 * calls for each operation. For example, `publish: ['/room/**']` becomes a function that accepts `/room/kitchen`. An
 * undefined grant refuses the action altogether.
 *
 * An *edge* is a node or cluster in another place that connects with an account.
 */
import {
  findNextSegment,
  findPatternEnd,
  findTopicError,
  isDoubleStarAt,
  matchesPattern,
  measurePattern,
  normalizeTopic,
  matchesSegmentAt,
  topicSegment,
  topicToSegments,
} from '../../base/topic.ts';
import { findBusTopic } from '../../io/mqtt/machine/topic-map.ts';
import { consolePermissions, type Rights } from './api.ts';
import { always, deviceGrants, type Grants } from './grants.ts';
import { createDeviceSet, type Labels } from './scope.ts';
import { isSystemGroup, isSystemStream } from './system-names.ts';

/**
 * Compiles the permissions of an account into grants. Permissions name bus topics even for MQTT clients:
 * `/mqtt/room/**` covers the filter `room/#`. `labelsOf` returns the labels of a device, for selectors such as
 * `site=north`. Throws `invalid-topic`.
 */
export function permissionsToGrants(permissions: Rights, labelsOf: (device: string) => Labels): Grants {
  const publish = findTopicGrant(permissions.publish);
  const subscribe = findTopicGrant(permissions.subscribe);
  const receive = subscribe && cacheLastResult(subscribe);
  const mqttPublish = publish && toMqttTopicGrant(publish);
  const usesMqtt = [...permissions.subscribe, ...permissions.publish].some((one) =>
    coversFilter(one, ['mqtt', '#'], 'some'),
  );
  const manage = findNameGrant(permissions.manage);
  const manages = (area: string): boolean => manage?.(area) === true;
  // `speak` lists the devices on whose behalf the account may act.
  const representedDevices = permissions.speak && createDeviceSet(permissions.speak, labelsOf);
  return {
    publish,
    subscribe,
    receive: receive && (({ topic }) => receive(topic)),
    request: findTopicGrant(permissions.request),
    answer: findTopicGrant(permissions.answer),
    call: findNameGrant(permissions.call),
    serve: findNameGrant(permissions.serve),
    follow: findNameGrant(permissions.follow),
    // `manage` implies these permissions, so an administrator can create a token that has only them.
    append: manages('streams') ? always : findNonSystemGrant(permissions.append, isSystemStream),
    start: manages('registry') ? always : findNameGrant(permissions.start),
    work: manages('registry') ? always : findNameGrant(permissions.work),
    consume: findConsumeGrant(permissions.consume),
    provide: findNameGrant(permissions.provide),
    join: findNonSystemGrant(permissions.join, isSystemGroup),
    view: findNameGrant([...permissions.view, ...permissions.manage]),
    manage,
    // The actions of an edge: open its link, publish over it, and store records in this cluster's streams.
    edge: mayBeEdge(permissions) ? always : undefined,
    'edge-publish': mayBeEdge(permissions) ? publish : undefined,
    record: mayBeEdge(permissions) ? always : undefined,
    ...deviceGrants(
      representedDevices && (({ product, id }) => representedDevices.has(`${product}/${id}`)),
      mqttPublish,
    ),
    'mqtt-session': usesMqtt ? always : undefined,
    'mqtt-publish': mqttPublish,
    // An ordinary filter is granted if any of its topics is allowed, because `mqtt-read` then checks each message. A
    // shared subscription, which has a `group`, takes messages away from its other members, so all of its topics must
    // be allowed.
    'mqtt-subscribe': ({ filter, group }) => {
      const filterSegments = ['mqtt', ...filter.split('/').map(toSegment)];
      return permissions.subscribe.some((pattern) =>
        coversFilter(pattern, filterSegments, group === undefined ? 'some' : 'all'),
      );
    },
    'mqtt-read': subscribe && cacheLastResult(toMqttTopicGrant(subscribe)),
  };
}

/** Checks whether an account still has every permission that it had before a change. */
export function hasAllPermissions(after: Rights, before: Rights): boolean {
  const keepsLists = [...messagingPermissions, ...consolePermissions].every((permission) =>
    includesAll(after[permission], before[permission]),
  );
  // An empty `devices` list means all devices, so it is the widest permission.
  const keepsDevices =
    after.devices.length === 0 || (before.devices.length > 0 && includesAll(after.devices, before.devices));
  // Without a `speak` list, an account may act for any device on whose topics it may publish. The two forms cannot be
  // compared, so a switch between them counts as a loss.
  const keepsRepresentedDevices =
    before.speak === undefined ? after.speak === undefined : includesAll(after.speak ?? [], before.speak);
  return keepsLists && keepsDevices && keepsRepresentedDevices && (mayBeEdge(after) || !mayBeEdge(before));
}

const messagingPermissions = ['publish', 'subscribe', 'request', 'answer', 'call', 'serve', 'follow'] as const;

/**
 * Unless `edge` is set explicitly, an account may be an edge if it has a topic, service or stream permission, or no
 * permission at all (such an edge only sends its streams). An account with only console permissions belongs to a person
 * or a tool.
 */
function mayBeEdge(permissions: Rights): boolean {
  const has = (permission: (typeof messagingPermissions | typeof consolePermissions)[number]): boolean =>
    (permissions[permission] ?? []).length > 0;
  return permissions.edge ?? (messagingPermissions.some(has) || !consolePermissions.some(has));
}

function includesAll(superset: readonly string[] = [], subset: readonly string[] = []): boolean {
  const names = new Set(superset);
  return subset.every((name) => names.has(name));
}

/** Returns the grant for a list of names, where `*` matches all, or `undefined` for an empty list. */
function findNameGrant(names: readonly string[] = []): ((name: string) => boolean) | undefined {
  if (names.length === 0) return undefined;
  return names.includes('*') ? always : (name) => names.includes(name);
}

/**
 * Like `findNameGrant`, but `*` excludes the streams and groups of built-in features. With access to those, a program
 * could forge readings or take the events of a rule.
 */
function findNonSystemGrant(
  names: readonly string[] | undefined,
  isSystem: (name: string) => boolean,
): Grants['append'] {
  return names?.includes('*') === true ? (name) => !isSystem(name) || names.includes(name) : findNameGrant(names);
}

/** The subject is `stream/consumer`. The permission may name that consumer, or its whole stream. */
function findConsumeGrant(names: readonly string[] = []): Grants['consume'] {
  const hasStream = findNonSystemGrant(names, isSystemStream);
  return hasStream && ((name) => names.includes(name) || hasStream(name.replace(/\/[^/]*$/, '')));
}

/** Matches against the pattern strings without compiling them, so all accounts of a role share the same strings. */
function findTopicGrant(patterns: readonly string[]): ((topic: string) => boolean) | undefined {
  if (patterns.length === 0) return undefined;
  // `measurePattern` is called only to validate each pattern.
  for (const pattern of patterns) measurePattern(pattern);
  return (topic) => {
    if (findTopicError(topic) !== undefined) return false;
    const segments = topicToSegments(normalizeTopic(topic));
    for (const pattern of patterns) if (matchesPattern(pattern, segments)) return true;
    return false;
  };
}

/**
 * Caches the result for the last topic, because a message for thousands of clients of one account is checked once per
 * client. The cache is never stale: changed permissions get new grants.
 */
function cacheLastResult(grant: (topic: string) => boolean): (topic: string) => boolean {
  let lastTopic: string | undefined;
  let isAllowed = false;
  return (topic) => {
    if (topic !== lastTopic) isAllowed = grant(topic);
    lastTopic = topic;
    return isAllowed;
  };
}

function toMqttTopicGrant(grant: (topic: string) => boolean): (topic: string) => boolean {
  return (topic) => {
    const busTopic = findBusTopic(topic);
    return busTopic !== undefined && grant(busTopic);
  };
}

/**
 * Checks whether some alternative of a pattern covers some or all topics of an MQTT filter. Segments after a `**` are
 * not compared.
 */
function coversFilter(pattern: string, filter: readonly string[], coverage: 'some' | 'all'): boolean {
  const end = findPatternEnd(pattern);
  let at = pattern.startsWith('/') ? 1 : 0;
  for (const level of filter) {
    if (at < end && isDoubleStarAt(pattern, at)) return true;
    if (level === '#') return coverage === 'some';
    // No alternative of a pattern is a literal `+`, so only a wildcard segment matches that level.
    if (at >= end || !((level === '+' && coverage === 'some') || matchesSegmentAt(pattern, at, level))) return false;
    at = findNextSegment(pattern, at);
  }
  return at >= end || isDoubleStarAt(pattern, at);
}

function toSegment(level: string): string {
  return level === '+' || level === '#' ? level : topicSegment(level);
}
