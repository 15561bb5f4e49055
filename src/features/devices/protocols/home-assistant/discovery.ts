/**
 * Parses the messages of Home Assistant's MQTT discovery, in which a device announces its topics as JSON on
 * `homeassistant/{platform}/…/config`. An entity is one function of a device, identified by a platform (its type, such
 * as `sensor` or `light`) and an object id. The result is a list of bindings, by which `HomeAssistantProtocol` decodes
 * states and encodes commands.
 */
import { isRecord } from '../../../../config/field-errors.ts';
import { findOwn } from '../../../../base/own-property.ts';
import { isName } from '../payloads.ts';
import { type Config, EntityValues } from './entity-values.ts';
import { toText } from './jinja/values.ts';
import type { ValueTemplate } from './value-template.ts';

/**
 * One use of a topic by an entity. `convert` encodes the payload of a command, and decodes the payload for the other
 * kinds.
 */
export interface Binding {
  readonly kind: 'property' | 'event' | 'availability' | 'command';
  readonly device: string;
  readonly platform: string;
  /** The object id; empty for a value of the whole device. */
  readonly entity: string;
  /** The attribute of the entity, such as `brightness`. Undefined for its main state. */
  readonly part: string | undefined;
  readonly topic: string;
  readonly convert: ValueTemplate;
  /** For availability: the entity is available if any one of its topics says so. */
  readonly needsOne?: boolean;
}

/**
 * The content of a discovery message. An invalid topic or template is reported in `faults`, and does not affect the
 * others.
 */
export interface Discovery {
  readonly device: string;
  readonly bindings: readonly Binding[];
  readonly faults: readonly string[];
}

/**
 * Reads the discovery message of one entity, or of a whole device. `levels` are the topic levels between the prefix and
 * `config`.
 */
export function readDiscovery(levels: readonly string[], rawConfig: Config): Discovery {
  // The levels are `{platform}/{node id}/{object id}`, or `{platform}/{object id}`.
  const [platform = '', nodeId = '', objectId = nodeId] = levels;
  const config = expandAbbreviations(rawConfig);
  const device = [expandAbbreviations(config['device'])['identifiers']].flat().map(toText).find(isName) ?? nodeId;
  const inheritedConfig = Object.fromEntries(Object.entries(config).filter(([key]) => sharedKeys.test(key)));
  const components = isRecord(config['components']) ? Object.entries(config['components']) : [];
  if (components.length > 500) return { device, bindings: [], faults: ['a device has up to 500 components'] };
  // The pseudo-platform `device` announces all entities of a device in one message, as its `components`.
  const entities =
    platform === 'device'
      ? components.map(
          ([name, component]) => [name, { ...inheritedConfig, ...expandAbbreviations(component) }] as const,
        )
      : [[objectId, { ...config, platform }] as const];
  const errors: string[] = [];
  const bindings = entities.flatMap(([name, entity]) => {
    const values = new EntityValues(entity, name);
    const found = isName(name) ? readEntity(entity, values, { device, entity: name }) : [];
    if (!isName(name)) values.errors.push('the name of an entity has 1 to 128 characters');
    errors.push(...values.errors.map((error) => `${name.slice(0, 128)}: ${error}`));
    return found;
  });
  return { device, bindings, faults: errors };
}

/** The keys of a whole device's message that its components inherit. */
const sharedKeys = /^(?:~|(?:state|command)_topic|availability(?:_topic|_template|_mode)?|payload_(?:not_)?available)$/;

/** The abbreviations that occur in the keys of discovery messages. */
const abbreviations: Readonly<Record<string, string>> = {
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
  attr: 'attributes',
  cla: 'class',
  meas: 'measurement',
  cls: 'close',
  unlk: 'unlock',
  inst: 'install',
  strt: 'start',
  paus: 'pause',
  nite: 'night',
};

function expandAbbreviations(config: unknown): Config {
  if (!isRecord(config)) return {};
  return Object.fromEntries(Object.entries(config).map(([key, value]) => [expandKey(key), value]));
}

function expandKey(key: string): string {
  return key.replaceAll(/[a-z]+/g, (word) => findOwn(abbreviations, word) ?? word);
}

function readEntity(
  config: Config,
  values: EntityValues,
  owner: Pick<Binding, 'device' | 'entity'>,
): readonly Binding[] {
  const bindings: Binding[] = [];
  const platform = toText(config['platform']).slice(0, 64);
  const add = (rawTopic: unknown, use: Pick<Binding, 'kind' | 'convert'> & Partial<Binding>): void => {
    // A leading or trailing `~` stands for the base topic.
    const topic = toText(rawTopic).replace(/^~|~$/, () => toText(config['~']));
    if (/^[^+#\0]{1,256}$/.test(topic)) bindings.push({ ...owner, platform, part: undefined, topic, ...use });
    else values.errors.push('a topic has 1 to 256 characters and no wildcards');
  };
  for (const [key, topic] of Object.entries(config)) {
    const use = topic === null || topic === '' ? undefined : findUse(key, config, values);
    if (use !== undefined) add(topic, use);
  }
  // A light with `schema: template` has all its values on one topic.
  for (const part of config['schema'] === 'template' && 'state_topic' in config ? lightParts : []) {
    if (`${part}_template` in config) {
      add(config['state_topic'], { kind: 'property', part, convert: values.createStateDecoder(part) });
    }
  }
  // Availability is given either by `availability_topic` or as a list, so convert the former to a list entry.
  const singleAvailability = {
    ...config,
    topic: config['availability_topic'],
    value_template: config['availability_template'],
  };
  const isAnyTopicEnough = config['availability_mode'] === 'any';
  for (const entry of [singleAvailability, ...[config['availability']].flat().slice(0, 8).map(expandAbbreviations)]) {
    if (entry['topic'] === undefined) continue;
    add(entry['topic'], {
      kind: 'availability',
      needsOne: isAnyTopicEnough,
      convert: values.createAvailabilityDecoder(entry),
    });
  }
  return bindings;
}

const lightParts = ['brightness', 'color_temperature', 'red', 'green', 'blue', 'effect'];

/** Derives from a configuration key, such as `brightness_state_topic`, what its topic is used for. */
function findUse(
  key: string,
  config: Config,
  values: EntityValues,
): (Pick<Binding, 'kind' | 'convert'> & Partial<Binding>) | undefined {
  const [commandKey, attribute] =
    /^(?:(\w{1,32})_)?command_topic$/.exec(key) ?? /^set_(position|fan_speed)_topic$/.exec(key) ?? [];
  if (commandKey !== undefined) {
    return { kind: 'command', part: attribute, convert: values.createEncoder(key, attribute) };
  }
  if (key === 'json_attributes_topic') {
    // Some versions of Zigbee2MQTT give each entity the whole state of the device as its attributes. An empty object
    // id assigns the value to the device instead of the entity, so that it is stored only once.
    const isWholeState = config[key] === config['state_topic'] && config['json_attributes_template'] === undefined;
    return {
      kind: 'property',
      part: 'attributes',
      convert: values.createAttributesDecoder(),
      ...(isWholeState && { entity: '' }),
    };
  }
  const [stateKey, part] =
    /^(?:(\w{1,32})_)?(?:state|status)_topic$/.exec(key) ??
    /^(current_\w{1,32}|position|action|latest_version)_topic$/.exec(key) ??
    [];
  if (config['platform'] === 'event' || config['platform'] === 'device_automation') {
    return stateKey !== undefined || key === 'topic' ? { kind: 'event', part, convert: values.event() } : undefined;
  }
  return stateKey === undefined ? undefined : { kind: 'property', part, convert: values.createStateDecoder(part) };
}
