import { ClusterError } from '../../../base/errors.js';
import { LimitedLog } from '../../../base/limited-log.js';
import { KeyLimit } from '../../../base/time/rate-limit.js';
import { after, type CancelTimer, type MonotonicMs, toMonotonicMs } from '../../../base/clock.js';
import { offlineTopic, onlineTopic } from '../api/device-topic.js';
import { withoutUndefined } from '../../../base/option-checks.js';
import { type Claim, isNewerSession, Versions } from '../machine/presence.js';
import type { DeviceRef } from '../api/device.js';
import { createOrder, type ReportOrder } from '../api/machine/report-order.js';
import type { AttachedDevice, DeviceLogEntry, DevicePort, KeptReport } from '../api.js';
import { ClockLag } from './clock-lag.js';
import { nameToRef, refToName } from './device-name.js';
import { hashHolder, hashVersion } from './device-record.js';
import type { Eviction, Owners } from './directory-calls.js';
import { announce, type DirectoryContext } from './directory-context.js';
import { UpdateOutbox } from './update-outbox.js';
import { forEachAtOnce } from './directory-budget.js';
import { Rounds } from './rounds.js';
import { toOwnName } from '../../../base/tenant-names.js';

/** A device that this node has. */
export interface HeldDevice {
  readonly name: string;
  readonly ref: DeviceRef;
  readonly port: DevicePort;
  /** Behind an edge. The edge publishes its events and answers its command topics. */
  readonly edge: string | undefined;
  readonly onlineForMs: number | undefined;
  /** Time without a message after which it is silent. */
  readonly quietMs: number | undefined;
  readonly openedAt: MonotonicMs;
  state: 'online' | 'silent' | 'ended';
  isConnected: boolean;
  /** Another node has had it, and no client has brought it here. */
  readonly isAdopted?: true;
  session: number;
  /** See `ReportOrder`. It begins as the version with which the device has come. */
  connection: number;
  /** Only after a report with a time. */
  lag: ClockLag | undefined;
  version: number;
  sinceMs: number;
  heardAt: MonotonicMs;
  /** With `onlineForMs`: a message from this time on needs a new claim, because it keeps the device online beyond the last one. */
  renewAt: number;
  cancelTimer: CancelTimer | undefined;
}

/** Reasons after which a device is not expected back at once. */
const finalReasons: ReadonlySet<string> = new Set(['silent', 'kicked', 'reported']);
/** Old nodes take two connections within this time for simultaneous, and let the greater node name win. */
const concurrentMs = 1000;
/** A session that gives way counts as older by this time, in the unit of versions. */
const givesWayUs = 1_000_000;

/** The owner of a record has answered the first claim of a connection within this time. */
const firstAnswerMs = 5000;

/** A claim promises this part of `onlineFor` in addition, so that few messages need a new one. After a crash, a device is silent that much later. */
const spareShare = 0.25;

/** The devices of this node. It announces them, and keeps their records in step with what it has. */
export class HeldDevices {
  readonly outbox: UpdateOutbox;
  readonly versions: Versions = new Versions();
  readonly #context: DirectoryContext;
  readonly #owners: Owners;
  /** By slot, then by name. A slot stays when it is empty, because its records may still name this node. */
  readonly #slots = new Map<number, Map<string, HeldDevice>>();
  readonly #children = new Map<string, Set<HeldDevice>>();
  readonly #rounds: Rounds;
  readonly #log: LimitedLog;
  readonly #dropLimit = new KeyLimit(60_000, 10_000);
  #arrivalCount = 0;
  #isStopped = false;

  constructor(context: DirectoryContext, owners: Owners) {
    this.#context = context;
    this.#owners = owners;
    this.outbox = new UpdateOutbox(context, owners, this);
    this.#log = new LimitedLog(context.logger, context.clock);
    this.#rounds = new Rounds(context, 500, () =>
      forEachAtOnce([...this.#slots], 16, (slot) => this.#compare(...slot)),
    );
  }

  find(name: string): HeldDevice | undefined {
    return this.#slots.get(this.#owners.slotOf(name))?.get(name);
  }

  attach(ref: DeviceRef, port: DevicePort, edge?: string): AttachedDevice {
    const held = this.#create(ref, port, edge);
    const { name } = held;
    const slot = this.#owners.slotOf(name);
    const earlier = this.find(name);
    // A device that opens a connection for each message has been online all the time.
    const continues =
      earlier?.state === 'online' && earlier.onlineForMs !== undefined && parentOf(earlier) === parentOf(held);
    if (earlier !== undefined) this.#remove(earlier);
    held.lag = earlier?.lag;
    this.#add(held);
    if (continues) {
      const { session, connection, version, sinceMs } = earlier;
      // Commands look for the client of the claim, if the device has a server.
      const isSame = port.onlineForMs !== undefined || earlier.port.clientId === port.clientId;
      Object.assign(held, { session, connection, version, sinceMs, renewAt: isSame ? earlier.renewAt : 0 });
      // Its first message here is newer than all that its earlier node has.
      if (earlier.isAdopted === true) held.session = held.connection = held.renewAt = 0;
      this.onHeard(held);
    } else {
      this.log(name, 'connected', `${port.clientId} from ${port.remote}`);
      this.#assert(held);
    }
    return new DeviceHandle(this, held, slot);
  }

  /** The order of a report that arrives now. Without `held` its connection is unknown. */
  nextOrder(held: HeldDevice | undefined, ownMs: number | undefined): ReportOrder {
    this.#arrivalCount += 1;
    const nowMs = this.#context.clock.wallMs();
    const order = createOrder(held?.connection ?? 0, this.#arrivalCount, nowMs, ownMs);
    if (held === undefined || order[3] === undefined) return order;
    held.lag ??= new ClockLag();
    return held.lag.isLive(nowMs, order[3]) ? [order[0], order[1], nowMs, order[3], true] : order;
  }

  /** See `Eviction.stays`. */
  onOvertaken({ name, stays, version }: Eviction): void {
    const { clock } = this.#context;
    const held = this.find(name);
    this.versions.see(version);
    if (held === undefined || held.session !== stays || held.connection >= version) return;
    const { connection } = held;
    held.connection = this.versions.next(clock.wallMs());
    // Only a wrong clock makes the first values of a connection look old. Otherwise they are old, as after a pause of this node.
    const isNew = clock.now() < after(held.openedAt, firstAnswerMs);
    if (isNew && version > 1000 * clock.wallMs()) this.outbox.renumber(name, connection, held.connection);
  }

  /** Keeps a device of a node that is gone online for the rest of its time. It has no connection here, and no event says that it has come. */
  adopt(name: string, claim: Claim): void {
    if (this.#isStopped || this.find(name) !== undefined) return;
    const { clock } = this.#context;
    const { session = 0, version, untilMs = 0, sinceMs, clientId = '', via, topic } = claim;
    const heardMs = Math.min(claim.heardMs ?? version / 1000, untilMs, clock.wallMs());
    const onlineForMs = untilMs - heardMs;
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
      quietMs: onlineForMs,
      heardAt: toMonotonicMs(clock.now() + heardMs - clock.wallMs()),
      isConnected: false,
      isAdopted: true,
      // A little older, because the other node may only be partitioned, and then keeps the device.
      session: session - 2,
      sinceMs,
    };
    this.versions.see(version);
    this.#add(held);
    this.#claim(held, 0);
  }

  log(name: string, kind: DeviceLogEntry['kind'], text: string): void {
    const { clock, self } = this.#context;
    const timeMs = clock.wallMs();
    this.outbox.log(name, [this.versions.next(timeMs), timeMs, self.name, kind, text.slice(0, 200)]);
  }

  /** Counts something of a device that is given up. The logs of the node and of the device get each reason once a minute. */
  reportDrop(name: string, why: string): void {
    const { count, clock } = this.#context;
    count('dropped');
    if (!this.#dropLimit.take(`${name} ${why}`, clock.now())) return;
    this.#log.warn('something of a device was dropped', { device: name, reason: why });
    this.log(name, 'dropped', why);
  }

  /** The time of the connection, because one that has missed a removal still belongs to the removed device. */
  findSince(name: string): number {
    const held = this.find(name);
    if (held === undefined || held.session === 0) return this.versions.peek(this.#context.clock.wallMs());
    return held.session + (held.port.givesWay === true ? givesWayUs : 0);
  }

  /** `atMs` is by the clock of the record's owner. A later connection must not look older, also if the clock here is slow. */
  onRemoved(name: string, atMs: number | undefined, isLate = false): void {
    const removed = atMs === undefined ? Infinity : Math.floor(atMs) * 1000;
    this.versions.see(removed);
    this.outbox.onRemoved(name, removed, isLate);
  }

  /** Keeps values of a device that need not be online. */
  keepValues(name: string, timeMs: number, properties: Readonly<Record<string, unknown>>, isPartial: boolean): void {
    // Values need a record. This claim makes one, and loses against every other claim.
    const needsClaim = this.find(name) === undefined && !this.outbox.hasClaim(name);
    if (needsClaim) this.release(name, { state: 'unknown', epoch: 0, version: 0 });
    this.outbox.report(name, timeMs, properties, isPartial);
  }

  /** Says whether the device was here. */
  evict({ name, session, version, reason }: Eviction): boolean {
    const held = this.find(name);
    this.versions.see(version);
    if (held === undefined || held.session > session) return false;
    this.#drop(held, reason === 'removed' ? 'kicked' : reason);
    if (reason === 'removed') this.outbox.forget(name);
    return true;
  }

  /** Another node has announced a device. Old nodes give no session. */
  onOnlineAt(node: string, name: string, session: number | undefined): void {
    const { clock, self } = this.#context;
    const held = this.find(name);
    if (held === undefined) return this.outbox.onMoved(name);
    const hasMoved =
      session === undefined
        ? clock.now() >= after(held.openedAt, concurrentMs) || node > self.name
        : isNewerSession({ node, session }, { node: self.name, session: held.session });
    if (hasMoved) return this.#drop(held, 'moved');
    if (session === undefined) held.session = 0;
    // The other node may have taken reports meanwhile.
    held.connection = 0;
    this.#assert(held);
  }

  /** Tells the owner about a device that this node does not have. */
  release(name: string, facts: Pick<Claim, 'state'> & Partial<Claim>, mayReturn = false): number {
    const { clock, self } = this.#context;
    const sinceMs = clock.wallMs();
    const version = this.versions.next(sinceMs);
    this.outbox.claim(
      name,
      withoutUndefined({ node: self.name, epoch: self.epoch, version, sinceMs, ...facts }),
      mayReturn,
    );
    return version;
  }

  onMembersChanged(): void {
    this.#rounds.restart();
  }

  stop(): Promise<void> {
    this.#rounds.stop();
    this.#isStopped = true;
    for (const devices of this.#slots.values()) {
      for (const held of devices.values()) {
        if (held.onlineForMs === undefined) this.end(held, 'stopping');
        else this.#leaveOnline(held);
      }
    }
    return this.outbox.stop();
  }

  /** The owner of its record adopts the device when this node has gone. */
  #leaveOnline(held: HeldDevice): void {
    this.#claim(held, 0);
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
      quietMs: onlineForMs ?? policy?.silentAfterMs,
      openedAt: now,
      state: 'online',
      isConnected: true,
      session: 0,
      connection: 0,
      lag: undefined,
      version: 0,
      sinceMs: clock.wallMs(),
      heardAt: now,
      renewAt: Infinity,
      cancelTimer: undefined,
    };
  }

  #add(held: HeldDevice): void {
    const slot = this.#owners.slotOf(held.name);
    this.#slots.set(slot, (this.#slots.get(slot) ?? new Map<string, HeldDevice>()).set(held.name, held));
    const parent = parentOf(held);
    const follows = parent !== undefined && held.onlineForMs === undefined && held.edge === undefined;
    if (follows) this.#children.set(parent, (this.#children.get(parent) ?? new Set<HeldDevice>()).add(held));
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

  /** A message of the device has arrived. */
  onHeard(held: HeldDevice): void {
    if (held.quietMs === undefined || held.state === 'ended') return;
    held.heardAt = this.#context.clock.now();
    if (held.heardAt >= held.renewAt) this.#claim(held);
    if (held.state === 'online') return;
    this.#watchSilence(held);
    this.#change(held, 'online');
  }

  #watchSilence(held: HeldDevice, delayMs = 0): void {
    const { clock, throttle, uptime } = this.#context;
    const { quietMs, heardAt } = held;
    if (quietMs === undefined) return;
    if (held.onlineForMs !== undefined) uptime.persist();
    const check = (): void => {
      if (held.state === 'ended') return;
      if (held.heardAt > heardAt) return this.#watchSilence(held);
      const overdueMs = Math.max(0, clock.now() - heardAt - quietMs);
      const lostMs = uptime.findDelayMs(quietMs, overdueMs, !held.isConnected);
      if (lostMs > overdueMs) this.#watchSilence(held, lostMs);
      else if (held.onlineForMs === undefined) this.#change(held, 'silent');
      else this.#drop(held, 'silent');
    };
    held.cancelTimer = clock.setTimer(
      after(heardAt, quietMs + delayMs),
      () => void throttle.awaitTurn(0.5).then(check),
    );
  }

  /** The device stays connected, so `online` and `offline` say nothing. */
  #change(held: HeldDevice, state: 'online' | 'silent'): void {
    held.state = state;
    held.sinceMs = this.#context.clock.wallMs();
    this.#claim(held);
  }

  #claim(held: HeldDevice, spare = spareShare): void {
    const { clock, self } = this.#context;
    held.version = this.versions.next(clock.wallMs());
    held.session ||= held.version - (held.port.givesWay === true ? givesWayUs : 0);
    held.connection ||= held.version;
    const { session, version, sinceMs, edge, port, onlineForMs } = held;
    if (onlineForMs !== undefined) held.renewAt = held.heardAt + spare * onlineForMs;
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
        heardMs: Math.floor(clock.wallMs() + held.heardAt - clock.now()),
        topic: port.topic,
      }),
    };
    this.outbox.claim(held.name, withoutUndefined(claim), false);
  }

  #assert(held: HeldDevice): void {
    this.#claim(held);
    const { version, session, port, ref } = held;
    this.#announce(held, onlineTopic(ref), {
      remote: port.remote,
      version,
      ...(session === version ? {} : { session }),
    });
  }

  #drop(held: HeldDevice, reason: Parameters<DevicePort['drop']>[0]): void {
    this.end(held, reason);
    if (held.isConnected) held.port.drop(reason);
  }

  /** Ends a device without a word to its port. */
  end(held: HeldDevice, reason: string): void {
    if (held.state === 'ended') return;
    const { name, edge, ref } = held;
    this.#remove(held);
    this.log(name, 'disconnected', reason);
    const ownState = reason === 'silent' ? 'silent' : 'offline';
    const facts = { state: edge === undefined ? ownState : 'unknown', reason, edge, via: parentOf(held) } as const;
    // After a move the claim counts only if the other node fails before it has told the owner.
    const version = this.release(name, facts, !finalReasons.has(reason));
    if (reason === 'moved') this.outbox.onMoved(name);
    else this.#announce(held, offlineTopic(ref), { reason, version });
    for (const child of this.#children.get(name) ?? []) this.#drop(child, 'parent-offline');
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

  /** Records can be lost, or changed by an owner that missed this node. A digest finds that with one small call for each slot. */
  async #compare(slot: number, devices: ReadonlyMap<string, HeldDevice>): Promise<void> {
    const { throttle, self, count } = this.#context;
    await throttle.awaitTurn(1 + devices.size / 50);
    const asked = new Map(Array.from(devices, ([name, { version }]) => [name, hashVersion(name, version)]));
    const unsent = new Set([...asked.keys()].filter((name) => this.outbox.hasClaim(name)));
    const digest = [...asked.values()].reduce((sum, hash) => sum + hash, 0);
    const answer = await this.#owners.call(slot, 'compare', { holder: hashHolder(self.name, self.epoch), digest });
    if (answer === undefined) return;
    const stored = new Map(answer);
    for (const name of new Set([...asked.keys(), ...stored.keys()])) {
      if (asked.get(name) === stored.get(name) || unsent.has(name)) continue;
      await throttle.awaitTurn(1);
      const held = devices.get(name);
      if (this.outbox.hasClaim(name) || asked.get(name) !== (held && hashVersion(name, held.version))) continue;
      count('repaired');
      if (held === undefined) this.release(name, { state: 'offline', reason: 'lost' });
      else this.#assert(held);
    }
  }
}

/** A class, because closures would take 400 bytes more for each device. */
class DeviceHandle implements AttachedDevice {
  readonly #devices: HeldDevices;
  readonly #held: HeldDevice;
  readonly #slot: number;

  constructor(devices: HeldDevices, held: HeldDevice, slot: number) {
    this.#devices = devices;
    this.#held = held;
    this.#slot = slot;
  }

  heard(): void {
    this.#devices.onHeard(this.#held);
  }

  nextOrder(ownMs: number | undefined): ReportOrder {
    return this.#devices.nextOrder(this.#held, ownMs);
  }

  keep(report: KeptReport): void {
    this.#devices.outbox.keep(this.#held.name, report);
  }

  offer(report: KeptReport): (isAccepted: boolean) => void {
    return this.#devices.outbox.offer(this.#held.name, report);
  }

  backUp(lingers?: boolean): Promise<boolean> | undefined {
    const { outbox } = this.#devices;
    const { state, name } = this.#held;
    return state === 'ended' ? outbox.backups?.cover(name, lingers) : outbox.backUp(name, this.#slot, lingers);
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
