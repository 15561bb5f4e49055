import type { Access } from '../../../cluster/access/api.ts';
import { isLabelSelector } from '../../../cluster/access/scope.ts';
import { after, type CancelTimer, type Clock } from '../../../base/clock.ts';
import type { Unlisten } from '../../../base/listeners.ts';
import { countSteps, SliceQueue } from '../../../base/time/slices.ts';
import { codes } from '../../../io/mqtt/machine/reason-codes.ts';
import type { ConnectedClient, GroupMember } from '../broker-context.ts';

/**
 * A connected client. `member` has its principal and subscriptions, and is set only if it has a shared subscription.
 */
type CheckedClient = Pick<ConnectedClient, 'member' | 'close'>;

/** The parts of a broker that a change of device labels affects. */
interface LabelReaders {
  readonly clients: ReadonlySet<CheckedClient>;
  /** Clears the cache of which clients may read each topic. */
  forgetReaders(): void;
}

/** Delay before a pass over the clients, so that nearby changes share one pass. */
const passDelayMs = 100;
/** Steps per time slice. Checking one client or one filter is one step. */
const stepsPerSlice = 200;
/** Cost of disconnecting a client, in steps. */
const stepsPerClose = 20;

/**
 * Keeps the broker's deliveries in line with device labels. An account may be limited to the devices with certain
 * labels, so a changed label changes which topics its clients may read. This function clears the broker's routing cache
 * on each change, so that the new labels apply from the next message on.
 *
 * That is not enough for a shared subscription, in which each message goes to only one member of a group. A member that
 * may no longer read a device's topics would still be chosen for its messages, which then reach nobody. So that member
 * is unsubscribed. It is also disconnected, because MQTT has no other way to notify it.
 */
export function followLabelChanges(
  { access, clock }: { readonly access: Pick<Access, 'labels'>; readonly clock: Clock },
  broker: LabelReaders,
): Unlisten {
  const check = new SharedSubscriptionCheck(clock, broker);
  const unlisten = access.labels.listen(() => {
    broker.forgetReaders();
    check.schedule();
  });
  return () => {
    unlisten();
    check.stop();
  };
}

/** Checks the shared subscriptions of all clients in time slices, one pass at a time. */
class SharedSubscriptionCheck {
  readonly #clock: Clock;
  readonly #broker: LabelReaders;
  readonly #slices: SliceQueue;
  /** Counts steps (one by default), and returns true when the current time slice is used up. */
  readonly #isSliceUsedUp = countSteps(stepsPerSlice);
  /** Cancels the scheduled pass. It stays set until the pass has ended. */
  #cancel: CancelTimer | undefined;
  #changes = 0;
  #isStopped = false;

  constructor(clock: Clock, broker: LabelReaders) {
    this.#clock = clock;
    this.#broker = broker;
    this.#slices = new SliceQueue(clock);
  }

  schedule(): void {
    this.#changes += 1;
    this.#cancel ??= this.#clock.setTimer(after(this.#clock.now(), passDelayMs), () => void this.#pass());
  }

  stop(): void {
    this.#isStopped = true;
    this.#cancel?.();
  }

  async #pass(): Promise<void> {
    const changes = this.#changes;
    for (const client of this.#broker.clients) {
      if (this.#isSliceUsedUp()) await this.#slices.awaitTurn();
      if (this.#isStopped) return;
      const { member } = client;
      if (member?.principal.scope.devices?.selectors.some(isLabelSelector) === true) await this.#check(client, member);
    }
    this.#cancel = undefined;
    if (this.#changes > changes && !this.#isStopped) this.schedule();
  }

  async #check(client: CheckedClient, { principal, subscriptions, unsubscribe }: GroupMember): Promise<void> {
    const unsubscribes: Promise<unknown>[] = [];
    let hasLostFilter = false;
    for (const subscription of subscriptions.values()) {
      if (subscription.group !== undefined && !principal.allows('mqtt-subscribe', subscription)) {
        hasLostFilter = true;
        unsubscribes.push(unsubscribe(subscription.text) ?? Promise.resolve());
      }
      // Each unsubscribe is a request to another part of the cluster. Await them in batches, so that a client with many
      // filters does not fill the broker's queue of outgoing requests.
      if (unsubscribes.length >= stepsPerSlice) await Promise.all(unsubscribes.splice(0));
      if (this.#isSliceUsedUp()) await this.#slices.awaitTurn();
      if (this.#isStopped) return;
    }
    if (!hasLostFilter) return;
    const steps = stepsPerClose + subscriptions.size;
    client.close(codes.notAuthorized, 'the device of its shared subscription has lost a label');
    if (this.#isSliceUsedUp(steps)) await this.#slices.awaitTurn();
  }
}
