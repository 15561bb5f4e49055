import type { Clock } from '../../base/clock.ts';
import type { Logger } from '../../base/logger.ts';
import { KeyLimit } from '../../base/time/rate-limit.ts';
import type { ForeignReason } from './machine/swim-effects.ts';

/**
 * Logs that a gossip datagram came from a node with a different label (the name that keeps clusters apart) or cluster
 * key. Neither node responds to the other, so this mistake shows nowhere else. Writes at most one line per minute and
 * reason. Another project is normal on a developer's machine, so it is reported only once.
 */
export class ForeignDatagramLog {
  readonly #clock: Pick<Clock, 'now'>;
  readonly #logger: Logger;
  readonly #mayBeMislabeled: () => boolean;
  readonly #rateLimit = new KeyLimit(60_000, Object.keys(messages).length);
  #hasSeenProject = false;

  /** `mayBeMislabeled` returns true while a different label may be a mistake. */
  constructor(clock: Pick<Clock, 'now'>, logger: Logger, mayBeMislabeled: () => boolean) {
    this.#clock = clock;
    this.#logger = logger;
    this.#mayBeMislabeled = mayBeMislabeled;
  }

  /** Logs that a datagram from `address` was rejected. */
  refused(address: string, reason: ForeignReason): void {
    if (reason === 'other-project') {
      if (this.#hasSeenProject) return;
      this.#hasSeenProject = true;
    }
    // `take` returns false if this reason was already logged in the last minute.
    if (!this.#rateLimit.take(reason, this.#clock.now())) return;
    // Labels exist to keep clusters apart, so warn only if this node found no cluster and may have the wrong one.
    if (reason === 'other-label' && !this.#mayBeMislabeled()) this.#logger.info(messages[reason], { address });
    else this.#logger.warn(messages[reason], { address });
  }
}

const remedy = 'give both the same key, or another label if they belong to different clusters';
const messages: Readonly<Record<ForeignReason, string>> = {
  'other-label':
    'a node with another label contacts this one, so they do not join: give both the same label if they belong to one cluster',
  'other-project':
    'a node of another project runs on this machine, and the two stay apart: if they belong to one cluster, give all its nodes the same label',
  'other-key': `a node with another cluster key contacts this one, so they do not join: ${remedy}`,
  'has-no-key': `a node without a cluster key contacts this one, which has a key, so they do not join: ${remedy}`,
  'has-a-key': `a node with a cluster key contacts this one, which has none, so they do not join: ${remedy}`,
};
