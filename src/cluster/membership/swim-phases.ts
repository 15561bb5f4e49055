import type { Clock } from '../../base/clock.js';
import type { ClusterError } from '../../base/errors.js';
import { Listeners, type Unlisten } from '../../base/listeners.js';
import type { Logger } from '../../base/logger.js';
import type { SwimFault, SwimPhase } from './machine/swim-effects.js';
import { toClusterError } from './membership-faults.js';

/**
 * Reports the phase changes of the state machine to listeners. It does so one turn later, because a listener may call
 * the state machine again.
 */
export class SwimPhases {
  readonly #clock: Clock;
  readonly #logger: Logger;
  readonly #name: string;
  readonly #phases = new Listeners<SwimPhase>();
  readonly #faults = new Listeners<ClusterError>();
  #fault: ClusterError | undefined;

  /** `name` is this node's name. */
  constructor(clock: Clock, logger: Logger, name: string) {
    this.#clock = clock;
    this.#logger = logger;
    this.#name = name;
  }

  /** Why this node may not join, or not stay. `undefined` if it may. */
  get fault(): ClusterError | undefined {
    return this.#fault;
  }

  listen(listener: (phase: SwimPhase) => void): Unlisten {
    return this.#phases.add(listener);
  }

  /** Calls the listener if another node takes this node's name while it runs. */
  listenError(listener: (fault: ClusterError) => void): Unlisten {
    return this.#faults.add(listener);
  }

  change(phase: SwimPhase, why: SwimFault | undefined): void {
    const fault = why === undefined ? undefined : toClusterError(this.#name, why);
    if (fault !== undefined) {
      this.#fault = fault;
      // `start` rejects with this error, or the node logs it and stops.
      this.#logger.info('membership ended', { phase, fault: fault.message });
    }
    this.#clock.afterTurn(() => {
      this.#phases.tell(phase);
      if (phase === 'deposed' && fault !== undefined) this.#faults.tell(fault);
    });
  }

  /** Releases everyone who waits for a phase, because the membership is stopping. */
  stop(): void {
    this.#phases.tell('left');
  }
}
