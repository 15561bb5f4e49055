import { isRecord } from '../../../../config/faults.js';
import { ClusterError, withoutCode } from '../../../../core/errors.js';
import { findOwn } from '../../models/document-field.js';
import { findJson, isName } from '../payloads.js';
import { toText } from './template-filters.js';
import { compileTemplate, type ValueTemplate } from './value-template.js';

type Config = Readonly<Record<string, unknown>>;

/** One use of a topic by an entity. For a command, `convert` makes the payload; for the others it reads one. */
export interface Binding {
  readonly kind: 'property' | 'event' | 'availability' | 'command';
  readonly device: string;
  readonly name: string;
  readonly topic: string;
  readonly convert: ValueTemplate;
}

/** What a discovery message announces. An entity that cannot be used does not cost the others. */
export interface Discovery {
  readonly device: string;
  readonly bindings: readonly Binding[];
  readonly faults: readonly string[];
}

/** Reads the discovery message of one entity, or of a whole device. `levels` are those between prefix and `config`. */
export function readDiscovery(levels: readonly string[], given: Config): Discovery {
  const [platform = '', owner = '', object = owner] = levels;
  const config = expand(given);
  const device = [expand(config['device'])['identifiers']].flat().map(toText).find(isName) ?? owner;
  const shared = Object.fromEntries(Object.entries(config).filter(([key]) => sharedKeys.test(key)));
  const components = isRecord(config['components']) ? Object.entries(config['components']) : [];
  if (components.length > 500) return { device, bindings: [], faults: ['a device has up to 500 components'] };
  const entities =
    platform === 'device'
      ? components.map(([name, own]) => [name, { ...shared, ...expand(own) }] as const)
      : [[object, { ...config, platform }] as const];
  const faults: string[] = [];
  const bindings = entities.flatMap(([name, entity]) => {
    try {
      return isName(name) ? readEntity(entity, device, name) : [];
    } catch (error) {
      if (!(error instanceof ClusterError)) throw error;
      faults.push(`${name}: ${withoutCode(error.message)}`);
      return [];
    }
  });
  return { device, bindings, faults };
}

const sharedKeys = /^(?:~|(?:state|command)_topic|availability(?:_topic|_template)?|payload_(?:not_)?available)$/;

/** Short names are made of these words. */
const words: Readonly<Record<string, string>> = {
  t: 'topic',
  tpl: 'template',
  stat: 'state',
  cmd: 'command',
  val: 'value',
  pl: 'payload',
  avty: 'availability',
  avail: 'available',
  dev: 'device',
  ids: 'identifiers',
  cmps: 'components',
  p: 'platform',
  prs: 'press',
  bri: 'brightness',
  clr: 'color',
  curr: 'current',
  pos: 'position',
  pct: 'percentage',
  hum: 'humidity',
  fx: 'effect',
  pr: 'preset',
  osc: 'oscillation',
  act: 'action',
  temp: 'temperature',
};

function expand(config: unknown): Config {
  if (!isRecord(config)) return {};
  return Object.fromEntries(Object.entries(config).map(([key, value]) => [toLong(key), value]));
}

function toLong(key: string): string {
  return key.replaceAll(/[a-z]+/g, (word) => findOwn(words, word) ?? word);
}

function readEntity(config: Config, device: string, entity: string): readonly Binding[] {
  const bindings: Binding[] = [];
  const base = toText(config['~']);
  const add = (kind: Binding['kind'], part: string | undefined, given: unknown, convert: ValueTemplate): void => {
    const topic = toText(given).replace(/^~|~$/, () => base);
    if (!/^[^+#\0]{1,256}$/.test(topic)) {
      throw new ClusterError('protocol', 'a topic has 1 to 256 characters and no wildcards');
    }
    bindings.push({ kind, device, name: part === undefined ? entity : `${entity}_${part}`, topic, convert });
  };
  const isEvent = config['platform'] === 'event' || config['platform'] === 'device_automation';
  for (const [key, topic] of Object.entries(config)) {
    const [isCommand, target] = /^(?:(\w{1,32})_)?command_topic$/.exec(key) ?? /^set_(position)_topic$/.exec(key) ?? [];
    const [isState, part] =
      /^(?:(\w{1,32})_)?state_topic$/.exec(key) ?? /^(current_\w{1,32}|position|action)_topic$/.exec(key) ?? [];
    if (isCommand !== undefined) add('command', target, topic, toWriter(config, key));
    else if (isState !== undefined || (isEvent && key === 'topic')) {
      add(isEvent ? 'event' : 'property', part, topic, toReader(config, part));
    }
  }
  const single = { ...config, topic: config['availability_topic'], value_template: config['availability_template'] };
  for (const entry of [single, ...[config['availability']].flat().slice(0, 8).map(expand)]) {
    if (entry['topic'] !== undefined) add('availability', undefined, entry['topic'], toAvailability(entry));
  }
  return bindings;
}

function templateOf(config: Config, keys: readonly string[]): ValueTemplate {
  const text = keys.map((key) => config[key]).find((value) => typeof value === 'string');
  return text === undefined ? ({ value }) => value : compileTemplate(text);
}

function toAvailability(entry: Config): ValueTemplate {
  const template = templateOf(entry, ['value_template']);
  const states = toStates(entry['payload_available'] ?? 'online', entry['payload_not_available'] ?? 'offline');
  return (names) => states.get(toText(template(names)).trim());
}

function toStates(on: unknown, off: unknown): ReadonlyMap<string, boolean> {
  return new Map([
    [toText(on), true],
    [toText(off), false],
  ]);
}

const switches: ReadonlySet<unknown> = new Set(['binary_sensor', 'switch', 'light', 'fan', 'siren', 'humidifier']);

function toReader(config: Config, part: string | undefined): ValueTemplate {
  const keys =
    part === undefined
      ? ['state_value_template', 'state_template', 'value_template']
      : [`${part}_value_template`, `${part}_state_template`, `${part}_template`];
  const template = templateOf(config, keys);
  const { platform, payload: trigger } = config;
  const states =
    part === undefined && switches.has(platform)
      ? toStates(
          config['state_on'] ?? config['payload_on'] ?? 'ON',
          config['state_off'] ?? config['payload_off'] ?? 'OFF',
        )
      : undefined;
  return (names) => {
    const value = template(names);
    const text = toText(value).trim();
    if (text === '' || (trigger !== undefined && text !== toText(trigger))) return undefined;
    const isText = platform === 'text' || platform === 'select' || /^\d{16,}$/.test(text);
    return states?.get(text) ?? (typeof value !== 'string' || isText ? value : (findJson(text) ?? text));
  };
}

function toWriter(config: Config, key: string): ValueTemplate {
  const template = templateOf(config, [key.replace(/topic$/, 'template')]);
  const { payload_on: on = 'ON', payload_off: off = 'OFF', payload_press: press = 'PRESS', platform, schema } = config;
  return ({ value }) => {
    if (typeof value !== 'boolean') return template({ value: platform === 'button' ? press : value });
    const state = value ? on : off;
    return template({ value: schema === 'json' ? { state } : state });
  };
}
