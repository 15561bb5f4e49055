import type { EngineFactory } from '../../cluster/link/link-engine.ts';
import { LiveAccess } from '../../cluster/access/live-access.ts';
import { resolveKey } from '../../cluster/access/node-key.ts';
import { resolveAccess } from '../../cluster/access/options.ts';
import { local, type Profile } from '../../cluster/membership/node-profiles.ts';
import type { RpcOptions } from '../../cluster/rpc/rpc-options.ts';
import type { Given, Resolved } from '../../config/field.ts';
import { isLoopbackHost } from '../../base/address.ts';
import { ClusterError } from '../../base/errors.ts';
import { type DataKeySources, resolveDataKeys } from './data-key-options.ts';
import { type coreFields, type linkTlsFields, toMicroseconds } from './core-fields.ts';
import type { createWebSocketDetector } from '../../io/transport/websocket-detector.ts';
import type { LinkOptions } from '../../cluster/link/link-options.ts';

/** Options of `createNode` of `scalebus/core`: those of a node without its features. All are optional. */
export interface CoreNodeOptions extends Given<typeof coreFields> {}

/** Certificates of a node, as PEM strings or as paths of files that are read again when they change. */
export interface TlsOptions extends Given<typeof linkTlsFields> {}

type ReadOptions = Resolved<typeof coreFields> & { readonly data?: string };

/** The options of every node after all checks, with all defaults. */
export interface ResolvedCoreOptions extends Omit<ReadOptions, 'accounts' | 'roles' | 'port' | 'rpc' | 'awakeMax'> {
  readonly name: string;
  readonly profile: Profile;
  readonly host: string;
  readonly ports: readonly number[];
  readonly seeds: readonly string[];
  readonly joinTimeoutMs: number;
  readonly awakeMaxUs: number;
  readonly drainMs: number;
  /** Maximum time that a stop waits for a call that is within its deadline. A `drain` that is set also limits this. */
  readonly callDrainMs: number;
  readonly key?: Uint8Array;
  readonly acceptedKeys: readonly Uint8Array[];
  /** The data keys. The first one encrypts. */
  readonly dataKeys: readonly Uint8Array[];
  readonly access: LiveAccess;
  readonly rpc: RpcOptions;
  /** What other nodes learn in the handshake about the options of features. */
  readonly traits?: readonly string[];
  /** Authenticates RSocket clients. Set with the option `rsocketAccounts`. */
  readonly logIn?: LinkOptions['logIn'];
  /** Lets RSocket clients use WebSocket. `scalebus/core` omits it, to keep the package `ws` out of its bundle. */
  readonly createWebSocketDetector?: typeof createWebSocketDetector;
  /** Loads the RSocket engine. Set only if `engine` is not the built-in one. */
  readonly loadEngine?: () => Promise<EngineFactory>;
}

/** The machine-dependent functions that option resolution needs. */
export interface OptionSources extends DataKeySources {
  /** Returns the name for a node that was not given one: the name stored in its data directory, or a new one. */
  readonly defaultName: (data: string | undefined) => string;
}

/**
 * Checks the options against each other, and fills in the defaults that depend on others. It passes on the options of
 * features. Throws `invalid-options` or `insecure-address`.
 */
export function resolveCoreOptions<Options extends ReadOptions>(
  given: Options,
  sources: OptionSources,
): ResolvedCoreOptions & Omit<Options, keyof ReadOptions>;
export function resolveCoreOptions(given: ReadOptions, sources: OptionSources): ResolvedCoreOptions {
  checkOptionCombinations(given);
  const {
    accounts,
    roles,
    port,
    key,
    awakeMax,
    profile = local(),
    name = sources.defaultName(given.data),
    ...options
  } = given;
  const { host = profile.host, tls, insecure, exposeStacks, checkValues, acceptedKeys = [] } = options;
  checkExposure(host, key !== undefined || tls?.mutual === true || insecure);
  return {
    seeds: profile.seeds,
    joinTimeoutMs: joinTimeoutsMs[profile.kind],
    awakeMaxUs: toMicroseconds(awakeMax ?? '0us'),
    ...options,
    drainMs: options.drainMs ?? defaultDrainMs,
    callDrainMs: options.drainMs ?? defaultCallDrainMs,
    name,
    profile,
    host,
    ports: port === undefined ? profile.ports : [port],
    ...(key === undefined ? {} : { key: resolveKey(key, sources) }),
    acceptedKeys: acceptedKeys.map((accepted) => resolveKey(accepted, sources)),
    dataKeys: resolveDataKeys(given, sources),
    access: new LiveAccess(resolveAccess(accounts, roles, sources)),
    rpc: { exposeStacks, ...options.rpc, ...(checkValues && { checkValues }) },
    ...(checkValues && { bus: { ...options.bus, checkValues } }),
  };
}

/**
 * Half of the 10 s after which Docker kills a process by default, which leaves time for the handover of data. After the
 * handover, calls that are still running get until `defaultCallDrainMs`, so a stop can exceed those 10 s.
 */
const defaultDrainMs = 5000;
/** Half of the 120 s that the files in `deploy` give a node to stop. */
const defaultCallDrainMs = 60_000;

const joinTimeoutsMs: Readonly<Record<Profile['kind'], number>> = { local: 300, lan: 3000, wan: 10_000 };

function checkOptionCombinations(options: ReadOptions): void {
  const { nodes, seeds, joinRequired, key, acceptedKeys = [] } = options;
  if (options.logger && (options.logLevel ?? options.logFormat) !== undefined) {
    throw new ClusterError(
      'invalid-options',
      'logLevel and logFormat are for a node without logger: set them in your logger',
    );
  }
  if (nodes !== undefined && (seeds !== undefined || joinRequired)) {
    throw new ClusterError('invalid-options', 'seeds and joinRequired are for gossip: give nodes or these, not both');
  }
  if (key === undefined && acceptedKeys.length > 0) {
    throw new ClusterError('invalid-options', 'option acceptedKeys needs the option key, and a list of at most 2 keys');
  }
}

function checkExposure(host: string, secured: boolean): void {
  if (secured || isLoopbackHost(host)) return;
  throw new ClusterError(
    'insecure-address',
    `host ${host} can be reached from other machines and no key is set: give key (shared by all nodes), ` +
      'or tls with mutual: true, or insecure: true for a closed network, or listen on 127.0.0.1',
  );
}
