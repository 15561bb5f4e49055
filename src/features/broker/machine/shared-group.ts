import { findRendezvous } from '../../../base/rendezvous.ts';
import type { CurrentGroupStrategy } from '../../../cluster/bus/api.ts';
import type { Message } from '../../../io/mqtt/machine/message.ts';
import { lesserQos } from './router.ts';
import type { SharedMember } from './slot/commands.ts';
import type { DeliveryTerms, PlainSubscription } from './slot/records.ts';

/** Which member of a shared subscription gets a message. The key of `by-key` is the topic. */
export type SharedStrategy = 'round-robin' | CurrentGroupStrategy;

/** The information with which a node chooses a member of a shared subscription. */
export interface MemberView {
  readonly self: string;
  readonly strategy: SharedStrategy;
  /** Returns a random integer below `count`. */
  draw(count: number): number;
  /** Number of messages that wait for the member, as far as this node knows. */
  countPending(member: SharedMember): number;
  /** True if the member is known to have no capacity for a message now. */
  isBusy(member: SharedMember): boolean;
}

/**
 * The members of one MQTT shared subscription in the whole cluster (MQTT 5, 4.8.2), as this node knows them. Each
 * message goes to one member, which the publisher's node chooses here according to the option `sharedStrategy`. A
 * disconnected member is chosen only if no member is connected.
 */
export class SharedGroup {
  /** `$share/{group}/{filter}`. */
  readonly text: string;
  readonly #members = new Set<SharedMember>();
  #connected: readonly SharedMember[] | undefined;
  #nextIndex = 0;

  constructor(text: string) {
    this.text = text;
  }

  get size(): number {
    return this.#members.size;
  }

  /** The connected members, the oldest connection first. */
  get connected(): readonly SharedMember[] {
    return (this.#connected ??= [...this.#members]
      .filter(({ node }) => node !== undefined)
      .toSorted((left, right) => left.connectedAt - right.connectedAt || (left.clientId < right.clientId ? -1 : 1)));
  }

  hasOtherThan(except: string): boolean {
    for (const { clientId } of this.#members) if (clientId !== except) return true;
    return false;
  }

  /** Whether the subscription belongs to others: some members have a verified user, and none has this one. */
  isForeignTo(user: string): boolean {
    const users = (): IteratorObject<string | undefined> => this.#members.values().map((member) => member.user);
    return !users().some((one) => one === user) && users().some((one) => one !== undefined);
  }

  add(member: SharedMember): void {
    this.#members.add(member);
    this.#connected = undefined;
  }

  delete(member: SharedMember): void {
    this.#members.delete(member);
    this.#connected = undefined;
  }

  /** Chooses a member whose client id is not in `except`. */
  choose(topic: string, view: MemberView, except: readonly string[]): SharedMember | undefined {
    const connected = without(this.connected, except);
    const members = connected.length > 0 ? connected : without([...this.#members], except);
    if (members.length <= 1 || view.strategy === 'oldest') return members[0];
    if (view.strategy === 'by-key') return byKey(members, topic);
    if (view.strategy === 'random') return members[view.draw(members.length)];
    const local = view.strategy === 'local-first' ? members.filter(({ node }) => node === view.self) : members;
    return this.#chooseRoundRobin(local.length > 0 ? local : members, view);
  }

  /**
   * Chooses deterministically, for a message that another node may resend. Every node picks the same member, regardless
   * of which members are connected.
   */
  chooseDeterministic(topic: string, messageId: string, { strategy }: MemberView): SharedMember | undefined {
    return byKey([...this.#members], strategy === 'by-key' ? topic : messageId);
  }

  /**
   * Returns the next member in turn that has no load, or else the least loaded one. Load counts only for busy members,
   * except with `least-pending`.
   */
  #chooseRoundRobin(members: readonly SharedMember[], view: MemberView): SharedMember | undefined {
    let best = 0;
    let minLoad = Number.POSITIVE_INFINITY;
    for (let step = 0; step < members.length && minLoad > 0; step += 1) {
      const at = (this.#nextIndex + step) % members.length;
      const member = members[at];
      if (member === undefined) break;
      const load = view.strategy === 'least-pending' || view.isBusy(member) ? view.countPending(member) : 0;
      if (load >= minLoad) continue;
      best = at;
      minLoad = load;
    }
    this.#nextIndex = best + 1;
    return members[best];
  }
}

/** The QoS, retain flag and identifiers with which a member receives a message. */
export function memberTerms({ qos, id, retainAsPublished, text }: PlainSubscription, message: Message): DeliveryTerms {
  return {
    qos: lesserQos(qos, message.qos),
    retain: message.retain && retainAsPublished,
    subscriptionIds: id === undefined ? undefined : [id],
    shared: text,
  };
}

function without(members: readonly SharedMember[], except: readonly string[]): readonly SharedMember[] {
  return except.length === 0 ? members : members.filter(({ clientId }) => !except.includes(clientId));
}

/** Chooses by rendezvous hashing, so that few keys move when members come and go. */
function byKey(members: readonly SharedMember[], key: string): SharedMember | undefined {
  const names = members.map(({ clientId }) => clientId);
  return members[findRendezvous(key, names)];
}
