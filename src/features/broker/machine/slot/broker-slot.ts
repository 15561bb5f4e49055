import { toMonotonicMs } from '../../../../base/clock.js';
import type { Message } from '../../../../io/mqtt/machine/message.js';
import { countSteps, type IsFull, type Sliced } from '../../../../base/time/slices.js';
import { codes } from '../../../../io/mqtt/machine/reason-codes.js';
import type { Session } from '../session.js';
import { memberTerms } from '../shared-group.js';
import {
  type Answer,
  type ClientCommand,
  type ClientSummary,
  done,
  type GiveCommand,
  type OpenCommand,
  type SlotCommand,
} from './commands.js';
import { NewSubscribers } from './new-subscribers.js';
import { keyMarks, type Serial } from './records.js';
import { hasSession, SlotClients } from './slot-clients.js';
import { delayedKeyPrefix, type Envelope, findEnvelope, SlotDelayed } from './slot-delayed.js';
import { type Absence, SlotGaps } from './slot-gaps.js';
import type { SlotHost } from './slot-host.js';
import { serialToText, SlotJournal } from './slot-journal.js';
import type { SlotClient } from './slot-queues.js';
import { loadStepsPerSlice, SlotRecords } from './slot-records.js';
import { SlotRetained } from './slot-retained.js';
import { bytesToMessage } from './stored-message.js';

/** What a slot begins with. */
export interface SlotStart {
  /** They MUST NOT change until the slot has read them. */
  readonly records: Iterable<readonly [string, Uint8Array]>;
  /** Set if nodes that are away may have more records. */
  readonly absence?: Absence | undefined;
}

/** The state machine of one slot on its owner: sessions and retained messages. Its effects collect in `journal`. */
export class BrokerSlot {
  readonly journal: SlotJournal;
  readonly clients: SlotClients;
  readonly retained: SlotRetained;
  readonly delayed: SlotDelayed;
  readonly gaps: SlotGaps;
  readonly newSubscribers: NewSubscribers = new NewSubscribers();

  constructor(index: number, host: SlotHost, wallMs: number) {
    this.journal = new SlotJournal(index, host);
    this.clients = new SlotClients(this.journal);
    this.retained = new SlotRetained(this.journal);
    this.delayed = new SlotDelayed(this.journal);
    this.gaps = new SlotGaps(this.journal, this.clients);
    this.setTime(wallMs);
  }

  /** Reads its records, and pauses when `isFull` says so. Until that has ended, only `unload` may be called. */
  *load({ records: all, absence }: SlotStart, isFull: IsFull = countSteps(loadStepsPerSlice)): Sliced<void> {
    const records = yield* SlotRecords.read(all, isFull);
    const messages = yield* records.index(keyMarks.message);
    yield* this.journal.load(records);
    yield* this.gaps.load(records, messages);
    yield* this.clients.load(records, messages);
    yield* this.gaps.start({ messages, isFull }, absence);
    const retained = records.of(keyMarks.retained);
    yield* this.retained.load(
      retained.filter(([key]) => !key.startsWith(delayedKeyPrefix)),
      isFull,
    );
    yield* this.delayed.load(
      retained.filter(([key]) => key.startsWith(delayedKeyPrefix)),
      isFull,
    );
  }

  /** The driver calls it before other methods. */
  setTime(wallMs: number): void {
    const { journal } = this;
    journal.now = toMonotonicMs(Math.floor(wallMs));
    journal.expiryNow = toMonotonicMs(Math.floor(Math.min(wallMs, journal.host.majorityMs?.() ?? wallMs)));
  }

  /** This node does not own the slot any more. */
  unload(): void {
    this.clients.unload();
    this.retained.unload();
    this.delayed.unload();
  }

  /** Removes what is too old. */
  sweep(): void {
    this.journal.sweep();
    this.retained.sweep();
    this.gaps.sweep();
    this.newSubscribers.sweep(this.journal.now);
    for (const { session } of this.clients.all.values()) {
      if (session === undefined) continue;
      this.clients.queues.dropOld(session);
      session.proceed(this.journal.expiryNow);
    }
  }

  /** Carries out a command of a node. A command that was carried out before is only answered. */
  apply(command: SlotCommand, serial: Serial, node: string): Answer {
    const { journal, clients, retained } = this;
    const job = 'job' in command ? command.job : undefined;
    const isRepeated = journal.hasSeen(serial) || (job !== undefined && journal.hasSeen(job));
    if (job !== undefined) journal.see(job);
    if (command.kind === 'open') return this.#mustWait(command) ? done(codes.busy) : clients.open(command, isRepeated);
    if ('connection' in command) return done(this.#applyOfClient(command, isRepeated));
    if (command.kind === 'give') return done(this.#giveOnce(command, serial, isRepeated));
    if (command.kind === 'retain') return done(this.#retain(command, serial, isRepeated));
    if (command.kind === 'read') return retained.read(command.filter, command.after);
    if (command.kind === 'list') return { kind: 'clients', clients: this.list(command.clientId) };
    if (command.kind === 'kick') return this.#kick(command, isRepeated);
    const unknown = clients.check(node, command.connections, isRepeated);
    return { kind: 'checked', route: clients.subscriptions.route, isInformed: journal.host.isBroker(node), unknown };
  }

  /** The session that the client asks for may be on a node that is not back yet. */
  #mustWait({ clientId, start, connection }: OpenCommand): boolean {
    if (!this.gaps.holdsClients || start !== 'resume') return false;
    const record = this.clients.all.get(clientId)?.record;
    return record?.isStored !== true && record?.connection.id !== connection.id;
  }

  #applyOfClient(command: ClientCommand, isRepeated: boolean): number {
    const { clients, journal } = this;
    const client = clients.findConnected(command);
    if (client === undefined) return codes.busy;
    if (command.kind === 'receive') return this.#receive(client, command, isRepeated);
    if (isRepeated) return codes.success;
    if (command.kind === 'close') {
      clients.close(client, { expiryMs: command.expiryMs, will: command.keepsWill ? client.record.will : undefined });
      for (const { text, group } of client.session?.subscriptions.values() ?? []) {
        if (group !== undefined) clients.handOver(client, text);
      }
      clients.handOverLeft(client);
      return codes.success;
    }
    const session = clients.sessionOf(client);
    if (command.kind === 'release') {
      clients.uses.onRelease(client.clientId, command.packetId);
      return session.closeIncoming(command.packetId) ? codes.success : codes.packetIdUnknown;
    }
    if (command.kind === 'subscribe') return this.#subscribe(client, session, command);
    if (command.kind === 'unsubscribe') clients.unsubscribe(client, session, command.text);
    else acknowledge(session, command, journal);
    return codes.success;
  }

  #subscribe(
    client: SlotClient,
    session: Session,
    { subscription }: Extract<ClientCommand, { kind: 'subscribe' }>,
  ): number {
    const { clients, journal } = this;
    const isNew = client.record.isStored && !session.subscriptions.has(subscription.text);
    if (isNew && client.holding?.findRefusal('filters') !== undefined) {
      // The connection ends here, so that a repetition of this command is refused too.
      clients.close(client);
      return codes.quota;
    }
    clients.subscriptions.add(client, session, subscription);
    this.gaps.onSubscribed(client.clientId, subscription.text);
    if (client.record.isStored) this.newSubscribers.onSubscribe(client.clientId, journal.now);
    return codes.success;
  }

  /** The packet identifier and the message are stored in one step, so the message is published once, wherever the client repeats it. */
  #receive(
    client: SlotClient,
    { packetId, message }: Extract<ClientCommand, { kind: 'receive' }>,
    isRepeated: boolean,
  ): number {
    const session = this.clients.sessionOf(client);
    const envelope = findEnvelope(message);
    if (envelope !== undefined) return this.#receiveDelayed(session, packetId, envelope);
    if (isRepeated || session.hasIncoming(packetId)) return codes.success;
    if (this.journal.isBusy || !hasCapacityForIncoming(client, session)) {
      // The connection ends here, so that a repetition of this command is refused too.
      this.clients.close(client);
      return codes.busy;
    }
    session.openIncoming(packetId);
    this.journal.addJob({ kind: 'publish', message, willId: undefined });
    return codes.success;
  }

  /** The packet identifier tells a repetition: it is stored with the message, and released only after the answer. */
  #receiveDelayed(session: Session, packetId: number, envelope: Envelope): number {
    if (session.hasIncoming(packetId)) return codes.success;
    const code = this.delayed.add(envelope);
    if (code === codes.success) session.openIncoming(packetId);
    return code;
  }

  /** A full state store takes the message of a job, because no client sends that again. */
  #retain({ message, job }: Extract<SlotCommand, { kind: 'retain' }>, serial: Serial, isRepeated: boolean): number {
    const envelope = findEnvelope(message);
    return envelope === undefined
      ? this.retained.set(message, isRepeated, job === undefined ? serial : undefined)
      : this.delayed.addOnce(envelope, serial, isRepeated);
  }

  #giveOnce(command: GiveCommand, serial: Serial, isRepeated: boolean): number {
    const { clientId, terms, job } = command;
    const message = bytesToMessage(command.message, 0);
    if (message === undefined) return codes.unspecified;
    // Nobody waits for the answer about a job, or about the retained message for a new subscription.
    if (job === undefined && !terms.retain && this.clients.queues.mustWithhold(clientId, message, terms, serial)) {
      return codes.busy;
    }
    return isRepeated ? codes.success : this.#give(command, message, job ?? serial);
  }

  #give({ clientId, message: bytes, terms: given }: GiveCommand, message: Message, serial: Serial): number {
    const { clients, journal } = this;
    const client = clients.all.get(clientId);
    let terms = given;
    if (given.shared !== undefined) {
      const subscription = client?.session?.subscriptions.get(given.shared);
      if (subscription === undefined) {
        clients.share(given.shared, message, clientId);
        return codes.success;
      }
      terms = memberTerms(subscription, message);
    } else if (given.retain && this.newSubscribers.isReplaced(clientId, message.topic)) return codes.success;
    if (client === undefined) {
      if (terms.qos > 0) this.gaps.keep(message, { id: serialToText(serial), bytes }, clientId);
      return codes.noSubscribers;
    }
    const { isStored, state, connection } = client.record;
    if (isStored && terms.qos > 0) {
      clients.queues.deliver(clients.sessionOf(client), message, { id: serialToText(serial), bytes }, terms);
    } else if (state === 'connected') {
      journal.notify(connection.node, {
        kind: 'direct',
        connection: connection.id,
        terms,
        message: bytes,
        tried: [clientId],
      });
    } else return codes.noSubscribers;
    return codes.success;
  }

  #kick({ clientId, endsSession }: Extract<SlotCommand, { kind: 'kick' }>, isRepeated: boolean): Answer {
    const client = this.clients.all.get(clientId);
    if (isRepeated) return done(codes.success);
    if (client === undefined || !hasSession(client.record)) return done(codes.noSubscribers);
    this.clients.disconnect(client, 'kicked');
    if (endsSession) this.clients.end(client);
    return done(codes.success);
  }

  /** All sessions, or the one of a client id. */
  list(only: string | undefined): readonly ClientSummary[] {
    const { all } = this.clients;
    return (only === undefined ? [...all.values()] : [all.get(only)])
      .filter((client) => client !== undefined)
      .filter(({ record }) => hasSession(record))
      .map(({ clientId, record, session }) => ({
        clientId,
        connection: record.connection,
        isConnected: record.state === 'connected',
        isStored: record.isStored,
        subscriptions: [...(session?.subscriptions.keys() ?? [])],
        queued: session?.queuedCount ?? 0,
        inFlight: session?.sentCount ?? 0,
      }));
  }
}

function acknowledge(
  session: Session,
  { packet, packetId, code }: Extract<ClientCommand, { kind: 'acknowledge' }>,
  { expiryNow: now }: SlotJournal,
): void {
  if (packet === 'puback') session.onPuback(packetId, code, now);
  else if (packet === 'pubrec') session.onPubrec(packetId, code, now);
  else session.onPubcomp(packetId, now);
}

/** A stored session keeps the QoS 2 messages that are not released over all its connections. */
function hasCapacityForIncoming({ holding }: SlotClient, session: Session): boolean {
  return session.incomingCount < fewIncomingMax || holding?.usage.hasCapacityToKeep(holding.payer.owner) !== false;
}

const fewIncomingMax = 64;
