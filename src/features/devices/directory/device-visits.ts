import { after } from '../../../base/clock.js';
import { BoundedMap } from '../../../base/collections/bounded-map.js';
import { endsInTime, within } from '../../../base/time/waiting.js';
import type { PortReply } from '../api.js';
import type { Owners } from './directory-calls.js';
import { type DirectoryContext, reportRetry } from './directory-context.js';
import type { HeldDevices } from './held-devices.js';

/** A client that takes nothing over wants a device that its node does not have. */
export interface Visit {
  readonly name: string;
  readonly clientId: string;
  /** Without a connection, the latest message says where commands go, unless the device has a connection too. */
  readonly hasConnection: boolean;
  /** False for a mere subscription, which is no sign of life. */
  readonly isMessage: boolean;
  readonly reply?: PortReply | undefined;
}

/** `elsewhere`: a client at another node keeps the device. `nowhere`: no node has it. `here`: the visitor gets it, whatever the record says. */
export type Whereabouts = 'elsewhere' | 'nowhere' | 'here';

/** The questions to the nodes that have devices. */
export interface VisitPeers {
  /** Asks a node whether it keeps the device. */
  readonly visit: (node: string, visit: Visit) => Promise<boolean>;
  /** Asks all nodes which one has a device. */
  readonly findHolder: (name: string) => Promise<string | undefined>;
}

/** A node that has kept a device against a visitor. */
interface Incumbent {
  readonly node: string;
  /** Until when further messages need not ask again. */
  readonly until: number;
}

/** Finds out whether a client at another node has a device, so that a second client takes it over there no more than on one node. */
export class DeviceVisits {
  readonly #context: DirectoryContext;
  readonly #owners: Owners;
  readonly #held: HeldDevices;
  readonly #peers: VisitPeers;
  readonly #incumbents = new BoundedMap<string, Incumbent>(100_000);

  constructor(context: DirectoryContext, owners: Owners, held: HeldDevices, peers: VisitPeers) {
    this.#context = context;
    this.#owners = owners;
    this.#held = held;
    this.#peers = peers;
  }

  /** Never rejects. A new visitor gets the device if no answer comes in time, because its node may be the only one that still works. */
  find(visit: Visit): Whereabouts | Promise<Whereabouts> {
    const { members, clock } = this.#context;
    if (members.size <= 1 || this.#held.find(visit.name) !== undefined) return 'here';
    const incumbent = this.#incumbents.get(keyOf(visit));
    if (incumbent === undefined || !members.has(incumbent.node)) return this.#search(visit);
    return visit.reply === undefined && clock.now() < incumbent.until
      ? 'elsewhere'
      : this.#askAgain(incumbent.node, visit);
  }

  /** The other side of `find`: says whether this node keeps the device. */
  receive({ name, clientId, hasConnection, isMessage, reply }: Visit): boolean {
    const held = this.#held.find(name);
    if (held?.isConnected !== true || held.edge !== undefined) return false;
    // The same client has connected again, or a device without a connection has a new address.
    if (hasConnection ? held.port.clientId === clientId : held.port.onlineForMs !== undefined) return false;
    if (isMessage) this.#held.onHeard(held);
    if (reply !== undefined) held.port.answer?.(reply);
    return true;
  }

  /** A node that is only slow keeps its device. Otherwise each pause of it would let a steady reporter disconnect the device. */
  async #askAgain(node: string, visit: Visit): Promise<Whereabouts> {
    const keeps = this.#peers.visit(node, visit).catch((error: unknown) => {
      reportRetry(this.#context, error);
      return false;
    });
    if (!(await endsInTime(this.#context.clock, answerMs, keeps)) || (await keeps)) return this.#remember(node, visit);
    this.#incumbents.delete(keyOf(visit));
    return this.#search(visit);
  }

  #search(visit: Visit): Promise<Whereabouts> {
    return this.#within(answerMs, visit, this.#askNodes(visit)).catch((error: unknown) => {
      reportRetry(this.#context, error);
      return 'here';
    });
  }

  async #askNodes(visit: Visit): Promise<Whereabouts> {
    const holder = await this.#within(recordMs, visit, this.#readHolder(visit)).catch(async (error: unknown) => {
      reportRetry(this.#context, error);
      const node = await this.#peers.findHolder(visit.name);
      return node === undefined ? 'nowhere' : { node };
    });
    if (typeof holder === 'string') return holder;
    return (await this.#peers.visit(holder.node, visit)) ? this.#remember(holder.node, visit) : 'here';
  }

  async #readHolder({ name }: Visit): Promise<Whereabouts | { readonly node: string }> {
    const { self, members } = this.#context;
    const { claim } = (await this.#owners.call(name, 'get', {})).record;
    if (claim?.session === undefined) return 'nowhere';
    return claim.node !== self.name && claim.isOld !== true && members.get(claim.node) === claim.epoch ? claim : 'here';
  }

  #remember(node: string, visit: Visit): 'elsewhere' {
    if (visit.isMessage) this.#incumbents.set(keyOf(visit), { node, until: after(this.#context.clock.now(), knownMs) });
    return 'elsewhere';
  }

  #within<T>(timeoutMs: number, { name }: Visit, answer: Promise<T>): Promise<T> {
    const late = (): Error => new Error(`no answer about device ${name} in ${timeoutMs} ms`);
    return within(this.#context.clock, timeoutMs, answer, late);
  }
}

function keyOf({ name, clientId }: Visit): string {
  return `${name}\0${clientId}`;
}

const answerMs = 500;
/** The rest of the time is for asking all nodes. */
const recordMs = 250;
const knownMs = 500;
