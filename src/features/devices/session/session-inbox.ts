import { after, type CancelTimer } from '../../../base/clock.ts';
import { cloneData, findDataError } from '../../../base/data.ts';
import { errorText } from '../../../base/errors.ts';
import { majorityMs } from '../../../base/time/cautious-time.ts';
import { describeUnexpected, findLogId } from '../../../base/unexpected-errors.ts';
import type {
  ClientInbox,
  DeviceFault,
  DeviceLogin,
  DeviceMessage,
  DeviceOrigin,
  DeviceRef,
  DisconnectReason,
  MessageOutcome,
  SubscribeOutcome,
} from '../api/device.ts';
import type { DeviceServiceRequest } from '../api/service-requests.ts';
import type { ChildCheck, DeviceVerdict } from '../api.ts';
import type { VisitResult } from '../directory/device-visits.ts';
import { type TakeoverClaim, ClientClaims, isTakenBy } from './client-claims.ts';
import { ClientPermissions, findUserDevice } from './client-permissions.ts';
import type { PublishedMessage } from './device-publisher.ts';
import type { Requester } from './directory-requests.ts';
import type { InboxDeps } from './inbox-deps.ts';
import { MessageOrder, type Outcome, type Step } from './message-order.ts';
import { orderKeyOf, type ReportingDevice } from './online-devices.ts';
import { createSecretCheck, hasSecret, withoutSecret, withoutSecretFields } from './secret-filter.ts';
import type { Envelope, Session, SessionClient } from './session-client.ts';

/** A report, an event, a reply, or the notice that a device is online. */
export type DeviceItem = DeviceMessage | (DeviceOrigin & { readonly kind: 'online' });

/** The states that a client has delivered as retained messages, which live messages overrule. */
export interface AssumedStates {
  onLiveMessage(origin: DeviceOrigin): void;
  isReportedOffline(device: DeviceRef): boolean;
}

/**
 * Takes what the devices of one client send, as values. For each item it checks the permissions of the client, lets the
 * directory admit the device, opens or takes over its session, and publishes. The outcome says whether to acknowledge
 * the message.
 *
 * The fast path is synchronous. A step that must wait, such as a login or a directory lookup, returns a `Waiting`, and
 * the caller runs its steps through `order`, which holds the later messages back. An item is copied before it waits,
 * because its bytes may be views of a payload that is valid only during the call.
 *
 * If a login is needed, the client starts anonymous, and is bound to one device (`identity`) by logging in. Once the
 * inbox is closed or the login is revoked, every item is refused.
 */
export class SessionInbox implements ClientInbox {
  readonly order: MessageOrder;
  /** Tracks which devices the client has subscribed to or sent for, which decides whether it takes a device over. */
  readonly takeovers: ClientClaims;
  assumedStates: AssumedStates | undefined;
  readonly #deps: InboxDeps;
  readonly #client: SessionClient;
  readonly #permissions: ClientPermissions;
  /** The device that the client has logged in as. It may then act only for this device and its children. */
  #identity: DeviceRef | undefined;
  /** True if the login had a secret. The directory must then confirm the parent of each child. */
  #hasLoginSecret = false;
  /** Checks whether a string reveals the secret with which the client logged in. Such values are not published. */
  #revealsSecret: ((text: string) => boolean) | undefined;
  #isClosed = false;
  /** True once the client has waited before its first takeover; see `#checkForEnd`. */
  #hasCheckedForEnd = false;
  #cancelExpiry: CancelTimer | undefined;

  constructor(deps: InboxDeps, client: SessionClient) {
    this.#deps = deps;
    this.#client = client;
    this.#revealsSecret = client.pass?.showsSecret;
    this.order = new MessageOrder(deps, client.tenant);
    this.takeovers = new ClientClaims(client);
    deps.devices.add(client, deps.clock.wallMs());
    this.#permissions = new ClientPermissions(client, deps.revocations, () => deps.devices.revoke(client));
  }

  /**
   * Closes the client when its login expires, or now if its user's quota is exceeded. A client that must log in first is
   * counted then.
   */
  start(): void {
    const { charges, clock, needsLogin, isBroker } = this.#deps;
    const client = this.#client;
    const untilMs = client.pass?.untilMs;
    if (untilMs !== undefined) {
      // `majorityMs` is the wall-clock time according to most nodes, so a wrong local clock does not shift the expiry.
      const at = after(clock.now(), Math.max(0, untilMs - majorityMs(clock)));
      this.#cancelExpiry = clock.setTimer(at, () => client.close('not-authorized'));
    }
    if (needsLogin && !isBroker) return;
    if (charges.startCharging(client, client.user ?? '') !== undefined) this.#closeAsOverloaded();
  }

  #closeAsOverloaded(): void {
    this.#isClosed = true;
    this.#client.close('overloaded');
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  get awaitsReply(): boolean {
    const { sessions, commands } = this.#deps;
    return sessions.of(this.#client).some((session) => commands.hasPending(session));
  }

  get isLoggedIn(): boolean {
    return this.#identity !== undefined;
  }

  get isRevoked(): boolean {
    return this.#permissions.principal.revoked.cancelled;
  }

  /** Why the login was revoked. */
  get revokedWhy(): string | undefined {
    return this.#permissions.principal.revoked.reason?.why;
  }

  onEnded(): void {
    this.#deps.devices.markEnded(this.#client, this.#deps.clock.wallMs());
  }

  /**
   * Called when the client has disconnected. Ends its sessions after its queued messages are processed, because many
   * devices send one message and hang up.
   */
  close(reason: DisconnectReason | 'kicked'): void {
    this.#cancelExpiry?.();
    const end = (): void => {
      this.#isClosed = true;
      this.#permissions.end();
      this.#deps.devices.remove(this.#client, this.isRevoked ? 'kicked' : reason);
    };
    if (this.order.tail === undefined) {
      end();
      return;
    }
    this.onEnded();
    void this.order.tail.then(end, end);
  }

  /**
   * Handles a subscription to the commands of a device, which moves the device's session to this client. If a directory
   * lookup is needed, the client gets the commands after it completes. `mayOnlyWatch` means that the subscriber may be
   * a mere observer. It then gets the session immediately only if no other client holds the device, and otherwise when
   * it first sends a message for the device.
   */
  takeOver(device: DeviceRef, mayOnlyWatch: boolean): SubscribeOutcome {
    const { host, devices, sessions, counters, isBroker } = this.#deps;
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
    if (this.order.isCrowded && this.#client.isPooled !== true) {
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
      const [result, resolvedLocation] = await Promise.all([verdict, where, this.order.tail]);
      // On a broker, a client that is not a known device may still watch the topics.
      const mayStay =
        open(result, resolvedLocation) === 'granted' || isOnlyWatching || (isBroker && result === 'not-authorized');
      if (!mayStay) this.#client.close(result === 'not-authorized' ? result : 'overloaded');
    };
    void this.order.track(finish());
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
      this.assumedStates?.isReportedOffline(device) !== true;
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

  /** Refuses a message if the client may send nothing more. */
  refuseIfEnded(message: Envelope): MessageOutcome | undefined {
    if (this.isRevoked) return this.refuse(message, 'not-authorized', 'its login has ended');
    if (this.#isClosed) return this.refuse(message, 'retry', 'the connection ended before the message was handled');
    return undefined;
  }

  /** Takes one item of a message. */
  accept(item: DeviceItem, message: Envelope): Step {
    return (
      this.refuseIfEnded(message) ?? this.#onVerdict(this.#admit(item), item, message, this.takeovers.claimOf(item))
    );
  }

  /** Ends the session of a device that is reported to be offline. The client stays connected. */
  leave(device: DeviceRef): void {
    const { sessions, devices, host } = this.#deps;
    const session = sessions.find(device);
    // The will of an old connection must not end the session of a new one.
    if (session?.client === this.#client) devices.leave(session);
    // A shared subscription spreads the messages of one device over the nodes, so its session may be at another node.
    else if (this.#client.isPooled === true && this.allows({ device })) host.leave(device);
  }

  /** Continues with `next` if the directory admits the device of an item that the client may send. */
  whenAdmitted<Item extends DeviceOrigin>(item: Item, message: Envelope, next: (item: Item) => Step): Step {
    const verdict = this.#admit(item);
    const proceed = (result: DeviceVerdict, admitted: Item): Step =>
      result === 'admitted' ? next(admitted) : this.refuseVerdict(result, admitted.device, message);
    if (typeof verdict === 'string') return proceed(verdict, item);
    const cloned = cloneItem(item);
    return this.order.after(verdict, (result) => proceed(result, cloned));
  }

  /** The client as the sender of a request. */
  toRequester(message: Envelope): Requester {
    return { client: this.#client, message, allows: (device) => this.allows({ device }) };
  }

  /** Removes the secret of the login from the input of a request, which is published like an event. */
  withoutSecretInput(request: DeviceServiceRequest): DeviceServiceRequest {
    const revealsSecret = this.#revealsSecret;
    return request.kind !== 'request' || revealsSecret === undefined
      ? request
      : { ...request, input: withoutSecret(request.input, revealsSecret) };
  }

  /** Refuses a message that cannot be decoded, or that the model of its product does not allow. */
  refuseUnreadable(fault: DeviceFault, message: Envelope): MessageOutcome {
    this.#logUnreadable(fault);
    // `topic-invalid` is no error on a broker, which then handles the message as an ordinary MQTT message.
    const isOtherTopic =
      fault.fault === 'topic-invalid' && (this.#deps.isBroker || this.#client.hasOtherTopics === true);
    if (isOtherTopic) return fault.fault;
    const isOrdinary = fault.sender !== undefined && this.#mayBeOrdinaryTopic(fault.sender);
    // The `cause` is a bug in the protocol, whose message is only for the logs.
    if ('cause' in fault && message.response !== undefined) {
      message.response.why ??= describeUnexpected(findLogId(fault.cause));
    }
    return this.refuse(message, isOrdinary ? 'topic-invalid' : fault.fault, fault.why);
  }

  /**
   * Logs an undecodable message for its device, as identified by the protocol or else by the login. For a client with a
   * single device, the hub logs it instead.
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

  /** Publishes an item after what a takeover of its device must wait for. `awaited` is a client already waited for. */
  #onAdmitted(item: DeviceItem, message: Envelope, claim: TakeoverClaim, awaited?: SessionClient): Step {
    if (this.#client.backlog === undefined) return this.#locate(item, message, claim);
    const session = this.#deps.sessions.find(item.via ?? item.device);
    if (session?.client === this.#client) return this.#locate(item, message, claim);
    const isFirst = !this.#hasCheckedForEnd && this.#client.onlineForMs === undefined;
    const other = session?.client === awaited || !this.allows(item) ? undefined : session;
    const wait = isFirst ? this.#checkForEnd() : other && this.#awaitBacklog(other, claim);
    if (wait === undefined) return this.#locate(item, message, claim);
    const cloned = cloneItem(item);
    return this.order.after(wait, () => this.#onAdmitted(cloned, message, claim, isFirst ? undefined : other?.client));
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
  #awaitBacklog(session: Session, claim: TakeoverClaim): Promise<void> | undefined {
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
  #locate(item: DeviceItem, message: Envelope, claim: TakeoverClaim): Step {
    const { sessions, host } = this.#deps;
    const mayBeElsewhere =
      claim !== 'takes' && item.kind !== 'online' && item.via === undefined && sessions.find(item.device) === undefined;
    if (!mayBeElsewhere || !this.allows(item)) return this.#onLocated(item, message, claim, 'here');
    const location = host.visits.find(
      this.takeovers.toVisit(item.device, item.kind === 'reply' ? cloneItem(item) : item),
    );
    if (typeof location === 'string') return this.#onLocated(item, message, claim, location);
    const cloned = cloneItem(item);
    return this.order.after(location, (found) => this.#onLocated(cloned, message, claim, found));
  }

  /**
   * Publishes an item once it is known which node holds its device. With `elsewhere`, a client at another node keeps
   * the session, and the item is published without one.
   */
  #onLocated(item: DeviceItem, message: Envelope, claim: TakeoverClaim, location: VisitResult): Outcome {
    const { devices } = this.#deps;
    if (this.isRevoked) return this.refuse(message, 'not-authorized', 'its login has ended');
    const lostState = devices.describeLostDevice(item.device, this.#client);
    if (lostState === undefined) return this.#publishItem(item, message, claim, location);
    if (!this.allows(item)) return this.refuseDevice(item.device, message, 'not-authorized');
    return this.#checkAndPublish(item, message, undefined, lostState);
  }

  #publishItem(item: DeviceItem, message: Envelope, claim: TakeoverClaim, location: VisitResult): Outcome {
    const { devices } = this.#deps;
    const sessionOrRefusal =
      location === 'elsewhere' ? undefined : this.#sessionFor(item, claim, location, message.topic);
    const session =
      sessionOrRefusal === 'overloaded' && this.#canSkipSession(item.device) ? undefined : sessionOrRefusal;
    if (typeof session === 'string') return this.refuseDevice(item.device, message, session);
    if (session !== undefined) this.#onDeviceMessage(session, item);
    const remoteState = location === 'elsewhere' ? devices.describeRemoteDevice(item.device) : undefined;
    return this.#checkAndPublish(item, message, session, remoteState);
  }

  /** Publishes a report or an event. `state` describes the device if there is no `session`. */
  #checkAndPublish(
    item: DeviceItem,
    message: Envelope,
    session: Session | undefined,
    state: ReportingDevice | undefined,
  ): Outcome {
    const { devices, publisher } = this.#deps;
    if (item.kind === 'reply' || item.kind === 'online') return 'taken';
    if (message.resends?.mustResend === true) return 'retry';
    const checked = publisher.check(this.withoutSecret(item));
    if (typeof checked === 'string') {
      return this.refuseUnreadable({ fault: 'payload-invalid', why: checked, sender: item.device }, message);
    }
    if (session !== undefined) {
      return publisher.publish(session, devices.describeDevice(session, this.#client), checked, message);
    }
    return publisher.publish({ device: item.device, client: this.#client }, state, checked, message);
  }

  /** Removes values that reveal the login secret, so that a reader of the history cannot log in as the device. */
  withoutSecret(item: PublishedMessage): PublishedMessage {
    const revealsSecret = this.#revealsSecret;
    if (revealsSecret === undefined || !hasSecret(item.kind === 'event' ? item.data : item.properties, revealsSecret)) {
      return item;
    }
    this.#deps.host.reportDrop(item.device, 'a value that shows the secret of its login');
    return item.kind === 'event'
      ? { ...item, data: withoutSecret(item.data, revealsSecret) }
      : { ...item, properties: withoutSecretFields(item.properties, revealsSecret) };
  }

  #onDeviceMessage(session: Session, origin: DeviceOrigin | DeviceItem): void {
    const { devices } = this.#deps;
    devices.onMessage(session, origin);
    this.assumedStates?.onLiveMessage(origin);
    if ('kind' in origin && origin.kind === 'reply') devices.find(session)?.forwardReply(origin);
  }

  /**
   * True if a message should be published without a session instead of being refused. A bridge from another broker can
   * deliver so many ordinary topics that look like those of devices that its limit of sessions is reached.
   */
  #canSkipSession(device: DeviceRef): boolean {
    const { sessions, host } = this.#deps;
    if (!this.#mayBeOrdinaryTopic(device) || sessions.hasRoom(this.#client)) return false;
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
    message: Envelope,
    claim: TakeoverClaim,
  ): Step {
    if (verdict === 'admitted') return this.#onAdmitted(item, message, claim);
    if (typeof verdict === 'string') return this.refuseVerdict(verdict, item.device, message);
    const cloned = cloneItem(item);
    return this.order.after(verdict, (result) => this.#onVerdict(result, cloned, message, claim));
  }

  refuseVerdict(verdict: DeviceVerdict, device: DeviceRef, message: Envelope): MessageOutcome {
    return verdict === 'unavailable'
      ? this.refuse(message, 'retry', `the record of ${orderKeyOf(device)} is out of reach`)
      : this.refuse(message, 'not-authorized', `the device directory refuses ${orderKeyOf(device)}`);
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
  ): Session | 'not-authorized' | 'overloaded' {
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
  #open(origin: DeviceOrigin, previous: Session | undefined, where: VisitResult, topic?: string): Session | undefined {
    const { devices, commands } = this.#deps;
    const open = (): Session | undefined => devices.open(origin, this.#client, where === 'nowhere', topic);
    return previous?.client.onlineForMs === undefined ? open() : commands.carryOver(previous, open);
  }

  /** Binds the client to a device, and takes that device over. After a refusal, `onRefused` runs and the client is closed. */
  logIn(login: DeviceLogin, message: Envelope, onRefused: (reason: string) => void): Step {
    if (this.#client.isPooled === true) {
      const why = 'a login needs a connection of the device: use the option authenticate';
      return this.refuse(message, 'not-authorized', why);
    }
    const { device } = login;
    // Read before the check, so that a revocation during it is noticed.
    const revocationCount = this.#deps.revocations.count;
    return this.order.after(this.#checkLogin(login), (result) => {
      if (typeof result === 'string') {
        onRefused(result);
        const why = `the login of ${orderKeyOf(device)} was refused: ${result}`;
        this.#closeAsUnauthorized();
        if (message.response !== undefined) message.response.why ??= why;
        return this.#deps.refuseLogin(this.#client, message.topic, why);
      }
      const { charges, devices, isBroker } = this.#deps;
      const quotaRefusal =
        isBroker || this.#isClosed ? undefined : charges.startCharging(this.#client, orderKeyOf(device));
      if (quotaRefusal !== undefined) {
        this.#closeAsOverloaded();
        return this.refuse(message, 'overloaded', quotaRefusal.why);
      }
      this.#identity = device;
      devices.onLogin(this.#client, device);
      this.#hasLoginSecret = login.secret !== undefined || login.verify !== undefined;
      if (login.secret !== undefined) this.#revealsSecret = createSecretCheck(login.secret);
      this.#permissions.onLogin(device, revocationCount, result.secretSinceMs);
      return this.#onAdmitted({ kind: 'online', device }, message, 'takes');
    });
  }

  /** Resolves with the reason for a refusal, or with the age of the secret that has matched. */
  async #checkLogin(login: DeviceLogin): Promise<string | { readonly secretSinceMs: number | undefined }> {
    if (!this.#permissions.principal.allows('speak', login.device)) return 'the client may not speak for it';
    try {
      const result = await this.#deps.login?.(login, this.#client);
      const verdict = result?.verdict ?? 'admitted';
      return verdict === 'admitted' ? { secretSinceMs: result?.proof?.sinceMs } : verdict;
    } catch (error) {
      return errorText(error);
    }
  }

  refuseDevice(device: DeviceRef, message: Envelope, outcome: MessageOutcome): MessageOutcome {
    const name = `${device.product}/${device.id}`;
    if (outcome === 'overloaded') return this.#refuseSurplusDevice(name, message);
    if (this.#identity === undefined && this.#deps.needsLogin) {
      return this.refuseAndClose(message, `${name} did not log in`);
    }
    return this.refuse(message, outcome, name);
  }

  /**
   * A retry closes the connection, and does not help against the quota of a login. So a client that can see the refusal
   * gets it, and its other devices stay online.
   */
  #refuseSurplusDevice(name: string, message: Envelope): MessageOutcome {
    const why = `too many devices are connected already; ${name} is one more`;
    const client = this.#client;
    if (client.hasReasonCodes !== true || !this.#deps.charges.isAtDeviceQuota(client)) {
      return this.refuse(message, 'overloaded', why);
    }
    this.#deps.refuse(client, message.topic, 'overloaded', why);
    return 'overloaded';
  }

  refuseAndClose(message: Envelope, why: string): MessageOutcome {
    this.#closeAsUnauthorized();
    return this.refuse(message, 'not-authorized', why);
  }

  #closeAsUnauthorized(): void {
    this.#isClosed = true;
    this.#client.close('not-authorized');
  }

  refuse(message: Envelope, outcome: MessageOutcome, why: string): MessageOutcome {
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
function cloneItem<Item extends DeviceOrigin>(item: Item): Item {
  return findDataError(item) === undefined ? Object.assign({}, item, cloneData(item)) : item;
}

export function isSameDevice(one: DeviceRef, other: DeviceRef): boolean {
  return one.id === other.id && one.product === other.product;
}
