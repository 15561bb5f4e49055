import { ClusterError } from '../core/errors.js';
import { withoutUndefined } from '../core/option-checks.js';
import { resolveBrokerSettings } from '../features/broker/broker-settings.js';
import { findListenerPlace, listenerForms } from '../features/broker/listener-options.js';
import type { Resolved } from '../config/field.js';
import type { MqttBrokerOptions } from '../features/broker/options.js';
import type { commandFields } from './config-fields.js';

/** What the broker needs to know besides the options of the command. */
export interface MqttSources {
  /** The flag, variable or key that `mqtt` comes from. */
  readonly from: string;
  /** The key `mqttBroker` of the config file, without defaults. */
  readonly written: MqttBrokerOptions | undefined;
  readonly insecure: boolean;
}

/** The options of the broker of `scalebus node`; `undefined` without one. Throws `invalid-options` or `insecure-address`. */
export function resolveMqttConfig(
  { mqtt, mqttPasswords: passwords, mqttAcl: aclFile, devices }: Resolved<typeof commandFields>,
  { from, written, insecure }: MqttSources,
): MqttBrokerOptions | undefined {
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
  const flags = withoutUndefined({ listen: mqtt === undefined ? undefined : toUrls(mqtt, from), logins, aclFile });
  const given = { devices: true, insecure, ...written, ...flags };
  const options = withOwnLogins(given, devices ?? []);
  check(options, mqtt === undefined ? 'mqttBroker has a listener' : `${from} is ${JSON.stringify(mqtt)}`);
  return options;
}

/** The protocols of other platforms have their own logins. */
function withOwnLogins(options: MqttBrokerOptions, devices: readonly string[]): MqttBrokerOptions {
  const { insecure, logins } = options;
  const own = (['jetlinks', 'thingsboard'] as const).filter((kind) => devices.includes(kind)).map((kind) => ({ kind }));
  return own.length === 0 || (insecure === true && logins === undefined)
    ? options
    : { ...options, logins: [own, logins ?? []].flat() };
}

/** A mistake is reported before the node starts. */
function check(options: MqttBrokerOptions, where: string): void {
  try {
    resolveBrokerSettings(options);
  } catch (error) {
    if (!(error instanceof ClusterError) || error.code !== 'insecure-address') throw error;
    const todo =
      'give a loopback address, --mqtt-passwords FILE, logins in the config file, or --insecure for a closed network';
    throw new ClusterError(
      'insecure-address',
      `${where}, which other machines can reach, and every client would be let in: ${todo}`,
    );
  }
}

function toUrls(value: string, from: string): readonly string[] {
  const urls = value.split(',').map((url) => url.trim());
  if (urls.every((url) => findListenerPlace(url) !== undefined)) return urls;
  throw new ClusterError('invalid-options', `${from} is ${JSON.stringify(value)}; expected ${listenerForms}`);
}
