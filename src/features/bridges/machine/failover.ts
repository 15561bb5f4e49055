import type { Random } from '../../../base/random.js';
import { type Backoff, retryDelayMs } from '../../../base/time/backoff.js';
import type { BridgeServerInfo } from '../api/bridge-results.js';

/** The times of a failover. The pause doubles for each server, and for each round through the list. */
export interface FailoverRules extends Backoff {
  readonly probeMs: number;
  /** A better server is used again after this number of good probes in a row, which must span `returnMs`. */
  readonly probes: number;
  readonly returnMs: number;
}

/** What the driver does. Servers are numbered from 0, the best one. */
export interface FailoverEffects {
  /** Answered by `connected` or `failed`. */
  connect(server: number): void;
  /** Answered by `probed`. */
  probe(server: number): void;
  /** Finish what is in flight, then close. Answered by `left` or `failed`. */
  leave(): void;
}

interface Server {
  failures: number;
  error: string | undefined;
  notBeforeMs: number;
  /** The end of the pause that it has asked for. No probe comes before. */
  restsUntilMs: number;
  isTried: boolean;
  /** Infinite while a probe runs. */
  probeAtMs: number;
  goodProbes: number;
  goodSinceMs: number;
}

/** A connection that ends sooner counts as a failed attempt, so a server that accepts and closes gets exponential backoff too. */
const stableMs = 5000;

/** Decides which server of an ordered list is used. The driver calls `tick` after each other call, and at `nextMs`. */
export class Failover {
  readonly #rules: FailoverRules;
  readonly #random: Random;
  readonly #servers: readonly Server[];
  #state: 'waiting' | 'connecting' | 'connected' | 'leaving' = 'waiting';
  #current = 0;
  #connectedMs = 0;
  #rounds = 0;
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

  /** The server that is connected. */
  get active(): number | undefined {
    return this.#state === 'connected' || this.#state === 'leaving' ? this.#current : undefined;
  }

  get nextMs(): number {
    if (this.#state !== 'waiting') return Math.min(...this.#better().map(({ probeAtMs }) => probeAtMs));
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
    for (const [index, server] of this.#better().entries()) {
      if (server.probeAtMs > nowMs) continue;
      server.probeAtMs = Infinity;
      effects.probe(index);
    }
  }

  connected(nowMs: number): void {
    this.#state = 'connected';
    this.#connectedMs = nowMs;
    for (const server of this.#better()) {
      server.goodProbes = 0;
      if (server.probeAtMs < Infinity) server.probeAtMs = Math.max(nowMs + this.#rules.probeMs, server.restsUntilMs);
    }
  }

  /** The server has taken a message, so its pauses begin again. Otherwise each message that costs a connection would make them longer. */
  delivered(): void {
    const server = this.#servers[this.#current];
    if (server !== undefined) server.failures = 0;
    this.#rounds = 0;
  }

  /** The attempt or the connection has failed. A server that has worked gets one more attempt, unless it `isSilent` or has asked for a pause. */
  failed(nowMs: number, error: string, isSilent: boolean, askedMs = 0): void {
    const server = this.#servers[this.#current];
    if (server === undefined) return;
    const wasStable = this.active !== undefined && nowMs - this.#connectedMs >= stableMs;
    this.#state = 'waiting';
    if (wasStable) this.#beginAgain((better) => better.goodProbes > 0);
    server.error = error;
    server.goodProbes = 0;
    if (wasStable && !isSilent && askedMs === 0) return;
    server.isTried = true;
    server.notBeforeMs = nowMs + Math.max(askedMs, retryDelayMs(this.#rules, server.failures, this.#random));
    server.restsUntilMs = nowMs + askedMs;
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
    if (!this.#better().includes(server)) return;
    if (error !== undefined) {
      server.failures += 1;
      server.error = error;
      server.goodProbes = 0;
      return;
    }
    if (server.goodProbes === 0) server.goodSinceMs = nowMs;
    server.goodProbes += 1;
    if (server.goodProbes < probes || nowMs - server.goodSinceMs < returnMs) return;
    this.#beginAgain((better) => better === server);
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
      const facts = error === undefined ? { failures } : { failures, error };
      if (index === this.#current && this.#state === 'connecting') return { state: 'connecting', ...facts };
      if (goodProbes > 0) return { state: 'recovering', ...facts };
      return { state: failures > 0 ? 'failed' : 'standby', ...facts };
    });
  }

  /** Begins a round after a good connection. It leaves out better servers that are known to be down: each could cost a timeout. */
  #beginAgain(isUp: (better: Server) => boolean): void {
    this.#rounds = 0;
    for (const [index, server] of this.#servers.entries()) {
      server.isTried = index < this.#current && !isUp(server);
      if (index === this.#current) Object.assign(server, { failures: 0, error: undefined, goodProbes: 0 });
    }
  }

  #better(): readonly Server[] {
    return this.#state === 'connected' ? this.#servers.slice(0, this.#current) : [];
  }
}
