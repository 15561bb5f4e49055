import {
  findNextSegment,
  findPatternEnd,
  findTopicFault,
  isDoubleAt,
  matchesPattern,
  measurePattern,
  normalizeTopic,
  takesSegment,
  topicSegment,
  topicToSegments,
} from '../../base/topic.js';
import { findBusTopic } from '../../io/mqtt/machine/topic-map.js';
import { consoleRights, type ListedRight, type Rights } from './api.js';
import { always, deviceGrants, type Grants } from './grants.js';
import { createDeviceSet, type Labels } from './scope.js';
import { isSystemGroup, isSystemStream } from './system-names.js';

/**
 * Compiles the permissions of an account into one predicate per action. Permissions name bus topics even for MQTT
 * clients: `/mqtt/room/**` covers the filter `room/#`. Throws `invalid-topic`.
 */
export function rightsToGrants(rights: Rights, labelsOf: (device: string) => Labels): Grants {
  const publish = findTopicGrant(rights.publish);
  const subscribe = findTopicGrant(rights.subscribe);
  const receive = subscribe && withLastAnswer(subscribe);
  const mqttPublish = publish && overMqtt(publish);
  const usesMqtt = [...rights.subscribe, ...rights.publish].some((one) => reachesFilter(one, ['mqtt', '#'], 'some'));
  const manage = findNameGrant(rights.manage);
  const manages = (area: string): boolean => manage?.(area) === true;
  const spoken = rights.speak && createDeviceSet(rights.speak, labelsOf);
  return {
    publish,
    subscribe,
    receive: receive && (({ topic }) => receive(topic)),
    request: findTopicGrant(rights.request),
    answer: findTopicGrant(rights.answer),
    call: findNameGrant(rights.call),
    serve: findNameGrant(rights.serve),
    follow: findNameGrant(rights.follow),
    // `manage` implies these permissions, so an administrator can create a token that has only them.
    append: manages('streams') ? always : findProgramGrant(rights.append, isSystemStream),
    start: manages('registry') ? always : findNameGrant(rights.start),
    work: manages('registry') ? always : findNameGrant(rights.work),
    consume: findConsumeGrant(rights.consume),
    provide: findNameGrant(rights.provide),
    join: findProgramGrant(rights.join, isSystemGroup),
    view: findNameGrant([...rights.view, ...rights.manage]),
    manage,
    edge: mayBeEdge(rights) ? always : undefined,
    'edge-publish': mayBeEdge(rights) ? publish : undefined,
    record: mayBeEdge(rights) ? always : undefined,
    ...deviceGrants(spoken && (({ product, id }) => spoken.has(`${product}/${id}`)), mqttPublish),
    'mqtt-session': usesMqtt ? always : undefined,
    'mqtt-publish': mqttPublish,
    // A filter is granted if some of its topics are allowed. A shared subscription needs all of them.
    'mqtt-subscribe': ({ filter, group }) => {
      const wanted = ['mqtt', ...filter.split('/').map(toSegment)];
      return rights.subscribe.some((pattern) => reachesFilter(pattern, wanted, group === undefined ? 'some' : 'all'));
    },
    'mqtt-read': subscribe && withLastAnswer(overMqtt(subscribe)),
  };
}

/** Checks whether one permission lists a name, or a pattern that matches a topic. */
export function isListed(rights: Rights, right: ListedRight, name: string): boolean {
  const isTopic = right === 'publish' || right === 'subscribe' || right === 'request' || right === 'answer';
  return (isTopic ? findTopicGrant : findNameGrant)(rights[right])?.(name) === true;
}

/** Checks whether an account still has every permission that it had before a change. */
export function hasAllRights(after: Rights, before: Rights): boolean {
  const keepsLists = [...workRights, ...consoleRights].every((right) => includesAll(after[right], before[right]));
  const keepsDevices =
    after.devices.length === 0 || (before.devices.length > 0 && includesAll(after.devices, before.devices));
  const keepsSpeak =
    before.speak === undefined ? after.speak === undefined : includesAll(after.speak ?? [], before.speak);
  return keepsLists && keepsDevices && keepsSpeak && (mayBeEdge(after) || !mayBeEdge(before));
}

const workRights = ['publish', 'subscribe', 'request', 'answer', 'call', 'serve', 'follow'] as const;

/**
 * Unless `edge` is set explicitly, an account may be an edge if it has a topic, service or stream permission, or no
 * permission at all (such an edge only sends its streams). An account with only console permissions belongs to a person
 * or a tool.
 */
function mayBeEdge(rights: Rights): boolean {
  const has = (right: (typeof workRights | typeof consoleRights)[number]): boolean => (rights[right] ?? []).length > 0;
  return rights.edge ?? (workRights.some(has) || !consoleRights.some(has));
}

function includesAll(wide: readonly string[] = [], narrow: readonly string[] = []): boolean {
  const names = new Set(wide);
  return narrow.every((name) => names.has(name));
}

function findNameGrant(names: readonly string[] = []): ((name: string) => boolean) | undefined {
  if (names.length === 0) return undefined;
  return names.includes('*') ? always : (name) => names.includes(name);
}

/**
 * Like `findNameGrant`, but `*` excludes the streams and groups of built-in features. With access to those, a program
 * could forge readings or take the events of a rule.
 */
function findProgramGrant(names: readonly string[] | undefined, isSystem: (name: string) => boolean): Grants['append'] {
  return names?.includes('*') === true ? (name) => !isSystem(name) || names.includes(name) : findNameGrant(names);
}

function findConsumeGrant(names: readonly string[] = []): Grants['consume'] {
  const hasStream = findProgramGrant(names, isSystemStream);
  return hasStream && ((name) => names.includes(name) || hasStream(name.replace(/\/[^/]*$/, '')));
}

/** Matches against the pattern strings without compiling them, so all accounts of a role share the same strings. */
function findTopicGrant(patterns: readonly string[]): ((topic: string) => boolean) | undefined {
  if (patterns.length === 0) return undefined;
  for (const pattern of patterns) measurePattern(pattern);
  return (topic) => {
    if (findTopicFault(topic) !== undefined) return false;
    const segments = topicToSegments(normalizeTopic(topic));
    for (const pattern of patterns) if (matchesPattern(pattern, segments)) return true;
    return false;
  };
}

/**
 * Caches the result for the last topic, because a message for thousands of clients of one account is checked once per
 * client. The cache is never stale: changed permissions get new grants.
 */
function withLastAnswer(grant: (topic: string) => boolean): (topic: string) => boolean {
  let lastTopic: string | undefined;
  let isAllowed = false;
  return (topic) => {
    if (topic !== lastTopic) isAllowed = grant(topic);
    lastTopic = topic;
    return isAllowed;
  };
}

function overMqtt(grant: (topic: string) => boolean): (topic: string) => boolean {
  return (topic) => {
    const busTopic = findBusTopic(topic);
    return busTopic !== undefined && grant(busTopic);
  };
}

/**
 * Checks whether some alternative of a pattern covers some or all topics of an MQTT filter. Segments after a `**` are
 * not compared.
 */
function reachesFilter(pattern: string, filter: readonly string[], share: 'some' | 'all'): boolean {
  const end = findPatternEnd(pattern);
  let at = pattern.startsWith('/') ? 1 : 0;
  for (const level of filter) {
    if (at < end && isDoubleAt(pattern, at)) return true;
    if (level === '#') return share === 'some';
    // No alternative of a pattern is a literal `+`, so only a wildcard segment matches that level.
    if (at >= end || !((level === '+' && share === 'some') || takesSegment(pattern, at, level))) return false;
    at = findNextSegment(pattern, at);
  }
  return at >= end || isDoubleAt(pattern, at);
}

function toSegment(level: string): string {
  return level === '+' || level === '#' ? level : topicSegment(level);
}
