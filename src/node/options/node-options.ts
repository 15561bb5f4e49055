import type { StaticNode } from '../../cluster/membership/static-membership.js';
import type { RsocketAuthenticator } from '../../cluster/link/link-options.js';
import { resolveRpcOptions, type RpcOptions } from '../../cluster/rpc/rpc-options.js';
import { isLoopbackHost, findAddress, addressToText } from '../../core/address.js';
import { ClusterError } from '../../core/errors.js';
import { isNodeName } from '../../core/ids.js';
import { memberMetadataBytesMax } from '../../core/limits.js';
import type { GivenLogger } from '../../core/logger.js';
import { checkFlag, withoutUndefined } from '../../core/option-checks.js';
import { textToBytes } from '../../core/text.js';
import { LiveAccess } from '../../cluster/access/live-access.js';
import type { Metrics } from '../../io/metrics/api.js';
import type { RegistryProvider } from '../../state/registry/api/registry-backend.js';
import type { NodeStorage } from '../../io/storage/api.js';
import { checkBusOptions, type NodeBusOptions } from '../../cluster/bus/options.js';
import { checkOptionKinds, checkTlsNames } from '../../config/option-kinds.js';
import { local, type Profile } from '../../cluster/membership/node-profiles.js';
import { type Accounts, resolveAccess, type Roles } from '../../cluster/access/options.js';
import { type EdgeOptions, type ResolvedEdgeOptions, resolveEdge } from '../../features/edge/options.js';
import { resolveAcceptedKeys, resolveKey } from '../../cluster/access/node-key.js';
import { checkTags } from './node-tags.js';
import { type RegistryOptions, type ResolvedRegistryOptions, resolveRegistry } from '../../state/registry/options.js';
import { checkResourceOptions, type ResourceOptions } from '../../state/resources/resource-options.js';
import { resolveTelemetry, type TelemetryOptions } from '../telemetry/telemetry-options.js';
import type { ServerTls } from '../../io/tls/tls-options.js';

/** Options of `createNode`. All are optional: two processes on one machine find each other without any. */
export interface NodeOptions {
  /**
   * The name of the node. It must be unique in the cluster and stay the same after a restart. 1 to 63 letters, digits, `.`, `_` or `-`.
   * @defaultValue `node-` and a random text
   */
  readonly name?: string | undefined;
  /** Defaults for one machine, a local network or a wide one: `local()`, `lan()` or `wan()`. @defaultValue `local()` */
  readonly profile?: Profile;
  /**
   * The address to listen on. Any address other than loopback needs `key`, or `tls` with `mutual`, or `insecure: true`.
   * @defaultValue 127.0.0.1 with `local()`, otherwise every address
   */
  readonly host?: string | undefined;
  /**
   * The port to listen on, for UDP and TCP. `start()` fails when it is taken. 0 takes any free port.
   * @defaultValue the first free port from 7700 to 7715 with `local()`, otherwise 7700
   */
  readonly port?: number;
  /** The address that other nodes use for this node, as `host:port`. Needed behind NAT. @defaultValue `host` and `port` */
  readonly advertise?: string | undefined;
  /**
   * Addresses of nodes to join: `host:port`, `dns:name:port`, `srv:name`, `env:NAME` or `file:path`. Two or three are enough.
   * @defaultValue ports 7700 to 7715 of this machine with `local()`, otherwise none
   */
  readonly seeds?: readonly string[];
  /**
   * All nodes of the cluster, for clusters that never change and networks without UDP. It replaces `seeds` and gossip. Every node needs the
   * same list. At most 1000. @defaultValue gossip finds the nodes
   */
  readonly nodes?: readonly StaticNode[];
  /** Makes `start()` fail with `join-failed` when no seed answers. @defaultValue false: the node starts alone and keeps trying */
  readonly joinRequired?: boolean;
  /**
   * Time that `start()` waits for a seed, in milliseconds. 1 to 600000; 300 to 10000 is sensible.
   * @defaultValue 300 with `local()`, 3000 with `lan()`, 10000 with `wan()`
   */
  readonly joinTimeoutMs?: number;
  /** The name of the cluster. Nodes with different labels ignore each other. It is not a secret. @defaultValue `scalebus` */
  readonly label?: string | undefined;
  /**
   * The secret of the cluster: 32 bytes, or a text of at least 16 characters. All nodes need the same one. It encrypts gossip and proves that
   * a node belongs to the cluster, and it is never sent. @defaultValue none: the node listens on loopback only
   */
  readonly key?: string | Uint8Array | undefined;
  /** Further keys that other nodes may use, while the key of the cluster changes. At most 2. @defaultValue none */
  readonly acceptedKeys?: readonly (string | Uint8Array)[];
  /** Allows a node without a key to listen beyond loopback. For closed networks only. @defaultValue false */
  readonly insecure?: boolean;
  /** Certificates for TLS 1.3 on the links. @defaultValue links without TLS */
  readonly tls?: TlsOptions;
  /**
   * Decides about RSocket clients that are not scalebus nodes. It returns a name for the client, or `undefined` to refuse it.
   * @defaultValue all of them are refused
   */
  readonly authenticate?: RsocketAuthenticator;
  /**
   * The RSocket implementation of the links. `rsocket-js` needs the packages of that name, version 0.0.27. It is slower and sends no fragments.
   * @defaultValue 'scalebus'
   */
  readonly engine?: EngineName;
  /** Short texts that describe the node, such as `{ zone: 'a' }`. Other nodes see them and can select by them. At most 32. @defaultValue none */
  readonly tags?: Readonly<Record<string, string>>;
  /**
   * The folder for what must survive a restart: streams, sessions, state of rules. It is created if needed. One node at a time can use it.
   * @defaultValue none: everything is lost when the process ends
   */
  readonly data?: string;
  /**
   * Your own storage in place of `data`. It must pass `checkLogs` and `checkStateStore` of `scalebus/testing`. The program closes it after
   * `stop()`. @defaultValue files in the folder `data`
   */
  readonly storage?: NodeStorage;
  /**
   * The accounts of edges, with a key for each: clusters that dial this one and send it what its streams collect (`sources`). An account
   * opens nothing else, except what its rights and roles say. @defaultValue none
   */
  readonly accounts?: Accounts;
  /** Rights by the name of a role, for several accounts. @defaultValue none */
  readonly roles?: Roles;
  /** Makes this node an edge: it dials a hub, and keeps what the hub has not stored yet. Needs `data`. @defaultValue no hub */
  readonly edge?: EdgeOptions;
  /**
   * Where locks and configuration are kept. `true` makes this node the only voter, for development. `{ voters }` names 1, 3 or 5 voters. A
   * `RegistryProvider` is another store. @defaultValue the voters that other members announce
   */
  readonly registry?: boolean | RegistryOptions | RegistryProvider;
  /** What the documents of `scalebus apply` may use on this node. @defaultValue no code, and only the built-in steps */
  readonly resources?: ResourceOptions;
  /** Bytes of the program that other nodes can read. At most 64 KiB. @defaultValue none */
  readonly metadata?: Uint8Array;
  /**
   * The number of other nodes above which this node prints a warning. It has a link to each of them, which takes memory (about 100 KiB) and time.
   * 1 to 10000. @defaultValue 200
   */
  readonly linksMax?: number;
  /**
   * Time in microseconds that the process stays awake after it sent something over a link. This makes answers faster when few calls run at
   * once, and it costs up to one processor core. 0 to 10000. @defaultValue 0: the process sleeps at once
   */
  readonly awakeMaxUs?: number;
  /** Time that `stop()` gives running work to finish, in milliseconds. 0 to 600000; 1000 to 30000 is sensible. @defaultValue 5000 */
  readonly drainMs?: number;
  /** Bytes of records that this node sends in a second while keys move to other nodes. From 1000; a quarter of the network's rate is sensible. @defaultValue 32000000 */
  readonly transferBytesPerSecond?: number;
  /** Sends the stack of a handler's error to its caller. Useful in development. @defaultValue false */
  readonly exposeStacks?: boolean;
  /** How calls behave: deadlines, selection, retries, interceptors, limits. @defaultValue see `RpcOptions` */
  readonly rpc?: RpcOptions;
  /** How the event bus behaves: hooks, checks of values, limits for each peer. @defaultValue see `NodeBusOptions` */
  readonly bus?: NodeBusOptions;
  /**
   * Allows scalebus to generate code at run time, which makes encoding faster. A process that forbids code from strings needs no option: it is
   * noticed. @defaultValue true
   */
  readonly codeGeneration?: boolean;
  /** Compiles an encoder for each common shape of event. `false` saves memory and costs speed. @defaultValue true */
  readonly compiledShapes?: boolean;
  /**
   * Gets everything that the node reports. `false` discards it. A `JsonLogger` writes JSON lines.
   * @defaultValue prints faults that a person must know on standard error, a few lines of one kind a minute
   */
  readonly logger?: GivenLogger | false;
  /** Where spans and log lines go. @defaultValue to those who subscribe to `/trace/**` and `/logging/**` */
  readonly telemetry?: TelemetryOptions;
  /** Gets all counters. `ProcessMetrics` keeps them in memory. @defaultValue the node keeps them, see `node.metricsText()` */
  readonly metrics?: Metrics;
}

/** The RSocket implementation of a node's links. */
export type EngineName = 'scalebus' | 'rsocket-js';

/** Certificates of a node, as PEM texts or as paths of files that are read again when they change.
 * The common name or an alternative name of the certificate MUST be the name of the node. */
export interface TlsOptions extends ServerTls {
  /** Certificates of the authorities that other nodes' certificates must come from. */
  readonly ca: string;
  /** Asks other nodes for a certificate too. @defaultValue true */
  readonly mutual?: boolean;
}

/** The options after all checks, with all defaults. */
export interface ResolvedNodeOptions {
  readonly name: string;
  readonly profile: Profile;
  readonly host: string;
  readonly ports: readonly number[];
  readonly advertise: string | undefined;
  readonly seeds: readonly string[];
  readonly nodes: readonly StaticNode[] | undefined;
  readonly joinRequired: boolean;
  readonly joinTimeoutMs: number;
  readonly label: string;
  readonly key: Uint8Array | undefined;
  readonly acceptedKeys: readonly Uint8Array[];
  readonly tls: (TlsOptions & { readonly mutual: boolean }) | undefined;
  readonly authenticate: RsocketAuthenticator | undefined;
  readonly engine: EngineName;
  readonly tags: Readonly<Record<string, string>>;
  readonly access: LiveAccess;
  readonly resources: ResourceOptions;
  readonly edge: ResolvedEdgeOptions | undefined;
  readonly registry: ResolvedRegistryOptions;
  readonly metadata: Uint8Array | undefined;
  readonly linksMax: number;
  readonly awakeMaxUs: number;
  readonly drainMs: number;
  readonly transferBytesPerSecond: number;
  readonly exposeStacks: boolean;
  readonly rpc: RpcOptions;
  readonly bus: NodeBusOptions;
  readonly telemetry: Required<TelemetryOptions>;
  readonly codeGeneration: boolean;
  readonly compiledShapes: boolean;
}

/** What the check of options takes from the machine. */
export interface OptionSources {
  /** Creates a name for a node without one. */
  readonly defaultName: () => string;
  /** SHA-256, for a key that is a text. */
  readonly hash: (bytes: Uint8Array) => Uint8Array;
}

/** Checks the options and fills in the defaults. Throws `invalid-options` or `insecure-address`, with the option and what to give. */
export function resolveNodeOptions(asked: NodeOptions, sources: OptionSources): ResolvedNodeOptions {
  checkOptionKinds(asked);
  const options = withoutUndefined(asked);
  const profile = options.profile ?? local();
  const given = {
    ...defaults,
    host: profile.host,
    seeds: profile.seeds,
    joinTimeoutMs: joinTimeoutsMs[profile.kind],
    ...options,
  };
  const tls = resolveTls(options.tls);
  const key = options.key === undefined ? undefined : resolveKey(options.key, sources);
  if (options.data !== undefined && options.storage !== undefined) {
    throw new ClusterError('invalid-options', 'data and storage are two places for the same: give one of them');
  }
  if (options.data === '') throw invalid('data', '', 'give the path of a folder');
  const name = checkName(options.name ?? sources.defaultName());
  checkExposure(given.host, key !== undefined || tls?.mutual === true || given.insecure);
  return {
    name,
    profile,
    host: given.host,
    ports: options.port === undefined ? profile.ports : [checkRange('port', options.port, 0, 65_535)],
    advertise: checkAdvertise(options.advertise),
    seeds: checkSeeds(given.seeds),
    nodes: checkNodes(options),
    joinRequired: given.joinRequired,
    joinTimeoutMs: checkRange('joinTimeoutMs', given.joinTimeoutMs, 1, 600_000),
    label: checkLabel(given.label),
    key,
    acceptedKeys: resolveAcceptedKeys(options.acceptedKeys, key, sources),
    tls,
    authenticate: options.authenticate,
    engine: checkEngine(given.engine),
    tags: checkTags(options.tags ?? {}),
    access: new LiveAccess(resolveAccess(options.accounts, options.roles, sources)),
    resources: checkResourceOptions(options.resources),
    edge: resolveEdge(options.edge, name, sources),
    registry: resolveRegistry(options.registry),
    metadata: checkMetadata(options.metadata),
    linksMax: checkRange('linksMax', given.linksMax, 1, 10_000),
    awakeMaxUs: checkRange('awakeMaxUs', given.awakeMaxUs, 0, 10_000),
    drainMs: checkRange('drainMs', given.drainMs, 0, 600_000),
    transferBytesPerSecond: checkRange('transferBytesPerSecond', given.transferBytesPerSecond, 1000, 1e11),
    exposeStacks: given.exposeStacks,
    rpc: checkRpc({ exposeStacks: given.exposeStacks, ...options.rpc }),
    bus: checkBusOptions(options.bus ?? {}),
    telemetry: resolveTelemetry(options.telemetry),
    codeGeneration: given.codeGeneration,
    compiledShapes: given.compiledShapes,
  };
}

const joinTimeoutsMs: Readonly<Record<Profile['kind'], number>> = { local: 300, lan: 3000, wan: 10_000 };

const defaults = {
  insecure: false,
  joinRequired: false,
  label: 'scalebus',
  engine: 'scalebus',
  linksMax: 200,
  awakeMaxUs: 0,
  drainMs: 5000,
  transferBytesPerSecond: 32_000_000,
  exposeStacks: false,
  codeGeneration: true,
  compiledShapes: true,
} as const satisfies NodeOptions;

function checkName(name: string): string {
  if (isNodeName(name)) return name;
  throw invalid('name', name, 'give 1 to 63 letters, digits, ".", "_" or "-", beginning with a letter or digit');
}

function invalid(option: string, value: unknown, todo: string): ClusterError {
  return new ClusterError('invalid-options', `option ${option} is ${JSON.stringify(value)}: ${todo}`);
}

function checkRange(option: string, value: number, least: number, most: number): number {
  if (!Number.isInteger(value) || value < least || value > most) {
    throw invalid(option, value, `give a whole number from ${least} to ${most}`);
  }
  return value;
}

function checkExposure(host: string, secured: boolean): void {
  if (host === '') throw invalid('host', host, 'give an address to listen on, such as 127.0.0.1');
  if (secured || isLoopbackHost(host)) return;
  throw new ClusterError(
    'insecure-address',
    `host ${host} can be reached from other machines and no key is set: give key (shared by all nodes), ` +
      'or tls with mutual: true, or insecure: true for a closed network, or listen on 127.0.0.1',
  );
}

function checkAdvertise(advertise: string | undefined): string | undefined {
  if (advertise === undefined) return undefined;
  const address = findAddress(advertise);
  if (address === undefined) throw invalid('advertise', advertise, 'give host:port, or [ipv6]:port');
  return addressToText(address);
}

function checkSeeds(seeds: readonly string[]): readonly string[] {
  for (const seed of seeds) {
    if (/^(?:dns|srv|file|env):/.test(seed)) continue;
    if (findAddress(seed) === undefined) {
      throw invalid('seeds', seed, 'give host:port, [ipv6]:port, dns:name:port, srv:name, env:NAME or file:path');
    }
  }
  return seeds;
}

function checkNodes({ nodes, seeds, joinRequired }: NodeOptions): readonly StaticNode[] | undefined {
  if (nodes === undefined) return undefined;
  if (seeds !== undefined || joinRequired === true) {
    throw new ClusterError('invalid-options', 'seeds and joinRequired are for gossip: give nodes or these, not both');
  }
  if (nodes.length > staticNodesMax) {
    throw new ClusterError('invalid-options', `option nodes lists ${nodes.length} nodes; at most ${staticNodesMax}`);
  }
  const names = new Set<string>();
  for (const { name, address } of nodes) {
    checkName(name);
    if (findAddress(address) === undefined) throw invalid('nodes', address, 'give each node an address of host:port');
    if (names.has(name)) throw invalid('nodes', name, 'list each name once');
    names.add(name);
  }
  return nodes;
}

/** Every node has a link to each of them, and a person keeps the list by hand. */
const staticNodesMax = 1000;

function checkLabel(label: string): string {
  if (label.length > 0 && textToBytes(label).length <= 64) return label;
  throw invalid('label', label, 'give 1 to 64 bytes of text');
}

const engineNames: readonly EngineName[] = ['scalebus', 'rsocket-js'];

function checkEngine(engine: EngineName): EngineName {
  const known: readonly string[] = engineNames;
  if (known.includes(engine)) return engine;
  throw invalid('engine', engine, "give 'scalebus' or 'rsocket-js'");
}

function checkMetadata(metadata: Uint8Array | undefined): Uint8Array | undefined {
  if (metadata === undefined || metadata.length <= memberMetadataBytesMax) return metadata;
  throw invalid('metadata', `${metadata.length} bytes`, `give at most ${memberMetadataBytesMax} bytes`);
}

/** Checked here, so that a mistake is reported by `createNode` and not at the start. */
function checkRpc(rpc: RpcOptions): RpcOptions {
  resolveRpcOptions(rpc);
  return rpc;
}

function resolveTls(tls: TlsOptions | undefined): ResolvedNodeOptions['tls'] {
  if (tls === undefined) return undefined;
  checkTlsNames(tls);
  for (const part of ['key', 'cert', 'ca'] as const) {
    const text: unknown = tls[part];
    if (typeof text === 'string' && /-----BEGIN|^\/.*$|^.*\..*$/.test(text)) continue;
    // An error never shows a key.
    const given = typeof text === 'string' ? `${text.length} characters` : typeof text;
    throw invalid(`tls.${part}`, given, 'give a PEM text, or a path such as ./node.pem');
  }
  if (tls.mutual !== undefined) checkFlag('option tls.mutual', tls.mutual);
  return { ...tls, mutual: tls.mutual ?? true };
}
