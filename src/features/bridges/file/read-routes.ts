import { bytesToText } from '../../../core/text.js';
import { parsePattern, type TopicPattern, topicSegment } from '../../../core/topic.js';
import { isText } from '../../../io/mqtt/machine/read-fields.js';
import { parseFilter } from '../../../io/mqtt/machine/topic-filter.js';
import { filterToPattern, findMqttTopic } from '../../../io/mqtt/machine/topic-map.js';
import type { BusEvent } from '../../../cluster/bus/api.js';
import type { Fields } from './fields.js';

type Read<Value> = (event: BusEvent) => Value;

/** An item of `subscription`, and what a forward has in common with it. */
export interface Route {
  readonly decode: ((bytes: Uint8Array) => unknown) | undefined;
  readonly where: Read<boolean> | undefined;
  readonly value: Read<unknown> | undefined;
  /** The topic on the other side. */
  readonly topic: Read<string>;
}

/** An item of `forwards`. Without patterns, it takes only what is sent to the bridge. */
export interface Forward extends Route {
  readonly patterns: readonly TopicPattern[];
  readonly key: Read<unknown> | undefined;
  readonly headers: readonly (readonly [string, Read<string>])[];
  /** Events of one topic have the same remote topic and key. */
  readonly isFixedByTopic: boolean;
}

/** Reads an item of `forwards`. */
export function readForward(fields: Fields, type: string): Forward {
  const filter = fields.parse('local_topic', checkFilter);
  const from = filter === undefined ? (fields.texts('from') ?? []) : [filterToPattern(filter)];
  const patterns = fields.checked('from', () => from.flatMap((text) => parsePattern(text)));
  const [names = [], ...others] = patterns.map(({ captures }) => captures.map(({ name }) => name));
  fields.captures = [...names.filter((name) => others.every((other) => other.includes(name))), 'messageId'];
  const own: Read<string> = ({ topic }) =>
    (type === 'mqtt' || filter !== undefined ? findMqttTopic(topic) : undefined) ?? topic.slice(1);
  const headers = fields.section('headers');
  const texts = `${fields.text('key') ?? ''} ${fields.text('remote_topic') ?? ''}`;
  return {
    ...readValueFields(fields, false),
    patterns,
    topic: readTopic(fields, 'remote_topic', filter, own),
    key: fields.expression('key'),
    headers: headers.names().map((name) => [name, headers.template(name) ?? (() => '')]),
    isFixedByTopic: !/\b(?:value|headers|source|nowMs|messageId)\b|\(/.test(texts),
  };
}

/** Reads an item of `subscription`. Its expressions see the remote topic as `topic`. */
export function readSubscription(fields: Fields, type: string): Route {
  fields.captures = ['key', 'messageId'];
  const to = fields.parse('to', (text) => fields.language.topic(text));
  if (to !== undefined) return { ...readValueFields(fields, true), topic: to };
  const root = fields.has('local_topic') ? 'mqtt' : type;
  const filter = type === 'mqtt' ? fields.parse('remote_topic', checkFilter) : undefined;
  const path = readTopic(fields, 'local_topic', filter, ({ topic }) => topic);
  return {
    ...readValueFields(fields, root !== 'mqtt'),
    topic: (event) => `/${root}/${path(event).split('/').map(topicSegment).join('/')}`,
  };
}

function readValueFields(fields: Fields, wantsValues: boolean): Omit<Route, 'topic'> {
  const where = fields.parse('where', (text) => fields.language.condition(text));
  const value = fields.expression('value');
  const usual = wantsValues || where !== undefined || value !== undefined ? 'auto' : 'bytes';
  return { where, value, decode: decoders[fields.word('decode', ['auto', 'json', 'text', 'bytes']) ?? usual] };
}

const decoders = { bytes: undefined, text: bytesToText, json: decodeJson, auto: decodeAny };

function decodeJson(bytes: Uint8Array): unknown {
  return JSON.parse(bytesToText(bytes));
}

function decodeAny(bytes: Uint8Array): unknown {
  try {
    return decodeJson(bytes);
  } catch {
    // Not JSON.
    return isText(bytes) ? bytesToText(bytes) : bytes;
  }
}

function checkFilter(text: string): string {
  const parsed = parseFilter(text);
  if (parsed === undefined) throw new Error('give an MQTT topic filter, such as plant/+/alarm or plant/#');
  return parsed.filter;
}

function readTopic(fields: Fields, name: string, filter: string | undefined, own: Read<string>): Read<string> {
  const text = fields.text(name) ?? '';
  const prefix = fields.text('prefix') ?? '';
  const suffix = fields.text('suffix') ?? '';
  const remap = /(?:^|\/)[+#](?:\/|$)/.test(text)
    ? fields.checked(name, () => createRemap(filter ?? '#', text))
    : undefined;
  if (remap !== undefined) return (event) => prefix + remap(own(event)) + suffix;
  const middle = text === '' ? own : (fields.template(name) ?? own);
  return (event) => prefix + middle(event) + suffix;
}

/** Each wildcard of the target stands for what the same wildcard of the filter has matched. */
function createRemap(filter: string, target: string): (topic: string) => string {
  const unused = filter.split('/');
  const pieces = target.split('/').map((level): ((levels: readonly string[]) => readonly string[]) => {
    if (level !== '+' && level !== '#') return () => [level];
    const at = unused.indexOf(level);
    if (at < 0) throw new Error(`the topic on the other side has no ${level} to fill this one`);
    unused[at] = '';
    return (levels) => levels.slice(at, level === '+' ? at + 1 : undefined);
  });
  return (topic) => {
    const levels = topic.split('/');
    return pieces.flatMap((piece) => piece(levels)).join('/');
  };
}
