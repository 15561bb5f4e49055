import type { Random } from '../../../base/random.ts';
import { type Backoff, retryDelayMs } from '../../../base/time/backoff.ts';
import type { BridgeServerInfo } from '../api/bridge-results.ts';

/** Timing of the failover. Exponential backoff applies to each server, and to each round through the list. */
export interface FailoverRules extends Backoff {
  readonly probeMs: number;
  /**
   * Consecutive successful probes after which the bridge returns to a preferred server. They must span at least
   * `returnMs`.
   */
  readonly probes: number;
  readonly returnMs: number;
}

/** Actions that the driver performs. Servers are numbered from 0, in order of preference. */
export interface FailoverEffects {
  /** Connects to a server. The driver then calls `connected` or `failed`. */
  connect(server: number): void;
  /** Probes a server. The driver then calls `probed`. */
  probe(server: number): void;
  /** Finishes the sends in flight and closes the connection. The driver then calls `left` or `failed`. */
  leave(): void;
}

interface Server {
  failures: number;
  error: string | undefined;
  /** Earliest time of the next connection attempt. */
  notBeforeMs: number;
  /** End of the retry delay that the server has requested. No probe is sent before it. */
  restsUntilMs: number;
  /** True if the server has failed in the current round, or is skipped in it. */
  isTried: boolean;
  /** Time of the next probe. Infinite while a probe is running. */
  probeAtMs: number;
  /** Consecutive successful probes, of which the first was at `goodSinceMs`. */
  goodProbes: number;
  goodSinceMs: number;
}

/**
 * A connection that lasts less than this counts as a failed attempt, so a server that accepts and then closes also gets
 * exponential backoff.
 */
const stableMs = 5000;

/**
 * State machine that selects the server to which a bridge connects, from a list in order of preference. It fails over
 * to a backup, and fails back once probes show that a preferred server has recovered. The driver (`ServerLinks`) does
 * the I/O, and calls `tick` after every other call, and at `nextMs`.
 *
 * - `waiting`: not connected. When the backoff allows, it picks the first server that has not been tried in this round.
 *   A new round begins when all have failed.
 * - `connecting`: an attempt is in progress.
 * - `connected`: a server is in use, and all servers before it in the list are probed.
 * - `leaving`: a preferred server has recovered, and the current connection is being closed.
 */
export class Failover {
  readonly #rules: FailoverRules;
  readonly #random: Random;
  readonly #servers: readonly Server[];
  #state: 'waiting' | 'connecting' | 'connected' | 'leaving' = 'waiting';
  /** Index of the server in use, or of the last one that was tried. */
  #current = 0;
  #connectedMs = 0;
  /** Consecutive rounds in which every server has failed. */
  #rounds = 0;
  /** Earliest start of the next round. */
  #roundAtMs = 0;

  constructor(servers: number, rules: FailoverRules, random: Random) {
    this.#rules = rules;
    this.#random = random;
    this.#servers = Array.from({ length: servers }, () => ({
      failures: 0,
      error: undefined,
      notBeforeMs: 0,
      restsUntilMs: 0,
      isTried: false,
      probeAtMs: 0,
      goodProbes: 0,
      goodSinceMs: 0,
    }));
  }

  /** Index of the connected server, if any. */
  get active(): number | undefined {
    return this.#state === 'connected' || this.#state === 'leaving' ? this.#current : undefined;
  }

  get nextMs(): number {
    if (this.#state !== 'waiting') return Math.min(...this.#preferredServers().map(({ probeAtMs }) => probeAtMs));
    return Math.max(
      this.#roundAtMs,
      Math.min(...this.#servers.filter(({ isTried }) => !isTried).map(({ notBeforeMs }) => notBeforeMs)),
    );
  }

  tick(nowMs: number, effects: FailoverEffects): void {
    if (this.#state === 'waiting' && nowMs >= this.nextMs) {
      this.#current = this.#servers.findIndex(({ isTried, notBeforeMs }) => !isTried && notBeforeMs <= nowMs);
      this.#state = 'connecting';
      effects.connect(this.#current);
    }
    for (const [index, server] of this.#preferredServers().entries()) {
      if (server.probeAtMs > nowMs) continue;
      server.probeAtMs = Infinity;
      effects.probe(index);
    }
  }

  connected(nowMs: number): void {
    this.#state = 'connected';
    this.#connectedMs = nowMs;
    for (const server of this.#preferredServers()) {
      server.goodProbes = 0;
      if (server.probeAtMs < Infinity) server.probeAtMs = Math.max(nowMs + this.#rules.probeMs, server.restsUntilMs);
    }
  }

  /**
   * Resets the backoff after the server has accepted a message. Otherwise, each bad message that breaks the connection
   * would increase it.
   */
  delivered(): void {
    const server = this.#servers[this.#current];
    if (server !== undefined) server.failures = 0;
    this.#rounds = 0;
  }

  /**
   * Records a failed attempt or a lost connection. After a stable connection, the server gets one immediate retry,
   * unless it has requested a delay (`retryAfterMs`) or `isUnresponsive`, which means that it timed out or keeps
   * failing its batches.
   */
  failed(nowMs: number, error: string, isUnresponsive: boolean, retryAfterMs = 0): void {
    const server = this.#servers[this.#current];
    if (server === undefined) return;
    const wasStable = this.active !== undefined && nowMs - this.#connectedMs >= stableMs;
    this.#state = 'waiting';
    if (wasStable) this.#restartRound((preferred) => preferred.goodProbes > 0);
    server.error = error;
    server.goodProbes = 0;
    if (wasStable && !isUnresponsive && retryAfterMs === 0) return;
    server.isTried = true;
    server.notBeforeMs = nowMs + Math.max(retryAfterMs, retryDelayMs(this.#rules, server.failures, this.#random));
    server.restsUntilMs = nowMs + retryAfterMs;
    server.failures += 1;
    if (this.#servers.some(({ isTried }) => !isTried)) return;
    this.#roundAtMs = nowMs + retryDelayMs(this.#rules, this.#rounds, this.#random);
    this.#rounds += 1;
    for (const each of this.#servers) each.isTried = false;
  }

  probed(nowMs: number, index: number, error: string | undefined, effects: FailoverEffects): void {
    const server = this.#servers[index];
    if (server === undefined) return;
    const { probeMs, probes, returnMs } = this.#rules;
    server.probeAtMs = nowMs + probeMs;
    if (!this.#preferredServers().includes(server)) return;
    if (error !== undefined) {
      server.failures += 1;
      server.error = error;
      server.goodProbes = 0;
      return;
    }
    if (server.goodProbes === 0) server.goodSinceMs = nowMs;
    server.goodProbes += 1;
    if (server.goodProbes < probes || nowMs - server.goodSinceMs < returnMs) return;
    this.#restartRound((preferred) => preferred === server);
    server.notBeforeMs = 0;
    this.#state = 'leaving';
    effects.leave();
  }

  left(): void {
    this.#state = 'waiting';
  }

  health(): readonly Omit<BridgeServerInfo, 'url'>[] {
    return this.#servers.map(({ failures, error, goodProbes }, index) => {
      if (index === this.active) return { state: 'active', failures: 0 };
      const info = error === undefined ? { failures } : { failures, error };
      if (index === this.#current && this.#state === 'connecting') return { state: 'connecting', ...info };
      if (goodProbes > 0) return { state: 'recovering', ...info };
      return { state: failures > 0 ? 'failed' : 'standby', ...info };
    });
  }

  /**
   * Starts a new round after a good connection. Preferred servers that are not known to be up are skipped, because each
   * could cost a timeout.
   */
  #restartRound(isUp: (preferred: Server) => boolean): void {
    this.#rounds = 0;
    for (const [index, server] of this.#servers.entries()) {
      server.isTried = index < this.#current && !isUp(server);
      if (index === this.#current) Object.assign(server, { failures: 0, error: undefined, goodProbes: 0 });
    }
  }

  /** The servers that rank above the connected one. Empty in all other states. */
  #preferredServers(): readonly Server[] {
    return this.#state === 'connected' ? this.#servers.slice(0, this.#current) : [];
  }
}
