import type { Subjects } from '../../../cluster/access/grants.ts';
import type { LateChange, Revocation, SessionRights } from '../../../cluster/access/revocations.ts';
import type { Clock } from '../../../base/clock.ts';
import { settleMs } from '../../../base/limits.ts';
import type { BrokerSlot } from '../machine/slot/broker-slot.ts';
import type { SlotClients } from '../machine/slot/slot-clients.ts';
import type { SlotClient } from '../machine/slot/slot-queues.ts';
import { bytesToMessage } from '../machine/slot/stored-message.ts';

/** The data of a session that a revocation test can inspect. */
export interface SessionInfo {
  readonly clientId: string;
  readonly user: string | undefined;
  readonly remote: string;
  readonly filters: () => readonly Subjects['mqtt-subscribe'][];
  readonly willTopic: () => string | undefined;
}

/** Returns the current permissions of a user, if this node knows them. */
export type FindPermissions = () => SessionRights | undefined;

type CheckedClient = Pick<SlotClient, 'clientId' | 'record' | 'session'>;

/** Returns true if the session is no longer permitted. */
export type SessionTest = (session: SessionInfo) => boolean;

/**
 * Ends the stored sessions, wills and delayed messages of clients that have lost their access, even while they are
 * offline. A _revocation_ is such a loss: a removed user, a changed password or ACL, or an entry on the deny list. This
 * class remembers the revocations of the last minute, and `OwnedSlots` applies them to this node's _slots_, the
 * partitions of the sessions that it owns.
 *
 * Every broker learns of a revocation independently, so none is sent between brokers. A slot that moves during that
 * minute is checked by its next owner.
 */
export class RevokedSessions {
  readonly #clock: Pick<Clock, 'wallMs'>;
  /** Revocations that end whole sessions, and revocations that end only wills and delayed messages. */
  readonly #revocations: Readonly<Record<'session' | 'will', RevocationTable>>;
  /**
   * Users that have lost a permission, with the wall time at which their sessions are checked. Ordered by that time.
   */
  readonly #pendingChecks = new Map<string, { readonly atMs: number; readonly findPermissions: FindPermissions }>();
  readonly #onChange: () => void;
  #version = 0;
  /**
   * Wall time at which the grace period (`closeGraceMs`) of the latest revocation ends, or `Infinity` if none is
   * running.
   */
  #graceEndMs = Number.POSITIVE_INFINITY;

  constructor(nodeName: string, clock: Pick<Clock, 'wallMs'>, onChange: () => void = () => undefined) {
    this.#clock = clock;
    this.#revocations = { session: new RevocationTable(nodeName), will: new RevocationTable(nodeName) };
    this.#onChange = onChange;
  }

  /** True if no later tick has to check sessions. */
  get isIdle(): boolean {
    return this.#pendingChecks.size === 0 && this.#graceEndMs === Number.POSITIVE_INFINITY;
  }

  get isEmpty(): boolean {
    return this.#revocations.session.isEmpty && this.#revocations.will.isEmpty;
  }

  /** Changes when the slots must be checked again. */
  get version(): number {
    return this.#version;
  }

  /**
   * Records the revocation of a verified user. `findRights` is set if the user has lost a permission, and returns the
   * current ones.
   */
  onRevoked(user: string, { keepsSessions, endsWills, findRights, late }: Revocation): void {
    if (!keepsSessions) this.add('session', user, late);
    else if (endsWills === true) this.add('will', user, late);
    if (findRights !== undefined) this.scheduleCheck(user, findRights);
  }

  /**
   * Schedules a check that ends the user's sessions if the permissions do not allow them. It runs only after
   * `settleMs`, so that a permission that is restored in that time costs no session.
   */
  scheduleCheck(user: string, findPermissions: FindPermissions): void {
    this.#pendingChecks.delete(user);
    this.#pendingChecks.set(user, { atMs: this.#clock.wallMs() + settleMs, findPermissions });
    this.#onChange();
  }

  /**
   * Revokes the sessions, or only the delayed wills, of a verified user or of the sessions that match a test. `late` is
   * set if the change was made some time ago, so that logins since then can be spared.
   */
  add(what: 'session' | 'will', target: string | SessionTest, late?: LateChange): void {
    const nowMs = this.#clock.wallMs();
    this.#revocations[what].add(target, nowMs, late);
    this.#version += 1;
    this.#graceEndMs = nowMs + closeGraceMs;
    this.#onChange();
  }

  /** Starts the checks that are due, and forgets old revocations. */
  tick(): void {
    const nowMs = this.#clock.wallMs();
    if (nowMs >= this.#graceEndMs) {
      this.#graceEndMs = Number.POSITIVE_INFINITY;
      this.#version += 1;
    }
    if (this.#pendingChecks.size > 0) this.#runDueChecks(nowMs);
    this.#revocations.session.forgetBefore(nowMs - retentionMs);
    this.#revocations.will.forgetBefore(nowMs - retentionMs);
  }

  /**
   * Ends all revoked sessions, wills and delayed messages of a slot. A connected client is spared until `closeGraceMs`
   * after its revocation.
   */
  sweep({ clients, delayed }: Pick<BrokerSlot, 'clients' | 'delayed'>): void {
    if (this.isEmpty) return;
    const { session, will } = this.#revocations;
    delayed.revoke((account) => Math.max(session.findUserCutoffMs(account), will.findUserCutoffMs(account)));
    const graceCutoffMs = this.#clock.wallMs() - closeGraceMs;
    for (const client of clients.all.values()) {
      const isConnected = client.record.state === 'connected';
      // An offline client is revoked regardless of when the revocation arrived. The comparison with `MAX_VALUE` is
      // false only for `Infinity`, which means that there is no revocation.
      if (this.#revocations.session.findReceivedMs(client) <= (isConnected ? graceCutoffMs : Number.MAX_VALUE)) {
        clients.revoke(client);
      } else if (!isConnected) this.#checkWill(clients, client);
    }
  }

  /** Ends the session of one client id if it is revoked, before it can be resumed or publish its will. */
  check(clients: SlotClients, clientId: string): void {
    const client = clients.all.get(clientId);
    if (client === undefined) return;
    if (Number.isFinite(this.#revocations.session.findReceivedMs(client))) clients.revoke(client);
    else this.#checkWill(clients, client);
  }

  isWillRevoked(client: CheckedClient): boolean {
    const { session, will } = this.#revocations;
    return (
      client.record.will !== undefined &&
      Number.isFinite(Math.min(will.findReceivedMs(client), session.findReceivedMs(client)))
    );
  }

  #checkWill(clients: SlotClients, client: SlotClient): void {
    if (client.record.will !== undefined && Number.isFinite(this.#revocations.will.findReceivedMs(client))) {
      clients.dropWill(client);
    }
  }

  /**
   * Revokes the denied sessions of the users whose check is due. They share one test, because a role can have thousands
   * of accounts.
   */
  #runDueChecks(nowMs: number): void {
    const due = new Map<string | undefined, SessionRights | undefined>();
    for (const [user, { atMs, findPermissions: findRights }] of this.#pendingChecks) {
      if (atMs > nowMs) break;
      this.#pendingChecks.delete(user);
      due.set(user, findRights());
    }
    if (due.size > 0) this.add('session', (session) => isRefused(session, due.get(session.user)));
  }
}

function isRefused({ clientId, filters }: SessionInfo, permissions: SessionRights | undefined): boolean {
  // A later change of the permissions schedules its own check.
  if (permissions === undefined || permissions.revoked.cancelled) return false;
  // A tenant has a `phase` while it is not active, as when it is suspended. It then has no permissions, but keeps its
  // sessions.
  if (permissions.scope?.tenant?.phase !== undefined) return false;
  return (
    !permissions.allows('mqtt-session', clientId) ||
    filters().some((subscription) => !permissions.allows('mqtt-subscribe', subscription))
  );
}

/** The wall times of a revocation. */
interface RevocationTimes {
  /** When this node received the revocation. */
  readonly receivedMs: number;
  /** A login on this node is revoked if it began before this time. */
  readonly localCutoffMs: number;
  /** A login on another node is revoked if it began before this time. */
  readonly remoteCutoffMs: number;
}

/** Revocations by user and by test, each map in the order in which they were received. */
class RevocationTable {
  readonly #self: string;
  readonly #users = new Map<string, RevocationTimes>();
  readonly #tests = new Map<SessionTest, RevocationTimes>();

  constructor(self: string) {
    this.#self = self;
  }

  get isEmpty(): boolean {
    return this.#users.size + this.#tests.size === 0;
  }

  add(target: string | SessionTest, nowMs: number, late: LateChange | undefined): void {
    const all: Map<string | SessionTest, RevocationTimes> = typeof target === 'string' ? this.#users : this.#tests;
    const changedMs = Math.min(late?.atMs ?? nowMs, nowMs);
    // An earlier change may be received after a later one, so the cutoff times never decrease.
    const { localCutoffMs: hereMs = 0, remoteCutoffMs: elsewhereMs = 0 } = all.get(target) ?? {};
    all.delete(target);
    all.set(target, {
      receivedMs: nowMs,
      // `isCheckedHere` means that each node checks logins against its own copy of the credentials. This node has
      // learned of the change only now, so every login that it has admitted so far used the old ones.
      localCutoffMs: Math.max(hereMs, late?.isCheckedHere === true ? nowMs : changedMs),
      remoteCutoffMs: Math.max(elsewhereMs, changedMs),
    });
  }

  forgetBefore(oldestMs: number): void {
    forgetBefore(this.#users, oldestMs);
    forgetBefore(this.#tests, oldestMs);
  }

  /**
   * Returns the cutoff time of a user, or 0 if the user is not revoked. Used for delayed messages, which do not record
   * the node that accepted them.
   */
  findUserCutoffMs(account: string): number {
    return this.#users.get(account)?.localCutoffMs ?? 0;
  }

  /**
   * Returns when the client's revocation was received, or `Infinity` if there is none. A connection that began after a
   * revocation was checked against the new credentials, and is not affected.
   */
  findReceivedMs({ clientId, record, session }: CheckedClient): number {
    const { account, connection, will } = record;
    const times = account === undefined ? undefined : this.#users.get(account);
    const isHere = connection.node === this.#self;
    if (times !== undefined && connection.at < (isHere ? times.localCutoffMs : times.remoteCutoffMs)) {
      return times.receivedMs;
    }
    for (const [test, { receivedMs: heardMs }] of this.#tests) {
      const info: SessionInfo = {
        clientId,
        user: connection.user,
        remote: connection.remote,
        filters: () => [...(session?.subscriptions.values() ?? [])],
        willTopic: () => will && bytesToMessage(will.message, 0)?.topic,
      };
      if (connection.at < heardMs && test(info)) return heardMs;
    }
    return Number.POSITIVE_INFINITY;
  }
}

/**
 * Time for which a revoked client that is still connected is left to the node of its connection. It is better that this
 * node closes it, because it can tell the client the reason, and keeps the client's will from reaching the device
 * gateway.
 */
const closeGraceMs = 500;
/** How long a revocation is remembered. */
const retentionMs = 60_000;

function forgetBefore<Key>(revocations: Map<Key, RevocationTimes>, oldestMs: number): void {
  for (const [key, { receivedMs: heardMs }] of revocations) {
    if (heardMs >= oldestMs) return;
    revocations.delete(key);
  }
}
