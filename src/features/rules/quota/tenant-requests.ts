import { tenantTurnsOf } from '../../../cluster/bus/tenant-turns.js';
import type { CancelToken } from '../../../core/cancel.js';
import type { Clock } from '../../../core/clock.js';
import { ClusterError } from '../../../core/errors.js';
import { perClock } from '../../../core/time/per-clock.js';
import { waitFor } from '../../../core/time/waiting.js';
import type { Concern } from '../../../host/concerns.js';
import { awaitTurnToGiveUp, stuckAfterMs } from './stuck-work.js';

/** The open requests of a tenant's rules to one server. One rule can have as many. */
export const serverRequestsMax = 256;
/** To begin a request, or to go on with its answer, takes as long as this number of deliveries. */
const requestWeight = 20;

/** A request that needs a place. */
export interface LimitedRequest {
  readonly origin: string;
  readonly timeoutMs: number;
  readonly cancel: CancelToken;
}

interface Server {
  readonly tenant: string;
  readonly origin: string;
  openCount: number;
  /** Its last answer, or else the first request. */
  silentSinceMs: number;
  /** Each gives its request a place. */
  readonly waiting: Set<() => void>;
}

/**
 * Limits the requests of the rules of tenants. When a server hangs or comes back, thousands of requests would time out, be answered and be repeated in
 * one turn of the event loop.
 */
export class TenantRequests {
  readonly #clock: Clock;
  /** By tenant and origin. */
  readonly #servers = new Map<string, Server>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Sends in the order of these calls, and settles like `send`. Rejects with `deadline-exceeded` or `cancelled` if it gets no place. */
  async run<Answer>(tenant: string, request: LimitedRequest, send: () => Promise<Answer>): Promise<Answer> {
    const { origin } = request;
    const key = `${tenant} ${origin}`;
    let server = this.#servers.get(key);
    server ??= { tenant, origin, openCount: 0, silentSinceMs: this.#clock.now(), waiting: new Set() };
    this.#servers.set(key, server);
    if (server.openCount < serverRequestsMax) server.openCount += 1;
    else await this.#waitForPlace(server, request);
    try {
      await this.#awaitTurn(tenant);
      const answer = await send();
      server.silentSinceMs = this.#clock.now();
      return answer;
    } finally {
      const [next] = server.waiting;
      if (next !== undefined) next();
      else if ((server.openCount -= 1) === 0) this.#servers.delete(key);
      await this.#awaitTurn(tenant);
    }
  }

  /** A warning for each server of the tenant that hangs. */
  findConcerns(tenant: string): readonly Concern[] {
    return [...this.#servers.values()]
      .filter((server) => server.tenant === tenant && this.#clock.now() - server.silentSinceMs >= stuckAfterMs)
      .map(({ origin }) => ({
        kind: 'at-risk',
        tenant,
        subject: `requests of tenant ${tenant} to ${origin}`,
        message: `The server has answered none for ${stuckAfterMs / 1000} s or more, so the rules that send them fall behind.`,
        remedy: 'Repair that server, or correct the rules.',
      }));
  }

  /**
   * The request that ends hands its place on, so the count stays. An answer to another request begins the timeout again, because our own queue must not
   * fail the requests to a server that works.
   */
  async #waitForPlace(server: Server, { origin, timeoutMs, cancel }: LimitedRequest): Promise<void> {
    const clock = this.#clock;
    let wake: (() => void) | undefined;
    const enter = (): void => {
      server.waiting.delete(enter);
      wake?.();
    };
    const onPlace = (done: () => void): void => void (wake = done);
    const onCancel = (done: () => void) => cancel.listen(done);
    server.waiting.add(enter);
    for (
      let restMs = timeoutMs;
      restMs > 0 && !cancel.cancelled;
      restMs = server.silentSinceMs + timeoutMs - clock.now()
    ) {
      await waitFor(clock, restMs, onPlace, onCancel);
      if (!server.waiting.has(enter)) return;
    }
    server.waiting.delete(enter);
    await awaitTurnToGiveUp(clock);
    if (cancel.cancelled) throw new ClusterError('cancelled', 'the rule has stopped before it sent its request');
    throw new ClusterError('deadline-exceeded', `${origin} did not answer earlier requests within ${timeoutMs} ms`);
  }

  #awaitTurn(tenant: string): Promise<void> {
    return tenantTurnsOf(this.#clock).awaitTurn(tenant, requestWeight);
  }
}

/** Those of the node that has this clock. */
export const tenantRequestsOf: (clock: Clock) => TenantRequests = perClock((clock) => new TenantRequests(clock));
