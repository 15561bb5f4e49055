import { findAddress, type Address } from '../core/address.js';
import { ClusterError } from '../core/errors.js';
import { withoutUndefined } from '../core/option-checks.js';
import type { ConsoleOptions } from '../console/console-options.js';
import type { RegistryOptions } from '../state/registry/options.js';
import { ConfigFile, type TextKey, type TextTree } from './config-file.js';
import type { TlsOptions } from '../node/options/node-options.js';
import type { GuestOptions } from '../node/guests/connect-guest.js';
import { toLinkTls } from './link-tls.js';
import { readPairs, readSecretPairs } from './read-pairs.js';
import { resolveMqttConfig } from './mqtt-config.js';
import type { MqttBrokerOptions } from '../features/broker/mqtt-broker-options.js';
import { toRegistryOptions } from './registry-config.js';

/** What `scalebus node` runs, after flags, environment and config file are merged. */
export interface NodeConfig {
  readonly name: string | undefined;
  readonly listen: Address | undefined;
  readonly advertise: string | undefined;
  readonly seeds: readonly string[] | undefined;
  readonly key: string | undefined;
  readonly label: string | undefined;
  /** Folder for what must survive a restart. */
  readonly data: string | undefined;
  readonly processes?: number | 'auto';
  readonly acceptedKey?: string;
  /** Certificates for the links. */
  readonly tls?: TlsOptions;
  readonly tags: Readonly<Record<string, string>>;
  /** Accounts of edges with their keys and rights, and the roles of accounts. `createNode` checks them. */
  readonly accounts: TextTree;
  readonly roles: TextTree;
  readonly registry?: RegistryOptions;
  /** A file with the options of the registry. */
  readonly registryConfig?: string;
  /** Set for an edge. */
  readonly edge: EdgeConfig | undefined;
  readonly insecure: boolean;
  readonly trace?: boolean;
  /** The MQTT broker, with the gateway for devices. */
  readonly mqtt: MqttBrokerOptions | undefined;
  /** Where the console listens. */
  readonly http: Address | undefined;
  /** Users of the console with their passwords. */
  readonly httpUsers: Readonly<Record<string, string>>;
  /** More options of the console. */
  readonly httpOptions?: Pick<ConsoleOptions, 'accounts' | 'tls' | 'origins'>;
  /** Protocols of the devices of the broker: names, profiles and modules. */
  readonly devices?: readonly string[];
  /** Files with products. */
  readonly products?: readonly string[];
  readonly rules: readonly string[];
  /** Modules that extend the node. */
  readonly load: readonly string[];
}

/** The hub of an edge. */
export interface EdgeConfig {
  readonly hub: readonly string[];
  readonly name?: string;
  readonly key: string;
}

/** Flags as the argument parser gives them. */
export interface NodeFlags {
  readonly config?: string;
  readonly name?: string;
  readonly listen?: string;
  readonly advertise?: string;
  readonly seed?: readonly string[];
  readonly key?: string;
  readonly label?: string;
  readonly data?: string;
  readonly processes?: string;
  readonly acceptedKey?: string;
  readonly tlsCert?: string;
  readonly tlsKey?: string;
  readonly tlsCa?: string;
  readonly tag?: readonly string[];
  readonly account?: readonly string[];
  readonly registry?: string | true;
  readonly registryConfig?: string;
  readonly registryAcceptDamage?: boolean;
  readonly edge?: boolean;
  readonly hub?: string;
  readonly hubAccount?: string;
  readonly hubKey?: string;
  readonly insecure?: boolean;
  readonly trace?: boolean;
  readonly mqtt?: string;
  readonly mqttPasswords?: string;
  readonly mqttAcl?: string;
  readonly http?: string;
  readonly httpUser?: readonly string[];
  readonly httpAccounts?: boolean;
  readonly httpOrigin?: readonly string[];
  readonly httpCert?: string;
  readonly httpKey?: string;
  readonly devices?: readonly string[];
  readonly product?: readonly string[];
  readonly rule?: readonly string[];
  readonly load?: readonly string[];
}

/** Environment variables by name. */
export type Environment = Readonly<Record<string, string | undefined>>;

/**
 * Merges flags, environment variables and the config file. A flag wins over a variable, and a variable over the file. docs/guide/cli.md lists
 * them all. Throws `invalid-options` or `insecure-address` and names the flag, variable or key that is wrong.
 */
export function resolveNodeConfig(flags: NodeFlags, env: Environment): NodeConfig {
  const path = flags.config ?? readVariable(env, 'SCALEBUS_CONFIG');
  const file = path === undefined ? undefined : new ConfigFile(path);
  const find = (key: TextKey): Given | undefined => findText(key, { flags, env, file });
  const insecure = flags.insecure ?? readSwitch(env, 'SCALEBUS_INSECURE') ?? file?.findSwitch('insecure') ?? false;
  return {
    name: find('name')?.value,
    listen: toAddress(find('listen')),
    advertise: find('advertise')?.value,
    key: checkKey(find('key')),
    label: find('label')?.value,
    data: flags.data ?? readVariable(env, 'SCALEBUS_DATA') ?? file?.findFile('data'),
    edge: findEdge(flags, env, file),
    insecure,
    ...(findTrace({ flags, env, file }) ? { trace: true } : {}),
    mqtt: findMqtt({ flags, env, file }, insecure),
    http: toAddress(find('http')),
    ...findHttpOptions({ flags, env, file }),
    ...withoutUndefined({ processes: toProcesses(find('processes')), acceptedKey: checkKey(find('acceptedKey')) }),
    ...withoutUndefined({ tls: findLinkTls({ flags, env, file }) }),
    ...findRegistry({ flags, env, file }),
    ...findDevices({ flags, env, file }),
    ...resolveLists(flags, env, file),
    ...resolveAccounts(flags, env, file),
  };
}

/** What a command takes from the variables of a node, besides the key, to connect to it. */
export function findGuestSecurity(env: Environment): Pick<GuestOptions, 'acceptedKeys' | 'tls'> {
  const sources = { flags: {}, env, file: undefined };
  const accepted = checkKey(findText('acceptedKey', sources));
  return withoutUndefined({ acceptedKeys: accepted === undefined ? undefined : [accepted], tls: findLinkTls(sources) });
}

function findLinkTls({ flags, env, file }: Sources): TlsOptions | undefined {
  return toLinkTls(
    flags.tlsCert ?? readVariable(env, 'SCALEBUS_TLS_CERT') ?? file?.findFile('tlsCert'),
    flags.tlsKey ?? readVariable(env, 'SCALEBUS_TLS_KEY') ?? file?.findFile('tlsKey'),
    flags.tlsCa ?? readVariable(env, 'SCALEBUS_TLS_CA') ?? file?.findFile('tlsCa'),
  );
}

function resolveAccounts(
  flags: NodeFlags,
  env: Environment,
  file: ConfigFile | undefined,
): Pick<NodeConfig, 'accounts' | 'roles' | 'httpUsers'> {
  const users = flags.httpUser ?? readList(env, 'SCALEBUS_HTTP_USERS');
  const accounts = flags.account ?? readList(env, 'SCALEBUS_ACCOUNTS');
  return {
    httpUsers: users === undefined ? (file?.findPairs('httpUsers') ?? {}) : readSecretPairs(users, 'user'),
    accounts: accounts === undefined ? (file?.findTree('accounts') ?? {}) : readSecretPairs(accounts, 'account'),
    roles: file?.findTree('roles') ?? {},
  };
}

function resolveLists(
  flags: NodeFlags,
  env: Environment,
  file: ConfigFile | undefined,
): Pick<NodeConfig, 'seeds' | 'tags' | 'rules' | 'load'> {
  const tags = flags.tag ?? readList(env, 'SCALEBUS_TAGS');
  const findFiles = (given: readonly string[] | undefined, key: 'rules' | 'load'): readonly string[] =>
    given ?? readList(env, `SCALEBUS_${key.toUpperCase()}`) ?? file?.findFiles(key) ?? [];
  return {
    seeds: flags.seed ?? readList(env, 'SCALEBUS_SEEDS') ?? file?.findTexts('seeds'),
    tags: tags === undefined ? (file?.findPairs('tags') ?? {}) : readPairs(tags, 'tag'),
    rules: findFiles(flags.rule, 'rules'),
    load: findFiles(flags.load, 'load'),
  };
}

function findHttpOptions({ flags, env, file }: Sources): Pick<NodeConfig, 'httpOptions'> {
  const accounts = flags.httpAccounts ?? readSwitch(env, 'SCALEBUS_HTTP_ACCOUNTS') ?? file?.findSwitch('httpAccounts');
  const tls = toTls(
    flags.httpCert ?? readVariable(env, 'SCALEBUS_HTTP_CERT') ?? file?.findFile('httpCert'),
    flags.httpKey ?? readVariable(env, 'SCALEBUS_HTTP_KEY') ?? file?.findFile('httpKey'),
  );
  const origins = flags.httpOrigin ?? readList(env, 'SCALEBUS_HTTP_ORIGINS') ?? file?.findTexts('httpOrigins');
  const httpOptions = withoutUndefined({ accounts, tls, origins });
  return Object.keys(httpOptions).length === 0 ? {} : { httpOptions };
}

function toTls(cert: string | undefined, key: string | undefined): ConsoleOptions['tls'] {
  if (cert !== undefined && key !== undefined) return { cert, key };
  if ((cert ?? key) === undefined) return undefined;
  throw new ClusterError('invalid-options', 'HTTPS needs both --http-cert and --http-key');
}

function findDevices({ flags, env, file }: Sources): Pick<NodeConfig, 'devices' | 'products'> {
  const written = file?.findTexts('devices')?.map((text) => (/[./\\]/.test(text) ? file.toPath(text) : text));
  return withoutUndefined({
    devices: splitList(flags.devices?.join(',')) ?? readList(env, 'SCALEBUS_DEVICES') ?? written,
    products: flags.product ?? readList(env, 'SCALEBUS_PRODUCTS') ?? file?.findFiles('products'),
  });
}

function findRegistry({ flags, env, file }: Sources): Pick<NodeConfig, 'registry' | 'registryConfig'> {
  const voters = flags.registry?.toString() ?? readVariable(env, 'SCALEBUS_REGISTRY');
  const registry = toRegistryOptions(
    voters,
    file?.findTree('registry'),
    flags.registryAcceptDamage ?? readSwitch(env, 'SCALEBUS_REGISTRY_ACCEPT_DAMAGE') ?? false,
  );
  const registryConfig =
    flags.registryConfig ?? readVariable(env, 'SCALEBUS_REGISTRY_CONFIG') ?? file?.findFile('registryConfig');
  return withoutUndefined({ registry, registryConfig });
}

/** An edge needs a hub and the key of its account there. */
function findEdge(flags: NodeFlags, env: Environment, file: ConfigFile | undefined): EdgeConfig | undefined {
  const hub = splitList(flags.hub) ?? readList(env, 'SCALEBUS_HUB') ?? file?.findTexts('hub');
  const key = flags.hubKey ?? readVariable(env, 'SCALEBUS_HUB_KEY') ?? file?.findText('hubKey');
  const isEdge = flags.edge ?? readSwitch(env, 'SCALEBUS_EDGE') ?? false;
  if (hub === undefined && !isEdge) return undefined;
  if (hub === undefined) throw new ClusterError('invalid-options', 'an edge needs its hub: give --hub HOST:PORT');
  if (key !== undefined) return { hub, key, ...findHubAccount(flags, env, file) };
  const text = 'an edge needs the key of its account at the hub: give SCALEBUS_HUB_KEY or --hub-key KEY';
  throw new ClusterError('invalid-options', text);
}

function findHubAccount(flags: NodeFlags, env: Environment, file: ConfigFile | undefined): Pick<EdgeConfig, 'name'> {
  const name = flags.hubAccount ?? readVariable(env, 'SCALEBUS_HUB_ACCOUNT') ?? file?.findText('hubAccount');
  return name === undefined ? {} : { name };
}

interface Sources {
  readonly flags: NodeFlags;
  readonly env: Environment;
  readonly file: ConfigFile | undefined;
}

function findText(key: TextKey, { flags, env, file }: Sources): Given | undefined {
  const flag = key.replaceAll(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`);
  const variable = `SCALEBUS_${flag.replaceAll('-', '_').toUpperCase()}`;
  return (
    toGiven(flags[key], `--${flag}`) ??
    toGiven(readVariable(env, variable), variable) ??
    toGiven(file?.findText(key), file?.nameOf(key) ?? '')
  );
}

/** A value, and the flag, variable or key that it comes from. */
interface Given {
  readonly value: string;
  readonly from: string;
}

function toGiven(value: string | undefined, from: string): Given | undefined {
  return value === undefined ? undefined : { value, from };
}

/** The value of a variable. An empty variable counts as not set, because shells and CI systems write it that way. */
export function readVariable(env: Environment, variable: string): string | undefined {
  const value = env[variable];
  return value === '' ? undefined : value;
}

function readList(env: Environment, variable: string): readonly string[] | undefined {
  return splitList(readVariable(env, variable));
}

function splitList(text: string | undefined): readonly string[] | undefined {
  const parts = text?.split(',').map((part) => part.trim());
  return parts?.filter((part) => part !== '');
}

function readSwitch(env: Environment, variable: string): boolean | undefined {
  const value = readVariable(env, variable);
  if (value === undefined) return undefined;
  if (value === 'true' || value === 'false') return value === 'true';
  throw new ClusterError('invalid-options', `${variable} is ${JSON.stringify(value)}; expected true or false`);
}

/** `createNode` checks the key as well, but this error can name the flag, variable or file. It never shows the key. */
function checkKey(key: Given | undefined): string | undefined {
  if (key === undefined || key.value.length >= 16) return key?.value;
  const { length } = key.value;
  throw new ClusterError('invalid-options', `${key.from} has ${length} characters; expected at least 16`);
}

function findTrace({ flags, env, file }: Sources): boolean {
  return flags.trace ?? readSwitch(env, 'SCALEBUS_TRACE') ?? file?.findSwitch('trace') ?? false;
}

function findMqtt(sources: Sources, insecure: boolean): MqttBrokerOptions | undefined {
  const { flags, env, file } = sources;
  const passwords =
    flags.mqttPasswords ?? readVariable(env, 'SCALEBUS_MQTT_PASSWORDS') ?? file?.findFile('mqttPasswords');
  const aclFile = flags.mqttAcl ?? readVariable(env, 'SCALEBUS_MQTT_ACL') ?? file?.findFile('mqttAcl');
  const hasJetLinks = findDevices(sources).devices?.includes('jetlinks') === true;
  return resolveMqttConfig({ hasJetLinks, listen: findText('mqtt', sources), passwords, aclFile, insecure, file });
}

function toProcesses(text: Given | undefined): number | 'auto' | undefined {
  if (text === undefined) return undefined;
  if (text.value.toLowerCase() === 'auto') return 'auto';
  if (/^[1-9]\d*$/.test(text.value)) return Number(text.value);
  throw new ClusterError('invalid-options', `${text.from} is ${JSON.stringify(text.value)}; expected auto or a number`);
}

function toAddress(text: Given | undefined): Address | undefined {
  if (text === undefined) return undefined;
  const address = findAddress(text.value);
  if (address !== undefined) return address;
  const expected = 'HOST:PORT, or [IPV6]:PORT';
  throw new ClusterError('invalid-options', `${text.from} is ${JSON.stringify(text.value)}; expected ${expected}`);
}
