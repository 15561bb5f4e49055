import type { Clock } from '../../../base/clock.ts';
import type { Logger } from '../../../base/logger.ts';
import type { Random } from '../../../base/random.ts';
import type { NodeHealth } from '../../../host/node-health.ts';
import type { NodeStorage } from '../../../io/storage/api.ts';
import type { DialChannel } from './channel.ts';

/**
 * The dependencies that the node provides to all classes of its voter. A voter is a node's share in the embedded
 * registry: it keeps a replica of the Raft log, and votes in elections.
 */
export interface VoterDeps {
  readonly nodeName: string;
  readonly address: string;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  /** Collects the warnings that `scalebus status` shows. */
  readonly health: NodeHealth;
  /** The node's data directory, or `undefined` if it has none. */
  readonly storage: NodeStorage | undefined;
  readonly dial: DialChannel;
  /** Returns an id that no other voter or client has. */
  readonly createId: () => string;
  /** Addresses of the initial voters from the options, sorted. `self` means that this node is the only one. */
  readonly initialVoters: readonly string[] | 'self';
  /** Lets a sole voter continue with the readable part of corrupt data. */
  readonly acceptCorruption: boolean;
  /** The voter addresses that other members announce. */
  readonly announcedVoters: () => readonly string[];
  /** Minimum growth of the log between two snapshots. Simulations set it low. */
  readonly snapshotBytes: number;
}
