import { StaticMembership } from '../cluster/membership/static-membership.ts';
import {
  lanMembership,
  localMembership,
  type MembershipProfile,
  wanMembership,
} from '../cluster/membership/membership-options.ts';
import { SwimMembership } from '../cluster/membership/swim-membership.ts';
import type { ClusterError } from '../base/errors.ts';
import type { NodeId } from '../base/ids.ts';
import type { Unlisten } from '../base/listeners.ts';
import type { Project } from '../base/project.ts';
import type { KeyRing } from '../cluster/membership/machine/gossip-keys.ts';
import type { Links } from '../cluster/link/api.ts';
import type { ClusterWatch, Gossip, Member, Membership } from '../cluster/membership/api.ts';
import { type NodeEnvironment, versionsOf } from '../host/environment.ts';
import type { DatagramSocket } from '../io/transport/datagrams.ts';
import type { ResolvedCoreOptions } from './options/core-options.ts';
import type { Profile } from '../cluster/membership/node-profiles.ts';

/** `Membership` with the additional members that the application and the node's assembly need. */
export interface NodeMembership extends Membership {
  readonly watch: ClusterWatch;
  readonly gossip: Gossip;
  readonly keyRing: KeyRing | undefined;
  /** Whether `start()` waits for a link to this member. */
  isAwaited(member: Member): boolean;
  /** Calls the listener once, when another node has taken this node's name and this node must stop. */
  listenError(listener: (error: ClusterError) => void): Unlisten;
  /**
   * Stops counting the process with this name and epoch (the number of its start) among the members of which a quorum
   * needs a majority, because it has provably ended. Passing a running member could give both sides of a partition a
   * quorum.
   */
  markEnded(nodeId: NodeId): void;
  /** Supplies the links, for probes that do not get through over UDP. */
  attachStreams(links: Links): void;
}

/**
 * Failure detection times with the `wan` profile. Links between sites are checked less often, so finding a relay takes
 * longer.
 */
const wanTimes = { failAfterMs: 10_000, refusedFailAfterMs: 5000 };

/** Membership by gossip, or by the list of the option `nodes`. */
export function createMembership(
  environment: NodeEnvironment,
  options: ResolvedCoreOptions,
  endpoint: { readonly address: string; readonly socket: DatagramSocket },
  project: Project,
): NodeMembership {
  const { clock, random, logger } = environment;
  const { address } = endpoint;
  const common = {
    name: options.name,
    address,
    keys: options.key === undefined ? [] : [options.key, ...options.acceptedKeys],
    ...(options.metadata === undefined ? {} : { metadata: options.metadata }),
  };
  const ownRandom = random.fork('membership');
  if (options.nodes !== undefined) {
    const times = options.profile.kind === 'wan' ? wanTimes : {};
    return new StaticMembership({ clock, random: ownRandom, logger }, { ...common, ...times, nodes: options.nodes });
  }
  const { metrics, cipher, secrets, resolver } = environment;
  return new SwimMembership(
    {
      clock,
      random: ownRandom,
      socket: endpoint.socket,
      logger,
      metrics,
      cipher,
      secrets,
      ...(resolver === undefined ? {} : { resolver }),
    },
    {
      ...membershipProfile(options.profile),
      ...common,
      label: options.label,
      project,
      seeds: options.seeds.filter((seed) => seed !== address),
      isOwnSeed: options.seeds.includes(address),
      // The profile's seeds are only guesses at where another node may be.
      hasGuessedSeeds: options.seeds === options.profile.seeds,
      joinRequired: options.joinRequired,
      joinTimeoutMs: options.joinTimeoutMs,
      ...versionsOf(environment),
    },
  );
}

function membershipProfile(profile: Profile): MembershipProfile {
  if (profile.kind === 'local') return localMembership();
  return profile.kind === 'lan' ? lanMembership(profile.nodes) : wanMembership(profile.nodes);
}
