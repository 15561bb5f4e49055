import { tenantTurnsOf } from '../../../cluster/bus/tenant-turns.ts';
import type { CancelToken } from '../../../base/cancel.ts';
import type { Clock } from '../../../base/clock.ts';
import { type Live, LiveList } from '../../../base/collections/live-list.ts';
import { ClusterError, readField } from '../../../base/errors.ts';
import { perClock } from '../../../base/time/per-clock.ts';
import { waitFor } from '../../../base/time/waiting.ts';
import type { Concern } from '../../../host/node-health.ts';
import { awaitTurnToAbort, stuckAfterMs } from './stuck-work.ts';

/**
 * Maximum number of concurrent requests from the rules of a tenant to one server. A single rule may use all of them.
 */
export const serverRequestsMax = 256;
/**
 * Concurrent requests that a rule is allowed even when its server is at the limit, so that one hanging URL path does
 * not block the rules that use another.
 */
export const ruleRequestsMin = 2;
/**
 * Cost of starting a request, or of processing its response, against the tenant's share of an event loop turn. The
 * delivery of one event costs 1.
 */
const requestWeight = 20;
/** A rule that has had no response for this long starts its outputs without waiting for permits. */
const unresponsiveAfterMs = 1000;

/** A request that needs a permit. */
export interface LimitedRequest {
  readonly origin: string;
  readonly timeoutMs: number;
  /** Cancellation token of the rule that made this request. It also identifies the rule. */
  readonly cancel: CancelToken;
}

/** The open requests to one server, either of all rules or of one rule. The entry exists while a request is open. */
interface Requests {
  openCount: number;
  /** Time of the last response or, before any response, of the first request. */
  silentSinceMs: number;
}

interface RuleRequests extends Requests {
  /** The longest timeout among the requests of the rule. */
  timeoutMs: number;
  readonly waiting: WaitingRequest[];
}

interface Server extends Requests {
  readonly tenant: string;
  readonly origin: string;
  readonly rules: Map<CancelToken, RuleRequests>;
  readonly waiting: LiveList<WaitingRequest>;
}

class WaitingRequest implements Live<WaitingRequest> {
  readonly rule: RuleRequests;
  wake: (() => void) | undefined = undefined;
  /** The links and the membership flag of the intrusive `LiveList`. */
  liveNext: WaitingRequest | undefined = undefined;
  livePrevious: WaitingRequest | undefined = undefined;
  isLive = false;

  constructor(rule: RuleRequests) {
    this.rule = rule;
  }
}

/**
 * Limits the concurrent outgoing requests of tenants' rules, with a semaphore per tenant and server. Otherwise, when a
 * server hangs or recovers, thousands of requests would time out, complete and be retried in one turn of the event
 * loop.
 */
export class TenantRequests {
  readonly #clock: Clock;
  /** Servers with open requests, by tenant and origin. */
  readonly #servers = new Map<string, Server>();
  /** Servers for which requests are waiting for a permit. */
  readonly #fullServers = new Set<Server>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Calls `send` once a permit is available, in order of arrival, and settles with its result. Rejects with
   * `deadline-exceeded` or `cancelled` if the request gets no permit.
   */
  async run<Result>(tenant: string, request: LimitedRequest, send: () => Promise<Result>): Promise<Result> {
    const { origin, cancel } = request;
    const key = `${tenant} ${origin}`;
    const server: Server = this.#servers.get(key) ?? {
      ...this.#createRequests(),
      tenant,
      origin,
      rules: new Map(),
      waiting: new LiveList(),
    };
    const rule = server.rules.get(cancel) ?? { ...this.#createRequests(), timeoutMs: 0, waiting: [] };
    this.#servers.set(key, server);
    server.rules.set(cancel, rule);
    // A new version of the rule may have a shorter timeout, but must wait until the requests of the old version release
    // their permits.
    rule.timeoutMs = Math.max(rule.timeoutMs, request.timeoutMs);
    if (server.openCount < serverRequestsMax || rule.openCount < ruleRequestsMin) countOpen(server, rule, 1);
    else await this.#waitForPermit(server, rule, request);
    let hasResponded = true;
    try {
      await this.#awaitTurn(tenant);
      return await send();
    } catch (error) {
      // Any other error also counts as a response.
      const code = readField(error, 'code');
      hasResponded = code !== 'deadline-exceeded' && code !== 'cancelled';
      throw error;
    } finally {
      if (hasResponded) server.silentSinceMs = rule.silentSinceMs = this.#clock.now();
      countOpen(server, rule, -1);
      if (rule.openCount < ruleRequestsMin) this.#grantPermit(server, rule.waiting[0]);
      if (server.openCount < serverRequestsMax) this.#grantPermit(server, server.waiting.oldest);
      if (rule.openCount === 0) server.rules.delete(cancel);
      if (server.openCount === 0) this.#servers.delete(key);
      await this.#awaitTurn(tenant);
    }
  }

  /**
   * True if a request of the rule is waiting for a permit while its other requests get responses. If they get none,
   * this is false, so that the rule's other actions and timeouts can proceed.
   */
  hasWaiting(cancel: CancelToken): boolean {
    for (const { rules } of this.#fullServers) {
      const rule = rules.get(cancel);
      if (rule === undefined || rule.waiting.length === 0) continue;
      if (this.#clock.now() - rule.silentSinceMs < unresponsiveAfterMs) return true;
    }
    return false;
  }

  /** Returns a warning for each server that has stopped responding to a rule of the tenant. */
  findWarnings(tenant: string): readonly Concern[] {
    const isStuck = ({ silentSinceMs }: Requests): boolean => this.#clock.now() - silentSinceMs >= stuckAfterMs;
    return [...this.#servers.values()]
      .filter((server) => server.tenant === tenant && [...server.rules.values()].some(isStuck))
      .map(({ origin }) => ({
        kind: 'at-risk',
        tenant,
        subject: `requests of tenant ${tenant} to ${origin}`,
        message: `A rule has had no answer from this server for ${stuckAfterMs / 1000} s or more, so it falls behind.`,
        remedy: 'Repair that server, or correct the rules.',
      }));
  }

  #createRequests(): Requests {
    return { openCount: 0, silentSinceMs: this.#clock.now() };
  }

  /**
   * Waits for a permit. Each response to another request restarts the timeout, because local queueing must not fail
   * requests to a healthy server.
   */
  async #waitForPermit(server: Server, rule: RuleRequests, { origin, cancel }: LimitedRequest): Promise<void> {
    const { timeoutMs } = rule;
    const clock = this.#clock;
    const waiting = new WaitingRequest(rule);
    const onPermit = (done: () => void): void => void (waiting.wake = done);
    const onCancel = (done: () => void) => cancel.listen(done);
    server.waiting.add(waiting);
    rule.waiting.push(waiting);
    this.#fullServers.add(server);
    for (
      let remainingMs = timeoutMs;
      remainingMs > 0 && !cancel.cancelled;
      remainingMs = server.silentSinceMs + timeoutMs - clock.now()
    ) {
      await waitFor(clock, remainingMs, onPermit, onCancel);
      // The request has left the waiting list, so it has been granted a permit.
      if (!waiting.isLive) return;
    }
    this.#endWait(server, waiting);
    await awaitTurnToAbort(clock);
    if (cancel.cancelled) throw new ClusterError('cancelled', 'the rule has stopped before it sent its request');
    throw new ClusterError('deadline-exceeded', `${origin} did not answer earlier requests within ${timeoutMs} ms`);
  }

  #grantPermit(server: Server, waiting: WaitingRequest | undefined): void {
    if (waiting === undefined) return;
    this.#endWait(server, waiting);
    countOpen(server, waiting.rule, 1);
    waiting.wake?.();
  }

  #endWait(server: Server, waiting: WaitingRequest): void {
    server.waiting.delete(waiting);
    waiting.rule.waiting.splice(waiting.rule.waiting.indexOf(waiting), 1);
    if (server.waiting.size === 0) this.#fullServers.delete(server);
  }

  #awaitTurn(tenant: string): Promise<void> {
    return tenantTurnsOf(this.#clock).awaitTurn(tenant, requestWeight);
  }
}

/** Returns the `TenantRequests` of the node that has this clock. */
export const tenantRequestsOf: (clock: Clock) => TenantRequests = perClock((clock) => new TenantRequests(clock));

function countOpen(server: Requests, rule: Requests, change: number): void {
  server.openCount += change;
  rule.openCount += change;
}
