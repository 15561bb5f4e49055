import type { Clock } from '../../base/clock.ts';
import { ClusterError } from '../../base/errors.ts';
import type { NodeId } from '../../base/ids.ts';
import type { Unlisten } from '../../base/listeners.ts';
import type { Logger } from '../../base/logger.ts';
import type { Connection, Connections } from '../../io/transport/connections.ts';
import type { ExchangeRequest, Link, LinkEvent, Links, StreamAcceptor, StreamKind } from './api.ts';
import type { Metrics } from '../../io/metrics/api.ts';
import type { Secrets } from '../../base/secrets.ts';
import { Dial, type DialDeps, type DialOutcome } from './dial.ts';
import { DirectLinks } from './direct-links.ts';
import { Exchanger } from './exchanger.ts';
import type { HelloIntent } from './hello-dialer.ts';
import { StreamDrain } from './stream-drain.ts';
import { LinkHub, refuse } from './link-hub.ts';
import type { LinkOptions } from './link-options.ts';
import { upgradeAdvice } from './old-peers.ts';
import type { RsocketLink } from './rsocket-link.ts';
import { compositeMime } from './stream-kinds.ts';
import { connectionErrorCodes } from './machine/frame.ts';

export interface GuestLinksDeps {
  /** The guest's name. It must differ from the names of all members. */
  readonly self: NodeId;
  /** True if the guest authenticates with the key of the account that has its name, instead of the cluster key. */
  readonly isAccount?: boolean;
  /** The address on which the process listens, if any. */
  readonly address?: string;
  readonly clock: Clock;
  readonly secrets: Secrets;
  readonly connections: Connections;
  readonly logger: Logger;
  readonly metrics: Metrics;
}

/**
 * Implements `Links`, the connections to nodes, for a *guest*: a process that connects to a cluster without becoming a
 * member, such as the command line or an *edge*, a node at another site that logs in with an account. It dials nodes
 * and accepts no connections. The `LinkHub` tracks the connections, and *hello* is the handshake that authenticates
 * one.
 */
export class GuestLinks implements Links {
  readonly self: NodeId;
  /** Dials private connections that belong to one module. */
  readonly direct: DirectLinks;
  readonly #account: string | undefined;
  readonly #options: LinkOptions;
  readonly #hub: LinkHub;
  readonly #dialDeps: DialDeps;
  readonly #exchanger: Exchanger;
  /** Lets `stop` wait for open streams. It checks again whenever a connection makes progress or ends. */
  readonly #drain: StreamDrain;
  /** The cancel function of each dial in progress. */
  readonly #dials = new Set<() => void>();
  #isStopped = false;

  constructor(deps: GuestLinksDeps, options: LinkOptions) {
    this.self = deps.self;
    this.#account = deps.isAccount === true ? deps.self.name : undefined;
    this.#options = options;
    this.#hub = new LinkHub(deps, options, {
      onSetup: () => ({ code: connectionErrorCodes.rejectedSetup, text: 'a guest takes no connections' }),
      onHello: (_link, stream) => refuse(stream, 'a guest takes no hello'),
      onProgress: () => this.#drain.check(),
      onTick: () => undefined,
      onEnded: () => this.#drain.check(),
    });
    const self = { ...deps.self, role: 'guest', address: deps.address ?? '' } as const;
    const hello = { self, secrets: deps.secrets, encrypt: deps.connections.encrypt, options };
    this.#dialDeps = { hub: this.#hub, clock: deps.clock, connections: deps.connections, hello };
    this.direct = new DirectLinks(this.#dialDeps);
    this.#exchanger = new Exchanger(this.#dialDeps, options);
    this.#drain = new StreamDrain(deps.clock, (kinds) => this.#hub.streamCount(kinds) === 0);
  }

  /**
   * Dials `host:port` and resolves with the link, which is up. Rejects with `unavailable` if no node responds there,
   * `unauthorized`, `incompatible`, or `rejected` with the node's reason. A lost link is not redialed automatically. At
   * the node, the purpose `link` replaces an earlier link of the same guest, and `exchange` does not.
   */
  dial(
    address: string,
    timeoutMs: number = this.#options.dialTimeoutMs,
    purpose: HelloIntent['purpose'] = 'link',
  ): Promise<RsocketLink> {
    if (this.#isStopped) return Promise.reject(stoppedError());
    return new Promise((resolve, reject) => {
      const stop = (): void => {
        dial.cancel();
        reject(stoppedError());
      };
      this.#dials.add(stop);
      // `insists` makes the node prefer this connection to an existing one. The empty name accepts any node.
      const dial = new Dial(this.#dialDeps, { purpose, insists: true, expectedName: '' }, (outcome) => {
        this.#dials.delete(stop);
        if (outcome.kind === 'welcome') {
          const old = this.#hub.findLink(outcome.peer.name);
          if (old !== undefined) this.#hub.retire(old);
          this.#hub.bringUp(outcome.link, outcome.peer, true);
          resolve(outcome.link);
        } else {
          reject(toError(address, outcome, this.#account));
        }
      });
      dial.start(address, timeoutMs);
    });
  }

  /**
   * Wraps a connection to an RSocket server that is not a scalebus node in a link, without a handshake. The link's name
   * is `address`. `link.open` sends metadata unchanged. If the server rejects SETUP, the link ends later as `protocol`.
   */
  linkRsocket(connection: Connection, address: string, dataMime: string): RsocketLink {
    if (this.#isStopped) {
      connection.destroy();
      throw stoppedError();
    }
    const link = this.#hub.create(connection, true, { metadataMime: compositeMime, dataMime });
    link.engine.metadataForm = 'composite';
    this.#hub.bringUp(
      link,
      // The role `stock` stands for any RSocket peer other than scalebus. It has no epoch or wire version.
      { name: address, epoch: 0, role: 'stock', address, wireVersion: 0, capabilities: new Set() },
      true,
    );
    return link;
  }

  /** Closes every link, after waiting up to `drainMs` for open calls and bus streams. Idempotent. */
  async stop(drainMs = 0): Promise<void> {
    this.#isStopped = true;
    for (const stop of this.#dials) stop();
    this.#dials.clear();
    if (drainMs > 0) await this.#drain.wait(drainMs, ['rpc', 'bus']);
    this.#exchanger.stop();
    this.direct.stop();
    for (const link of this.#hub.connections) link.close('left');
    await this.#drain.waitForEnd(() => this.#hub.connections.size === 0);
  }

  links(): readonly Link[] {
    return this.#hub.links();
  }

  findLink(name: string): Link | undefined {
    return this.#hub.findLink(name);
  }

  listen(listener: (event: LinkEvent) => void): Unlisten {
    return this.#hub.listen(listener);
  }

  serve(kind: StreamKind, accept: StreamAcceptor): Unlisten {
    return this.#hub.serve(kind, accept);
  }

  exchange(request: ExchangeRequest, done: (response: Uint8Array | undefined) => void): void {
    this.#exchanger.exchange(request, done);
  }
}

const nonNodeMessages = {
  'no-node': 'is not a scalebus node',
  silent: 'does not answer',
  reset: 'is not a scalebus node, or one that is full or stopping',
} as const;

function stoppedError(): ClusterError {
  return new ClusterError('stopped', 'these links were stopped', { ran: false });
}

function toError(
  address: string,
  outcome: Exclude<DialOutcome, { readonly kind: 'welcome' }>,
  account: string | undefined,
): ClusterError {
  if (outcome.kind === 'unreachable') {
    return new ClusterError('unavailable', `no node answers at ${address}`, { details: outcome.fault });
  }
  const { why } = outcome;
  if (why === 'no-node' || why === 'silent' || why === 'reset') {
    return new ClusterError('unavailable', `what listens at ${address} ${nonNodeMessages[why]}`, { details: why });
  }
  if (why === 'unauthorized') {
    // The node has accepted the key, or it would have refused with `wrong-key`.
    const who = account === undefined ? 'guest' : 'edge';
    const remedy = `give it a certificate that contains ${account === undefined ? 'its name' : `the name ${account}`}`;
    return new ClusterError(why, `the node at ${address} refuses the TLS certificate of this ${who}: ${remedy}`);
  }
  if (why === 'wrong-key') {
    const refusal =
      account === undefined
        ? 'this guest: it has another cluster key, or needs one; set SCALEBUS_KEY, or use scalebus login'
        : `the account ${account}: check that its cluster has this account, with the same key`;
    return new ClusterError('unauthorized', `the node at ${address} refuses ${refusal}`);
  }
  if (why === 'held-back') {
    const who = account === undefined ? 'this guest' : `the account ${account}`;
    const message = `the node at ${address} refuses ${who} after too many wrong keys: check the key, and wait a minute`;
    return new ClusterError('unauthorized', message);
  }
  if (why === 'too-old') {
    return new ClusterError('incompatible', `the node at ${address} is older than 0.4.0: ${upgradeAdvice}`);
  }
  if (why === 'incompatible') {
    return new ClusterError(
      why,
      `the node at ${address} has no wire version in common with this build: update the older one`,
    );
  }
  if (why === 'closed') {
    const message = `the program at ${address} closed the connection: is it a scalebus node? Its default port is 7700`;
    return new ClusterError('rejected', message);
  }
  return new ClusterError('rejected', `the node at ${address} refuses this guest: ${why}`);
}
