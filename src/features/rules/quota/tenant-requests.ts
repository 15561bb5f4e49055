import { tenantTurnsOf } from '../../../cluster/bus/tenant-turns.js';
import type { CancelToken } from '../../../core/cancel.js';
import type { Clock } from '../../../core/clock.js';
import { ClusterError } from '../../../core/errors.js';
import { perClock } from '../../../core/time/per-clock.js';

/** The open requests of a tenant's rules to one server. One rule can have as many. */
export const serverRequestsMax = 256;
/** To begin a request, or to go on with its answer, takes as long as this number of deliveries. */
const requestWeight = 20;

interface Server {
  openCount: number;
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

  /** Sends in the order of these calls, and settles like `send`. The wait ends with the timeouts of the requests before it, or with `cancel`. */
  async run<Answer>(tenant: string, origin: string, cancel: CancelToken, send: () => Promise<Answer>): Promise<Answer> {
    const key = `${tenant} ${origin}`;
    const server = this.#servers.get(key) ?? { openCount: 0, waiting: new Set() };
    this.#servers.set(key, server);
    if (server.openCount < serverRequestsMax) server.openCount += 1;
    else await waitForPlace(server, cancel);
    try {
      await this.#awaitTurn(tenant);
      return await send();
    } finally {
      const [next] = server.waiting;
      if (next !== undefined) next();
      else if ((server.openCount -= 1) === 0) this.#servers.delete(key);
      await this.#awaitTurn(tenant);
    }
  }

  #awaitTurn(tenant: string): Promise<void> {
    return tenantTurnsOf(this.#clock).awaitTurn(tenant, requestWeight);
  }
}

/** The request that ends hands its place on, so the count stays. */
function waitForPlace({ waiting }: Server, cancel: CancelToken): Promise<void> {
  return new Promise((resolve, reject) => {
    const enter = (): void => {
      waiting.delete(enter);
      unlisten();
      resolve();
    };
    waiting.add(enter);
    const unlisten = cancel.listen(() => {
      waiting.delete(enter);
      reject(new ClusterError('cancelled', 'the rule has stopped before it sent its request'));
    });
  });
}

/** Those of the node that has this clock. */
export const tenantRequestsOf: (clock: Clock) => TenantRequests = perClock((clock) => new TenantRequests(clock));
