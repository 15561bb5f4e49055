import type { Random } from '../../../base/random.ts';
import type { Message } from '../../../io/mqtt/machine/message.ts';
import { codes } from '../../../io/mqtt/machine/reason-codes.ts';
import { memberTerms, type MemberView, type SharedGroup, type SharedStrategy } from '../machine/shared-group.ts';
import type { SharedMember } from '../machine/slot/commands.ts';
import type { Serial } from '../machine/slot/records.ts';
import { serialToText } from '../machine/slot/slot-journal.ts';
import type { BrokerSessions } from '../broker-sessions.ts';
import type { ClientReports } from '../client-reports.ts';
import type { BrokerCluster } from './broker-cluster.ts';
import type { Outcome } from './outcome.ts';
import { responseToCode } from './slot-outbox.ts';

export interface SharedRoutesDeps {
  readonly cluster: BrokerCluster;
  readonly sessions: BrokerSessions;
  readonly random: Random;
  readonly strategy: SharedStrategy;
  readonly reports: ClientReports;
}

/**
 * Delivers a message to one member of an MQTT shared subscription (`$share/{group}/{filter}`), whose members may be on
 * any node. The publisher's node chooses the member. The parameter `shared` is that whole filter string.
 *
 * At QoS 1 or 2, a member with a persistent session gets the message through its _slot_, the partition of the sessions
 * that stores its queue. Otherwise the message goes straight to the node of the member's connection. Above QoS 0,
 * another member is tried if that node cannot be reached.
 */
export class SharedRoutes {
  readonly #deps: SharedRoutesDeps;
  readonly #view: MemberView;
  /** Number of messages in flight from this node to each member. */
  readonly #inFlight = new WeakMap<SharedMember, number>();

  constructor(deps: SharedRoutesDeps) {
    const { cluster, sessions, random, strategy } = deps;
    this.#deps = deps;
    this.#view = {
      self: cluster.peers.self,
      strategy,
      // Picks a random index.
      draw: (count) => random.below(count),
      isBusy: ({ connection }) => sessions.findSession(connection)?.isReady === false,
      countPending: (member) => {
        const session = sessions.findSession(member.connection);
        return (
          (this.#inFlight.get(member) ?? 0) + (session === undefined ? 0 : session.sentCount + session.queuedCount)
        );
      },
    };
  }

  choose(shared: string, { topic }: Message, except: readonly string[]): SharedMember | undefined {
    return this.#deps.cluster.routes.findGroup(shared)?.choose(topic, this.#view, except);
  }

  /**
   * Routes the message of a job, which is stored work such as a will, and may run again after a failover. Above QoS 0,
   * the choice of the member is deterministic, so that a repeated job reaches the same one.
   */
  routeJob(group: SharedGroup, message: Message, job: Serial): Outcome {
    if (message.qos === 0) return this.route(group.text, message, []);
    const member = group.chooseDeterministic(message.topic, serialToText(job), this.#view);
    return member === undefined ? codes.noSubscribers : this.give(member.clientId, group.text, message, job);
  }

  /** Sends a message to a member whose client id is not in `tried`. */
  route(shared: string, message: Message, tried: readonly string[]): Outcome {
    const { cluster, sessions, reports } = this.#deps;
    const member = this.choose(shared, message, tried);
    if (member === undefined) {
      reports.add('droppedNotConnected', tried.at(-1) ?? '', 'no member of its shared subscription is left', shared);
      return codes.noSubscribers;
    }
    const { clientId, connection, node, isStored } = member;
    const terms = memberTerms(member.subscription, message);
    if (isStored && terms.qos > 0) {
      if (cluster.outbox.isFull) return codes.busy;
      return this.#track(member, this.give(clientId, shared, message, undefined));
    }
    // A member without a node is offline, and only a stored session could keep the message for it.
    if (node === undefined) return codes.noSubscribers;
    if (sessions.deliver(connection, message, terms)) return codes.success;
    const notice = {
      kind: 'direct',
      connection,
      terms,
      message: cluster.toBytes(message),
      tried: [...tried, clientId],
    } as const;
    if (terms.qos === 0) {
      cluster.notices.send(node, notice);
      return codes.success;
    }
    const sent = new Promise<boolean>((resolve) => cluster.notices.send(node, notice, resolve));
    return this.#track(
      member,
      sent.then((hasArrived) => (hasArrived ? codes.success : this.route(shared, message, notice.tried))),
    );
  }

  /** Sends a message through the slot of a member. `serial` identifies the job that sends it, if any. */
  async give(clientId: string, shared: string, message: Message, serial: Serial | undefined): Promise<number> {
    const { cluster } = this.#deps;
    const terms = { qos: message.qos, retain: false, subscriptionIds: undefined, shared };
    // A slot skips a command whose job serial (`source` and `number`) it has already seen. One job can send commands
    // for several shared subscriptions to the same slot, so the subscription is appended to the source to keep them
    // distinct.
    const job = serial && { source: `${serial.source} ${shared}`, number: serial.number };
    return responseToCode(
      await cluster.request(clientId, { kind: 'give', clientId, terms, message: cluster.toBytes(message), job }),
    );
  }

  async #track(member: SharedMember, outcome: Promise<number>): Promise<number> {
    this.#inFlight.set(member, (this.#inFlight.get(member) ?? 0) + 1);
    const code = await outcome;
    this.#inFlight.set(member, (this.#inFlight.get(member) ?? 1) - 1);
    return code;
  }
}
