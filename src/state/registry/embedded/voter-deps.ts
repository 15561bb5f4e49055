import type { Clock } from '../../../base/clock.js';
import type { Logger } from '../../../base/logger.js';
import type { Random } from '../../../base/random.js';
import type { Concerns } from '../../../host/concerns.js';
import type { NodeStorage } from '../../../io/storage/api.js';
import type { DialChannel } from './channel.js';

/** What the parts of a voter take from their node. */
export interface VoterDeps {
  readonly nodeName: string;
  readonly address: string;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly concerns: Concerns;
  readonly storage: NodeStorage | undefined;
  readonly dial: DialChannel;
  /** Makes an id that no other voter or client has. */
  readonly createId: () => string;
  /** The voters that the options name, sorted. */
  readonly firstVoters: readonly string[] | 'self';
  readonly acceptDamage: boolean;
  /** The voters that other members announce. */
  readonly announced: () => readonly string[];
  /** The least growth of the log between two snapshots. Simulations make it small. */
  readonly snapshotBytes: number;
}
