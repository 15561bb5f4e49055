import { BoundedMap } from '../../base/collections/bounded-map.js';
import { ClusterError } from '../../base/errors.js';
import type { Link } from './api.js';
import { Dial, type DialDeps, type DialOutcome } from './dial.js';
import { dialThrough } from './relay.js';
import type { RsocketLink } from './rsocket-link.js';

const dialTimeoutMs = 2000;
const namesMax = 256;

/**
 * Links by address that belong to their caller alone. Gossip neither opens nor closes them, and no other module sees them. They take the
 * same way as the link to the member at that address: through its relay, if it has one.
 */
export class DirectLinks {
  readonly #deps: DialDeps;
  readonly #findRelay: (name: string) => Link | undefined;
  /** What ends each running dial, and the name of the member that it dials. */
  readonly #dials = new Map<() => void, string | undefined>();
  /** Who has answered at an address. Callers may use another address than the member announces. */
  readonly #names = new BoundedMap<string, string>(namesMax);
  readonly #relayed = new WeakSet<RsocketLink>();
  #isStopped = false;

  constructor(deps: DialDeps, findRelay: (name: string) => Link | undefined = () => undefined) {
    this.#deps = deps;
    this.#findRelay = findRelay;
  }

  /** Rejects with `unavailable`, `unauthorized`, or `name-taken` if the address leads to this node itself. The caller closes the link. */
  dial(address: string): Promise<Link> {
    const { hub } = this.#deps;
    const name = hub.links().find(({ peer }) => peer.address === address)?.peer.name ?? this.#names.get(address);
    const via = name === undefined ? undefined : this.#findRelay(name);
    const deps = name === undefined || via === undefined ? this.#deps : dialThrough(this.#deps, via, name);
    return new Promise((resolve, reject) => {
      const dial = new Dial(deps, { purpose: 'exchange', insists: false, wanted: '' }, (outcome) => {
        this.#dials.delete(stop);
        if (outcome.kind === 'welcome') {
          this.#names.set(address, outcome.peer.name);
          if (via !== undefined) this.#relayed.add(outcome.link);
          hub.bringUp(outcome.link, outcome.peer, false);
          resolve(outcome.link);
        } else reject(toError(address, outcome));
      });
      const stop = (): void => {
        this.#dials.delete(stop);
        dial.cancel();
        const why = this.#isStopped ? 'the links of this node have stopped' : `the way to ${address} has changed`;
        reject(new ClusterError('unavailable', why));
      };
      if (this.#isStopped) stop();
      else {
        this.#dials.set(stop, name);
        dial.start(address, dialTimeoutMs);
      }
    });
  }

  /** The way to a member has changed. Ends the dials and the relayed links to it, so that their callers dial the new way. */
  redial(name: string): void {
    for (const [stop, dialed] of this.#dials) if (dialed === name) stop();
    for (const link of this.#deps.hub.connections) {
      if (link.peer.name === name && this.#relayed.has(link)) link.close('replaced');
    }
  }

  stop(): void {
    this.#isStopped = true;
    for (const stop of this.#dials.keys()) stop();
  }
}

function toError(address: string, outcome: Exclude<DialOutcome, { kind: 'welcome' }>): ClusterError {
  const why = outcome.kind === 'refused' ? outcome.why : outcome.fault;
  // The dial accepts every name except its own.
  if (why === 'wrong-name') return new ClusterError('name-taken', `the node at ${address} has the name of this node`);
  if (why === 'unauthorized' || why === 'wrong-key' || why === 'held-back') {
    return new ClusterError('unauthorized', `the node at ${address} has another cluster key, or needs one`);
  }
  return new ClusterError('unavailable', `no node answers at ${address} (${why})`);
}
