import type { PlainLinksFor040 } from './upgrade-from-0.4.ts';
import type { ZoneOf } from './zones.ts';
import type { FeatureBus } from '../cluster/bus/built-in-bus.ts';
import type { LinkPeer } from '../cluster/link/api.ts';
import type { LinkManager } from '../cluster/link/link-manager.ts';
import type { Membership } from '../cluster/membership/api.ts';
import type { KeyRing } from '../cluster/membership/machine/gossip-keys.ts';
import type { NodeContexts } from '../cluster/rpc/node-contexts.ts';
import type { RpcManager } from '../cluster/rpc/rpc-manager.ts';
import type { SharedTable } from '../cluster/table/api.ts';
import type { EchoSocket } from '../io/transport/echo-socket.ts';
import type { GuessLimit } from '../cluster/access/guess-limit.ts';

/**
 * The components that connect a node to the cluster. Features are built on them. In a `SharedTable`, each node writes
 * its own rows, which are replicated to all other nodes.
 */
export interface ClusterParts {
  readonly address: string;
  readonly ports: { readonly datagrams: EchoSocket };
  /** Without a `keyRing`, gossip is not encrypted. */
  readonly membership: Membership & { readonly keyRing: KeyRing | undefined };
  readonly links: LinkManager;
  readonly plainLinks: PlainLinksFor040;
  /** True for a node of another project on this machine that is not a member. */
  readonly isForeign: (peer: LinkPeer) => boolean;
  /** Rate limit for logins with a wrong password or key, shared by all entry points. */
  readonly guesses: GuessLimit;
  readonly rpc: RpcManager;
  readonly bus: FeatureBus;
  /** Defined only on a node with the option `context` or `middleware`. */
  readonly contexts: NodeContexts | undefined;
  /**
   * Records which nodes store which stream. It is open from the start, so that streams are known by the time the
   * application requests one.
   */
  readonly streamTable: SharedTable;
  /**
   * Records which nodes own which keys of partitioned state, such as keyed objects and devices. It is open from the
   * start, because a joining node must know the participants.
   */
  readonly placementTable: SharedTable;
  readonly zoneOf: ZoneOf;
  /** Records the addresses of the voters, the nodes that replicate the registry by Raft. */
  readonly registryTable: SharedTable;
}
