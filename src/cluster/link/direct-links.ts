import { ClusterError } from '../../core/errors.js';
import type { Link } from './api.js';
import { Dial, type DialDeps, type DialOutcome } from './dial.js';

const dialTimeoutMs = 2000;

/** Links by address that belong to their caller alone. Gossip neither opens nor closes them, and no other module sees them. */
export class DirectLinks {
  readonly #deps: DialDeps;
  readonly #dials = new Set<() => void>();
  #isStopped = false;

  constructor(deps: DialDeps) {
    this.#deps = deps;
  }

  /** Rejects with `unavailable`, `unauthorized`, or `name-taken` if the address leads to this node itself. The caller closes the link. */
  dial(address: string): Promise<Link> {
    return new Promise((resolve, reject) => {
      const dial = new Dial(this.#deps, { purpose: 'exchange', insists: false, wanted: '' }, (outcome) => {
        this.#dials.delete(stop);
        if (outcome.kind === 'welcome') {
          this.#deps.hub.bringUp(outcome.link, outcome.peer, false);
          resolve(outcome.link);
        } else reject(toError(address, outcome));
      });
      const stop = (): void => {
        dial.cancel();
        reject(new ClusterError('unavailable', 'the links of this node have stopped'));
      };
      if (this.#isStopped) stop();
      else {
        this.#dials.add(stop);
        dial.start(address, dialTimeoutMs);
      }
    });
  }

  stop(): void {
    this.#isStopped = true;
    for (const stop of this.#dials) stop();
    this.#dials.clear();
  }
}

function toError(address: string, outcome: Exclude<DialOutcome, { kind: 'welcome' }>): ClusterError {
  const why = outcome.kind === 'refused' ? outcome.why : outcome.fault;
  // The dial accepts every name except its own.
  if (why === 'wrong-name') return new ClusterError('name-taken', `the node at ${address} has the name of this node`);
  if (why === 'unauthorized' || why === 'wrong-key') {
    return new ClusterError('unauthorized', `the node at ${address} has another cluster key, or needs one`);
  }
  return new ClusterError('unavailable', `no node answers at ${address} (${why})`);
}
