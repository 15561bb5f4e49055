import { codes } from '../../../../io/mqtt/machine/reason-codes.js';
import type { Message } from '../../../../io/mqtt/machine/message.js';
import type { StoredMessage } from '../delivery.js';
import type { Session } from '../session.js';
import type { BrokerSlot } from './broker-slot.js';
import { type Answer, type CarriedMessage, type CommandsRequest, done } from './commands.js';
import { findTerms } from './find-terms.js';
import type { DeliveryTerms, Serial } from './records.js';
import type { MatchingSession, SlotHost } from './slot-host.js';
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
  const served = { all: slots, keeping: [...slots.values()].filter(({ gaps }) => gaps.state !== 'closed') };
  const answers: Answer[] = [];
  let endBytes = host.writtenBytes + workBytes;
  for (const { number, slot, command } of commands) {
    if (host.writtenBytes >= endBytes) break;
    if (command.kind === 'publish') answers.push(done(publish(command, { source, number }, served, host)));
    else if (command.kind === 'probe') answers.push(probe(command.filter, slots, host));
    else answers.push(slots.get(slot)?.apply(command, { source, number }, node) ?? done(codes.busy));
    endBytes -= command.kind === 'retain' ? retainBytes : commandBytes;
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

/** The slots of a request. */
interface ServedSlots {
  readonly all: ReadonlyMap<number, BrokerSlot>;
  /** Those that lack sessions, and so may keep messages for them. */
  readonly keeping: readonly BrokerSlot[];
}

function probe(filter: string, slots: ServedSlots['all'], host: SlotHost): Answer {
  const prefix = filterToPrefix(filter);
  const candidates = host.counters.retained === 0 ? [] : [...slots.values()];
  return {
    kind: 'slots',
    slots: candidates.filter(({ retained }) => retained.mayHave(prefix)).map(({ journal }) => journal.slot),
  };
}

/** One message in the slots of its request. */
interface Publication {
  readonly message: Message;
  readonly stored: StoredMessage;
  readonly serial: Serial;
  readonly job: Serial | undefined;
  /** Only for a job: the slots that must remember it. */
  readonly changed: Set<BrokerSlot> | undefined;
}

function publish({ message: bytes, job }: CarriedMessage, serial: Serial, slots: ServedSlots, host: SlotHost): number {
  const message = bytesToMessage(bytes, 0);
  if (message === undefined) return codes.unspecified;
  const stored = { id: serialToText(job ?? serial), bytes };
  const changed = job === undefined ? undefined : new Set<BrokerSlot>();
  const publication = { message, stored, serial, job, changed };
  let code: number = codes.noSubscribers;
  for (const matching of host.subscribers.find(message.topic)) {
    const slot = slots.all.get(matching.slot);
    const own = slot === undefined ? codes.noSubscribers : deliver(publication, slot, matching);
    if (code !== codes.busy && own !== codes.noSubscribers) code = own;
  }
  for (const slot of slots.keeping) keepForMissing(publication, slot);
  if (job !== undefined) for (const { journal } of changed ?? []) journal.see(job);
  return code;
}

function deliver(publication: Publication, slot: BrokerSlot, { session, subscriptions: all }: MatchingSession): number {
  const { message, stored, serial, job, changed } = publication;
  const subscriptions = session.clientId === message.publisher ? all.filter(({ noLocal }) => !noLocal) : all;
  if (subscriptions.length === 0) return codes.noSubscribers;
  const terms = findTerms(session, subscriptions, message);
  const { queues } = slot.clients;
  // Before the test for a repetition, whose first answer may have been the same. The publisher of a job waits for no answer.
  if (job === undefined && queues.mustWithhold(session.clientId, message, terms, serial)) return codes.busy;
  if (isRepeated(slot, serial, job) || getsFromItsNode(slot, session, terms)) return codes.success;
  queues.deliver(session, message, stored, terms);
  if (message.retain) slot.newSubscribers.onReplaced(session.clientId, message.topic);
  changed?.add(slot);
  return codes.success;
}

/** The little capacity for missing sessions is for acknowledged messages. */
function keepForMissing({ message, stored, serial, job, changed }: Publication, slot: BrokerSlot): void {
  if (!slot.gaps.isKeeping || message.qos === 0 || isRepeated(slot, serial, job)) return;
  slot.gaps.keep(message, stored);
  changed?.add(slot);
}

function isRepeated({ journal }: BrokerSlot, serial: Serial, job: Serial | undefined): boolean {
  return journal.hasSeen(serial) || (job !== undefined && journal.hasSeen(job));
}

/** A connected client gets a message at QoS 0 from its own node. */
function getsFromItsNode({ clients }: BrokerSlot, { clientId }: Session, { qos }: DeliveryTerms): boolean {
  return qos === 0 && clients.all.get(clientId)?.record.state === 'connected';
}
