import type { Listen } from '../../../base/time/waiting.ts';
import { ClusterError } from '../../../base/errors.ts';
import { LimitedLog } from '../../../base/limited-log.ts';
import { KeyLimit } from '../../../base/time/rate-limit.ts';
import { after, type CancelTimer, type MonotonicMs, toMonotonicMs } from '../../../base/clock.ts';
import { offlineTopic, onlineTopic } from '../api/device-topic.ts';
import { withoutUndefined } from '../../../base/option-checks.ts';
import { type Claim, endedSession, isNewerSession, ClaimVersions } from '../machine/presence.ts';
import type { DeviceRef } from '../api/device.ts';
import { createOrder, type ReportOrder } from '../api/machine/report-order.ts';
import type { AttachedDevice, DeviceLogEntry, DevicePort, ValidatedReport } from '../api.ts';
import type { LogLine } from './activity.ts';
import { ClockLag } from './clock-lag.ts';
import { nameToRef, refToName } from './device-name.ts';
import { hashHolder, hashVersion } from './device-record.ts';
import type { Eviction, Owners } from './directory-calls.ts';
import { announce, type DirectoryContext } from './directory-context.ts';
import { UpdateOutbox } from './update-outbox.ts';
import { forEachConcurrently } from './directory-budget.ts';
import { Rounds } from './rounds.ts';
import { toOwnName } from '../../../base/tenant-names.ts';

/** A device that this node holds: it is connected here, or counts as online here after its last message. */
export interface HeldDevice {
  readonly name: string;
  readonly ref: DeviceRef;
  /** The gateway's interface to the device, through which commands are sent. */
  readonly port: DevicePort;
  /**
   * The edge (a remote node or cluster) through which the device is connected, if any. The edge then publishes the
   * device's events and responds on its command topics.
   */
  readonly edge: string | undefined;
  /**
   * How long the device stays online after each message, even without a connection. If undefined, it is online while it
   * is connected.
   */
  readonly onlineForMs: number | undefined;
  /** Time without a message after which the device counts as silent. */
  readonly silenceTimeoutMs: number | undefined;
  readonly openedAt: MonotonicMs;
  state: 'online' | 'silent' | 'ended';
  isConnected: boolean;
  /** True if the device was taken over from a lost node, and no client has attached it here. */
  readonly isAdopted?: true;
  /**
   * Identifies this session, and decides conflicts between nodes. It is normally the version of the session's first
   * claim, the update that tells the directory where the device is. While it is 0, the next claim assigns it.
   */
  session: number;
  /**
   * The connection number in the order of the device's reports: values from a higher number count as newer. Initially
   * the version of the device's first claim. While it is 0, the next claim assigns it.
   */
  connectionNumber: number;
  /** The version of the last claim that was published as `online`. A change to or from silent publishes none. */
  announcedVersion: number;
  /** Tracks the device's clock. Created by the first report with a timestamp. */
  lag: ClockLag | undefined;
  /** Version of the latest claim. */
  version: number;
  /** Wall time at which the device entered its current state. */
  sinceMs: number;
  /** When the last message arrived. Updated only if the device has `quietMs`. */
  lastMessageAt: MonotonicMs;
  /**
   * For a device with `onlineForMs`: a message at or after this time needs a new claim, because it keeps the device
   * online beyond what the last claim covers. 0 forces a new claim, and other devices have `Infinity`.
   */
  renewAt: number;
  cancelTimer: CancelTimer | undefined;
}

/** Disconnect reasons after which a device is not expected to return immediately. */
const finalReasons: ReadonlySet<string> = new Set(['silent', 'kicked', 'reported']);
/**
 * If a device connects to two nodes at about the same time, the connection that has subscribed to commands should win.
 * The session of one that has not is therefore backdated by this many microseconds.
 */
const backdateUs = 1_000_000;

/** Time within which the record's owner is expected to respond to the first claim of a connection. */
const firstResponseMs = 5000;

/**
 * A claim says until when a device with `onlineForMs` counts as online. It promises this fraction more than necessary,
 * so that not every message needs a new claim. The price is that after a crash of this node, the device becomes silent
 * that much later.
 */
const claimExtensionShare = 0.25;

/**
 * Tracks the devices that this node holds, which means that they are online here. It publishes their `online` and
 * `offline` events, and keeps their directory records up to date. Records are divided into slots, and the owner of a
 * record is the node to which its slot is assigned, usually another one.
 *
 * Gateways and edges attach devices. Each change creates a claim, a statement of where a device is and in which state,
 * which the outbox sends to the record's owner. Its version follows the wall time in microseconds. The owner decides
 * between the claims of different nodes by their sessions, and evicts the loser.
 *
 * A device is `online`, `silent` (connected, but without a message for `quietMs`) or `ended`. A device with
 * `onlineForMs` stays online without a connection, and ends when that time has passed. If its node is lost, the
 * record's owner adopts it.
 *
 * Invariants:
 * - There is at most one `HeldDevice` per name, and an ended one is in none of the maps.
 * - Every claim has a new, higher version.
 * - Each slot is periodically compared with its owner, which repairs lost or wrong records.
 */
export class HeldDevices {
  readonly outbox: UpdateOutbox;
  readonly versions: ClaimVersions = new ClaimVersions();
  readonly #context: DirectoryContext;
  readonly #owners: Owners;
  /** Held devices by slot, then by name. An empty slot is retained, because its records may still name this node. */
  readonly #slots = new Map<number, Map<string, HeldDevice>>();
  /** Children that go offline with their parent, by the parent's name. */
  readonly #children = new Map<string, Set<HeldDevice>>();
  readonly #compareLoop: Rounds;
  readonly #log: LimitedLog;
  readonly #dropLimit = new KeyLimit(60_000, 10_000);
  /** Number of reports that this node has ordered. It orders the reports within one connection. */
  #arrivalCount = 0;
  #isStopped = false;

  constructor(context: DirectoryContext, owners: Owners) {
    this.#context = context;
    this.#owners = owners;
    this.outbox = new UpdateOutbox(context, owners, this);
    this.#log = new LimitedLog(context.logger, context.clock);
    this.#compareLoop = new Rounds(context, 500, () =>
      forEachConcurrently([...this.#slots], 16, (slot) => this.#compare(...slot)),
    );
  }

  find(name: string): HeldDevice | undefined {
    return this.#slots.get(this.#owners.slotOf(name))?.get(name);
  }

  holds(name: string, slot: number): boolean {
    return this.#slots.get(slot)?.has(name) === true;
  }

  attach(ref: DeviceRef, port: DevicePort, edge?: string): AttachedDevice {
    const held = this.#create(ref, port, edge);
    const { name } = held;
    const previous = this.find(name);
    // A device that opens a connection for each message counts as continuously online.
    const staysOnline =
      previous?.state === 'online' && previous.onlineForMs !== undefined && parentOf(previous) === parentOf(held);
    if (previous !== undefined) this.#remove(previous);
    held.lag = previous?.lag;
    this.#add(held);
    if (staysOnline) {
      const { session, connectionNumber: connection, version, announcedVersion, sinceMs } = previous;
      // The claim names the client through which commands are sent. If another client with a lasting connection, such
      // as a server, now sends the device's messages, the claim must be renewed.
      const keepsClaim = port.onlineForMs !== undefined || previous.port.clientId === port.clientId;
      Object.assign(held, {
        session,
        connectionNumber: connection,
        version,
        announcedVersion,
        sinceMs,
        renewAt: keepsClaim ? previous.renewAt : 0,
      });
      // An adopted device has inherited the session from its lost node. It has now sent a message here, which is newer
      // than anything at that node, so reset these fields to 0 to start a new session.
      // So does a live connection after one that had ended.
      if (previous.isAdopted === true || (session === endedSession && !hasEnded(port))) {
        held.session = held.connectionNumber = held.renewAt = 0;
      }
      this.onMessage(held);
    } else this.#announceConnection(held);
    return new DeviceHandle(this, held);
  }

  /**
   * Returns the order of a report that arrives now: its connection number, arrival count and arrival time, then the
   * device's timestamp `ownMs` (index 3), and whether it was just measured. Without `held`, its connection is unknown.
   */
  nextOrder(held: HeldDevice | undefined, ownMs: number | undefined): ReportOrder {
    this.#arrivalCount += 1;
    const nowMs = this.#context.clock.wallMs();
    const order = createOrder(held?.connectionNumber ?? 0, this.#arrivalCount, nowMs, ownMs);
    if (held === undefined || order[3] === undefined) return order;
    held.lag ??= new ClockLag();
    return held.lag.isLive(nowMs, order[3]) ? [order[0], order[1], nowMs, order[3], true] : order;
  }

  /**
   * Handles a notice from the record's owner that the record has values from a higher connection number than the one
   * that this session uses. The device's new values would count as older than those, so its number is raised above
   * `version`.
   */
  raiseConnectionNumber({ name, stays: noticeSession, version }: Eviction): void {
    const { clock } = this.#context;
    const held = this.find(name);
    this.versions.observe(version);
    if (held === undefined || held.session !== noticeSession || held.connectionNumber >= version) return;
    const { connectionNumber: connection } = held;
    held.connectionNumber = this.versions.next(clock.wallMs());
    // The values that are still unsent have the old number. If the connection has just begun and the stored number lies
    // in the future, that number comes from a clock that was ahead, and the unsent values are really newer: renumber
    // them. Otherwise they really are older, as after a pause of this node.
    const isNewConnection = clock.now() < after(held.openedAt, firstResponseMs);
    if (isNewConnection && version > 1000 * clock.wallMs()) {
      this.outbox.renumber(name, connection, held.connectionNumber);
    }
  }

  /**
   * Takes over a device of a lost node, and keeps it online for the rest of its time. It has no connection here, and no
   * `online` event is published.
   */
  adopt(name: string, claim: Claim): void {
    if (this.#isStopped || this.find(name) !== undefined) return;
    const { clock } = this.#context;
    const { session = 0, version, untilMs = 0, heardMs = 0, sinceMs, clientId = '', via, topic } = claim;
    // `heardMs` is the time of the device's last message, and `untilMs` the time until which it counts as online.
    const lastSeenMs = Math.min(heardMs, untilMs, clock.wallMs());
    const onlineForMs = untilMs - lastSeenMs;
    const port: DevicePort = {
      clientId,
      remote: '',
      via: via === undefined ? undefined : nameToRef(via),
      onlineForMs,
      topic,
      command: () => Promise.reject(new ClusterError('unavailable', `device ${name} has no connection at the moment`)),
      drop: () => undefined,
    };
    const held: HeldDevice = {
      ...this.#create(nameToRef(name), port, undefined),
      onlineForMs,
      silenceTimeoutMs: onlineForMs,
      lastMessageAt: toMonotonicMs(clock.now() + lastSeenMs - clock.wallMs()),
      isConnected: false,
      isAdopted: true,
      // Use a slightly older session than the lost node's. That node may only be partitioned, and must then win the
      // device back. Subtracting 2 keeps the number even, like all versions that holders issue.
      session: session - 2,
      sinceMs,
    };
    this.versions.observe(version);
    this.#add(held);
    this.#sendClaim(held, 0);
  }

  log(name: string, kind: DeviceLogEntry['kind'], text: string): void {
    this.outbox.log(name, this.#createLine(kind, text));
  }

  #createLine(kind: DeviceLogEntry['kind'], text: string): LogLine {
    const { clock, self } = this.#context;
    const timeMs = clock.wallMs();
    return [this.versions.next(timeMs), timeMs, self.name, kind, text.slice(0, 200)];
  }

  /**
   * Counts dropped data of a device. Each reason is written to the node's log and the device's log at most once a
   * minute.
   */
  reportDrop(name: string, why: string): void {
    const { count, clock } = this.#context;
    count('dropped');
    if (!this.#dropLimit.take(`${name} ${why}`, clock.now())) return;
    this.#log.warn('something of a device was dropped', { device: name, reason: why });
    this.log(name, 'dropped', why);
  }

  /** Writes each reason to the node's log and the device's log at most once a minute. */
  reportFailedRequest(name: string, why: string): void {
    if (!this.#dropLimit.take(`${name} ${why}`, this.#context.clock.now())) return;
    this.#log.warn('a request of a device failed', { device: name, reason: why });
    this.log(name, 'refused', `a request failed: ${why}`);
  }

  /**
   * Returns a time, in microseconds, at which the device is known to have existed. Its updates carry that time, and are
   * invalid if the device is removed after it. For a held device it is the time of its connection and not the current
   * time, because a connection that has missed a removal still belongs to the removed device.
   */
  findSince(name: string): number {
    const held = this.find(name);
    if (held === undefined || held.session === 0) return this.versions.peek(this.#context.clock.wallMs());
    return held.session > endedSession ? held.session + findBackdateUs(held) : held.version;
  }

  /**
   * Handles the removal of a device. `atMs` is by the clock of the record's owner. Versions advance past it, so that a
   * later connection does not look older even if the local clock is slow. With `isLate`, a new device of the same name
   * may have connected since the removal.
   */
  onRemoved(name: string, atMs: number, isLate = false): void {
    const removed = Math.floor(atMs) * 1000;
    this.versions.observe(removed);
    this.outbox.onRemoved(name, removed, isLate);
  }

  /** Stores latest values of a device that need not be online. */
  storeValues(name: string, timeMs: number, properties: Readonly<Record<string, unknown>>, isPartial: boolean): void {
    // Values need a record. This claim creates one, and loses against every other claim.
    const needsClaim = this.find(name) === undefined && !this.outbox.hasClaim(name);
    if (needsClaim) this.sendClaimForAbsentDevice(name, { state: 'unknown', epoch: 0, version: 0 });
    this.outbox.addValues(name, timeMs, properties, isPartial);
  }

  /** Ends a device's session unless it is newer than the evicted one. Returns whether it was ended. */
  evict({ name, session, version, reason }: Eviction): boolean {
    const held = this.find(name);
    this.versions.observe(version);
    if (held === undefined || held.session > session) return false;
    this.#drop(held, reason === 'removed' ? 'kicked' : reason);
    if (reason === 'removed') this.outbox.forget(name);
    return true;
  }

  /**
   * Handles a wrong `node-lost`: logs the connection again, and publishes `online` unless the last `online` is newer
   * than `lostVersion`.
   */
  announceAgain(name: string, lostVersion: number): void {
    const held = this.find(name);
    if (held === undefined) return;
    this.versions.observe(lostVersion);
    // After a partition, the comparison with the owner has already published `online`, and only the log lacks its line.
    if (held.announcedVersion > lostVersion) this.log(name, 'connected', describeConnection(held));
    else this.#announceConnection(held);
  }

  /** Handles an `online` event of another node. */
  onOnlineAt(node: string, name: string, session: number): void {
    const { self } = this.#context;
    const held = this.find(name);
    if (held === undefined) {
      this.outbox.onMoved(name);
      return;
    }
    if (isNewerSession({ node, session }, { node: self.name, session: held.session })) {
      this.#drop(held, 'moved');
      return;
    }
    // This node keeps the device, and announces it again so that the other node gives it up. It starts a new
    // connection number, because the other node may have received reports in the meantime.
    held.connectionNumber = 0;
    // An ended connection never gets the device, but its messages keep one with `onlineForMs` online.
    const isSignOfLife = session === endedSession && held.onlineForMs !== undefined;
    if (isSignOfLife) held.lastMessageAt = this.#context.clock.now();
    // Without a connection here, a second `online` event would be no news. The owner evicts the other node.
    if (isSignOfLife && !held.isConnected) this.#sendClaim(held);
    else this.#claimAndAnnounce(held);
  }

  /**
   * Sends the owner a claim for a device that this node does not hold, typically that it is now offline. With
   * `mayReturn`, the claim waits briefly in case the device reconnects. Returns the claim's version.
   */
  sendClaimForAbsentDevice(
    name: string,
    claimFields: Pick<Claim, 'state'> & Partial<Claim>,
    mayReturn = false,
  ): number {
    const { clock, self } = this.#context;
    const sinceMs = clock.wallMs();
    const version = this.versions.next(sinceMs);
    this.outbox.claim(
      name,
      withoutUndefined({ node: self.name, epoch: self.epoch, version, sinceMs, ...claimFields }),
      mayReturn,
    );
    return version;
  }

  onMembersChanged(): void {
    this.#compareLoop.restart();
  }

  stop(giveUp: Listen): Promise<void> {
    this.#compareLoop.stop();
    this.#isStopped = true;
    for (const devices of this.#slots.values()) {
      for (const held of devices.values()) {
        if (held.onlineForMs === undefined) this.end(held, 'stopping');
        else this.#leaveOnline(held);
      }
    }
    return this.outbox.stop(giveUp);
  }

  /**
   * Releases a device on shutdown without marking it offline. The owner of its record adopts it when this node has
   * gone.
   */
  #leaveOnline(held: HeldDevice): void {
    this.#sendClaim(held, 0);
    this.#remove(held);
  }

  #create(ref: DeviceRef, port: DevicePort, edge: string | undefined): HeldDevice {
    const { clock, products } = this.#context;
    const policy = edge === undefined ? products.find(ref.product)?.model : undefined;
    const onlineForMs = policy?.onlineForMs ?? port.onlineForMs;
    const now = clock.now();
    return {
      name: refToName(ref),
      ref,
      port,
      edge,
      onlineForMs,
      silenceTimeoutMs: onlineForMs ?? policy?.silentAfterMs,
      openedAt: now,
      state: 'online',
      isConnected: true,
      session: 0,
      connectionNumber: 0,
      lag: undefined,
      version: 0,
      announcedVersion: 0,
      sinceMs: clock.wallMs(),
      lastMessageAt: now,
      renewAt: Infinity,
      cancelTimer: undefined,
    };
  }

  #add(held: HeldDevice): void {
    const slot = this.#owners.slotOf(held.name);
    this.#slots.set(slot, (this.#slots.get(slot) ?? new Map<string, HeldDevice>()).set(held.name, held));
    const parent = parentOf(held);
    const endsWithParent = parent !== undefined && held.onlineForMs === undefined && held.edge === undefined;
    if (endsWithParent) this.#children.set(parent, (this.#children.get(parent) ?? new Set<HeldDevice>()).add(held));
    this.#watchSilence(held);
  }

  #remove(held: HeldDevice): void {
    held.state = 'ended';
    held.cancelTimer?.();
    this.#slots.get(this.#owners.slotOf(held.name))?.delete(held.name);
    const parent = parentOf(held) ?? '';
    const siblings = this.#children.get(parent);
    if (siblings?.delete(held) === true && siblings.size === 0) this.#children.delete(parent);
  }

  /** Called for each message of the device. Resets its silence timeout, and renews its claim if necessary. */
  onMessage(held: HeldDevice): void {
    if (held.silenceTimeoutMs === undefined || held.state === 'ended') return;
    held.lastMessageAt = this.#context.clock.now();
    if (held.lastMessageAt >= held.renewAt) this.#sendClaim(held);
    if (held.state === 'online') return;
    this.#watchSilence(held);
    this.#setState(held, 'online');
  }

  /** Sets the timer that marks a device as silent. Time in which the cluster was not listening extends the timeout. */
  #watchSilence(held: HeldDevice, delayMs = 0): void {
    const { clock, throttle, uptime } = this.#context;
    const { silenceTimeoutMs: quietMs, lastMessageAt: heardAt } = held;
    if (quietMs === undefined) return;
    if (held.onlineForMs !== undefined) uptime.persist();
    const check = (): void => {
      if (held.state === 'ended') return;
      if (held.lastMessageAt > heardAt) {
        this.#watchSilence(held);
        return;
      }
      const overdueMs = Math.max(0, clock.now() - heardAt - quietMs);
      const outageDelayMs = uptime.findDelayMs(quietMs, overdueMs, !held.isConnected);
      if (outageDelayMs > overdueMs) this.#watchSilence(held, outageDelayMs);
      else if (held.onlineForMs === undefined) this.#setState(held, 'silent');
      else this.#drop(held, 'silent');
    };
    held.cancelTimer = clock.setTimer(
      after(heardAt, quietMs + delayMs),
      () => void throttle.awaitTurn(0.5).then(check),
    );
  }

  /** Switches between online and silent. The device stays connected, so no `online` or `offline` event is published. */
  #setState(held: HeldDevice, state: 'online' | 'silent'): void {
    held.state = state;
    held.sinceMs = this.#context.clock.wallMs();
    this.#sendClaim(held);
  }

  #sendClaim(held: HeldDevice, extensionShare = claimExtensionShare): void {
    const { clock, self } = this.#context;
    held.version = this.versions.next(clock.wallMs());
    held.session ||= hasEnded(held.port) ? endedSession : held.version - findBackdateUs(held);
    held.connectionNumber ||= held.version;
    const { session, version, sinceMs, edge, port, onlineForMs } = held;
    if (onlineForMs !== undefined) held.renewAt = held.lastMessageAt + extensionShare * onlineForMs;
    const state = held.state === 'silent' ? 'silent' : 'online';
    const claim: Claim = {
      state,
      node: self.name,
      epoch: self.epoch,
      session,
      version,
      sinceMs,
      clientId: port.clientId,
      via: parentOf(held),
      edge,
      ...(onlineForMs !== undefined && {
        untilMs: Math.ceil(clock.wallMs() + held.renewAt + onlineForMs - clock.now()),
        heardMs: Math.floor(clock.wallMs() + held.lastMessageAt - clock.now()),
        topic: port.topic,
      }),
    };
    this.outbox.claim(held.name, withoutUndefined(claim), false);
  }

  #announceConnection(held: HeldDevice): void {
    this.outbox.logWithClaim(held.name, this.#createLine('connected', describeConnection(held)));
    this.#claimAndAnnounce(held);
  }

  /** Sends a new claim, and publishes `online`. */
  #claimAndAnnounce(held: HeldDevice): void {
    this.#sendClaim(held);
    const { version, session, port, ref } = held;
    held.announcedVersion = version;
    this.#announce(held, onlineTopic(ref), {
      remote: port.remote,
      version,
      ...(session === version ? {} : { session }),
    });
  }

  #drop(held: HeldDevice, reason: Parameters<DevicePort['drop']>[0], recordedReason: string = reason): void {
    this.end(held, recordedReason);
    if (held.isConnected) held.port.drop(reason);
  }

  /** Ends a device and its children, without notifying its own port. */
  end(held: HeldDevice, reason: string): void {
    if (held.state === 'ended') return;
    const { name, edge, ref, state } = held;
    this.#remove(held);
    this.outbox.logWithClaim(name, this.#createLine('disconnected', reason));
    const ownState = reason === 'silent' ? 'silent' : 'offline';
    const claimFields = {
      state: edge === undefined ? ownState : 'unknown',
      reason,
      edge,
      via: parentOf(held),
      // With its client id, the device would be online again when that client is back.
      clientId: reason === 'stopping' && state === 'online' ? held.port.clientId : undefined,
    } as const;
    // If the device has moved to another node, that node's claim has a newer session and wins. This one then matters
    // only if that node fails before its claim reaches the owner.
    const version = this.sendClaimForAbsentDevice(name, claimFields, !finalReasons.has(reason));
    if (reason === 'moved') this.outbox.onMoved(name);
    else this.#announce(held, offlineTopic(ref), { reason, version });
    // If this node has disconnected the parent, its children are expected back too, and their reason must show that.
    const childReason = reason === 'stopping' ? reason : 'parent-offline';
    for (const child of this.#children.get(name) ?? []) this.#drop(child, 'parent-offline', childReason);
  }

  #announce({ name, ref, port, edge }: HeldDevice, topic: string, more: object): void {
    if (edge !== undefined) return;
    const { clock, self } = this.#context;
    announce(this.#context, topic, name, {
      product: toOwnName(ref.product),
      device: ref.id,
      timeMs: clock.wallMs(),
      node: self.name,
      clientId: toOwnName(port.clientId),
      ...more,
    });
  }

  /**
   * Compares the devices of a slot with their records, and repairs differences. Records can be lost, or changed by an
   * owner that considered this node dead. A digest detects that with one small call per slot.
   */
  async #compare(slot: number, devices: ReadonlyMap<string, HeldDevice>): Promise<void> {
    const { throttle, self, count } = this.#context;
    await throttle.awaitTurn(1 + devices.size / 50);
    const localHashes = new Map(Array.from(devices, ([name, { version }]) => [name, hashVersion(name, version)]));
    const unsent = new Set([...localHashes.keys()].filter((name) => this.outbox.hasClaim(name)));
    const digest = [...localHashes.values()].reduce((sum, hash) => sum + hash, 0);
    const response = await this.#owners.call(slot, 'compare', { holder: hashHolder(self.name, self.epoch), digest });
    if (response === undefined) return;
    const stored = new Map(response);
    for (const name of new Set([...localHashes.keys(), ...stored.keys()])) {
      if (localHashes.get(name) === stored.get(name) || unsent.has(name)) continue;
      await throttle.awaitTurn(1);
      const held = devices.get(name);
      // Skip a device that has changed during the comparison.
      if (this.outbox.hasClaim(name) || localHashes.get(name) !== (held && hashVersion(name, held.version))) continue;
      count('repaired');
      if (held === undefined) this.sendClaimForAbsentDevice(name, { state: 'offline', reason: 'lost' });
      else this.#claimAndAnnounce(held);
    }
  }
}

/** The handle that `attach` returns. It is a class, because closures would take 400 more bytes per device. */
class DeviceHandle implements AttachedDevice {
  readonly #devices: HeldDevices;
  readonly #held: HeldDevice;

  constructor(devices: HeldDevices, held: HeldDevice) {
    this.#devices = devices;
    this.#held = held;
  }

  markSeen(): void {
    this.#devices.onMessage(this.#held);
  }

  nextOrder(ownMs: number | undefined): ReportOrder {
    return this.#devices.nextOrder(this.#held, ownMs);
  }

  keep(report: ValidatedReport): void {
    this.#devices.outbox.addReport(this.#held.name, report);
  }

  storeTentatively(report: ValidatedReport): (isAccepted: boolean) => void {
    return this.#devices.outbox.addTentativeReport(this.#held.name, report);
  }

  backUp(lingers?: boolean): Promise<boolean> | undefined {
    return this.#devices.outbox.backUp(this.#held.name, lingers);
  }

  close(reason: string): void {
    const held = this.#held;
    held.isConnected = false;
    if (held.onlineForMs === undefined || reason === 'reported') this.#devices.end(held, reason);
  }
}

function parentOf({ port }: HeldDevice): string | undefined {
  return port.via && refToName(port.via);
}

/** Whether the port is a connection that had ended before it was attached. UDP and HTTP have no connection. */
function hasEnded(port: DevicePort): boolean {
  return port.hasEnded === true && port.onlineForMs === undefined;
}

function findBackdateUs({ port }: HeldDevice): number {
  return port.yieldsToOtherNode === true ? backdateUs : 0;
}

function describeConnection({ port }: HeldDevice): string {
  return `${port.clientId} from ${port.remote}`;
}
