/**
 * The receive path of the gateway, which turns the messages of devices into events on the bus.
 *
 * Terms:
 * - A client is one sender on a transport, usually a connection. A pooled client stands for unrelated devices, such as
 *   all HTTP requests with the same credentials.
 * - A session binds a device to the one client that gets its commands. That client holds the device.
 * - A child is a device whose messages are carried by a parent device (`via`).
 * - The directory is the cluster's store of known devices. `host` is this node's access to it.
 * - An item is one thing that the protocol has decoded from a message, such as a report, a login, a response to send
 *   (`send`) or a continuation of the decoding (`more`).
 * - The outcome `taken` means that a message was accepted, and the permission `speak` allows sending as a device.
 * - `isShared` means that the transport is the node's MQTT broker, whose clients also use ordinary topics.
 */
import { tenantTurnsOf } from '../../../cluster/bus/tenant-turns.ts';
import { describeUnexpected, findLogId } from '../../../base/unexpected-errors.ts';
import { cloneData, findDataError } from '../../../base/data.ts';
import { errorText, readField } from '../../../base/errors.ts';
import { findWriteTimeSlice } from '../../../io/transport/write-time-slice.ts';
import type {
  Decoded,
  DecodedItem,
  DeviceClient,
  DeviceFault,
  DeviceOrigin,
  DeviceRef,
  DeviceSession,
  MessageOutcome,
  SubscribeOutcome,
  TransportMessage,
} from '../api/device.ts';
import type { ChildCheck, DeviceVerdict } from '../api.ts';
import type { PublishedMessage } from '../session/device-publisher.ts';
import { orderKeyOf, type ReportingDevice } from '../session/online-devices.ts';
import { handleDirectoryRequest } from '../session/directory-requests.ts';
import type { InboxDeps } from './inbox-deps.ts';
import { withPauses } from './reading-lists.ts';
import { RetainedDevices } from './retained-devices.ts';
import { ClientPermissions, findUserDevice } from '../session/client-permissions.ts';
import type { VisitResult } from '../directory/device-visits.ts';
import { type TakeoverClaim, ClientClaims, isTakenBy } from '../session/client-claims.ts';
import { createSecretCheck, hasSecret, withoutSecret, withoutSecretFields } from '../session/secret-filter.ts';
import { WaitingMessages } from '../session/waiting-messages.ts';

type DeviceItem = Exclude<DecodedItem, { kind: 'send' | 'login' | 'offline' | 'more' | 'unreadable' }>;

/**
 * Processes the messages of one gateway client, in order. The gateway creates one inbox per client.
 *
 * Each message is decoded into items. For each item the inbox checks the permissions of the client, lets the directory
 * admit the device, opens or takes over its session, and publishes. The outcome tells the transport whether to
 * acknowledge the message.
 *
 * The fast path is synchronous. If a step must wait, such as a login or a directory lookup, later messages queue in
 * `#waiting`. Waiting for the confirmation of a published message does not block later ones. Messages that expect a
 * response bypass the queue.
 *
 * If the protocol needs a login, the client starts anonymous, and is bound to one device (`#identity`) by logging in.
 * Once the inbox is closed or the login is revoked, every item is refused.
 *
 * A payload is valid only during the transport's callback, so messages and items are copied before they wait.
 */
export class DeviceInbox {
  /** Tracks which devices the client has subscribed to or sent for, which decides whether it takes a device over. */
  readonly takeovers: ClientClaims;
  readonly #deps: InboxDeps;
  readonly #client: DeviceClient;
  readonly #permissions: ClientPermissions;
  /** The device that the client has logged in as. It may then act only for this device and its children. */
  #identity: DeviceRef | undefined;
  /** True if the login had a secret. The directory must then confirm the parent of each child. */
  #hasLoginSecret = false;
  /** Checks whether a string reveals the secret with which the client logged in. Such values are not published. */
  #revealsSecret: ((text: string) => boolean) | undefined;
  readonly #waiting = new WaitingMessages();
  /**
   * Detects whether a step has waited. A step can return a promise for two reasons. If it still has to publish, for
   * example after a directory lookup, later messages must queue behind it. If it has published and only awaits the
   * confirmation, they need not. Only the first kind increments this counter, so callers compare it before and after a
   * step.
   */
  #waitCount = 0;
  /** The message that has waited, and that later ones queue behind until it is published. */
  #blocking: { readonly message: TransportMessage; readonly onPublished: () => void } | undefined;
  /** Messages with several items. They block later ones until their outcome is known. */
  #compound: WeakSet<TransportMessage> | undefined;
  #isClosed = false;
  /** True once the client has waited before its first takeover; see `#checkForEnd`. */
  #hasCheckedForEnd = false;
  readonly #connectedAtMs: number;
  /** Applies the client's retained MQTT messages. Created on first use. */
  #retained: RetainedDevices | undefined;

  constructor(deps: InboxDeps, client: DeviceClient) {
    this.#deps = deps;
    this.#client = client;
    this.#connectedAtMs = deps.clock.wallMs();
    this.#revealsSecret = client.pass?.showsSecret;
    this.takeovers = new ClientClaims(client);
    this.#permissions = new ClientPermissions(client, deps.revocations, () => deps.devices.revoke(client));
  }

  /**
   * Counts the client against its user's quota, and closes it if that is exceeded. Deferred if it must log in first.
   */
  start(): void {
    const { charges, needsLogin, isBroker: isShared } = this.#deps;
    if (needsLogin && !isShared) return;
    if (charges.startCharging(this.#client, this.#client.user ?? '') !== undefined) this.#closeAsOverloaded();
  }

  #closeAsOverloaded(): void {
    this.#isClosed = true;
    this.#client.close('overloaded');
  }

  /** True while messages are queued, for example during a directory lookup. */
  get isWaiting(): boolean {
    return this.#waiting.tail !== undefined;
  }

  /** Resolves when the last queued message no longer blocks later ones: with true if it has been published. */
  async whenPublished(): Promise<boolean> {
    return readField(await this.#waiting.tail, 'isPublished') === true;
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  get awaitsReply(): boolean {
    const { sessions, commands } = this.#deps;
    return sessions.of(this.#client).some((session) => commands.hasPending(session));
  }

  get isRevoked(): boolean {
    return this.#permissions.principal.revoked.cancelled;
  }

  onEnded(): void {
    this.#deps.devices.markEnded(this.#client, this.#deps.clock.wallMs());
  }

  /**
   * Called when the client has disconnected. Calls `done` after its queued messages are processed, because many devices
   * send one message and hang up.
   */
  close(done: () => void): void {
    const end = (): void => {
      this.#isClosed = true;
      this.#permissions.end();
      done();
    };
    if (this.#waiting.tail === undefined) {
      end();
      return;
    }
    this.onEnded();
    void this.#waiting.tail.then(end, end);
  }

  /**
   * Handles a subscription to the commands of a device, which moves the device's session to this client. If a directory
   * lookup is needed, the client gets the commands after it completes. `mayOnlyWatch` means that the subscriber may be
   * a mere observer. It then gets the session immediately only if no other client holds the device, and otherwise when
   * it first sends a message for the device.
   */
  takeOver(device: DeviceRef, mayOnlyWatch: boolean): SubscribeOutcome {
    const { host, devices, sessions, counters, isBroker: isShared } = this.#deps;
    const session = sessions.find(device);
    if (session?.client === this.#client) {
      // Polling for commands also counts as activity of the device.
      devices.onMessage(session, { device });
      return 'granted';
    }
    const isOnlyWatching = mayOnlyWatch && !this.takeovers.wasLastMessageFor(device);
    if (isOnlyWatching) this.takeovers.takeOverWithNextMessage(device);
    if (isOnlyWatching && session !== undefined) return 'granted';
    const refuse = (outcome: SubscribeOutcome): SubscribeOutcome => {
      counters.filtersRefused += 1;
      if (outcome === 'overloaded') {
        host.reportDrop(device, `the subscription of ${this.#client.clientId} to commands, because of overload`);
      }
      return outcome;
    };
    // The lookup below would add to a queue that is already long.
    if (this.#waiting.isCrowded && this.#client.isPooled !== true) {
      return isOnlyWatching ? 'granted' : refuse('overloaded');
    }
    const open = (verdict: DeviceVerdict | 'no-device', location: VisitResult): SubscribeOutcome => {
      if (verdict === 'no-device') return 'granted';
      if (verdict !== 'admitted') return refuse('not-authorized');
      const previous = sessions.find(device);
      if (isOnlyWatching && (location === 'elsewhere' || previous !== undefined)) return 'granted';
      return this.#open({ device }, previous, location) === undefined ? refuse('overloaded') : 'granted';
    };
    const verdict = isOnlyWatching ? this.#admitWatched(device) : host.admit(device);
    // An observer must not take the device from a client at another node, so look up where the device is connected.
    const where = isOnlyWatching ? host.visits.find(this.takeovers.toVisit(device)) : 'here';
    if (typeof verdict === 'string' && typeof where === 'string') return open(verdict, where);
    const finish = async (): Promise<void> => {
      const [result, resolvedLocation] = await Promise.all([verdict, where, this.#waiting.tail]);
      // On a broker, a client that is not a known device may still watch the topics.
      const mayStay =
        open(result, resolvedLocation) === 'granted' || isOnlyWatching || (isShared && result === 'not-authorized');
      if (!mayStay) this.#client.close(result === 'not-authorized' ? result : 'overloaded');
    };
    void this.#waiting.track(finish());
    return 'granted';
  }

  /** Admits the device of a filter such as `home/kitchen/#`, unless only this subscription suggests that it is one. */
  #admitWatched(device: DeviceRef): DeviceVerdict | Promise<DeviceVerdict | 'no-device'> {
    const { host } = this.#deps;
    if (!this.#mayBeOrdinaryTopic(device)) return host.admit(device);
    return host.isKnown(device).then(async (isKnown) => (isKnown ? host.admit(device) : 'no-device'));
  }

  /**
   * Brings a device online that the client had on its previous connection. The device passes the same checks as with a
   * message, and is never taken from another client.
   */
  async resume(origin: DeviceOrigin): Promise<void> {
    const { host, sessions, devices } = this.#deps;
    const { device, via } = origin;
    const mayOpen = (): boolean =>
      sessions.find(device) === undefined &&
      (via === undefined || sessions.find(via)?.client === this.#client) &&
      this.#retained?.isReportedOffline(device) !== true;
    if (!this.allows(origin) || !mayOpen() || (await this.#admit(origin)) !== 'admitted') return;
    const location = await host.visits.find(this.takeovers.toVisit(device));
    if (location !== 'elsewhere' && mayOpen() && !this.isRevoked) devices.open(origin, this.#client, true);
  }

  /** Checks whether the client may send messages for a device, or receive its commands. */
  allows({ device, via }: DeviceOrigin): boolean {
    const identity = this.#identity;
    if (identity === undefined ? this.#deps.needsLogin : !isSameDevice(identity, via ?? device)) return false;
    // Only the parent is checked here. The directory decides about a child; see `#admit`.
    return this.#permissions.principal.allows('speak', via ?? device);
  }

  onMessage(message: TransportMessage): Outcome {
    // Messages that expect a response skip the queue: they come from many devices, and are not ordered among each
    // other.
    return this.#waiting.tail === undefined || message.response !== undefined
      ? this.#admitChildAndDecode(message)
      : this.#enqueue(this.#waiting.tail, message);
  }

  #enqueue(tail: Promise<unknown>, message: TransportMessage): Outcome {
    if (this.#waiting.isFull) return this.#refuse(message, 'overloaded', 'too many of its messages wait');
    const cloned = { ...message, payload: new Uint8Array(message.payload) };
    const ready = this.#waiting.needsPause(cloned.payload.length) ? tail.then(this.#deps.pause) : tail;
    const processMessage = async (): Promise<Handled> => {
      const waitCountBefore = this.#waitCount;
      const outcome = this.#admitChildAndDecode(cloned);
      // The next message waits for the promise of this function. Wrapping the outcome in an object keeps it from also
      // waiting for the confirmation of this message.
      if (waitCountBefore !== this.#waitCount) return this.#awaitPublication(cloned, outcome);
      return { outcome, isPublished: typeof outcome !== 'string' };
    };
    // `runBacklog` delays the queued message while the node has paused its senders because it is behind.
    const processed = ready.then(() =>
      findWriteTimeSlice(this.#deps.clock).runBacklog(() => this.#runInTenantSlice(processMessage)),
    );
    return this.#waiting.track(processed, cloned.topic.length + cloned.payload.length).then(({ outcome }) => outcome);
  }

  /**
   * Resolves when a message that had to wait is published, or has its outcome. Later messages must not wait for its
   * sinks as well: one that is stuck would keep them from all others, such as alarm rules.
   */
  #awaitPublication(message: TransportMessage, outcome: Outcome): Promise<Handled> {
    return new Promise<Handled>((resolve, reject) => {
      this.#blocking = { message, onPublished: () => resolve({ outcome, isPublished: true }) };
      Promise.resolve(outcome).then(() => resolve({ outcome, isPublished: false }), reject);
    }).finally(() => (this.#blocking = undefined));
  }

  #blockUntilPublished(message: TransportMessage, outcome: Outcome): Outcome {
    return this.#waiting.track(this.#awaitPublication(message, outcome)).then(() => outcome);
  }

  /**
   * Runs work within the share of event loop time that the client's tenant gets. The transport applies that limit when
   * it reads a message. Messages that have waited resume outside of the transport, and without this call all of them
   * would be published in one burst.
   */
  #runInTenantSlice<Result>(work: () => Result | Promise<Result>): Result | Promise<Result> {
    return tenantTurnsOf(this.#deps.clock).admit(this.#client.tenant, work);
  }

  get #isTenantSliceUsedUp(): boolean {
    const { tenant } = this.#client;
    return tenant !== undefined && tenantTurnsOf(this.#deps.clock).mustWait(tenant);
  }

  /**
   * Decodes a message. A broker sets `child` if the topic belongs to a child of the client. The directory must then
   * confirm the parent before decoding: the broker forwards even an undecodable message to its subscribers, and that
   * would skip the check for each item. A broker's payloads stay valid, so this wait needs no copy.
   */
  #admitChildAndDecode(message: TransportMessage): Outcome {
    const { child } = message;
    if (child === undefined) return this.#decode(message);
    const onVerdict = (verdict: DeviceVerdict): Outcome =>
      verdict === 'admitted' ? this.#decode(message) : this.#refuseVerdict(verdict, child.device, message);
    const verdict = this.allows(child) ? this.#admit(child) : 'not-authorized';
    if (typeof verdict === 'string') return onVerdict(verdict);
    this.#waitCount += 1;
    const outcome = verdict.then((result) => this.#runInTenantSlice(() => onVerdict(result)));
    return this.#waiting.tail === undefined ? this.#blockUntilPublished(message, outcome) : outcome;
  }

  #decode(message: TransportMessage): Outcome {
    const refusal = this.#deps.charges.takeMessage(this.#client, message.payload.length);
    if (refusal !== undefined) {
      return this.#refuse(message, refusal.limit === 'messageBytesMax' ? 'payload-invalid' : 'overloaded', refusal.why);
    }
    const decoded = this.#deps.protocol.decode(message, this.#client);
    if (this.#deps.needsLogin && this.#identity === undefined && !this.#deps.isBroker) {
      const [first] = [decoded].flat();
      if (first !== undefined && 'fault' in first) {
        return this.#refuseAndClose(message, `its first message is not a login: ${first.why}`);
      }
      if (first?.kind !== 'login') return this.#refuseAndClose(message, 'its first message is not a login');
    }
    return this.#onDecoded(message.child === undefined ? decoded : withParent(decoded, message.child), message);
  }

  #onDecoded(decoded: Decoded, message: TransportMessage): Outcome {
    if ('fault' in decoded) return this.#onUnreadable(decoded, message);
    const isSingleItem = 'kind' in decoded && decoded.kind !== 'login' && decoded.kind !== 'more';
    if (!isSingleItem) (this.#compound ??= new WeakSet()).add(message);
    const waitCountBefore = this.#waitCount;
    const outcome = isSingleItem
      ? this.#onItem(decoded, message)
      : this.#onItems(
          'kind' in decoded ? [decoded] : this.#deps.publisher.sortOldestFirst(decoded),
          message,
          0,
          'taken',
        );
    if (waitCountBefore === this.#waitCount) return outcome;
    // The message had to wait. Make later messages queue behind it, unless a queue exists or their order is irrelevant.
    return typeof outcome === 'string' || this.#waiting.tail !== undefined || message.response !== undefined
      ? outcome
      : this.#blockUntilPublished(message, outcome);
  }

  #onUnreadable(decoded: Extract<Decoded, { fault: unknown }>, message: TransportMessage): Outcome {
    this.#logUnreadable(decoded);
    // `topic-invalid` is no error on a broker, which then handles the message as an ordinary MQTT message.
    const isOtherTopic =
      decoded.fault === 'topic-invalid' && (this.#deps.isBroker || this.#client.hasOtherTopics === true);
    if (isOtherTopic) return decoded.fault;
    const isOrdinary = decoded.sender !== undefined && this.#mayBeOrdinaryTopic(decoded.sender);
    // The `cause` is a bug in the protocol, whose message is only for the logs.
    if ('cause' in decoded && message.response !== undefined) {
      message.response.why ??= describeUnexpected(findLogId(decoded.cause));
    }
    return this.#refuse(message, isOrdinary ? 'topic-invalid' : decoded.fault, decoded.why);
  }

  /**
   * Logs an undecodable message for its device, as identified by the protocol or else by the login. For a client with a
   * single device, the gateway logs it instead.
   */
  #logUnreadable({ sender, fault, why }: DeviceFault): void {
    const { sessions, host } = this.#deps;
    const client = this.#client;
    const isAnonymous = client.isPooled === true && client.user === undefined;
    if (!isAnonymous && sessions.of(client).length === 1) return;
    if (sender !== undefined && this.allows({ device: sender })) {
      host.log(sender, 'unreadable', why);
      return;
    }
    const device =
      fault === 'payload-invalid' ? (this.#identity ?? (client.pass && findUserDevice(client))) : undefined;
    if (device === undefined || !this.allows({ device })) return;
    host.log(device, 'unreadable', sender === undefined ? why : `for ${orderKeyOf(sender)}: ${why}`);
  }

  /**
   * Processes the items of one message, starting at index `from`. `earlierOutcome` is the combined outcome of the
   * earlier items. A refused item does not affect the others. The message gets the outcome of the first refusal, unless
   * an item must be resent.
   */
  #onItems(items: readonly DecodedItem[], message: TransportMessage, from: number, earlierOutcome: Outcome): Outcome {
    let result: Outcome = earlierOutcome;
    const continueAfter = (earlier: Outcome, index: number): Outcome => {
      this.#waitCount += 1;
      return Promise.resolve(earlier).then((last) =>
        this.#runInTenantSlice(() => this.#onItems(items, message, index, last)),
      );
    };
    for (let index = from; index < items.length; index += 1) {
      const item = items[index];
      if (item === undefined || (typeof result === 'string' && isSkippedAfter(result, item))) continue;
      // Wait for the earlier items first, because a response to the device is often its acknowledgement.
      if (typeof result !== 'string' && (item.kind === 'send' || item.kind === 'more')) {
        return continueAfter(result, index);
      }
      if (index > from && this.#isTenantSliceUsedUp) {
        this.#waitCount += 1;
        const earlier = result;
        return this.#runInTenantSlice(() => this.#onItems(items, message, index, earlier));
      }
      const waitCountBefore = this.#waitCount;
      const outcome = this.#onItem(item, message);
      result = combinePendingOutcomes(result, outcome);
      // A report or event that is published and only awaits confirmation does not block the next item.
      const isPublished = (item.kind === 'report' || item.kind === 'event') && waitCountBefore === this.#waitCount;
      if (typeof outcome !== 'string' && !isPublished) return continueAfter(result, index + 1);
    }
    return result;
  }

  #onItem(item: DecodedItem, message: TransportMessage): Outcome {
    if (this.isRevoked) return this.#refuse(message, 'not-authorized', 'its login has ended');
    if (this.#isClosed) return this.#refuse(message, 'retry', 'the connection ended before the message was handled');
    if (item.kind === 'send') return this.#send(item.message, message);
    if (item.kind === 'more') return this.#readMore(item, message);
    if (item.kind === 'login') return this.#logIn(item, message);
    if (item.kind === 'unreadable') return this.#onUnreadablePart(item, message);
    // A will that this node has caused does not show that the device has failed. Its session ends with the connection
    // instead, with the reason `stopping`, which gives the device time to reconnect before an alarm is raised.
    if (item.kind === 'offline' && message.isForcedWill === true) return 'taken';
    // A protocol sets `retainedAs` on an item that only repeats known state, to have it treated as a retained message.
    const retainedTopic = item.retainedAs ?? (message.isRetained === true ? message.topic : undefined);
    if (retainedTopic !== undefined) return this.#onRetained(item, retainedTopic, message);
    if (item.kind === 'offline') return this.#onOffline(item);
    return this.#onVerdict(this.#admit(item), item, message, this.takeovers.claimOf(item));
  }

  #onOffline({ device }: DeviceOrigin): MessageOutcome {
    const { sessions, devices, host } = this.#deps;
    const session = sessions.find(device);
    this.#getRetainedDevices().onLeft(device);
    // The will of an old connection must not end the session of a new one.
    if (session?.client === this.#client) devices.leave(session);
    // A shared subscription spreads the messages of one device over the nodes, so its session may be at another node.
    else if (this.#client.isPooled === true && this.allows({ device })) host.leave(device);
    return 'taken';
  }

  #onUnreadablePart({ device, via, why }: DecodedItem & { kind: 'unreadable' }, message: TransportMessage): Outcome {
    if (!this.allows({ device, via })) return this.#refuseDevice(device, message, 'not-authorized');
    this.#deps.host.reportDrop(device, why);
    return 'taken';
  }

  /**
   * Handles an item of a retained message of `retainedTopic`. It updates state, but is not published as an event.
   */
  #onRetained(
    item: DeviceItem | (DecodedItem & { kind: 'offline' }),
    retainedTopic: string,
    message: TransportMessage,
  ): Outcome {
    // With `parent`, the message was replayed only to learn which children of that device are online.
    if (message.parent !== undefined && !isStateOfChild(item, message.parent)) return 'taken';
    // Retained events and replies are stale, so they are ignored without any check. The exception is a message with
    // `isCopy`, which a migration tool has copied from another broker. It changes no device, but the broker forwards it
    // and any client can set that mark, so it must pass the same checks as a live message.
    if ((item.kind === 'event' || item.kind === 'reply') && message.isCopy !== true) return 'taken';
    if (!this.allows(item)) return this.#refuseDevice(item.device, message, 'not-authorized');
    const onVerdict = (verdict: DeviceVerdict, cloned: typeof item): Outcome => {
      if (verdict !== 'admitted') return this.#refuseVerdict(verdict, cloned.device, message);
      const isIgnored = this.#isClosed || this.isRevoked || message.isCopy === true;
      const why = isIgnored
        ? undefined
        : this.#getRetainedDevices().applyItem(
            cloned.kind === 'report' ? this.#withoutSecret(cloned) : cloned,
            retainedTopic,
          );
      return why === undefined
        ? 'taken'
        : this.#onDecoded({ fault: 'payload-invalid', why, sender: cloned.device }, message);
    };
    const verdict = this.#admit(item);
    if (typeof verdict === 'string') return onVerdict(verdict, item);
    this.#waitCount += 1;
    const cloned = cloneItem(item);
    return verdict.then((result) => onVerdict(result, cloned));
  }

  #getRetainedDevices(): RetainedDevices {
    return (this.#retained ??= new RetainedDevices(this.#deps, this.#client, this.#connectedAtMs));
  }

  /**
   * Continues a deferred decoding, after fetching the data that it `needs`, or else after yielding to the event loop.
   */
  async #readMore({ read, needs }: DecodedItem & { kind: 'more' }, message: TransportMessage): Promise<MessageOutcome> {
    const { pause, protocol, publisher } = this.#deps;
    const requester = { client: this.#client, message, allows: (device: DeviceRef) => this.allows({ device }) };
    const lookupResult =
      needs === undefined
        ? await pause().then(() => undefined)
        : await handleDirectoryRequest(this.#deps, requester, needs);
    if (lookupResult !== undefined && 'outcome' in lookupResult) {
      return lookupResult.why === undefined
        ? lookupResult.outcome
        : this.#refuse(message, lookupResult.outcome, lookupResult.why);
    }
    const decoded = protocol.readMore(() => read(lookupResult), this.#client);
    if ('fault' in decoded) return this.#onDecoded(decoded, message);
    return this.#runInTenantSlice(() =>
      this.#onItems(withPauses(publisher.sortOldestFirst([decoded].flat())), message, 0, 'taken'),
    );
  }

  /** Publishes an item after what a takeover of its device must wait for. `awaited` is a client already waited for. */
  #onAdmitted(item: DeviceItem, message: TransportMessage, claim: TakeoverClaim, awaited?: DeviceClient): Outcome {
    if (this.#client.backlog === undefined) return this.#locate(item, message, claim);
    const session = this.#deps.sessions.find(item.via ?? item.device);
    if (session?.client === this.#client) return this.#locate(item, message, claim);
    const isFirst = !this.#hasCheckedForEnd && this.#client.onlineForMs === undefined;
    const other = session?.client === awaited || !this.allows(item) ? undefined : session;
    const wait = isFirst ? this.#checkForEnd() : other && this.#awaitBacklog(other, claim);
    if (wait === undefined) return this.#locate(item, message, claim);
    this.#waitCount += 1;
    const cloned = cloneItem(item);
    const resume = (): Outcome => this.#onAdmitted(cloned, message, claim, isFirst ? undefined : other?.client);
    return wait.then(() => this.#runInTenantSlice(resume));
  }

  /**
   * Lets the node poll its sockets once. If it reads a connection late, the end arrives only after the first frames,
   * and these must not take the device from its next connection. One pause can end before the poll.
   */
  #checkForEnd(): Promise<void> {
    this.#hasCheckedForEnd = true;
    return this.#deps.pause().then(this.#deps.pause);
  }

  /**
   * Waits for the backlog of the client that has the device, to keep the device's reports in order. A client waits only
   * for an earlier one, so two clients never wait for each other.
   */
  #awaitBacklog(session: DeviceSession, claim: TakeoverClaim): Promise<void> | undefined {
    const { backlog } = session.client;
    const isEarlier = backlog !== undefined && backlog.sequence < (this.#client.backlog?.sequence ?? 0);
    if (!isEarlier || !isTakenBy(claim, session)) return undefined;
    this.#deps.devices.orderAfter(this.#client, session);
    return backlog.whenHandled();
  }

  /**
   * Finds out whether a client at another node holds the device, and then publishes the item. Otherwise a client that
   * may not take the device over could do so by connecting to a different node. See `#sessionFor` for `claim`.
   */
  #locate(item: DeviceItem, message: TransportMessage, claim: TakeoverClaim): Outcome {
    const { sessions, host } = this.#deps;
    const mayBeElsewhere =
      claim !== 'takes' && item.kind !== 'online' && item.via === undefined && sessions.find(item.device) === undefined;
    if (!mayBeElsewhere || !this.allows(item)) return this.#onLocated(item, message, claim, 'here');
    const location = host.visits.find(
      this.takeovers.toVisit(item.device, item.kind === 'reply' ? cloneItem(item) : item),
    );
    if (typeof location === 'string') return this.#onLocated(item, message, claim, location);
    this.#waitCount += 1;
    const cloned = cloneItem(item);
    return location.then((found) => this.#runInTenantSlice(() => this.#onLocated(cloned, message, claim, found)));
  }

  /**
   * Publishes an item once it is known which node holds its device. With `elsewhere`, a client at another node keeps
   * the session, and the item is published without one.
   */
  #onLocated(item: DeviceItem, message: TransportMessage, claim: TakeoverClaim, location: VisitResult): Outcome {
    const { devices } = this.#deps;
    if (this.isRevoked) return this.#refuse(message, 'not-authorized', 'its login has ended');
    const lostState = devices.describeLostDevice(item.device, this.#client);
    if (lostState === undefined) return this.#publishItem(item, message, claim, location);
    if (!this.allows(item)) return this.#refuseDevice(item.device, message, 'not-authorized');
    return this.#checkAndPublish(item, message, undefined, lostState);
  }

  #publishItem(item: DeviceItem, message: TransportMessage, claim: TakeoverClaim, location: VisitResult): Outcome {
    const { devices } = this.#deps;
    const sessionOrRefusal =
      location === 'elsewhere' ? undefined : this.#sessionFor(item, claim, location, message.topic);
    const session =
      sessionOrRefusal === 'overloaded' && this.#canSkipSession(item.device) ? undefined : sessionOrRefusal;
    if (typeof session === 'string') return this.#refuseDevice(item.device, message, session);
    if (session !== undefined) this.#onDeviceMessage(session, item);
    const remoteState = location === 'elsewhere' ? devices.describeRemoteDevice(item.device) : undefined;
    return this.#checkAndPublish(item, message, session, remoteState);
  }

  /** Publishes a report or an event. `state` describes the device if there is no `session`. */
  #checkAndPublish(
    item: DeviceItem,
    message: TransportMessage,
    session: DeviceSession | undefined,
    state: ReportingDevice | undefined,
  ): Outcome {
    const { devices, publisher } = this.#deps;
    if (item.kind === 'reply' || item.kind === 'online') return 'taken';
    if (message.resends?.mustResend === true) return 'retry';
    const checked = publisher.check(this.#withoutSecret(item));
    if (typeof checked === 'string') {
      return this.#onDecoded({ fault: 'payload-invalid', why: checked, sender: item.device }, message);
    }
    // Later messages continue in a microtask, and so after this one is published.
    if (this.#blocking?.message === message && this.#compound?.has(message) !== true) this.#blocking.onPublished();
    if (session !== undefined) {
      return publisher.publish(session, devices.describeDevice(session, this.#client), checked, message);
    }
    return publisher.publish({ device: item.device, client: this.#client }, state, checked, message);
  }

  /** Removes values that reveal the login secret, so that a reader of the history cannot log in as the device. */
  #withoutSecret(item: PublishedMessage): PublishedMessage {
    const revealsSecret = this.#revealsSecret;
    if (revealsSecret === undefined || !hasSecret(item.kind === 'event' ? item.data : item.properties, revealsSecret)) {
      return item;
    }
    this.#deps.host.reportDrop(item.device, 'a value that shows the secret of its login');
    return item.kind === 'event'
      ? { ...item, data: withoutSecret(item.data, revealsSecret) }
      : { ...item, properties: withoutSecretFields(item.properties, revealsSecret) };
  }

  #onDeviceMessage(session: DeviceSession, origin: DeviceOrigin | DeviceItem): void {
    const { devices } = this.#deps;
    devices.onMessage(session, origin);
    this.#retained?.onLiveMessage(origin);
    if ('kind' in origin && origin.kind === 'reply') devices.find(session)?.forwardReply(origin);
  }

  /**
   * True if a message should be published without a session instead of being refused. A bridge from another broker can
   * deliver so many ordinary topics that look like those of devices that its limit of sessions is reached.
   */
  #canSkipSession(device: DeviceRef): boolean {
    const { sessions, host } = this.#deps;
    if (!this.#mayBeOrdinaryTopic(device) || sessions.hasRoom?.(this.#client) !== false) return false;
    host.reportDrop(device, `it is not online, because ${this.#client.clientId} or its node has too many devices`);
    return true;
  }

  /** Whether a topic that seems to name this device may just be an ordinary topic of the broker. */
  #mayBeOrdinaryTopic(device: DeviceRef): boolean {
    const isItself = this.#client.user === `${device.product}/${device.id}`;
    return this.#deps.hasOrdinaryTopics && !isItself && !this.#deps.devices.isDevice(device);
  }

  /** Checks with the directory whether a device that is not online here, and its parent, may come online. */
  #admit(origin: DeviceOrigin): DeviceVerdict | Promise<DeviceVerdict> {
    const { sessions, host } = this.#deps;
    const { device, via } = origin;
    const session = sessions.find(device);
    // A device that is online here was admitted before. A message that the client may not send needs no lookup either,
    // because `#sessionFor` refuses it later.
    if ((session !== undefined && via === undefined) || !this.allows(origin)) return 'admitted';
    const admitDevice = (parent: DeviceVerdict): DeviceVerdict | Promise<DeviceVerdict> =>
      parent !== 'admitted' || session?.client === this.#client
        ? parent
        : host.admit(device, via, via && this.#findChildCheck(device));
    const parentVerdict = via === undefined ? 'admitted' : this.#admit({ device: via });
    return typeof parentVerdict === 'string' ? admitDevice(parentVerdict) : parentVerdict.then(admitDevice);
  }

  /**
   * Decides how strictly the directory checks that a child belongs to its parent.
   * - `parent`: the child's entry must name the parent. This applies if the client has logged in with a secret, or has
   *   no permission for the child itself.
   * - `entry`: the same, but only if the entry has secrets or names some parent.
   * - `undefined`: no check beyond the policy of the child's product.
   */
  #findChildCheck(child: DeviceRef): ChildCheck | undefined {
    if (this.#hasLoginSecret || !this.#permissions.principal.allows('speak', child)) return 'parent';
    // A client that has logged in without a secret must not send for a protected device by posing as its parent.
    return this.#identity === undefined ? undefined : 'entry';
  }

  #onVerdict(
    verdict: DeviceVerdict | Promise<DeviceVerdict>,
    item: DeviceItem,
    message: TransportMessage,
    claim: TakeoverClaim,
  ): Outcome {
    if (verdict === 'admitted') return this.#onAdmitted(item, message, claim);
    if (typeof verdict === 'string') return this.#refuseVerdict(verdict, item.device, message);
    this.#waitCount += 1;
    const cloned = cloneItem(item);
    return verdict.then((result) => this.#runInTenantSlice(() => this.#onVerdict(result, cloned, message, claim)));
  }

  #refuseVerdict(verdict: DeviceVerdict, device: DeviceRef, message: TransportMessage): MessageOutcome {
    return verdict === 'unavailable'
      ? this.#refuse(message, 'retry', `the record of ${orderKeyOf(device)} is out of reach`)
      : this.#refuse(message, 'not-authorized', `the device directory refuses ${orderKeyOf(device)}`);
  }

  /**
   * Returns the device's session, and opens one if it has none or the client takes it over. `claim` says whether the
   * message takes the device from any other client (`takes`), only from a connectionless one (`moves`), or never
   * (`shares`).
   */
  #sessionFor(
    origin: DeviceOrigin,
    claim: TakeoverClaim,
    where: VisitResult,
    topic?: string,
  ): DeviceSession | 'not-authorized' | 'overloaded' {
    const { sessions, devices } = this.#deps;
    if (origin.via !== undefined) {
      const parentOrigin = { device: origin.via };
      const parent = this.#sessionFor(parentOrigin, claim, where);
      if (typeof parent === 'string') return parent;
      devices.onMessage(parent, parentOrigin);
    }
    const session = sessions.find(origin.device);
    const isHeldByClient = session?.client === this.#client;
    // The permissions of a pooled client can change when its credentials are rechecked.
    if ((!isHeldByClient || this.#client.isPooled === true) && !this.allows(origin)) return 'not-authorized';
    if (isHeldByClient) return session;
    // A connection that has ended takes a device from no other connection.
    if (session !== undefined && session.client.onlineForMs === undefined && devices.hasEnded(this.#client)) {
      return session;
    }
    if (session !== undefined && !isTakenBy(claim, session) && origin.via === undefined) return session;
    return this.#open(origin, session, where, topic) ?? 'overloaded';
  }

  /**
   * Opens a session. If the previous client was connectionless (it has `onlineForMs`), the device has only changed its
   * address and can still reply, so its pending commands are carried over. If no node holds the device (`nowhere`), the
   * session yields to one that another node opens at the same time.
   */
  #open(
    origin: DeviceOrigin,
    previous: DeviceSession | undefined,
    where: VisitResult,
    topic?: string,
  ): DeviceSession | undefined {
    const { devices, commands } = this.#deps;
    const open = (): DeviceSession | undefined => devices.open(origin, this.#client, where === 'nowhere', topic);
    return previous?.client.onlineForMs === undefined ? open() : commands.carryOver(previous, open);
  }

  async #logIn(login: DecodedItem & { kind: 'login' }, message: TransportMessage): Promise<MessageOutcome> {
    if (this.#client.isPooled === true) {
      return this.#refuse(
        message,
        'not-authorized',
        'a login needs a connection of the device: use the option authenticate',
      );
    }
    const { device, refusal: refusalMessage } = login;
    // Read before the await, so that a revocation during the login check is noticed.
    const revocationCountBefore = this.#deps.revocations.count;
    const refusalReason = this.#permissions.principal.allows('speak', device)
      ? await this.#deps.login?.(login, this.#client).catch(errorText)
      : 'the client may not speak for it';
    if (refusalReason === undefined) {
      const { charges, isBroker: isShared } = this.#deps;
      const quotaRefusal =
        isShared || this.#isClosed ? undefined : charges.startCharging(this.#client, orderKeyOf(device));
      if (quotaRefusal !== undefined) {
        this.#closeAsOverloaded();
        return this.#refuse(message, 'overloaded', quotaRefusal.why);
      }
      this.#identity = device;
      this.#deps.devices.onLogin(this.#client, device);
      this.#hasLoginSecret = login.secret !== undefined || login.verify !== undefined;
      if (login.secret !== undefined) this.#revealsSecret = createSecretCheck(login.secret);
      this.#permissions.onLogin(device, revocationCountBefore);
      return this.#onAdmitted({ kind: 'online', device }, message, 'takes');
    }
    if (refusalMessage !== undefined) this.#send(refusalMessage, message);
    return this.#refuseAndClose(message, `the login of ${device.product}/${device.id} was refused: ${refusalReason}`);
  }

  #send(message: TransportMessage, { response }: TransportMessage): MessageOutcome {
    if (response !== undefined) addToResponse(response, message);
    else this.#client.send(message).catch((error: unknown) => this.#deps.onResponseFailed(this.#client, error));
    return 'taken';
  }

  #refuseDevice(device: DeviceRef, message: TransportMessage, outcome: MessageOutcome): MessageOutcome {
    const name = `${device.product}/${device.id}`;
    if (outcome === 'overloaded') return this.#refuseSurplusDevice(name, message);
    if (this.#identity === undefined && this.#deps.needsLogin) {
      return this.#refuseAndClose(message, `${name} did not log in`);
    }
    return this.#refuse(message, outcome, name);
  }

  /**
   * A retry closes the connection, and does not help against the quota of a login. So a client that can see the refusal
   * gets it, and its other devices stay online.
   */
  #refuseSurplusDevice(name: string, message: TransportMessage): MessageOutcome {
    const why = `too many devices are connected already; ${name} is one more`;
    const client = this.#client;
    if (client.hasReasonCodes !== true || !this.#deps.charges.isAtDeviceQuota(client)) {
      return this.#refuse(message, 'overloaded', why);
    }
    this.#deps.refuse(client, message.topic, 'overloaded', why);
    return 'overloaded';
  }

  #refuseAndClose(message: TransportMessage, why: string): MessageOutcome {
    this.#isClosed = true;
    this.#client.close('not-authorized');
    return this.#refuse(message, 'not-authorized', why);
  }

  #refuse(message: TransportMessage, outcome: MessageOutcome, why: string): MessageOutcome {
    if (message.response !== undefined) message.response.why ??= why;
    const result = this.#deps.refuse(this.#client, message.topic, outcome, why);
    if (result === 'retry' && message.resends !== undefined) message.resends.mustResend = true;
    return result;
  }
}

/**
 * Deep-copies an item. Its bytes may be views into the payload, which is valid only during the callback that delivered
 * it.
 */
function cloneItem<Item extends DecodedItem>(item: Item): Item {
  return findDataError(item) === undefined ? Object.assign({}, item, cloneData(item)) : item;
}

/** Sets the parent (`via`) on all items that belong to the given child. */
function withParent(decoded: Decoded, { device, via }: DeviceOrigin): Decoded {
  if ('fault' in decoded) return decoded;
  const isChild = (item: DecodedItem): boolean => 'device' in item && isSameDevice(item.device, device);
  return [decoded].flat().map((item) => (isChild(item) ? Object.assign({}, item, { via }) : item));
}

function isStateOfChild({ kind, via }: DeviceOrigin & { readonly kind: string }, parent: DeviceRef): boolean {
  return (kind === 'online' || kind === 'offline') && via !== undefined && isSameDevice(via, parent);
}

function isSameDevice(one: DeviceRef, other: DeviceRef): boolean {
  return one.id === other.id && one.product === other.product;
}

/** The outcome of a message, available now or later. */
type Outcome = MessageOutcome | Promise<MessageOutcome>;

/** A message that no longer blocks later ones. If it `isPublished`, its outcome only waits for the confirmation. */
type Handled = Readonly<{ outcome: Outcome; isPublished: boolean }>;

/**
 * Whether to skip an item, given the outcome of the items before it. A response often acknowledges the message, so it
 * is sent only if those items were accepted. Decoding stops for a client that is not authorized.
 */
function isSkippedAfter(outcome: MessageOutcome, { kind }: DecodedItem): boolean {
  return kind === 'send' ? outcome !== 'taken' : kind === 'more' && outcome === 'not-authorized';
}

/** Combines two outcomes of one message. `retry` always wins, and otherwise the first refusal does. */
function combineOutcomes(before: MessageOutcome, next: MessageOutcome): MessageOutcome {
  if (next === 'retry') return next;
  return before !== 'taken' || next === 'no-subscribers' ? before : next;
}

/** Combines the outcome of a message so far with that of its next item. */
function combinePendingOutcomes(before: Outcome, next: Outcome): Outcome {
  if (typeof before === 'string' && typeof next === 'string') return combineOutcomes(before, next);
  return Promise.all([before, next]).then((both) => combineOutcomes(...both));
}

/** Appends a message of the protocol to the response of a request. */
function addToResponse(response: NonNullable<TransportMessage['response']>, result: TransportMessage): void {
  const { body } = response;
  response.body = body === undefined ? result.payload : Uint8Array.from([...body, ...result.payload]);
  response.isBytes = result.isBytes;
  response.fileBytes = result.fileBytes;
}
