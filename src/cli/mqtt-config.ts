import { isDeepStrictEqual } from 'node:util';
import { ClusterError } from '../base/errors.ts';
import { withoutUndefined } from '../base/option-checks.ts';
import { resolveBrokerSettings } from '../features/broker/broker-settings.ts';
import { findListenerAddress, listenerForms } from '../features/broker/listener-options.ts';
import type { Resolved } from '../config/field.ts';
import type { MqttBrokerOptions, MqttListener } from '../features/broker/options.ts';
import type { commandFields } from './config-fields.ts';

/** The inputs of the broker's configuration besides the options of the command. */
export interface MqttSources {
  /**
   * Where the broker's addresses were given, for messages: the flag `--mqtt`, its variable, or a key of the config
   * file.
   */
  readonly mqttOrigin: string;
  /** The key `mqttBroker` of the config file, without defaults. */
  readonly fileOptions: MqttBrokerOptions | undefined;
  readonly insecure: boolean;
  readonly warn: (message: string) => void;
}

/**
 * Resolves the broker options of `scalebus node`, or returns `undefined` if it has no broker. Throws `invalid-options`
 * or `insecure-address`.
 */
export function resolveMqttConfig(
  { mqtt, mqttPasswords: passwords, mqttAcl: aclFile, devices }: Resolved<typeof commandFields>,
  sources: MqttSources,
): MqttBrokerOptions | undefined {
  const { mqttOrigin: from, fileOptions: written, insecure } = sources;
  if (mqtt === undefined && written === undefined) {
    if (devices !== undefined) {
      throw new ClusterError('invalid-options', '--devices needs a broker: give --mqtt HOST:PORT');
    }
    if ((passwords ?? aclFile) === undefined) return undefined;
    throw new ClusterError('invalid-options', 'a password file or ACL file needs a broker: give --mqtt HOST:PORT');
  }
  const logins =
    passwords === undefined
      ? undefined
      : [{ kind: 'password-file', file: passwords } as const, written?.logins ?? []].flat();
  const listen = mqtt === undefined ? undefined : replaceListeners(toUrls(mqtt, from), sources);
  const flags = withoutUndefined({ listen, logins, aclFile });
  const merged = { devices: true, insecure, ...written, ...flags };
  const options = withProtocolLogins(merged, devices ?? []);
  validateBrokerOptions(
    options,
    mqtt === undefined ? 'mqttBroker has a listener' : `${from} is ${JSON.stringify(mqtt)}`,
  );
  return options;
}

/**
 * Replaces the listeners of the config file with `urls`, and warns about the settings that are lost.
 *
 * If the file has a listener with the same address, its `proxyProtocol` is kept, because no flag can set that. Its
 * other settings are dropped: the logins and permissions of a listener would take precedence over `--mqtt-passwords`
 * and `--mqtt-acl`.
 */
function replaceListeners(
  urls: readonly string[],
  { mqttOrigin: from, fileOptions: written, warn }: MqttSources,
): (string | MqttListener)[] {
  const listeners = [written?.listen ?? []]
    .flat()
    .map((one): MqttListener => (typeof one === 'string' ? { url: one } : one));
  const warningPrefix = `${from} replaces mqttBroker.listen, so the node ignores`;
  for (const { url, proxyProtocol: _inherited, ...others } of listeners) {
    const ignored = Object.keys(others).join(', ');
    if (!urls.some((one) => isSameAddress(one, url))) {
      warn(`${warningPrefix} the listener ${url}: give only one of the two`);
    } else if (ignored !== '') warn(`${warningPrefix} ${ignored} of the listener ${url}: give only one of the two`);
  }
  return urls.map((url) => {
    const proxyProtocol = listeners.find((one) => isSameAddress(one.url, url))?.proxyProtocol;
    return proxyProtocol === undefined ? url : { url, proxyProtocol };
  });
}

function isSameAddress(url: string, other: string): boolean {
  return isDeepStrictEqual(findListenerAddress(url), findListenerAddress(other));
}

/**
 * Adds the logins, that is, the ways to authenticate a client, that the JetLinks and ThingsBoard device protocols need.
 */
function withProtocolLogins(options: MqttBrokerOptions, devices: readonly string[]): MqttBrokerOptions {
  const { insecure, logins } = options;
  const protocolLogins = (['jetlinks', 'thingsboard'] as const)
    .filter((kind) => devices.includes(kind))
    .map((kind) => ({ kind }));
  // An insecure broker without logins admits every client. Adding a login would lock the others out.
  return protocolLogins.length === 0 || (insecure === true && logins === undefined)
    ? options
    : { ...options, logins: [protocolLogins, logins ?? []].flat() };
}

/** Validates the options, so that an error is reported before the node starts. */
function validateBrokerOptions(options: MqttBrokerOptions, where: string): void {
  try {
    resolveBrokerSettings(options);
  } catch (error) {
    if (!(error instanceof ClusterError) || error.code !== 'insecure-address') throw error;
    const advice =
      'give a loopback address, --mqtt-passwords FILE, logins in the config file, or --insecure for a closed network';
    throw new ClusterError(
      'insecure-address',
      `${where}, which other machines can reach, and every client would be let in: ${advice}`,
    );
  }
}

function toUrls(value: string, mqttOrigin: string): readonly string[] {
  const urls = value.split(',').map((url) => url.trim());
  if (urls.every((url) => findListenerAddress(url) !== undefined)) return urls;
  throw new ClusterError('invalid-options', `${mqttOrigin} is ${JSON.stringify(value)}; expected ${listenerForms}`);
}
