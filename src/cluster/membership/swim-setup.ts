/**
 * The dependencies of `SwimMembership`, the membership by gossip, and the functions that build its state machine and
 * its encryption from the options.
 */
import type { Clock } from '../../base/clock.ts';
import { ClusterError } from '../../base/errors.ts';
import type { Logger } from '../../base/logger.ts';
import type { Random } from '../../base/random.ts';
import { DatagramSeal } from './machine/datagram-seal.ts';
import type { MemberCatalogue } from './machine/catalogue.ts';
import { drawEpoch } from './machine/identity.ts';
import type { SwimSetup } from './machine/swim-engine.ts';
import { KeyRing } from './machine/gossip-keys.ts';
import { SwimMachine } from './machine/swim.ts';
import type { DatagramSocket } from '../../io/transport/datagrams.ts';
import type { Metrics } from '../../io/metrics/api.ts';
import type { Cipher, Secrets } from '../../base/secrets.ts';
import type { ResolvedSwimMembershipOptions } from './membership-options.ts';
import type { HostResolver } from '../../io/transport/host-resolver.ts';

export interface SwimMembershipDeps {
  readonly clock: Clock;
  readonly random: Random;
  /** An open socket. The caller closes it after `stop`. */
  readonly socket: DatagramSocket;
  /** Resolves the names of seeds. If undefined, they go to the socket unchanged. */
  readonly resolver?: HostResolver;
  readonly logger?: Logger;
  readonly metrics?: Metrics;
  /** Required with `keys`, as is `secrets`. */
  readonly cipher?: Cipher;
  readonly secrets?: Secrets;
  /**
   * Stores the names and descriptions of members. Nodes that are simulated in one process share one, to save memory.
   */
  readonly catalogue?: MemberCatalogue;
}

/**
 * Creates the encryption of datagrams. `undefined` without keys. Throws `invalid-options` if keys have no cipher or
 * secrets.
 */
export function createDatagramSeal(
  deps: SwimMembershipDeps,
  options: ResolvedSwimMembershipOptions,
): DatagramSeal | undefined {
  const { cipher, secrets } = deps;
  if (options.keys.length === 0) return undefined;
  if (cipher === undefined || secrets === undefined) {
    throw new ClusterError('invalid-options', 'keys need a cipher and secrets');
  }
  const { label, membersMax: sessionsMax } = options.swim;
  // The receiver keeps one encryption session per sender, and a sender starts a new session after `sealsMax` datagrams.
  return new DatagramSeal(
    { cipher, secrets, ring: new KeyRing(options.keys) },
    { label, sessionsMax, sealsMax: 2 ** 32 },
  );
}

/**
 * Creates the state machine. Unless the options give an epoch (the number that identifies this run of the node), it
 * derives one from the clock.
 */
export function createSwimMachine(
  deps: SwimMembershipDeps,
  options: ResolvedSwimMembershipOptions,
  parts: Pick<SwimSetup, 'datagramSeal' | 'onMessage'>,
): SwimMachine {
  const { clock, random, catalogue, socket } = deps;
  const { name, address, metadata, wireVersions } = options;
  const epoch = options.epoch ?? drawEpoch(clock.wallMs(), 0, random.fork('epoch'));
  return new SwimMachine(clock.now(), {
    options: options.swim,
    identity: { name, epoch, address, metadata, wireMin: wireVersions.min, wireMax: wireVersions.max },
    project: options.project,
    random: random.fork('swim'),
    ...(catalogue === undefined ? {} : { catalogue }),
    resolvesTo: socket.leadsTo?.bind(socket),
    ...parts,
  });
}
