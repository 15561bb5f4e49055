import { toRowKey, writeInstance } from './instance-row.ts';
import type { ServiceContract } from './contract.ts';
import type { NodeId } from '../../base/ids.ts';
import { Listeners, type Unlisten } from '../../base/listeners.ts';
import type { LinkPeer } from '../link/api.ts';
import type { Member, Membership } from '../membership/api.ts';
import type { SharedTable, TableChange, Tables } from '../table/api.ts';

/**
 * Stub membership and tables for a guest: a program that has one connection to a server (its host) and is not a member
 * of that cluster, such as the command line. It sees one member, the host, and that host's services. They are known
 * before the first call, so a guest needs neither gossip nor replicated tables, yet makes calls with the same code as a
 * node.
 */
export class GuestContext {
  readonly membership: Membership;
  readonly tables: Tables;
  readonly #host: NodeId;
  readonly #services: HostTable;

  constructor(self: NodeId, host: LinkPeer) {
    this.#host = host;
    this.#services = new HostTable(host);
    this.membership = guestMembership(self, host);
    this.tables = { open: (name) => (name === 'services' ? this.#services : new HostTable(host)) };
  }

  /** Adds a service of the host, as an instance with this id. */
  addService(contract: ServiceContract, id: string): void {
    const { name, epoch } = this.#host;
    const value = writeInstance({ contract, tags: {} });
    this.#services.put({ kind: 'set', node: { name, epoch }, key: toRowKey(contract.name, id), value });
  }
}

function guestMembership(self: NodeId, host: LinkPeer): Membership {
  const hostMember = toMember(host, host.address);
  return {
    self: toMember(self, ''),
    members: () => [hostMember],
    findMember: (name) => (name === host.name ? hostMember : undefined),
    listen: () => ignore,
    attachDigest: () => ignore,
    report: ignore,
    updateMetadata: ignore,
    start: () => Promise.resolve(),
    leave: () => Promise.resolve(),
    stop: () => Promise.resolve(),
  };
}

/** A table with rows of the host only. */
class HostTable implements SharedTable {
  readonly revision = 0;
  readonly #host: NodeId;
  readonly #rows = new Map<string, Uint8Array>();
  readonly #listeners = new Listeners<TableChange>();

  constructor(host: NodeId) {
    this.#host = host;
  }

  /** Adds or changes a row of the host. */
  put(change: Extract<TableChange, { readonly kind: 'set' }>): void {
    this.#rows.set(change.key, change.value);
    this.#listeners.tell(change);
  }

  set(): void {
    // A guest has no rows.
  }

  remove(): void {
    // A guest has no rows.
  }

  rowsOf(node: NodeId): ReadonlyMap<string, Uint8Array> {
    return node.name === this.#host.name ? this.#rows : new Map<string, Uint8Array>();
  }

  nodes(): readonly NodeId[] {
    return [this.#host];
  }

  listen(listener: (change: TableChange) => void): Unlisten {
    return this.#listeners.add(listener);
  }

  /** Would wait until the peers have this program's rows. A guest has none, so the listener is never called. */
  whenHeld(): Unlisten {
    return ignore;
  }
}

function toMember({ name, epoch }: NodeId, address: string): Member {
  return { name, epoch, address, status: 'alive', incarnation: 0, wireMin: 1, wireMax: 1, metadata: undefined };
}

function ignore(): void {
  // The cluster of a guest does not change while its link is open.
}
