/**
 * A client may connect to any node, and any node may fail, so MQTT sessions are not tied to a connection. Client ids
 * and retained topics are hashed into _slots_, each of which has one owner and is replicated as key-value records.
 * Brokers send _commands_ to a slot. It produces _notices_, which are messages to brokers, and _jobs_, which are stored
 * work such as publishing a will.
 */
import { toMonotonicMs } from '../../../../base/clock.ts';
import type { Message } from '../../../../io/mqtt/machine/message.ts';
import { countSteps, type IsFull, type Sliced } from '../../../../base/time/slices.ts';
import { codes } from '../../../../io/mqtt/machine/reason-codes.ts';
import type { Session } from '../session.ts';
import { memberTerms } from '../shared-group.ts';
import {
  type SlotResponse,
  type ClientCommand,
  type ClientSummary,
  done,
  type GiveCommand,
  type OpenCommand,
  type SlotCommand,
} from './commands.ts';
import { NewSubscribers } from './new-subscribers.ts';
import { type JobRecord, keyPrefixes, type Serial } from './records.ts';
import { hasSession, SlotClients } from './slot-clients.ts';
import { delayedKeyPrefix, type Envelope, findEnvelope, SlotDelayed } from './slot-delayed.ts';
import { type Absence, SlotGaps } from './slot-gaps.ts';
import type { SlotHost } from './slot-host.ts';
import { serialToText, SlotJournal } from './slot-journal.ts';
import type { SlotClient } from './slot-queues.ts';
import { loadStepsPerSlice, SlotRecords } from './slot-records.ts';
import { retainDelayMsMax, SlotRetained } from './slot-retained.ts';
import { bytesToMessage } from './stored-message.ts';

/** The input from which a slot is loaded. */
export interface SlotStart {
  /** The stored records. They MUST NOT change until the slot has read them. */
  readonly records: Iterable<readonly [string, Uint8Array]>;
  /** Set if absent nodes may have more records of the slot. */
  readonly absence?: Absence | undefined;
}

/**
 * The state machine of one slot on its owner. A slot holds the sessions, retained messages and delayed messages whose
 * keys hash to it.
 *
 * The driver, `OwnedSlots`, runs `load` to completion. It then calls `setTime` and `apply` for commands, and `unload`
 * when the node loses the slot. The slot does no I/O: its record changes, notices and jobs collect in `journal`.
 *
 * Invariants:
 * - The next owner can rebuild the slot from its records.
 * - Senders resend commands, so a command that the journal has seen gets a response, but takes no effect again.
 * - A client's command takes effect only if it names the client's current connection.
 */
export class BrokerSlot {
  readonly journal: SlotJournal;
  readonly clients: SlotClients;
  readonly retained: SlotRetained;
  readonly delayed: SlotDelayed;
  /** Buffers messages while nodes that may have more sessions of this slot are absent. */
  readonly gaps: SlotGaps;
  /** Keeps an outdated retained message from following a newer one in a queue. */
  readonly newSubscribers: NewSubscribers = new NewSubscribers();

  constructor(index: number, host: SlotHost, wallMs: number) {
    this.journal = new SlotJournal(index, host);
    this.clients = new SlotClients(this.journal);
    this.retained = new SlotRetained(this.journal);
    this.delayed = new SlotDelayed(this.journal);
    this.gaps = new SlotGaps(this.journal, this.clients);
    this.setTime(wallMs);
  }

  /**
   * Loads the slot from its records, and yields whenever `isSliceUsedUp` returns true. Until it has finished, only
   * `unload` may be called.
   */
  *load({ records: all, absence }: SlotStart, isSliceUsedUp: IsFull = countSteps(loadStepsPerSlice)): Sliced<void> {
    const records = yield* SlotRecords.read(all, isSliceUsedUp);
    const messages = yield* records.index(keyPrefixes.message);
    yield* this.journal.load(records);
    yield* this.gaps.load(records, messages);
    yield* this.clients.load(records, messages);
    yield* this.gaps.start({ messages, isSliceUsedUp }, absence);
    // Delayed messages are stored as retained messages under a special key prefix.
    const retained = records.of(keyPrefixes.retained);
    yield* this.retained.load(
      retained.filter(([key]) => !key.startsWith(delayedKeyPrefix)),
      isSliceUsedUp,
    );
    yield* this.delayed.load(
      retained.filter(([key]) => key.startsWith(delayedKeyPrefix)),
      isSliceUsedUp,
    );
  }

  /** Sets the slot's clock. The driver calls this before other methods. */
  setTime(wallMs: number): void {
    const { journal } = this;
    journal.now = toMonotonicMs(Math.floor(wallMs));
    // Messages expire by the time of most nodes if that is earlier, so that a fast clock does not delete them early.
    journal.expiryNow = toMonotonicMs(Math.floor(Math.min(wallMs, journal.host.majorityMs?.() ?? wallMs)));
  }

  /** Releases the slot's share of the node's counters and indexes. Called when this node no longer owns the slot. */
  unload(): void {
    this.clients.unload();
    this.retained.unload();
    this.delayed.unload();
  }

  /**
   * True if a job may have waited on an absent node while the others continued. After an ordinary failover no job is
   * late, so clocks that differ cannot change the order of messages then.
   */
  isLate({ place }: JobRecord): boolean {
    return this.journal.now - place / 1000 > retainDelayMsMax && this.gaps.nodes.length > 0;
  }

  /** Removes expired messages and stale bookkeeping. */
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

  /**
   * Applies a command from a node. `serial` is the command's source and number. A duplicate gets a response, but is not
   * applied again.
   */
  apply(command: SlotCommand, serial: Serial, node: string): SlotResponse {
    const { journal, clients, retained } = this;
    const job = 'job' in command ? command.job : undefined;
    const isDuplicate = journal.hasSeen(serial) || (job !== undefined && journal.hasSeen(job));
    if (job !== undefined) journal.markSeen(job);
    if (command.kind === 'open') return this.#mustWait(command) ? done(codes.busy) : clients.open(command, isDuplicate);
    if ('connection' in command) return done(this.#applyClientCommand(command, isDuplicate));
    if (command.kind === 'give') return done(this.#giveOnce(command, serial, isDuplicate));
    if (command.kind === 'retain') return done(this.#retain(command, serial, isDuplicate));
    if (command.kind === 'retainLate') return done(retained.setLate(command.message, isDuplicate, command.acceptedAt));
    if (command.kind === 'read') return retained.read(command.filter, command.after);
    if (command.kind === 'list') return { kind: 'clients', clients: this.list(command.clientId) };
    if (command.kind === 'kick') return this.#kick(command, isDuplicate);
    // The remaining command is `check`, with which a node lists its connections. The response has the slot's route (the
    // filters that it needs messages for), and `isInformed` says whether the node will get later updates of it.
    const unknown = clients.check({ node, source: serial.source }, command.connections, isDuplicate);
    return { kind: 'checked', route: clients.subscriptions.route, isInformed: journal.host.isBroker(node), unknown };
  }

  /**
   * True if the client must wait, because the session that it wants to resume may be on a node that has not returned
   * yet.
   */
  #mustWait({ clientId, start, connection }: OpenCommand): boolean {
    if (!this.gaps.holdsClients || start !== 'resume') return false;
    const record = this.clients.all.get(clientId)?.record;
    return record?.isStored !== true && record?.connection.id !== connection.id;
  }

  #applyClientCommand(command: ClientCommand, isDuplicate: boolean): number {
    const { clients, journal } = this;
    const client = clients.findConnected(command);
    if (client === undefined) return codes.busy;
    if (command.kind === 'receive') return this.#receive(client, command, isDuplicate);
    if (isDuplicate) return codes.success;
    if (command.kind === 'close') {
      if (isPlainClose(client, command)) journal.postpone(() => this.#close(client, command));
      else this.#close(client, command);
      return codes.success;
    }
    const session = clients.sessionOf(client);
    // A PUBREL. The client may now reuse the packet identifier. `packetIdUses` counts how often each identifier was
    // released, so that the next message with it gets a different message id, and is not taken for a duplicate.
    if (command.kind === 'release') {
      clients.packetIdUses.onRelease(client.clientId, command.packetId);
      return session.closeIncoming(command.packetId) ? codes.success : codes.packetIdUnknown;
    }
    if (command.kind === 'subscribe') return this.#subscribe(client, session, command);
    if (command.kind === 'unsubscribe') clients.unsubscribe(client, session, command.text);
    else acknowledge(session, command, journal);
    return codes.success;
  }

  #close(client: SlotClient, { expiryMs, keepsWill }: CloseCommand): void {
    const { clients } = this;
    clients.close(client, { expiryMs, will: keepsWill ? client.record.will : undefined });
    // Pass the client's queued messages of shared subscriptions on to other members.
    for (const { text, group } of client.session?.subscriptions.values() ?? []) {
      if (group !== undefined) clients.redistributeShared(client, text);
    }
    clients.redistributeUnsubscribed(client);
  }

  #subscribe(
    client: SlotClient,
    session: Session,
    { subscription }: Extract<ClientCommand, { kind: 'subscribe' }>,
  ): number {
    const { clients, journal } = this;
    const isNew = client.record.isStored && !session.subscriptions.has(subscription.text);
    if (isNew && client.holding?.findRefusal('filters') !== undefined) {
      // Close the connection, so that a duplicate of this command is refused too.
      clients.close(client);
      return codes.quota;
    }
    clients.subscriptions.add(client, session, subscription);
    this.gaps.onSubscribed(client.clientId, subscription.text);
    if (client.record.isStored) this.newSubscribers.onSubscribe(client.clientId, journal.now);
    return codes.success;
  }

  /**
   * Handles a PUBLISH at QoS 2. The packet identifier and the message are stored in one write, so the message is
   * published once, whichever node the client resends it to.
   */
  #receive(
    client: SlotClient,
    { packetId, message }: Extract<ClientCommand, { kind: 'receive' }>,
    isDuplicate: boolean,
  ): number {
    const session = this.clients.sessionOf(client);
    const envelope = findEnvelope(message);
    if (envelope !== undefined) return this.#receiveDelayed(session, packetId, envelope);
    if (isDuplicate || session.hasIncoming(packetId)) return codes.success;
    if (this.journal.isBusy || !hasCapacityForIncoming(client, session)) {
      // Close the connection, so that a duplicate of this command is refused too.
      this.clients.close(client);
      return codes.busy;
    }
    session.openIncoming(packetId);
    this.journal.addJob({ kind: 'publish', message, willId: undefined });
    return codes.success;
  }

  /**
   * Handles a delayed message at QoS 2. Duplicates are detected by the packet identifier, which is stored with the
   * message and released only after the response.
   */
  #receiveDelayed(session: Session, packetId: number, envelope: Envelope): number {
    if (session.hasIncoming(packetId)) return codes.success;
    const code = this.delayed.add(envelope);
    if (code === codes.success) session.openIncoming(packetId);
    return code;
  }

  /**
   * Stores a retained message, or a delayed one, which arrives wrapped in a retained message (its envelope). Even a
   * full state store accepts the retained message of a job, because no client would resend it.
   */
  #retain({ message, job }: Extract<SlotCommand, { kind: 'retain' }>, serial: Serial, isDuplicate: boolean): number {
    const envelope = findEnvelope(message);
    return envelope === undefined
      ? this.retained.set(message, isDuplicate, job === undefined ? serial : undefined)
      : this.delayed.addOnce(envelope, serial, isDuplicate);
  }

  /**
   * Handles `give`, a message for one client: a direct message, a message of a shared subscription, or a retained
   * message for a new subscription.
   */
  #giveOnce(command: GiveCommand, serial: Serial, isDuplicate: boolean): number {
    const { clientId, terms, job } = command;
    const message = bytesToMessage(command.message, 0);
    if (message === undefined) return codes.unspecified;
    // A full session responds with `busy`, so that the publisher resends later. That works only if a publisher waits
    // for the response, which is not so for a job, or for a retained message for a new subscription.
    if (job === undefined && !terms.retain && this.clients.queues.mustWithhold(clientId, message, terms, serial)) {
      return codes.busy;
    }
    return isDuplicate ? codes.success : this.#give(command, message, job ?? serial);
  }

  /** Delivers a message to one client. Its terms are the QoS and flags with which the client gets it. */
  #give({ clientId, message: bytes, terms: requestedTerms }: GiveCommand, message: Message, serial: Serial): number {
    const { clients, journal } = this;
    const client = clients.all.get(clientId);
    let terms = requestedTerms;
    if (requestedTerms.shared !== undefined) {
      const subscription = client?.session?.subscriptions.get(requestedTerms.shared);
      if (subscription === undefined) {
        // The client has left the shared subscription, so another member gets the message.
        clients.share(requestedTerms.shared, message, clientId);
        return codes.success;
      }
      terms = memberTerms(subscription, message);
    } else if (requestedTerms.retain && this.newSubscribers.isReplaced(clientId, message.topic)) return codes.success;
    if (client === undefined) {
      // The session may be on an absent node, so buffer the message if the slot is waiting for one.
      if (terms.qos > 0) this.gaps.buffer(message, { id: serialToText(serial), bytes }, clientId);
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

  #kick({ clientId, endsSession }: Extract<SlotCommand, { kind: 'kick' }>, isDuplicate: boolean): SlotResponse {
    const client = this.clients.all.get(clientId);
    if (isDuplicate) return done(codes.success);
    // Here `noSubscribers` means that there is no such client.
    if (client === undefined || !hasSession(client.record)) return done(codes.noSubscribers);
    this.clients.disconnect(client, 'kicked');
    if (endsSession) this.clients.end(client);
    return done(codes.success);
  }

  /** Lists all sessions, or only the session of `clientIdFilter`. */
  list(clientIdFilter: string | undefined): readonly ClientSummary[] {
    const { all } = this.clients;
    return (clientIdFilter === undefined ? [...all.values()] : [all.get(clientIdFilter)])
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

type CloseCommand = Extract<ClientCommand, { kind: 'close' }>;

/**
 * True if a `close` says only that the connection has ended. It need not be stored immediately, because the next owner
 * learns the same from the `check` of the connection's node. That is not so if it publishes or cancels a will, changes
 * the expiry, ends a stored session, or changes the members of a shared subscription.
 */
function isPlainClose({ record, session }: SlotClient, { expiryMs }: CloseCommand): boolean {
  if (record.will !== undefined || expiryMs !== record.expiryMs || (record.isStored && expiryMs === 0)) return false;
  for (const { group } of session?.subscriptions.values() ?? []) if (group !== undefined) return false;
  return true;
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

/**
 * Whether the session may hold another unreleased QoS 2 message. In a stored session, these accumulate across
 * connections.
 */
function hasCapacityForIncoming({ holding }: SlotClient, session: Session): boolean {
  return (
    session.incomingCount < uncheckedIncomingMax || holding?.usage.hasCapacityToRetain(holding.payer.owner) !== false
  );
}

/** Number of unreleased QoS 2 messages that a session may have without a capacity check. */
const uncheckedIncomingMax = 64;
