/**
 * The options of `SwimMembership`, and presets (profiles) of them for three kinds of network. A seed is an address at
 * which a node tries to join the cluster. The epoch is a number that is higher for each later run of a node with the
 * same name.
 */
import { ClusterError } from '../../base/errors.ts';
import { findAddress } from '../../base/address.ts';
import { isNodeName } from '../../base/ids.ts';
import { wireVersion, wireVersionMin, type WireVersions } from '../../base/limits.ts';
import type { Project } from '../../base/project.ts';
import { resolveSwimOptions, type SwimOptions } from './machine/swim-options.ts';
import { lanSwim, localSwim, wanSwim } from './machine/swim-profiles.ts';
import { checkSeeds, type SeedSource } from './seeds.ts';

/** Options of membership by gossip. Only `name` and `address` have no default. */
export interface SwimMembershipOptions {
  readonly name: string;
  /** `host:port` where other nodes reach this one. Behind NAT it differs from the address of the socket. */
  readonly address: string;
  /** The epoch of this run of the node. @defaultValue taken from the clock */
  readonly epoch?: number;
  /** Parameters of the protocol. A profile sets them together. */
  readonly swim?: Partial<SwimOptions>;
  /**
   * Addresses at which to join. Without any, or with only this node's own, the node is the first.
   * @defaultValue []
   */
  readonly seeds?: SeedSource;
  /**
   * True if the seeds are default addresses where there may be no node. It is then normal that none responds, and no
   * warning is logged.
   * @defaultValue false
   */
  readonly hasGuessedSeeds?: boolean;
  /** Nodes of other projects become members only through a seed that is not guessed. @defaultValue none */
  readonly project?: Project;
  /** True if the configured seeds had this node's address, which `seeds` omits. */
  readonly isOwnSeed?: boolean;
  /**
   * How long `start` waits for a seed's response. A higher value delays the first node of a cluster; with a lower one,
   * a node of a large cluster may start alone for a moment.
   * @defaultValue 3000
   */
  readonly joinTimeoutMs?: number;
  /** First wait between two attempts to join. It doubles, with jitter, up to one second. @defaultValue 200 */
  readonly joinRetryMs?: number;
  /**
   * If no seed responds in time, rejects `start` with `join-failed` instead of starting alone and retrying.
   * @defaultValue false
   */
  readonly joinRequired?: boolean;
  /**
   * Interval at which seeds that are not members are contacted, indefinitely. Up to ten times as often while this node
   * is alone.
   * @defaultValue 30000
   */
  readonly seedRetryMs?: number;
  /**
   * Bytes with which the application describes this node to the other members.
   * @defaultValue none
   */
  readonly metadata?: Uint8Array;
  /** Delay of a timer above which the event loop counts as blocked. @defaultValue 50 */
  readonly stallMs?: number;
  /** Clusters with different labels ignore each other. @defaultValue "scalebus" */
  readonly label?: string;
  /**
   * Keys of 32 bytes that encrypt each datagram, the one to encrypt with first. They need `cipher` and `secrets`, and
   * cost about 10 us and 45 bytes per datagram. Without keys, datagrams are sent in clear text and any process that
   * reaches the port can join.
   * @defaultValue []
   */
  readonly keys?: readonly Uint8Array[];
  /**
   * The range of protocol versions that this node supports.
   * @defaultValue the versions of this release
   */
  readonly wireVersions?: WireVersions;
}

/** Options with all defaults filled in. */
export interface ResolvedSwimMembershipOptions extends Required<
  Omit<SwimMembershipOptions, 'swim' | 'epoch' | 'label'>
> {
  readonly epoch: number | undefined;
  readonly swim: SwimOptions;
  /** The port for seeds that have none: the port of `address`. */
  readonly seedPort: number;
}

/** Fills in defaults and checks the rest. Throws `invalid-options`. */
export function resolveSwimMembershipOptions(options: SwimMembershipOptions): ResolvedSwimMembershipOptions {
  const address = findAddress(options.address);
  if (address === undefined) fail('address', options.address, 'host:port');
  if (!isNodeName(options.name)) fail('name', options.name, '1 to 63 letters, digits, dots, dashes, underscores');
  const seeds = options.seeds ?? [];
  checkSeeds(seeds);
  const resolved = {
    joinTimeoutMs: 3000,
    joinRetryMs: 200,
    joinRequired: false,
    hasGuessedSeeds: false,
    project: [],
    isOwnSeed: false,
    seedRetryMs: 30_000,
    metadata: new Uint8Array(0),
    stallMs: 50,
    wireVersions: { min: wireVersionMin, max: wireVersion },
    ...options,
    seeds,
    epoch: options.epoch,
    seedPort: address.port,
    keys: options.keys ?? [],
    swim: resolveSwimOptions({ ...options.swim, ...(options.label === undefined ? {} : { label: options.label }) }),
  };
  for (const name of ['joinTimeoutMs', 'joinRetryMs', 'seedRetryMs', 'stallMs'] as const) {
    if (!(resolved[name] >= 1)) fail(name, resolved[name], '1 or more');
  }
  return resolved;
}

function fail(name: string, value: unknown, expected: string): never {
  throw new ClusterError('invalid-options', `${name} is ${JSON.stringify(value)}; it must be ${expected}`);
}

/** The options that a profile sets. Spread it into the options and override what differs. */
export type MembershipProfile = Pick<
  SwimMembershipOptions,
  'swim' | 'joinTimeoutMs' | 'joinRetryMs' | 'seedRetryMs' | 'stallMs'
>;

/** The profile for nodes on one machine, where the sixteen default ports respond immediately or not at all. */
export function localMembership(): MembershipProfile {
  return { swim: localSwim(), joinTimeoutMs: 250, joinRetryMs: 60, seedRetryMs: 5000 };
}

/** The profile for one data centre with about `nodes` nodes. */
export function lanMembership(nodes: number): MembershipProfile {
  return { swim: lanSwim(nodes), joinTimeoutMs: 3000, joinRetryMs: 200, seedRetryMs: 30_000 };
}

/** The profile for several sites with about `nodes` nodes. */
export function wanMembership(nodes: number): MembershipProfile {
  return { swim: wanSwim(nodes), joinTimeoutMs: 10_000, joinRetryMs: 500, seedRetryMs: 60_000, stallMs: 100 };
}
