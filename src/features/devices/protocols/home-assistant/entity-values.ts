import { isRecord } from '../../../../config/field-errors.ts';
import { findNumber } from '../../../../config/read-leaf.ts';
import { ClusterError, withoutCode } from '../../../../base/errors.ts';
import { findOwn } from '../../../../base/own-property.ts';
import { findJson } from '../payloads.ts';
import { toText } from './jinja/values.ts';
import { compileTemplate, type ValueTemplate } from './value-template.ts';

/** The configuration of an entity, with abbreviated keys expanded. */
export type Config = Readonly<Record<string, unknown>>;

/**
 * Builds the functions that decode and encode the MQTT payloads of one Home Assistant entity, from the configuration in
 * its discovery message. For a switch, for example, they map `ON` to `true` and back.
 *
 * An entity is one function of a device, and its platform is its type, such as `light`. A `part` is one of its
 * attributes, such as `brightness`, and `undefined` stands for its main state.
 *
 * The configuration may contain Jinja templates. Compiled templates, decoders and encoders all have the type
 * `ValueTemplate`. In its input, `value` is the payload as a string or the value of a command, `json` is the parsed
 * payload, and `more` has additional template variables. A decoder returns `undefined` if a payload has no value for
 * the entity.
 */
export class EntityValues {
  /** Errors of templates that could not be compiled. Each disables only its own value or command. */
  readonly errors: string[] = [];
  readonly #config: Config;
  readonly #platform: string;
  readonly #name: string;

  constructor(config: Config, name: string) {
    this.#config = config;
    this.#platform = toText(config['platform']);
    this.#name = name;
  }

  /** Returns the decoder of an availability topic. It gives `true`, `false`, or `undefined` for an unknown payload. */
  createAvailabilityDecoder(entry: Config): ValueTemplate {
    const template = this.#decodingTemplate(['value_template'], entry);
    const states = toStates(entry['payload_available'] ?? 'online', entry['payload_not_available'] ?? 'offline');
    return (input) => states.get(toText(template(input)).trim());
  }

  /** Returns the decoder for the state of the entity, or for a part such as `brightness`. */
  createStateDecoder(part: string | undefined): ValueTemplate {
    // A device trigger announces a `payload`, and reacts only to messages that equal it.
    const { payload: trigger } = this.#config;
    const template = this.#decodingTemplate(this.#templateKeys(part));
    const states = this.#statesOf(part);
    const convert = this.#converterOf(part);
    const isJsonLight = part === undefined && this.#platform === 'light' && this.#config['schema'] === 'json';
    return (input) => {
      // Zigbee2MQTT sends all values of a device on the topic of its light. A message without `state` is about
      // something else, such as the link quality.
      if (isJsonLight && isRecord(input.json) && !Object.hasOwn(input.json, 'state')) return undefined;
      const value = template(input);
      const text = toText(value).trim();
      if (text === '' || (trigger !== undefined && text !== toText(trigger))) return undefined;
      return states?.get(text) ?? (typeof value === 'string' ? convert(text, value !== input.value) : value);
    };
  }

  /**
   * Returns the decoder for events. It ignores a result without an event type, because Zigbee2MQTT sends every state to
   * its event entities too.
   */
  event(): ValueTemplate {
    const read = this.createStateDecoder(undefined);
    return (input) => {
      const data = read(input) ?? undefined;
      const isEmpty = this.#platform === 'event' && isRecord(data) && (data['event_type'] ?? '') === '';
      return isEmpty ? undefined : data;
    };
  }

  /** Returns the decoder for `json_attributes_topic`. It gives an object, or `undefined` for any other result. */
  createAttributesDecoder(): ValueTemplate {
    const template = this.#decodingTemplate(['json_attributes_template']);
    return (input) => {
      const value = template(input);
      // Without a template the value is the payload itself, which is already parsed.
      const data = value === input.value ? input.json : typeof value === 'string' ? findJson(value) : value;
      return isRecord(data) ? data : undefined;
    };
  }

  /** Returns the encoder for a command topic such as `brightness_command_topic`. */
  createEncoder(key: string, part: string | undefined): ValueTemplate {
    const { schema } = this.#config;
    if (part === undefined && schema === 'template') return this.#createLightEncoder();
    const defaultTemplate = this.#findTemplate([key.replace(/topic$/, 'template')], this.#config);
    // The default template of a siren may ignore the value, and would then sound the siren when it should turn off.
    const offTemplate =
      this.#platform === 'siren' ? this.#findTemplate(['command_off_template'], this.#config) : undefined;
    return (input) => {
      const { value: commandValue } = input;
      const template = offTemplate !== undefined && this.#meansOff(commandValue) ? offTemplate : defaultTemplate;
      const payload = this.#toPayload(commandValue, part);
      const value = typeof commandValue === 'boolean' && schema === 'json' ? { state: payload } : payload;
      if (template === undefined) return value;
      // Home Assistant passes the fields of a service call as variables: `tone` to a siren, `position` to a cover.
      const more = isRecord(commandValue)
        ? commandValue
        : { position: commandValue, tilt_position: commandValue, action: commandValue };
      return template({ ...input, value, more });
    };
  }

  /** A light with `schema: template` has one template for on, and one for off. */
  #createLightEncoder(): ValueTemplate {
    const [on, off] = ['on', 'off'].map((state) => this.#findTemplate([`command_${state}_template`], this.#config));
    return (input) => {
      const { value } = input;
      const more = isRecord(value) ? value : {};
      const isOff = this.#meansOff(value);
      const template = isOff ? off : on;
      return template === undefined ? value : template({ ...input, more: { ...more, state: isOff ? 'off' : 'on' } });
    };
  }

  #meansOff(value: unknown): boolean {
    const state = isRecord(value) ? value['state'] : value;
    const isAnnouncedOff = state !== undefined && state === this.#config['payload_off'];
    return state === false || isAnnouncedOff || toText(state).toLowerCase() === 'off';
  }

  /** `true`, `false` and words such as `OPEN` become the payloads that the entity has announced for them. */
  #toPayload(value: unknown, part: string | undefined): unknown {
    const config = this.#config;
    const singleAction = part === undefined ? findOwn(singleActions, this.#platform) : undefined;
    if (singleAction !== undefined && (this.#platform === 'button' || value === true || (value ?? '') === '')) {
      return config[`payload_${singleAction}`] ?? singleAction.toUpperCase();
    }
    if (typeof value === 'boolean') return this.#booleanToPayload(value, part);
    const hasWords = part === undefined && typeof value === 'string' && wordPlatforms.has(this.#platform);
    return hasWords ? (findOwn(config, `payload_${value.toLowerCase()}`) ?? value) : value;
  }

  #booleanToPayload(value: boolean, part: string | undefined): unknown {
    const word = (findOwn(booleanWords, part ?? this.#platform) ?? ['on', 'off'])[value ? 0 : 1];
    const defaultPayload = part === 'oscillation' ? `oscillate_${value ? 'on' : 'off'}` : word.toUpperCase();
    return this.#config[`payload_${word}`] ?? defaultPayload;
  }

  /** The configuration keys that may hold the decoding template, in order of precedence. */
  #templateKeys(part: string | undefined): readonly string[] {
    if (part === undefined) return ['state_value_template', 'state_template', 'value_template'];
    const partKeys = ['value', 'state', 'status'].map((word) => `${part}_${word}_template`).concat(`${part}_template`);
    return this.#platform === 'climate' || this.#platform === 'water_heater'
      ? [...partKeys, 'value_template']
      : partKeys;
  }

  /** Maps the on and off payloads to booleans. Returns `undefined` if the value is not an on/off state. */
  #statesOf(part: string | undefined): ReadonlyMap<string, boolean> | undefined {
    const config = this.#config;
    if (part !== undefined || !onOffPlatforms.has(this.#platform)) return undefined;
    const [on, off] = config['schema'] === 'template' ? ['on', 'off'] : ['ON', 'OFF'];
    return toStates(
      config['state_on'] ?? config['payload_on'] ?? on,
      config['state_off'] ?? config['payload_off'] ?? off,
    );
  }

  /**
   * Returns the converter for string states. A numeric string becomes a number, unless that would lose meaningful
   * digits, as in the version `1.10` and the code `007`. `isTemplateResult` means that the string is the result of a
   * template, and not the payload itself.
   */
  #converterOf(part: string | undefined): (text: string, isTemplateResult: boolean) => unknown {
    const config = this.#config;
    const platform = this.#platform;
    if (platform === 'text' || platform === 'select') return (text) => text;
    const isMeasured =
      part !== undefined ||
      platform === 'number' ||
      ['unit_of_measurement', 'state_class', 'device_class'].some((key) => (config[key] ?? '') !== '');
    const isVersion = /version|firmware|revision/i.test(`${this.#name} ${toText(config['name'])}`);
    return (text, isTemplateResult) => {
      // Home Assistant treats these as "no value". ESPHome sends `nan` for a sensor that has failed.
      if ((isTemplateResult && text === 'None') || (isMeasured && /^(?:nan|none)$/i.test(text))) return null;
      const number = findNumber(text);
      if (number === undefined) return findJson(text) ?? text;
      // A number cannot hold this many digits exactly.
      if (/^-?\d{16,}$/.test(text)) return text;
      // Anything but a measurement becomes a number only if the number is written in the same way, apart from `.0`.
      return isMeasured || (!isVersion && String(number) === text.replace(/\.0+$/, '')) ? number : text;
    };
  }

  /**
   * Returns the template that decodes a payload. If there is none, the payload is the value. If it is invalid, there is
   * no value.
   */
  #decodingTemplate(keys: readonly string[], config = this.#config): ValueTemplate {
    const before = this.errors.length;
    const template = this.#findTemplate(keys, config);
    return this.errors.length > before ? () => undefined : (template ?? (({ value }) => value));
  }

  /**
   * Compiles the first template among `keys`. A compile error is recorded in `errors`, and thrown when the template is
   * used.
   */
  #findTemplate(keys: readonly string[], config: Config): ValueTemplate | undefined {
    const key = keys.find((one) => typeof config[one] === 'string');
    try {
      return key === undefined ? undefined : compileTemplate(toText(config[key]));
    } catch (error) {
      if (!(error instanceof ClusterError)) throw error;
      this.errors.push(`${key}: ${withoutCode(error.message)}`);
      return () => {
        throw error;
      };
    }
  }
}

/** Platforms whose main state is on or off. */
const onOffPlatforms: ReadonlySet<string> = new Set(['binary_sensor', 'switch', 'light', 'fan', 'siren', 'humidifier']);
/** Platforms whose commands are words, such as `open`, each with a `payload_…` key. */
const wordPlatforms: ReadonlySet<string> = new Set(['cover', 'valve', 'lock', 'alarm_control_panel', 'vacuum']);
/** Platforms that have only one action, with its name. */
const singleActions: Readonly<Record<string, string>> = { button: 'press', update: 'install', scene: 'on' };
/** The actions that `true` and `false` stand for, where they are not `on` and `off`. */
const booleanWords: Readonly<Record<string, readonly [string, string]>> = {
  lock: ['lock', 'unlock'],
  cover: ['open', 'close'],
  valve: ['open', 'close'],
  oscillation: ['oscillation_on', 'oscillation_off'],
};

function toStates(on: unknown, off: unknown): ReadonlyMap<string, boolean> {
  return new Map([
    [toText(on), true],
    [toText(off), false],
  ]);
}
