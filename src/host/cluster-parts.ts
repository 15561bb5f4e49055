import type { ZoneOf } from './zones.js';
import type { FeatureBus } from '../cluster/bus/built-in-bus.js';
import type { LinkManager } from '../cluster/link/link-manager.js';
import type { Membership } from '../cluster/membership/api.js';
import type { KeyRing } from '../cluster/membership/machine/gossip-keys.js';
import type { NodeContexts } from '../cluster/rpc/node-contexts.js';
import type { RpcManager } from '../cluster/rpc/rpc-manager.js';
import type { SharedTable } from '../cluster/table/api.js';
import type { EchoSocket } from '../io/transport/echo-socket.js';
import type { GuessLimit } from '../cluster/access/guess-limit.js';

/** What connects a node with the others. Features are built on it. */
export interface ClusterParts {
  readonly address: string;
  readonly ports: { readonly datagrams: EchoSocket };
  /** Without a `keyRing`, gossip is not encrypted. */
  readonly membership: Membership & { readonly keyRing: KeyRing | undefined };
  readonly links: LinkManager;
  /** Limits wrong secrets at all ways in. */
  readonly guesses: GuessLimit;
  readonly rpc: RpcManager;
  readonly bus: FeatureBus;
  /** Only on a node with the option `context` or `middleware`. */
  readonly contexts: NodeContexts | undefined;
  /** Who keeps which stream. It is open from the start, so that streams are known when a program asks for one. */
  readonly streamTable: SharedTable;
  /** Who owns which keys. Open from the start too: a node that joins must know who takes part. */
  readonly placementTable: SharedTable;
  readonly zoneOf: ZoneOf;
  /** Where the voters of the registry are. */
  readonly registryTable: SharedTable;
}
