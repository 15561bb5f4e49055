/**
 * Handles a second client that sends messages for a device, such as a script that reports for a device that is also
 * connected itself.
 *
 * The node with the device's connection is its _holder_, and gets its commands. The device's directory record names
 * that node. The second client is a _visitor_: its messages count as the device's, but it must not replace that
 * connection.
 */
import { after } from '../../../base/clock.ts';
import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import { endsInTime, within } from '../../../base/time/waiting.ts';
import type { PortReply } from '../api.ts';
import type { Owners } from './directory-calls.ts';
import { type DirectoryContext, reportRetry } from './directory-context.ts';
import type { HeldDevices } from './held-devices.ts';

/**
 * A message or subscription for a device that this node does not hold, from a client (the visitor) that must not take
 * the device over from another client.
 */
export interface Visit {
  readonly name: string;
  readonly clientId: string;
  /**
   * Whether the visitor has a lasting connection. A visitor without one, as with HTTP, takes the device over from
   * another such client, but not from a client with a connection.
   */
  readonly hasConnection: boolean;
  /** False for a subscription, which does not count as activity of the device. */
  readonly isMessage: boolean;
  /** Set if the message is a reply to a command, which the holder must get. */
  readonly reply?: PortReply | undefined;
}

/**
 * Result of a visit.
 * - `elsewhere`: a client at another node holds the device, and keeps it.
 * - `nowhere`: no node holds the device.
 * - `here`: this node decides by itself. It holds the device, or the holder has given it up or does not respond.
 */
export type VisitResult = 'elsewhere' | 'nowhere' | 'here';

/** Requests to the nodes that hold devices. */
export interface VisitPeers {
  /** Passes a visit to a node, and resolves with true if that node retains the device. */
  readonly visit: (node: string, visit: Visit) => Promise<boolean>;
  /** Queries all nodes for the one that holds a device. */
  readonly findHolder: (name: string) => Promise<string | undefined>;
}

/** A node that has retained a device against a visitor. */
interface KnownHolder {
  readonly node: string;
  /** Until this time, further messages of the visitor need no new request. */
  readonly until: number;
}

/**
 * Checks whether a client at another node holds a device. This way a second client cannot take a device over by
 * connecting to another node, if it could not do so on the same node.
 */
export class DeviceVisits {
  readonly #context: DirectoryContext;
  readonly #owners: Owners;
  readonly #localDevices: HeldDevices;
  readonly #peers: VisitPeers;
  readonly #knownHolders = new BoundedMap<string, KnownHolder>(100_000);

  constructor(context: DirectoryContext, owners: Owners, localDevices: HeldDevices, peers: VisitPeers) {
    this.#context = context;
    this.#owners = owners;
    this.#localDevices = localDevices;
    this.#peers = peers;
  }

  /**
   * Finds out whether a client at another node keeps the device. If the holder is not known yet and no response arrives
   * in time, the result is `here`, because this node may be the only one that still works. Never rejects.
   */
  find(visit: Visit): VisitResult | Promise<VisitResult> {
    const { members, clock } = this.#context;
    if (members.size <= 1 || this.#localDevices.find(visit.name) !== undefined) return 'here';
    const knownHolder = this.#knownHolders.get(keyOf(visit));
    if (knownHolder === undefined || !members.has(knownHolder.node)) return this.#search(visit);
    return visit.reply === undefined && clock.now() < knownHolder.until
      ? 'elsewhere'
      : this.#recheckHolder(knownHolder.node, visit);
  }

  /** Handles a visit from another node's `find`, and returns whether this node retains the device. */
  receive({ name, clientId, hasConnection, isMessage, reply }: Visit): boolean {
    const device = this.#localDevices.find(name);
    if (device?.isConnected !== true || device.edge !== undefined) return false;
    // Give the device up in two cases. A visitor with a connection has the same client id, so it is the device itself,
    // which has reconnected. Or both are connectionless (`onlineForMs`), so the device merely has a new address.
    if (hasConnection ? device.port.clientId === clientId : device.port.onlineForMs !== undefined) return false;
    if (isMessage) this.#localDevices.onMessage(device);
    if (reply !== undefined) device.port.answer?.(reply);
    return true;
  }

  /**
   * Checks again with the known holder. A timeout counts as "it keeps the device". A visitor that reports steadily
   * triggers this check all the time, so otherwise any short pause of the holder would disconnect the device.
   */
  async #recheckHolder(node: string, visit: Visit): Promise<VisitResult> {
    const keepsDevice = this.#peers.visit(node, visit).catch((error: unknown) => {
      reportRetry(this.#context, error);
      return false;
    });
    if (!(await endsInTime(this.#context.clock, responseTimeoutMs, keepsDevice)) || (await keepsDevice)) {
      return this.#remember(node, visit);
    }
    this.#knownHolders.delete(keyOf(visit));
    return this.#search(visit);
  }

  #search(visit: Visit): Promise<VisitResult> {
    return this.#within(responseTimeoutMs, visit, this.#queryNodes(visit)).catch((error: unknown) => {
      reportRetry(this.#context, error);
      return 'here';
    });
  }

  async #queryNodes(visit: Visit): Promise<VisitResult> {
    const holder = await this.#within(recordTimeoutMs, visit, this.#readHolder(visit)).catch(async (error: unknown) => {
      reportRetry(this.#context, error);
      const node = await this.#peers.findHolder(visit.name);
      return node === undefined ? 'nowhere' : { node };
    });
    if (typeof holder === 'string') return holder;
    return (await this.#peers.visit(holder.node, visit)) ? this.#remember(holder.node, visit) : 'here';
  }

  async #readHolder({ name }: Visit): Promise<VisitResult | { readonly node: string }> {
    const { self, members } = this.#context;
    const { claim: connection } = (await this.#owners.call(name, 'get', {})).record;
    if (connection?.session === undefined) return 'nowhere';
    // Only another node that is still in the same run (`epoch`) can hold the device.
    return connection.node !== self.name && members.get(connection.node) === connection.epoch ? connection : 'here';
  }

  #remember(node: string, visit: Visit): 'elsewhere' {
    if (visit.isMessage) {
      this.#knownHolders.set(keyOf(visit), { node, until: after(this.#context.clock.now(), holderCacheMs) });
    }
    return 'elsewhere';
  }

  #within<T>(timeoutMs: number, { name }: Visit, response: Promise<T>): Promise<T> {
    const late = (): Error => new Error(`no answer about device ${name} in ${timeoutMs} ms`);
    return within(this.#context.clock, timeoutMs, response, late);
  }
}

function keyOf({ name, clientId }: Visit): string {
  return `${name}\0${clientId}`;
}

const responseTimeoutMs = 500;
/** Timeout for reading the record. The rest of `responseTimeoutMs` is left for querying all nodes. */
const recordTimeoutMs = 250;
const holderCacheMs = 500;
