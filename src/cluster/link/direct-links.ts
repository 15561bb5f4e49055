import { BoundedMap } from '../../base/collections/bounded-map.ts';
import { ClusterError } from '../../base/errors.ts';
import type { Link } from './api.ts';
import { Dial, type DialDeps, type DialOutcome } from './dial.ts';
import { dialThrough } from './relay.ts';
import type { RsocketLink } from './rsocket-link.ts';

const dialTimeoutMs = 2000;
const namesMax = 256;

/**
 * Opens private connections to nodes by address. Each pair of members shares one regular link, and the embedded Raft
 * registry needs connections of its own besides that. "Direct" means that such a connection belongs to its caller
 * alone: gossip neither opens nor closes it, and no other module sees it.
 *
 * It takes the same route as the regular link to the member at that address. If that link is *relayed* through a third
 * member, because the two cannot reach each other, so is this one.
 */
export class DirectLinks {
  readonly #deps: DialDeps;
  /** Returns the link to the member that relays for the named one, or `undefined` if the route is direct. */
  readonly #findRelay: (name: string) => Link | undefined;
  /** The cancel function of each dial in progress, mapped to the name of the member it dials. */
  readonly #dials = new Map<() => void, string | undefined>();
  /**
   * The name of the node last reached at each address. Relays are looked up by name, and a caller may dial a different
   * address than the member announces, so the regular links do not always reveal the name.
   */
  readonly #namesByAddress = new BoundedMap<string, string>(namesMax);
  readonly #relayed = new WeakSet<RsocketLink>();
  #isStopped = false;

  constructor(deps: DialDeps, findRelay: (name: string) => Link | undefined = () => undefined) {
    this.#deps = deps;
    this.#findRelay = findRelay;
  }

  /**
   * Rejects with `unavailable`, `unauthorized`, or `name-taken` if the address leads to this node itself. The caller
   * closes the link.
   */
  dial(address: string): Promise<Link> {
    const { hub } = this.#deps;
    const name =
      hub.links().find(({ peer }) => peer.address === address)?.peer.name ?? this.#namesByAddress.get(address);
    const relayLink = name === undefined ? undefined : this.#findRelay(name);
    const deps = name === undefined || relayLink === undefined ? this.#deps : dialThrough(this.#deps, relayLink, name);
    return new Promise((resolve, reject) => {
      // The purpose `exchange` tells the other node that this connection does not replace the regular link. The empty
      // name accepts any node.
      const dial = new Dial(deps, { purpose: 'exchange', insists: false, expectedName: '' }, (outcome) => {
        this.#dials.delete(stop);
        if (outcome.kind === 'welcome') {
          this.#namesByAddress.set(address, outcome.peer.name);
          if (relayLink !== undefined) this.#relayed.add(outcome.link);
          // `false` keeps the connection private: it does not become the peer's regular link.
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

  /**
   * Cancels the dials to a member and closes the relayed links to it after its route has changed, so that their callers
   * dial the new route.
   */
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
  // This dial accepts every name except this node's own, so `wrong-name` means that the other side has that name.
  if (why === 'wrong-name') return new ClusterError('name-taken', `the node at ${address} has the name of this node`);
  // `held-back` means that this address is locked out after too many wrong keys.
  if (why === 'unauthorized' || why === 'wrong-key' || why === 'held-back') {
    return new ClusterError('unauthorized', `the node at ${address} has another cluster key, or needs one`);
  }
  return new ClusterError('unavailable', `no node answers at ${address} (${why})`);
}
