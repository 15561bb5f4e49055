import type { Clock } from '../../../core/clock.js';
import type { SlotClients } from '../machine/slot/slot-clients.js';
import type { SlotClient } from '../machine/slot/slot-queues.js';
import { bytesToMessage } from '../machine/slot/stored-message.js';

/** What a slot knows of a session. */
export interface SessionFacts {
  readonly clientId: string;
  readonly user: string | undefined;
  readonly remote: string;
  readonly filters: () => readonly string[];
  readonly willTopic: () => string | undefined;
}

/** Says whether a session has lost its right. */
export type SessionTest = (session: SessionFacts) => boolean;

/**
 * The revocations of the last minute, for the slots of this node. Every broker learns of a revocation itself, so none is sent. A slot that moves during
 * that minute is checked by its next owner.
 */
export class RevokedSessions {
  readonly #clock: Pick<Clock, 'wallMs'>;
  /** Each with the wall time of its revocation; the oldest comes first. */
  readonly #users = new Map<string, number>();
  readonly #tests = new Map<SessionTest, number>();
  #version = 0;
  /** When the connections of the revocations so far have had their time. */
  #dueMs = Number.POSITIVE_INFINITY;

  constructor(clock: Pick<Clock, 'wallMs'>) {
    this.#clock = clock;
  }

  get isEmpty(): boolean {
    return this.#users.size + this.#tests.size === 0;
  }

  /** Changes when the slots must be checked again. */
  get version(): number {
    return this.#version;
  }

  /** Revokes the sessions of a verified user, or those that a test finds. */
  add(whose: string | SessionTest): void {
    const nowMs = this.#clock.wallMs();
    const all: Map<string | SessionTest, number> = typeof whose === 'string' ? this.#users : this.#tests;
    all.delete(whose);
    all.set(whose, nowMs);
    this.#version += 1;
    this.#dueMs = nowMs + connectionMs;
  }

  tick(): void {
    const nowMs = this.#clock.wallMs();
    if (nowMs >= this.#dueMs) {
      this.#dueMs = Number.POSITIVE_INFINITY;
      this.#version += 1;
    }
    forgetBefore(this.#users, nowMs - keepMs);
    forgetBefore(this.#tests, nowMs - keepMs);
  }

  /** Ends all revoked sessions of a slot. */
  sweep(clients: SlotClients): void {
    if (this.isEmpty) return;
    const settledMs = this.#clock.wallMs() - connectionMs;
    for (const client of clients.all.values()) {
      if (this.#findRevokedAt(client) <= (client.record.state === 'connected' ? settledMs : Number.MAX_VALUE)) {
        clients.revoke(client);
      }
    }
  }

  /** Ends the session of one client id if it is revoked, before it can be resumed or publish its will. */
  check(clients: SlotClients, clientId: string): void {
    const client = clients.all.get(clientId);
    if (client !== undefined && Number.isFinite(this.#findRevokedAt(client))) clients.revoke(client);
  }

  /** `Infinity` if it is not revoked. A connection that began later has passed the new login. */
  #findRevokedAt({ clientId, record, session }: SlotClient): number {
    const { account, connection, will } = record;
    const userMs = (account === undefined ? undefined : this.#users.get(account)) ?? 0;
    if (connection.at < userMs) return userMs;
    for (const [test, atMs] of this.#tests) {
      const facts: SessionFacts = {
        clientId,
        user: connection.user,
        remote: connection.remote,
        filters: () => Array.from(session?.subscriptions.values() ?? [], ({ filter }) => filter),
        willTopic: () => will && bytesToMessage(will.message, 0)?.topic,
      };
      if (connection.at < atMs && test(facts)) return atMs;
    }
    return Number.POSITIVE_INFINITY;
  }
}

/** Time for the node of a connection to end it itself. It can tell the client why, and keeps the will from its device gateway. */
const connectionMs = 500;
const keepMs = 60_000;

function forgetBefore<Key>(times: Map<Key, number>, oldestMs: number): void {
  for (const [key, atMs] of times) {
    if (atMs >= oldestMs) return;
    times.delete(key);
  }
}
