/**
 * Parses the routes of a bridge file. A route is either a forward, which selects bus events to send to the server, or a
 * subscription, which publishes the server's messages on the bus. Both can filter a message, and map its topic and
 * value. `type` is the type of the bridge, such as `mqtt` or `kafka`.
 *
 * The topics of this cluster's MQTT clients are under `/mqtt` on the bus. The field `localTopic` names such a topic or
 * filter in MQTT notation.
 */
import { bytesToText } from '../../../base/text.ts';
import { parsePattern, type TopicPattern, topicSegment } from '../../../base/topic.ts';
import { isUtf8 } from '../../../io/mqtt/machine/read-fields.ts';
import { filterToPattern, findMqttTopic } from '../../../io/mqtt/machine/topic-map.ts';
import { ClusterError, errorText, withoutCode } from '../../../base/errors.ts';
import { parseLimitedJson } from '../../../base/json-size.ts';
import { affixFields, forwardFields, mqttFilter, subscriptionFields, valueFields } from '../options.ts';
import { type RouteStrings, hashRouteStrings } from '../machine/route-traits.ts';
import type { Expression, EventFunction } from './field-kinds.ts';
import type { SettingsGroup } from './settings-group.ts';
import { fields as declare } from '../../../config/kinds.ts';

/** A parsed item of `subscription`, and the base type of a forward. */
export interface Route {
  readonly decode: ((bytes: Uint8Array) => unknown) | undefined;
  readonly where: EventFunction<boolean> | undefined;
  readonly value: Expression | undefined;
  /** Computes the destination topic: the remote topic for a forward, the bus topic for a subscription. */
  readonly topic: EventFunction<string>;
  /** Fingerprint of the route's fields, by which stored messages find this route after the bridge is edited. */
  readonly traits: string;
}

/** A parsed item of `forwards`. Without patterns, it takes only messages that are sent directly to the bridge. */
export interface Forward extends Route {
  readonly patterns: readonly TopicPattern[];
  readonly key: EventFunction<unknown> | undefined;
  readonly headers: readonly (readonly [string, EventFunction<string>])[];
  /** True if the remote topic and the key depend only on the topic of the event. */
  readonly isFixedByTopic: boolean;
  /** True if `where` uses `nowMs`, so that evaluating it again can give a different result. */
  readonly isWhereTimeDependent: boolean;
}

/**
 * Maps the name of a route's field, in lower case, to its group. The fingerprint of a route has one hash for each
 * group: `remote` (its location on the server), `local` (its bus topics), `where`, and `rest` for all other fields.
 * After an edit of one group, the other hashes still identify the route.
 */
type FieldGroups = ReadonlyMap<string, keyof RouteStrings>;

const forwardGroups = groupFields(['remotetopic', 'prefix', 'suffix', 'table'], ['from', 'localtopic']);
const subscriptionGroups = groupFields(['remotetopic'], ['to', 'localtopic', 'prefix', 'suffix']);

function groupFields(remote: readonly string[], local: readonly string[]): FieldGroups {
  return new Map<string, keyof RouteStrings>([
    ...remote.map((name) => [name, 'remote'] as const),
    ...local.map((name) => [name, 'local'] as const),
    ['where', 'where'],
  ]);
}

function computeFingerprint(fields: SettingsGroup, groups: FieldGroups): string {
  const sources = { remote: '', local: '', where: '', rest: '' };
  for (const [name, text] of fields.toSortedEntries()) sources[groups.get(name) ?? 'rest'] += `${name}=${text};`;
  return hashRouteStrings(sources);
}

/** Parses an item of `forwards`. */
export function readForward(fields: SettingsGroup, type: string): Forward {
  const filter = fields.parseField(forwardFields, 'localTopic');
  const from = filter === undefined ? (fields.parseField(forwardFields, 'from') ?? []) : [filterToPattern(filter)];
  const patterns = withFieldError(fields, 'from', () => from.flatMap((text) => parsePattern(text)));
  const [names = [], ...others] = patterns.map(({ captures }) => captures.map(({ name }) => name));
  // Expressions may only use the names that every pattern captures.
  fields.captures = [...names.filter((name) => others.every((other) => other.includes(name))), 'messageId'];
  const defaultTopic: EventFunction<string> = ({ topic }) =>
    (type === 'mqtt' || filter !== undefined ? findMqttTopic(topic) : undefined) ?? topic.slice(1);
  const keyAndTopicSource = `${fields.text('key') ?? ''} ${fields.text('remoteTopic') ?? ''}`;
  return {
    ...readValueFields(fields, false),
    patterns,
    topic: readTopic(fields, 'remoteTopic', filter, defaultTopic),
    key: fields.parseField(forwardFields, 'key'),
    headers: Object.entries(fields.parseField(forwardFields, 'headers') ?? {}),
    // A conservative test of the source text: any other variable, or any function call, may depend on more than the
    // topic.
    isFixedByTopic: !/\b(?:value|headers|source|nowMs|messageId)\b|\(/.test(keyAndTopicSource),
    isWhereTimeDependent: fields.toSortedEntries().some(([name, text]) => name === 'where' && /\bnowMs\b/.test(text)),
    traits: computeFingerprint(fields, forwardGroups),
  };
}

const remoteFilter = declare({ remoteTopic: mqttFilter });

/** Parses an item of `subscription`. Its expressions see the remote topic as `topic`. */
export function readSubscription(fields: SettingsGroup, type: string): Route {
  fields.captures = ['key', 'messageId'];
  const to = fields.parseField(subscriptionFields, 'to');
  const traits = computeFingerprint(fields, subscriptionGroups);
  if (to !== undefined) return { ...readValueFields(fields, true), topic: to, traits };
  // Without `to`, the bus topic is `/mqtt/<localTopic>` if that field is set, and otherwise `/<type>/<remote topic>`.
  // Under `/mqtt`, payloads stay bytes by default, as those of MQTT clients do.
  const root = fields.parseField(subscriptionFields, 'localTopic') === undefined ? type : 'mqtt';
  const filter = type === 'mqtt' ? fields.parseGroup(remoteFilter).remoteTopic : undefined;
  const path = readTopic(fields, 'localTopic', filter, ({ topic }) => topic);
  return {
    ...readValueFields(fields, root !== 'mqtt'),
    traits,
    topic: (event) => `/${root}/${path(event).split('/').map(topicSegment).join('/')}`,
  };
}

/**
 * Parses `where`, `value` and `decode`. By default a payload stays bytes, unless an expression reads it or
 * `needsDecodedValue` is set.
 */
function readValueFields(fields: SettingsGroup, needsDecodedValue: boolean): Omit<Route, 'topic' | 'traits'> {
  const { where, value, decode } = fields.parseGroup(valueFields);
  const defaultDecoder = needsDecodedValue || where !== undefined || value !== undefined ? 'auto' : 'bytes';
  return { where, value, decode: decoders[decode ?? defaultDecoder] };
}

const decoders = { bytes: undefined, text: bytesToText, json: decodeJson, auto: decodeAny };

function decodeJson(bytes: Uint8Array): unknown {
  return parseLimitedJson(bytesToText(bytes));
}

function decodeAny(bytes: Uint8Array): unknown {
  try {
    return decodeJson(bytes);
  } catch (error) {
    // JSON that is too large to parse must not fall back to a string.
    if (error instanceof ClusterError) throw error;
    return isUtf8(bytes) ? bytesToText(bytes) : bytes;
  }
}

/** Runs `convert`, and turns an exception into an error about the field `name`. */
function withFieldError<Value>(fields: SettingsGroup, name: string, convert: () => Value): Value {
  try {
    return convert();
  } catch (error) {
    throw fields.fault(name, withoutCode(errorText(error)));
  }
}

/**
 * Compiles the topic field `name` with its prefix and suffix. It is either a template, or has MQTT wildcards that are
 * filled from those of `filter`.
 */
function readTopic(
  fields: SettingsGroup,
  name: string,
  filter: string | undefined,
  defaultTopic: EventFunction<string>,
): EventFunction<string> {
  const text = fields.text(name) ?? '';
  const { prefix = '', suffix = '' } = fields.parseGroup(affixFields);
  const remap = /(?:^|\/)[+#](?:\/|$)/.test(text)
    ? withFieldError(fields, name, () => createRemap(filter ?? '#', text))
    : undefined;
  if (remap !== undefined) return (event) => prefix + remap(defaultTopic(event)) + suffix;
  const middle = text === '' ? defaultTopic : (fields.template(name) ?? defaultTopic);
  return (event) => prefix + middle(event) + suffix;
}

/**
 * Returns a function that replaces each wildcard in `target` by the levels that the corresponding wildcard in `filter`
 * matched. With the filter `plant/+/#` and the target `site/+/#`, the topic `plant/a/b/c` becomes `site/a/b/c`.
 */
function createRemap(filter: string, target: string): (topic: string) => string {
  const unused = filter.split('/');
  const levelMappers = target.split('/').map((level): ((levels: readonly string[]) => readonly string[]) => {
    if (level !== '+' && level !== '#') return () => [level];
    const at = unused.indexOf(level);
    if (at < 0) throw new Error(`the topic on the other side has no ${level} to fill this one`);
    unused[at] = '';
    return (levels) => levels.slice(at, level === '+' ? at + 1 : undefined);
  });
  return (topic) => {
    const levels = topic.split('/');
    return levelMappers.flatMap((mapLevel) => mapLevel(levels)).join('/');
  };
}

/**
 * True for a route with both `where` and `value`. A bridge normally drops a message that would go back to the server
 * and topic that it came from. Such a route is exempt, because it may be a deliberate loop: `value` changes the
 * message, and `where` stops it when it comes around again.
 */
export function mayEndOwnLoop({ where, value }: Pick<Route, 'where' | 'value'>): boolean {
  return where !== undefined && value !== undefined;
}
