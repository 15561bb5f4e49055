/**
 * Applies a batch of commands from a broker to this node's _slots_, the partitions of the cluster's MQTT sessions and
 * retained messages. Most commands are for one slot. `publish` and `probe` are for all slots of the request, and are
 * handled here, so that a topic is matched only once.
 *
 * Senders resend commands, so each has a `Serial`, its source and number, by which a slot recognizes a duplicate. A
 * message from a _job_, which is stored work such as a will, also carries the job's serial, because another node may
 * repeat the job.
 */
import { codes } from '../../../../io/mqtt/machine/reason-codes.ts';
import type { Message } from '../../../../io/mqtt/machine/message.ts';
import type { StoredMessage } from '../delivery.ts';
import type { Session } from '../session.ts';
import type { BrokerSlot } from './broker-slot.ts';
import {
  type SlotResponse,
  type CarriedMessage,
  type Command,
  type CommandsRequest,
  done,
  type NumberedCommand,
} from './commands.ts';
import { findTerms } from './find-terms.ts';
import type { DeliveryTerms, Serial } from './records.ts';
import type { MatchingSession, SlotHost } from './slot-host.ts';
import { serialToText } from './slot-journal.ts';
import { filterToPrefix } from './slot-retained.ts';
import { bytesToMessage } from './stored-message.ts';

/**
 * Applies the commands of a request to those of its slots that this node serves. Returns one response per applied
 * command, and stops early when the budget `workBytes` is spent.
 */
export function applyCommands(
  { source, commands }: CommandsRequest,
  node: string,
  slots: ReadonlyMap<number, BrokerSlot>,
  host: SlotHost,
): SlotResponse[] {
  const served = { all: slots, withGap: [...slots.values()].filter(({ gaps }) => gaps.state !== 'closed') };
  const responses: SlotResponse[] = [];
  let budgetEndBytes = host.writtenBytes + workBytes;
  for (const { number, slot, command } of commands) {
    if (host.writtenBytes >= budgetEndBytes) break;
    if (command.kind === 'publish') responses.push(done(publish(command, { source, number }, served, host)));
    else if (command.kind === 'probe') responses.push(probe(command.filter, slots, host));
    else {
      const target = slots.get(slot);
      const response = target?.apply(command, { source, number }, node) ?? done(codes.busy);
      const isLast = isLastSubscribe(command, commands[responses.length + 1]);
      responses.push(isLast ? markForRoute(response, target) : response);
      budgetEndBytes -= countRouteBytes(responses.at(-1), target);
    }
    budgetEndBytes -= command.kind === 'retain' || command.kind === 'retainLate' ? retainBytes : commandBytes;
  }
  const last = { source, number: commands[responses.length - 1]?.number ?? 0 };
  // Record the last command as seen in each changed slot, so that a resend is recognized as a duplicate.
  for (const { journal } of slots.values()) if (journal.hasEffects) journal.markSeen(last);
  return responses;
}

/**
 * Work budget of one call, in written bytes. One message can change thousands of sessions, so this keeps the event loop
 * responsive and the writes small. A route in a response counts too, which limits the size of the reply.
 */
const workBytes = 262_144;
/** Fixed cost of a command, in addition to the bytes that it writes. */
const commandBytes = 256;
/** Fixed cost of a `retain` command, whose message is also inserted in order, accounted and encoded again. */
const retainBytes = 1024;

/**
 * The response to a `subscribe` to which the driver must add the slot's route, after the commit has updated it. It is
 * recognized by identity.
 */
export const needsRoute: Extract<SlotResponse, { kind: 'done' }> = { kind: 'done', code: codes.success };

/**
 * True for the last of the consecutive `subscribe` commands of a connection. They come from one SUBSCRIBE, whose SUBACK
 * waits for all their responses, so only this one needs the route.
 */
function isLastSubscribe(command: Command, next: NumberedCommand | undefined): boolean {
  if (command.kind !== 'subscribe') return false;
  return next?.command.kind !== 'subscribe' || next.command.connection !== command.connection;
}

function markForRoute(response: SlotResponse, slot: BrokerSlot | undefined): SlotResponse {
  const isAccepted = response.kind === 'done' && response.code === codes.success;
  return isAccepted && slot?.clients.subscriptions.isRouteKnown === false ? needsRoute : response;
}

function countRouteBytes(response: SlotResponse | undefined, slot: BrokerSlot | undefined): number {
  return response === needsRoute || response?.kind === 'checked' ? (slot?.clients.subscriptions.routeBytes ?? 0) : 0;
}

/** The slots of a request. */
interface ServedSlots {
  readonly all: ReadonlyMap<number, BrokerSlot>;
  /**
   * The slots with a gap: nodes that may have some of their sessions are absent, so they may buffer messages for those
   * sessions.
   */
  readonly withGap: readonly BrokerSlot[];
}

/** Returns the slots that may have retained messages for a filter. */
function probe(filter: string, slots: ServedSlots['all'], host: SlotHost): SlotResponse {
  const prefix = filterToPrefix(filter);
  const candidates = host.counters.retained === 0 ? [] : [...slots.values()];
  return {
    kind: 'slots',
    slots: candidates.filter(({ retained }) => retained.mayHave(prefix)).map(({ journal }) => journal.slot),
  };
}

/** One published message, while it is applied to the slots of its request. */
interface Publication {
  readonly message: Message;
  readonly stored: StoredMessage;
  readonly serial: Serial;
  readonly job: Serial | undefined;
  /** The slots that must record the job as seen. Undefined unless a job has published the message. */
  readonly changedSlots: Set<BrokerSlot> | undefined;
}

function publish({ message: bytes, job }: CarriedMessage, serial: Serial, slots: ServedSlots, host: SlotHost): number {
  const message = bytesToMessage(bytes, 0);
  if (message === undefined) return codes.unspecified;
  const stored = { id: serialToText(job ?? serial), bytes };
  const changed = job === undefined ? undefined : new Set<BrokerSlot>();
  const publication = { message, stored, serial, job, changedSlots: changed };
  let code: number = codes.noSubscribers;
  for (const matching of host.subscribers.find(message.topic)) {
    const slot = slots.all.get(matching.slot);
    const sessionCode = slot === undefined ? codes.noSubscribers : deliver(publication, slot, matching);
    // `busy` from any session wins, then `success`.
    if (code !== codes.busy && sessionCode !== codes.noSubscribers) code = sessionCode;
  }
  for (const slot of slots.withGap) bufferForMissing(publication, slot);
  if (job !== undefined) for (const { journal } of changed ?? []) journal.markSeen(job);
  return code;
}

function deliver(publication: Publication, slot: BrokerSlot, { session, subscriptions: all }: MatchingSession): number {
  const { message, stored, serial, job, changedSlots: changed } = publication;
  const subscriptions = session.clientId === message.publisher ? all.filter(({ noLocal }) => !noLocal) : all;
  if (subscriptions.length === 0) return codes.noSubscribers;
  const terms = findTerms(session, subscriptions, message);
  const { queues } = slot.clients;
  // A session without capacity responds with `busy`, so that the publisher gets no acknowledgement and resends. This
  // must precede the duplicate check: if the first attempt got `busy` and that response was lost, its duplicate would
  // otherwise be reported as a success. A job is exempt, because no publisher would resend it.
  if (job === undefined && queues.mustWithhold(session.clientId, message, terms, serial)) return codes.busy;
  if (isDuplicate(slot, serial, job) || isDeliveredLocally(slot, session, terms)) return codes.success;
  queues.deliver(session, message, stored, terms);
  // A new subscription of this client may still be fetching the previous retained message of the topic. Record the
  // replacement, so that the old value is not queued after this one.
  if (message.retain) slot.newSubscribers.onReplaced(session.clientId, message.topic);
  changed?.add(slot);
  return codes.success;
}

/**
 * Buffers a message for the missing sessions of a gap. QoS 0 is skipped, to reserve the small capacity for acknowledged
 * messages.
 */
function bufferForMissing(
  { message, stored, serial, job, changedSlots: changed }: Publication,
  slot: BrokerSlot,
): void {
  if (!slot.gaps.isBuffering || message.qos === 0 || isDuplicate(slot, serial, job)) return;
  slot.gaps.buffer(message, stored);
  changed?.add(slot);
}

function isDuplicate({ journal }: BrokerSlot, serial: Serial, job: Serial | undefined): boolean {
  return journal.hasSeen(serial) || (job !== undefined && journal.hasSeen(job));
}

/** True if the client gets the message from its own node rather than the slot, as a connected client does at QoS 0. */
function isDeliveredLocally({ clients }: BrokerSlot, { clientId }: Session, { qos }: DeliveryTerms): boolean {
  return qos === 0 && clients.all.get(clientId)?.record.state === 'connected';
}
