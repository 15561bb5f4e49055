import { after } from '../../../core/clock.js';
import { BoundedMap } from '../../../core/collections/bounded-map.js';
import { within } from '../../../core/time/waiting.js';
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

/** Asks a node whether it keeps the device. */
export type AskHolder = (node: string, visit: Visit) => Promise<boolean>;

/** Finds out whether a client at another node has a device, so that a second client takes it over there no more than on one node. */
export class DeviceVisits {
  readonly #context: DirectoryContext;
  readonly #owners: Owners;
  readonly #held: HeldDevices;
  readonly #ask: AskHolder;
  /** Until when further messages need not ask again. */
  readonly #elsewhereUntil = new BoundedMap<string, number>(100_000);

  constructor(context: DirectoryContext, owners: Owners, held: HeldDevices, ask: AskHolder) {
    this.#context = context;
    this.#owners = owners;
    this.#held = held;
    this.#ask = ask;
  }

  /** Never rejects. Without an answer in time the visitor gets the device, because its node may be the only one that still works. */
  find(visit: Visit): Whereabouts | Promise<Whereabouts> {
    const { members, clock } = this.#context;
    if (members.size <= 1 || this.#held.find(visit.name) !== undefined) return 'here';
    const until = visit.reply === undefined ? this.#elsewhereUntil.get(keyOf(visit)) : undefined;
    if (until !== undefined && clock.now() < until) return 'elsewhere';
    const late = (): Error => new Error(`no answer about device ${visit.name} in ${answerMs} ms`);
    return within(clock, answerMs, this.#askNodes(visit), late).catch((error: unknown) => {
      reportRetry(this.#context, error);
      return 'here';
    });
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

  async #askNodes(visit: Visit): Promise<Whereabouts> {
    const { self, members, clock } = this.#context;
    const { claim } = (await this.#owners.call(visit.name, 'get', undefined)).record;
    if (claim?.session === undefined) return 'nowhere';
    const mayHave = claim.node !== self.name && claim.isOld !== true && members.get(claim.node) === claim.epoch;
    if (!mayHave || !(await this.#ask(claim.node, visit))) return 'here';
    if (visit.isMessage) this.#elsewhereUntil.set(keyOf(visit), after(clock.now(), knownMs));
    return 'elsewhere';
  }
}

function keyOf({ name, clientId }: Visit): string {
  return `${name}\0${clientId}`;
}

const answerMs = 500;
const knownMs = 500;
