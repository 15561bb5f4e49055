import type { Clock } from '../../base/clock.ts';
import type { ClusterError } from '../../base/errors.ts';
import { Listeners, type Unlisten } from '../../base/listeners.ts';
import type { Logger } from '../../base/logger.ts';
import type { SwimError, SwimPhase } from './machine/swim-effects.ts';
import { toClusterError } from './membership-errors.ts';

/**
 * Reports the phase changes of the gossip state machine to listeners. The phase is this node's own progress, such as
 * `joining`, `up` or `left`; it is `deposed` if a later node has taken its name. Listeners are called in the next turn
 * of the event loop, because they may call the state machine again.
 */
export class SwimPhases {
  readonly #clock: Clock;
  readonly #logger: Logger;
  readonly #name: string;
  readonly #phaseListeners = new Listeners<SwimPhase>();
  readonly #errorListeners = new Listeners<ClusterError>();
  #error: ClusterError | undefined;

  /** `name` is this node's name. */
  constructor(clock: Clock, logger: Logger, name: string) {
    this.#clock = clock;
    this.#logger = logger;
    this.#name = name;
  }

  /** Why this node may not join, or not stay. `undefined` if it may. */
  get fault(): ClusterError | undefined {
    return this.#error;
  }

  listen(listener: (phase: SwimPhase) => void): Unlisten {
    return this.#phaseListeners.add(listener);
  }

  /** Calls the listener if another node takes this node's name while it runs. */
  listenError(listener: (error: ClusterError) => void): Unlisten {
    return this.#errorListeners.add(listener);
  }

  change(phase: SwimPhase, reason: SwimError | undefined): void {
    const error = reason === undefined ? undefined : toClusterError(this.#name, reason);
    if (error !== undefined) {
      this.#error = error;
      // `start` rejects with this error, or the node logs it and stops.
      this.#logger.info('membership ended', { phase, fault: error.message });
    }
    this.#clock.afterTurn(() => {
      this.#phaseListeners.tell(phase);
      if (phase === 'deposed' && error !== undefined) this.#errorListeners.tell(error);
    });
  }

  /** Releases everyone who waits for a phase, because the membership is stopping. */
  stop(): void {
    this.#phaseListeners.tell('left');
  }
}
