/**
 * Resolves the `protocol` option of a listener or broker to one device protocol. Each source is the name of a built-in
 * protocol, a name with a setting (`zigbee2mqtt:attic`), a profile, or a protocol object. A profile is a protocol that
 * is written in YAML. Several sources are combined, and tried in order.
 */
import { readField } from '../../../base/errors.ts';
import { optionError } from '../../../base/option-checks.ts';
import { JsonProtocol } from '../gateway/json-protocol.ts';
import { ProfileProtocol } from '../profiles/profile-protocol.ts';
import { readProfile } from '../profiles/read-profile.ts';
import { profilesWithSetting, builtInProfiles } from '../profiles/built-in-profiles.ts';
import { CombinedProtocol } from '../protocols/combined-protocol.ts';
import { HomeAssistantProtocol } from '../protocols/home-assistant/home-assistant-protocol.ts';
import { JetLinksProtocol } from '../protocols/jetlinks-protocol.ts';
import { SparkplugProtocol } from '../protocols/sparkplug/sparkplug-protocol.ts';
import { ThingsBoardProtocol } from '../protocols/thingsboard/thingsboard-protocol.ts';
import type { DeviceProtocol } from '../api/device.ts';
import type { ResourceDocument } from '../../../host/resource-kind.ts';
import type { ResourceSource } from '../../../state/resources/api.ts';
import { readResourceFiles } from '../../../state/resources/api/resource-files.ts';
import { readDocuments, readLocated, type Warn } from './yaml-documents.ts';

type Source = string | ResourceSource | DeviceProtocol;
type WallClock = { wallMs(): number };

const protocolFactories = new Map<string, (clock: WallClock) => DeviceProtocol>([
  ['homeassistant', (clock) => new HomeAssistantProtocol(clock)],
  ['jetlinks', (clock) => new JetLinksProtocol(clock)],
  ['sparkplug', (clock) => new SparkplugProtocol(clock)],
  ['thingsboard', (clock) => new ThingsBoardProtocol(clock)],
  ['json', () => new JsonProtocol()],
]);
/** The names of the included protocols. */
export const protocolNames: readonly string[] = [...builtInProfiles.keys(), ...protocolFactories.keys()];
/** Prefix of `sparkplug:ID`, where ID is the id of the primary host. */
const sparkplugHost = 'sparkplug:';

/** Protocols that are tried last, because their topics may begin with anything. */
const triedLast: readonly Source[] = ['shelly', 'json', 'homeassistant'];

/** The sort key of a source. It is -1 for all but `triedLast`, so the others come first and keep their order. */
function rankOf(source: Source): number {
  return triedLast.indexOf(
    typeof source === 'string' && source.startsWith('homeassistant:') ? 'homeassistant' : source,
  );
}

/** Parses `NAME:SETTING`. Throws `invalid-options` for a setting that cannot be part of a topic. */
function findSetting(source: string): { readonly name: string; readonly setting: string } | undefined {
  const [, name = '', setting = ''] = /^([\w-]+):(.*)$/s.exec(source) ?? [];
  if (!profilesWithSetting.has(name) && name !== 'homeassistant') return undefined;
  const levels = setting.replace(/\/$/, '').split('/');
  // The setting of Tasmota is its full topic, which must contain each placeholder exactly once.
  const placeholders = name === 'tasmota' ? ['%prefix%', '%topic%'] : [];
  const others = levels.filter((level) => !placeholders.includes(level));
  const hasPlaceholders =
    placeholders.every((placeholder) => levels.includes(placeholder)) &&
    others.length === levels.length - placeholders.length;
  if (hasPlaceholders && others.every((level) => /^[\p{L}\p{N}_][\p{L}\p{N}_.-]*$/u.test(level))) {
    return { name, setting: levels.join('/') };
  }
  const example = name === 'tasmota' ? 'home/%topic%/%prefix%' : 'attic';
  throw optionError('protocol', `give levels of letters, digits, _, . and -, as in ${name}:${example}`, source);
}

/** Implements `loadDeviceProtocol`. */
export async function openProtocols(
  sources: readonly Source[],
  clock: WallClock,
  warn?: Warn,
): Promise<DeviceProtocol> {
  const protocols: DeviceProtocol[] = [];
  for (const source of [...new Set(sources)].toSorted((left, right) => rankOf(left) - rankOf(right))) {
    protocols.push(...(await openSource(source, clock, warn)));
  }
  const [first] = protocols;
  if (first === undefined) throw optionError('protocol', 'give at least one', 'an empty list');
  return protocols.length === 1 ? first : new CombinedProtocol(protocols);
}

/**
 * Reads the `protocol` field of a resource: names, profiles from `!file`, or inline profiles. It never reads from the
 * node's file system.
 */
export function openProtocolField(
  { fields, texts, files, source, warn }: ResourceDocument,
  clock: WallClock,
): Promise<DeviceProtocol> {
  // `texts` has each value as it was written, which for `!file` is the file name. `fields` then has the file's content.
  const asWritten = [texts['protocol']].flat();
  const sources = [fields['protocol']].flat().map((value, index): Source => {
    const base = Array.isArray(fields['protocol']) ? ['protocol', String(index)] : ['protocol'];
    if (typeof value !== 'string') {
      return readLocated(source, base, () => createProfileReader(warn)(value, asWritten[index]));
    }
    const file = String(asWritten[index]);
    if (files.has(file)) return { file: `protocol ${file}`, text: value };
    if (protocolNames.includes(value) || value.startsWith(sparkplugHost) || findSetting(value) !== undefined) {
      return value;
    }
    throw optionError(
      'protocol',
      `give ${protocolNames.join(', ')}, or a file such as !file meter.yaml or !file meter.js`,
      value,
    );
  });
  return openProtocols(sources, clock);
}

async function openSource(
  source: Source,
  clock: WallClock,
  warn: Warn | undefined,
): Promise<readonly DeviceProtocol[]> {
  if (typeof source !== 'string') {
    if ((readField(source, 'decode') ?? readField(source, 'text')) === undefined) {
      throw optionError('protocol', 'give a name, a path, { file, text } or a protocol', source);
    }
    return 'decode' in source ? [source] : readDocuments(source, createProfileReader(warn), warn);
  }
  if (source.startsWith(sparkplugHost)) return [new SparkplugProtocol(clock, source.slice(sparkplugHost.length))];
  const parsedSetting = findSetting(source);
  if (parsedSetting?.name === 'homeassistant') return [new HomeAssistantProtocol(clock, parsedSetting.setting)];
  const create = protocolFactories.get(source);
  const text =
    parsedSetting === undefined
      ? builtInProfiles.get(source)
      : profilesWithSetting.get(parsedSetting.name)?.(parsedSetting.setting);
  if (create !== undefined) return [create(clock)];
  if (text !== undefined) return readDocuments({ file: source, text }, createProfileReader());
  if (!/[./\\]/.test(source)) {
    throw optionError('protocol', `give ${protocolNames.join(', ')}, or the path of a profile`, source);
  }
  return (await readResourceFiles([source], undefined)).flatMap((file) =>
    readDocuments(file, createProfileReader(warn), warn),
  );
}

function createProfileReader(warn?: Warn): (document: unknown, typed: unknown) => DeviceProtocol {
  return (document, typed) => new ProfileProtocol(readProfile(document, typed, warn));
}
