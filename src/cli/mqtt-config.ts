import { ClusterError } from '../core/errors.js';
import { withoutUndefined } from '../core/option-checks.js';
import { resolveBrokerSettings } from '../features/broker/broker-settings.js';
import { findListenerPlace, listenerForms } from '../features/broker/listener-options.js';
import type { MqttBrokerOptions } from '../features/broker/mqtt-broker-options.js';
import type { ConfigFile, TextTree } from './config-file.js';

/** What flags, variables and the config file say about MQTT. */
export interface MqttSources {
  /** Addresses with commas between them, and the flag, variable or key that they come from. */
  readonly listen: { readonly value: string; readonly from: string } | undefined;
  readonly passwords: string | undefined;
  readonly aclFile: string | undefined;
  /** The devices speak JetLinks' protocol, which has its own login. */
  readonly hasJetLinks: boolean;
  readonly insecure: boolean;
  readonly file: ConfigFile | undefined;
}

/** The options of the broker of `scalebus node`; `undefined` without one. Throws `invalid-options` or `insecure-address`. */
export function resolveMqttConfig({
  listen,
  passwords,
  aclFile,
  hasJetLinks,
  insecure,
  file,
}: MqttSources): MqttBrokerOptions | undefined {
  const written = file === undefined ? undefined : readOptions(file);
  if (listen === undefined && written === undefined) {
    if ((passwords ?? aclFile) === undefined) return undefined;
    throw new ClusterError('invalid-options', 'a password file or ACL file needs a broker: give --mqtt HOST:PORT');
  }
  const logins =
    passwords === undefined
      ? undefined
      : [{ kind: 'password-file', file: passwords } as const, written?.logins ?? []].flat();
  const flags = withoutUndefined({ listen: listen && toUrls(listen), logins, aclFile });
  const given = { devices: true, insecure, ...written, ...flags };
  const options = hasJetLinks ? withJetLinksLogin(given) : given;
  check(
    options,
    listen === undefined ? 'mqttBroker has a listener' : `${listen.from} is ${JSON.stringify(listen.value)}`,
  );
  return options;
}

function withJetLinksLogin(options: MqttBrokerOptions): MqttBrokerOptions {
  const { insecure, logins } = options;
  return insecure === true && logins === undefined
    ? options
    : { ...options, logins: [{ kind: 'jetlinks' } as const, logins ?? []].flat() };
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

function toUrls({ value, from }: NonNullable<MqttSources['listen']>): readonly string[] {
  const urls = value.split(',').map((url) => url.trim());
  if (urls.every((url) => findListenerPlace(url) !== undefined)) return urls;
  throw new ClusterError('invalid-options', `${from} is ${JSON.stringify(value)}; expected ${listenerForms}`);
}

function readOptions(file: ConfigFile): MqttBrokerOptions | undefined {
  const tree = file.findTree('mqttBroker');
  if (tree === undefined) return undefined;
  const options = toValue(tree, '', file);
  if (typeof options === 'object' && options !== null && !Array.isArray(options)) return options;
  throw new ClusterError(
    'invalid-options',
    'mqttBroker of the config file: expected options, such as { listen: 127.0.0.1:1883 }',
  );
}

/** The name of an option says what its text means, so a secret such as `0123` stays a text. */
function toValue(tree: TextTree, name: string, file: ConfigFile): unknown {
  if (name === 'headers') return tree;
  if (Array.isArray(tree)) return tree.map((item: TextTree) => toValue(item, name, file));
  if (typeof tree !== 'string') {
    return Object.fromEntries(Object.entries(tree).map(([key, item]) => [key, toValue(item, key, file)]));
  }
  if (/(?:Max|Ms|Copies|PerSecond)$/.test(name) && /^\d+$/.test(tree)) return Number(tree);
  if (/^(?:insecure|mutual|verify|devices)$/.test(name) && /^(?:true|false)$/i.test(tree)) {
    return tree.toLowerCase() === 'true';
  }
  const isPath = /^(?:file|aclFile|cert|key|ca|crl|publicKey)$/.test(name) && !tree.includes('-----BEGIN ');
  return isPath ? file.toPath(tree) : tree;
}
