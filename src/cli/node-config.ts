import { resolve } from 'node:path';
import { lan } from '../cluster/membership/node-profiles.ts';
import { isRecord } from '../config/field-errors.ts';
import type { Resolved, Shape, Variables } from '../config/field.ts';
import { fields } from '../config/kinds.ts';
import { read } from '../config/read.ts';
import { dummyVariableValue } from '../config/read-leaf.ts';
import { findSettings, findShortKey, type Flags, readSetting } from '../config/settings.ts';
import type { ConsoleOptions } from '../console/console-options.ts';
import { findAddress, isLoopbackHost } from '../base/address.ts';
import { ClusterError, readField } from '../base/errors.ts';
import { withoutUndefined } from '../base/option-checks.ts';
import type { MqttBrokerOptions } from '../features/broker/options.ts';
import type { GuestOptions } from '../node/guests/connect-guest.ts';
import { nodeFields } from '../node/options/node-fields.ts';
import { createOptionSources } from '../node/node-environment.ts';
import { type NodeOptions, resolveNodeOptions } from '../node/options/node-options.ts';
import { commandFields, configFields, flagFields } from './config-fields.ts';
import { readConfigFile } from './config-file.ts';
import { resolveMqttConfig } from './mqtt-config.ts';

/** The configuration of `scalebus node`, merged from flags, environment variables and the config file. */
export interface NodeConfig extends Pick<
  Resolved<typeof commandFields>,
  'processes' | 'registryConfig' | 'devices' | 'products' | 'rules' | 'load'
> {
  /** The options that were given for `createNode`. */
  readonly node: NodeOptions;
  /** The MQTT broker, with the gateway for devices. */
  readonly mqtt: MqttBrokerOptions | undefined;
  /** The console. */
  readonly http: ConsoleOptions | undefined;
  /** Warnings about the config file. */
  readonly warnings: readonly string[];
}

type Values = Readonly<Record<string, unknown>>;

/**
 * Merges flags, environment variables and the config file. A flag wins over a variable, and a variable over the file.
 * Throws `invalid-options` or `insecure-address` and names the flag, variable or key that is wrong.
 */
export function resolveNodeConfig(flags: Flags, env: Variables): NodeConfig {
  return resolveConfig(flags, env, env);
}

/** Validates and resolves a config file as if no flag or variable were given. Its secrets are not resolved. */
export function checkNodeConfig(config: string): NodeConfig {
  const resolved = resolveConfig({ config }, {}, undefined);
  const { node, warnings } = resolved;
  // A missing key is only a warning, because it often comes from a variable of the node, which is unknown here.
  const isUnprotected =
    node.host !== undefined &&
    !isLoopbackHost(node.host) &&
    (node.key ?? node.tls) === undefined &&
    node.insecure !== true;
  // Called only to validate the options. A dummy cluster key and data directory keep missing ones from being errors.
  resolveNodeOptions(
    { key: dummyVariableValue, ...node, data: node.data ?? dummyVariableValue },
    createOptionSources(),
  );
  const missingValueWarnings = isUnprotected
    ? [`config file ${config} has no key, so the node needs SCALEBUS_KEY`]
    : [];
  if (node.data === undefined && ((node.edge ?? node.copies) !== undefined || Boolean(node.history))) {
    const subject = node.edge === undefined ? 'node' : 'edge';
    missingValueWarnings.push(`config file ${config} has no data, so the ${subject} needs --data or SCALEBUS_DATA`);
  }
  return { ...resolved, warnings: [...warnings, ...missingValueWarnings] };
}

/**
 * Environment variables have two uses here. Those in `env` override settings, as `SCALEBUS_LISTEN` does. Those in
 * `secretVariables` supply the secrets that the config file refers to by name. `secretVariables` is `undefined` for
 * `scalebus check`, which validates the file without the environment of the node.
 */
function resolveConfig(flags: Flags, env: Variables, secretVariables: Variables | undefined): NodeConfig {
  const flagOnlyOptions = read(flagFields, merge({}, readSettings(flagFields.shape, flags, env)));
  const overrides = readSettings(configFields.shape, flags, env);
  const warnings: string[] = [];
  const { config } = flagOnlyOptions;
  const reading = {
    variables: secretVariables,
    overriddenKeys: new Set(overrides.map(({ key }) => key)),
    warn: (line: string) => warnings.push(line),
  };
  const fileValues = config === undefined ? {} : readConfigFile(config, reading);
  if (fileValues['listen'] !== undefined && (fileValues['host'] ?? fileValues['port']) !== undefined) {
    throw new ClusterError('invalid-options', `config file ${config}: give listen, or host and port, not both`);
  }
  const merged = merge(fileValues, [...readFlatAliases(fileValues, config), ...overrides]);
  // An edge (see `findEdge`) needs a key, which often comes from the environment of the node. `scalebus check` cannot
  // see that environment, so it fills in a dummy.
  const needsDummyEdgeKey = secretVariables === undefined && readField(merged['edge'], 'key') === undefined;
  const values = needsDummyEdgeKey ? withValue(merged, ['edge', 'key'], dummyVariableValue) : merged;
  const commandOptions = read(commandFields, { ...values, mqttBroker: undefined }, { allowsUnknown: true });
  const node = toNodeOptions(values, commandOptions, flagOnlyOptions);
  const mqttSource = overrides.find(({ key }) => key === 'mqtt')?.from ?? `config file ${config}: mqtt`;
  // The broker's options are read separately and without defaults, because `resolveMqttConfig` must know which of them
  // the user has set.
  const broker = read(commandFields.shape.mqttBroker, values['mqttBroker'] ?? {}, { withoutDefaults: true });
  const mqtt = resolveMqttConfig(commandOptions, {
    mqttOrigin: mqttSource,
    fileOptions: 'mqttBroker' in values ? broker : undefined,
    insecure: node.insecure === true,
    warn: reading.warn,
  });
  const { processes, registryConfig, devices, products, rules, load } = commandOptions;
  const http = toConsoleOptions(commandOptions);
  if (http === undefined && commandOptions.httpOidc !== undefined) {
    warnings.push(`config file ${config}: httpOidc has no effect without http`);
  }
  return {
    node,
    mqtt,
    http,
    rules,
    load,
    warnings,
    ...withoutUndefined({ processes, registryConfig, devices, products }),
  };
}

/** Reads the TLS settings and the accepted key from a node's variables, so that a command can connect to that node. */
export function findGuestSecurity(env: Variables): Pick<GuestOptions, 'acceptedKeys' | 'tls'> {
  const shape = { tls: nodeFields.shape.tls, acceptedKey: commandFields.shape.acceptedKey };
  const values = merge({}, readSettings(shape, {}, env));
  checkTls(values['tls']);
  const { tls, acceptedKey } = read(fields(shape), values, { withoutDefaults: true });
  return withoutUndefined({ acceptedKeys: acceptedKey === undefined ? undefined : [acceptedKey], tls });
}

/** A value that overrides the config file at `path`. */
interface Override {
  readonly path: readonly string[];
  readonly value: unknown;
  /** The top-level key of the setting in a config file. */
  readonly key: string;
  /** The flag, variable or key that gave the value, for error messages. */
  readonly from: string;
}

function readSettings(shape: Shape, flags: Flags, env: Variables): readonly Override[] {
  return findSettings(shape).flatMap((setting) => {
    const override = readSetting(setting, { flags, env, toPemPath: resolve });
    const { path } = setting;
    return override === undefined ? [] : [{ ...override, path, key: findShortKey(setting) ?? path.join('.') }];
  });
}

/** Reads the flat aliases of nested keys, such as `tlsCert` for `tls: { cert }`. */
function readFlatAliases(fileValues: Values, file: string | undefined): readonly Override[] {
  return findSettings(configFields.shape).flatMap((setting) => {
    const [{ path }, key = ''] = [setting, findShortKey(setting)];
    if (fileValues[key] === undefined) return [];
    if (path.reduce<unknown>(readField, fileValues) === undefined) {
      return [{ path, value: fileValues[key], key, from: key }];
    }
    throw new ClusterError(
      'invalid-options',
      `config file ${file}: ${key} and ${path.join('.')} are the same; give only one`,
    );
  });
}

function merge(values: Values, overrides: readonly Override[]): Values {
  return overrides.reduce((merged, { path, value }) => withValue(merged, path, value), values);
}

function withValue(values: unknown, [name = '', ...remainingPath]: readonly string[], value: unknown): Values {
  const record = isRecord(values) ? values : {};
  return { ...record, [name]: remainingPath.length === 0 ? value : withValue(record[name], remainingPath, value) };
}

function toNodeOptions(
  values: Values,
  { listen, acceptedKey }: Resolved<typeof commandFields>,
  flagOnlyOptions: Resolved<typeof flagFields>,
): NodeConfig['node'] {
  checkTls(values['tls']);
  const nodeValues = {
    ...values,
    edge: findEdge(values['edge'], flagOnlyOptions.isEdge === true),
    registry: findRegistry(values['registry'], flagOnlyOptions),
  };
  const node = read(nodeFields, nodeValues, { ownerName: 'scalebus node', allowsUnknown: true, withoutDefaults: true });
  const { host, port } = findAddress(listen ?? '') ?? node;
  return {
    // A node that other machines can reach defaults to the timings of a local network.
    ...(host === undefined || isLoopbackHost(host) ? {} : { profile: lan() }),
    ...node,
    ...withoutUndefined({ host, port }),
    ...(acceptedKey === undefined ? {} : { acceptedKeys: [acceptedKey, ...(node.acceptedKeys ?? [])] }),
  };
}

function checkTls(tls: unknown): void {
  if (tls === undefined || ['cert', 'key', 'ca'].every((part) => readField(tls, part) !== undefined)) return;
  const text =
    'TLS on links needs three files: SCALEBUS_TLS_CERT, SCALEBUS_TLS_KEY and SCALEBUS_TLS_CA, or cert, key and ca under tls';
  throw new ClusterError('invalid-options', text);
}

/**
 * Returns the options of an *edge*, a node that sends its data to another cluster, the *hub*, or `undefined` for any
 * other node. `isEdge` is the flag `--edge`. `SCALEBUS_HUB_KEY` alone does not make a node an edge, so that the nodes
 * of the hub and its edges can be started with the same environment.
 */
function findEdge(edge: unknown, isEdge: boolean): unknown {
  if (readField(edge, 'hub') === undefined) {
    const hasSettings = ['bytesPerSecond', 'awayMax', 'awayMaxMs'].some((name) => readField(edge, name) !== undefined);
    if (!isEdge && !hasSettings) return undefined;
    throw new ClusterError('invalid-options', 'an edge needs its hub: give --hub HOST:PORT');
  }
  if (readField(edge, 'key') !== undefined) return edge;
  const text = 'an edge needs the key of its account at the hub: give SCALEBUS_HUB_KEY or --hub-key KEY';
  throw new ClusterError('invalid-options', text);
}

/**
 * Merges the registry flags into the file's registry options. `--registry` replaces only the voters, the nodes that
 * store the registry. `acceptDamage` lets a single voter start with corrupt data.
 */
function findRegistry(fileRegistry: unknown, { voters, acceptDamage }: Resolved<typeof flagFields>): unknown {
  const recovery = acceptDamage === true ? { acceptDamage } : undefined;
  if (voters === false || (voters === undefined && !isRecord(fileRegistry))) return recovery;
  return { ...(isRecord(fileRegistry) ? fileRegistry : {}), ...withoutUndefined({ voters }), ...recovery };
}

function toConsoleOptions(commandOptions: Resolved<typeof commandFields>): ConsoleOptions | undefined {
  const { http, httpUsers, httpOrigins: origins, httpCert: cert, httpKey: key } = commandOptions;
  if ((cert === undefined) !== (key === undefined)) {
    throw new ClusterError('invalid-options', 'HTTPS needs both --http-cert and --http-key');
  }
  if (http === undefined && commandOptions.httpConsole === undefined) return undefined;
  const tls = cert === undefined || key === undefined ? undefined : { cert, key };
  const users = Object.keys(httpUsers).length === 0 ? undefined : httpUsers;
  const flatOptions = withoutUndefined({
    listen: http,
    users,
    origins,
    corsOrigins: commandOptions.httpCorsOrigins,
    trustedProxies: commandOptions.httpTrustedProxies,
    oidc: commandOptions.httpOidc,
    tls,
  });
  return { ...commandOptions.httpConsole, ...flatOptions };
}
