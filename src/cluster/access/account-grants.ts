import {
  findTopicFault,
  matchesChoices,
  normalizeTopic,
  parseChoices,
  type PatternChoices,
  segmentToText,
  topicToSegments,
} from '../../core/topic.js';
import { levelsCover, levelsOverlap } from '../../io/mqtt/machine/topic-filter.js';
import { findBusTopic } from '../../io/mqtt/machine/topic-map.js';
import type { Rights } from './api.js';
import { always, deviceGrants, type Grants } from './grants.js';
import { createDeviceSet, type Labels } from './scope.js';

/** What the rights of an account grant. Over MQTT they name bus topics too: `/mqtt/room/**` is `room/#`. */
export function rightsToGrants(rights: Rights, labelsOf: (device: string) => Labels): Grants {
  const publish = findTopicGrant(rights.publish);
  const subscribe = findTopicGrant(rights.subscribe);
  const mqttPublish = publish && overMqtt(publish);
  const readable = toLevels(rights.subscribe);
  const usesMqtt = [...readable, ...toLevels(rights.publish)].some((levels) =>
    levelsOverlap(toNearest(levels, anyMqtt), anyMqtt),
  );
  const spoken = rights.speak && createDeviceSet(rights.speak, labelsOf);
  return {
    publish,
    subscribe,
    receive: subscribe && (({ topic }) => subscribe(topic)),
    request: findTopicGrant(rights.request),
    answer: findTopicGrant(rights.answer),
    call: findNameGrant(rights.call),
    serve: findNameGrant(rights.serve),
    follow: findNameGrant(rights.follow),
    view: findNameGrant([...rights.view, ...rights.manage]),
    manage: findNameGrant(rights.manage),
    edge: mayBeEdge(rights) ? always : undefined,
    record: mayBeEdge(rights) ? always : undefined,
    ...deviceGrants(spoken && (({ product, id }) => spoken.has(`${product}/${id}`)), mqttPublish),
    'mqtt-session': usesMqtt ? always : undefined,
    'mqtt-publish': mqttPublish,
    // A filter is granted if some of its topics are allowed. A shared one needs all of them.
    'mqtt-subscribe': ({ filter, group }) => {
      const wanted = ['mqtt', ...filter.split('/')];
      return readable.some((levels) =>
        (group === undefined ? levelsOverlap : levelsCover)(toNearest(levels, wanted), wanted),
      );
    },
    'mqtt-read': subscribe && overMqtt(subscribe),
  };
}

/** Says whether an account may do all that it could before a change. */
export function hasAllRights(after: Rights, before: Rights): boolean {
  const keepsLists = [...workRights, ...areaRights].every((right) => includesAll(after[right], before[right]));
  const keepsDevices =
    after.devices.length === 0 || (before.devices.length > 0 && includesAll(after.devices, before.devices));
  const keepsSpeak =
    before.speak === undefined ? after.speak === undefined : includesAll(after.speak ?? [], before.speak);
  return keepsLists && keepsDevices && keepsSpeak && (mayBeEdge(after) || !mayBeEdge(before));
}

const workRights = ['publish', 'subscribe', 'request', 'answer', 'call', 'serve', 'follow'] as const;
const areaRights = ['view', 'manage'] as const;

/** An account without any right is an edge that sends its streams. One with only areas of the console belongs to a person or a tool. */
function mayBeEdge(rights: Rights): boolean {
  const has = (right: (typeof workRights | typeof areaRights)[number]): boolean => rights[right].length > 0;
  return rights.edge ?? (workRights.some(has) || !areaRights.some(has));
}

function includesAll(wide: readonly string[], narrow: readonly string[]): boolean {
  return narrow.every((name) => wide.includes(name));
}

function findNameGrant(names: readonly string[]): ((name: string) => boolean) | undefined {
  if (names.length === 0) return undefined;
  return names.includes('*') ? always : (name) => names.includes(name);
}

function findTopicGrant(patterns: readonly string[]): ((topic: string) => boolean) | undefined {
  if (patterns.length === 0) return undefined;
  const allowed = patterns.map((pattern) => parseChoices(pattern));
  return (topic) => {
    if (findTopicFault(topic) !== undefined) return false;
    const segments = topicToSegments(normalizeTopic(topic));
    for (const pattern of allowed) if (matchesChoices(pattern, segments)) return true;
    return false;
  };
}

function overMqtt(grant: (topic: string) => boolean): (topic: string) => boolean {
  return (topic) => {
    const busTopic = findBusTopic(topic);
    return busTopic !== undefined && grant(busTopic);
  };
}

/** The alternatives stay together. Expanded, the rights that one tenant may store would take more than 256 MB. */
function toLevels(patterns: readonly string[]): readonly PatternChoices[] {
  return patterns.map((pattern) => parseChoices(pattern).map((choice) => choice.map(toLevel)));
}

/** Of the filters that the levels expand to, one that fits `wanted` if any does. */
function toNearest(levels: PatternChoices, wanted: readonly string[]): readonly string[] {
  return levels.map((choice, at) => choice.find((level) => level === wanted[at]) ?? choice[0] ?? '');
}

const anyMqtt = ['mqtt', '#'];

function toLevel(segment: string): string {
  if (segment === '**') return '#';
  return segment === '*' ? '+' : segmentToText(segment);
}
