import { codes } from '../../../../io/mqtt/machine/reason-codes.js';
import type { Message } from '../../../../io/mqtt/machine/message.js';
import type { StoredMessage } from '../delivery.js';
import type { Session } from '../session.js';
import type { BrokerSlot } from './broker-slot.js';
import { type Answer, type CarriedMessage, type CommandsRequest, done, type NumberedCommand } from './commands.js';
import { findTerms } from './find-terms.js';
import type { DeliveryTerms, Serial } from './records.js';
import type { SlotHost, StoredSubscriber } from './slot-host.js';
import { serialToText } from './slot-journal.js';
import { filterToPrefix } from './slot-retained.js';
import { bytesToMessage } from './stored-message.js';

/** Carries out the request of a node in those of its slots that this node serves. Returns one answer for each command. After much work it stops early. */
export function applyCommands(
  { source, commands }: CommandsRequest,
  node: string,
  slots: ReadonlyMap<number, BrokerSlot>,
  host: SlotHost,
): Answer[] {
  const apply = ({ number, slot, command }: NumberedCommand): Answer => {
    if (command.kind === 'publish') return done(publish(command, { source, number }, slots, host));
    if (command.kind !== 'probe') return slots.get(slot)?.apply(command, { source, number }, node) ?? done(codes.busy);
    const prefix = filterToPrefix(command.filter);
    const candidates = host.counters.retained === 0 ? [] : [...slots.values()];
    return {
      kind: 'slots',
      slots: candidates.filter(({ retained }) => retained.mayHave(prefix)).map(({ journal }) => journal.slot),
    };
  };
  const answers: Answer[] = [];
  let endBytes = host.writtenBytes + workBytes;
  for (const command of commands) {
    if (host.writtenBytes >= endBytes) break;
    answers.push(apply(command));
    endBytes -= command.command.kind === 'retain' ? retainBytes : commandBytes;
  }
  const last = { source, number: commands[answers.length - 1]?.number ?? 0 };
  for (const { journal } of slots.values()) if (journal.hasEffects) journal.see(last);
  return answers;
}

/** One message can change thousands of sessions. This limit keeps the event loop free and the writes small. */
const workBytes = 262_144;
/** A command takes the time of this many bytes, besides those that it writes. */
const commandBytes = 256;
/** A retained message is also sorted in, counted and encoded again. */
const retainBytes = 1024;

function publish(
  { message: bytes, job }: CarriedMessage,
  serial: Serial,
  slots: ReadonlyMap<number, BrokerSlot>,
  host: SlotHost,
): number {
  const message = bytesToMessage(bytes, 0);
  if (message === undefined) return codes.unspecified;
  const found = new Map<Session, [StoredSubscriber, ...StoredSubscriber[]]>();
  host.subscribers.match(message.topic, (subscribers) => {
    for (const subscriber of subscribers) {
      const { slot, session, subscription } = subscriber;
      if (!slots.has(slot) || (subscription.noLocal && session.clientId === message.publisher)) continue;
      found.set(session, [subscriber, ...(found.get(session) ?? [])]);
    }
  });
  const stored = { id: serialToText(job ?? serial), bytes };
  const changed = new Set<BrokerSlot>();
  const isNew = ({ journal }: BrokerSlot): boolean =>
    !journal.hasSeen(serial) && (job === undefined || !journal.hasSeen(job));
  let isWithheld = false;
  for (const [session, subscribers] of found) {
    const slot = slots.get(subscribers[0].slot);
    if (slot === undefined) continue;
    const subscriptions = subscribers.map(({ subscription }) => subscription);
    const terms = findTerms(session, subscriptions, message);
    // Before the test for a repetition, whose first answer may have been the same. The publisher of a job waits for no answer.
    if (job === undefined && slot.clients.queues.mustWithhold(session.clientId, message, terms, serial)) {
      isWithheld = true;
      continue;
    }
    if (!isNew(slot) || getsFromItsNode(slot, session, terms)) continue;
    slot.clients.queues.deliver(session, message, stored, terms);
    if (message.retain) slot.newSubscribers.onReplaced(session.clientId, message.topic);
    changed.add(slot);
  }
  for (const slot of keepForMissing(slots, message, stored, isNew)) changed.add(slot);
  if (job !== undefined) for (const { journal } of changed) journal.see(job);
  if (isWithheld) return codes.busy;
  return found.size > 0 ? codes.success : codes.noSubscribers;
}

/** A connected client gets a message at QoS 0 from its own node. */
function getsFromItsNode({ clients }: BrokerSlot, { clientId }: Session, { qos }: DeliveryTerms): boolean {
  return qos === 0 && clients.all.get(clientId)?.record.state === 'connected';
}

/** Returns the slots that have kept it. The little room for missing sessions is for acknowledged messages. */
function keepForMissing(
  slots: ReadonlyMap<number, BrokerSlot>,
  message: Message,
  stored: StoredMessage,
  isNew: (slot: BrokerSlot) => boolean,
): readonly BrokerSlot[] {
  const keeping: BrokerSlot[] = [];
  for (const slot of slots.values()) {
    if (!slot.gaps.isKeeping || message.qos === 0 || !isNew(slot)) continue;
    slot.gaps.keep(message, stored);
    keeping.push(slot);
  }
  return keeping;
}
