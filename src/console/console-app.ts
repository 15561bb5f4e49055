/**
 * The *console* is the web server of a node: its web page, HTTP API, health probes and metrics. Each API endpoint is an
 * *operation*, which a feature declares with its input, permission and audit rule. A *caller* is the authenticated user
 * or token of a request, and its `principal` has the permissions and quotas. A *live response* is a stream of
 * server-sent events, and a *viewer* is a client that has one open.
 */
import { CancelSource } from '../base/cancel.ts';
import { tenantTurnsOf } from '../cluster/bus/tenant-turns.ts';
import { after } from '../base/clock.ts';
import { isServerError } from '../base/error-marks.ts';
import { ClusterError, errorText, isError, readField } from '../base/errors.ts';
import { toObjectBytes } from '../base/heap-bytes.ts';
import { findJsonHeapBytes } from '../base/json-size.ts';
import { waitMaxMs } from '../base/limits.ts';
import { Listeners, type Unlisten } from '../base/listeners.ts';
import type { Logger } from '../base/logger.ts';
import { every } from '../base/time/every.ts';
import { waitUntil } from '../base/time/waiting.ts';
import type { Metrics } from '../io/metrics/api.ts';
import { shortenKey } from '../io/nodejs/shorten-key.ts';
import type { InvokeOptions } from '../cluster/rpc/api.ts';
import { duration } from '../config/kinds.ts';
import type { AuditChange } from '../host/audit-log.ts';
import { readinessOf } from '../host/readiness.ts';
import { callWire } from '../host/operations/call-nodes.ts';
import { findSubject, isFrequentRequest } from '../host/operations/audit-rule.ts';
import { Live, toMessage } from '../host/operations/live.ts';
import { findNamedPermission, type Operation } from '../host/operations/operation.ts';
import type { OperationRequest } from '../host/operations/operation-request.ts';
import type { RequestKey } from '../host/operations/request-key.ts';
import { changePassword, type PasswordParts, requireOwnPassword } from './access/change-password.ts';
import { Caller } from '../node/logins/caller.ts';
import { handlePreflight, findCorsOrigin } from './access/cors.ts';
import { type GuardParts, RequestGuard } from './access/request-guard.ts';
import { sessionHandlers } from './access/session-handlers.ts';
import { describeServices } from './clients/service-paths.ts';
import type { ConsoleNode } from './console-node.ts';
import { errorToResponse, jsonResponse, resultToResponse, refusal, textResponse } from './error-response.ts';
import {
  type ConsoleResponse,
  bodyBytesMax,
  type ConsoleRequest,
  type LiveResponse,
  type PendingBody,
  type PlainResponse,
  readHeader,
} from './http-message.ts';
import { runWithKey } from './idempotency-header.ts';
import { pageResponse, type ReadPage } from './page-response.ts';
import { findRoute, type FoundRoute, type Route } from './route.ts';
import { KeyLimit } from '../base/time/rate-limit.ts';
import { TurnBudget } from '../base/time/turn-budget.ts';
import { checkQuery, readBody, readJson, readQuery, rejectMisplacedOptions } from './read-input.ts';
import type { ConsoleOperationRequest } from './own-request.ts';
import type { ClusterSample } from './cluster-sample.ts';
import type { FleetRecord } from './fleet/fleet-record.ts';
import type { SchemaRounds } from './clients/schema-rounds.ts';
import { heapCosts } from '../cluster/access/machine/quotas.ts';
import { throwRefusal, type Usage } from '../cluster/access/usage.ts';
import { isTraffic } from './traffic.ts';
import { toTenantNode } from './tenant-node.ts';
import { notForTenants } from '../host/operations/tenant-call.ts';
import { consoleMetrics } from './console-metrics.ts';
import { findTrace, withTrace } from '../host/operations/trace-headers.ts';

export interface ConsoleParts extends GuardParts {
  readonly node: ConsoleNode;
  readonly logger: Logger;
  readonly metrics: Metrics;
  readonly usage: Usage;
  /** Produces the body of `/metrics`. */
  readonly readMetrics: () => Promise<Uint8Array>;
  readonly schemas: SchemaRounds;
  readonly sample: ClusterSample;
  /** Cluster-wide totals about devices, alarms and backlogs. */
  readonly fleet: FleetRecord;
  /** Returns the programming interface of a feature of the node. */
  readonly api: OperationRequest['api'];
  readonly routes: readonly Route[];
  readonly setPassword: PasswordParts['setPassword'];
  /** All operations, including those without an HTTP route. */
  readonly operations: readonly Operation[];
  /** Loads the files of the web page. */
  readonly page: ReadPage;
}

/**
 * A request whose memory is charged to its caller. `hold` charges further bytes until the request ends.
 * `countAsTraffic` subjects the request to the quotas for messages and connections, from which administrative requests
 * are exempt.
 */
type ChargedRequest = ConsoleRequest & Pick<ConsoleOperationRequest, 'chargeMemory' | 'countAsTraffic'>;

/** The query parameters that every endpoint accepts for its calls to other nodes. */
const commonQuery = { timeoutMs: duration({ max: waitMaxMs }) };
/** Maximum body size for a client that has not logged in. */
const loginBytesMax = 16 * 1024;
/** Interval at which the login of a live viewer is checked again, in case it has ended without a notification. */
const viewerRecheckMs = 10_000;
/**
 * How long a stop waits for running requests. Traffic gets the default timeout of a call. An administrative request may
 * wait for minutes, and must not hold up the handover until a process manager kills the node.
 */
const drainMsMax = { traffic: 10_000, other: 1000 };
/** Maximum live responses of one account, so that it cannot use up the limit of the whole console. */
const viewersOfUserMax = 25;
/** Maximum live responses of one tenant. A tenant creates its own accounts, so the limit per account is not enough. */
const viewersOfTenantMax = 50;
/**
 * The byte budget for the requests that start in one turn of the event loop, and the fixed cost of a request besides
 * its body.
 */
const [bytesPerTurn, requestOverheadBytes] = [100_000, 8192];
/**
 * A poll is a request that a client repeats all the time, such as that of a worker for tasks. An identical poll is
 * written to the audit log at most once in `pollAuditMs`, unless there are more than `auditedPollsMax` different polls.
 */
const [pollAuditMs, auditedPollsMax] = [3_600_000, 10_000];

/**
 * Handles the HTTP requests of the console, independent of any socket. `HttpListener` passes it each request, and
 * writes the response.
 *
 * A request passes these stages in order:
 * 1. Health probes, which need no checks.
 * 2. Checks of the request's origin and content type, and CORS preflights.
 * 3. The files of the page and the session endpoints, which need no login.
 * 4. Authentication. Only then is the body of an API request read.
 * 5. Routing, quotas and memory accounting.
 * 6. Scheduling, so that neither many requests nor a large body block the event loop.
 * 7. The operation, with its permission check and its audit entry.
 *
 * A live response stays charged to its caller while it is open, and ends when the caller's login ends.
 */
export class ConsoleApp {
  readonly guard: RequestGuard;
  readonly #parts: ConsoleParts;
  /**
   * The callers of the open live responses. Responses with `hasOwnLimit`, such as the task stream of a worker, are not
   * included, because their operation limits how many are open.
   */
  readonly #viewers = new Set<Caller>();
  readonly #pollAuditLimit = new KeyLimit(pollAuditMs, auditedPollsMax);
  readonly #budget: TurnBudget;
  readonly #operationEnded = new Listeners<void>();
  readonly #running = { traffic: 0, other: 0 };
  #isClosed = false;

  constructor(parts: ConsoleParts) {
    this.#parts = parts;
    this.guard = new RequestGuard(parts);
    this.#budget = new TurnBudget(parts.clock, bytesPerTurn);
  }

  /**
   * Handles a request. Never rejects. If `pending` is given, the body is read from it, and only when the request needs
   * it.
   */
  async respond(request: ConsoleRequest, pending?: PendingBody): Promise<ConsoleResponse> {
    const { logger, metrics } = this.#parts;
    const response = await this.#dispatch(request, pending).catch((error: unknown) => {
      const sent = this.#hide(error);
      const failed = errorToResponse(sent);
      const isLogged = isServerError(error) || readField(sent.details, 'logId') !== undefined;
      // `request.gone` is cancelled when the client disconnects. A handler's node has logged a server error already.
      if (failed.status === 500 && !request.gone.cancelled && !isLogged) {
        logger.warn('an HTTP request failed', { path: request.path.slice(0, 200), error });
      }
      return failed;
    });
    // Only a live response has `run`.
    const status = String('run' in response ? 200 : response.status);
    consoleMetrics.requests.in(metrics, { status }).add();
    return response;
  }

  readonly #hide = (error: unknown): ClusterError => this.#parts.node.rpc.outsiderErrors.hide(error);

  /** True once the node has begun to stop, so that clients should take their next request elsewhere. */
  get isStopping(): boolean {
    return this.#parts.node.state !== 'running';
  }

  /**
   * Refuses further requests, because the features of the node are about to stop, and waits for at most `limitMs` for
   * those that run.
   */
  async close(limitMs: number): Promise<void> {
    this.#isClosed = true;
    const listen = (check: () => void): Unlisten => this.#operationEnded.add(check);
    const waits = (['traffic', 'other'] as const).map((kind) =>
      waitUntil(this.#parts.clock, Math.min(limitMs, drainMsMax[kind]), () => this.#running[kind] === 0, listen),
    );
    await Promise.all(waits);
  }

  /**
   * A stopping node serves requests while it waits for its handlers, because a load balancer needs some seconds to
   * notice that it is not ready. After that it only lets external workers report the tasks that they have finished.
   */
  #isServed(path: string): boolean {
    const { state } = this.#parts.node;
    return state === 'running' || (state === 'stopping' && (!this.#isClosed || path === '/api/work/settle'));
  }

  async #dispatch(request: ConsoleRequest, pending: PendingBody | undefined): Promise<ConsoleResponse> {
    const { node, page, corsOrigins } = this.#parts;
    const { method, path } = request;
    // Probes skip all checks: they use the IP address of a container, and have no password.
    if (path === '/livez') return textResponse('ok');
    if (path === '/readyz') return readiness(node);
    if (!this.#isServed(path)) throw new ClusterError('stopped', 'the node stops: try another one', { ran: false });
    const refused = this.guard.checkOrigin(request) ?? checkContentType(request);
    if (refused !== undefined) return refused;
    const preflight = findCorsOrigin(request, corsOrigins) === undefined ? undefined : handlePreflight(request);
    if (preflight !== undefined) return preflight;
    if (path !== '/metrics' && !path.startsWith('/api/')) return pageResponse(await page(), request);
    const sessionHandler = sessionHandlers.get(`${method} ${path}`);
    if (sessionHandler !== undefined) {
      const parts = { ...this.#parts, guard: this.guard };
      return withBody(request, pending, loginBytesMax, (whole) => sessionHandler(parts, whole));
    }
    const caller = await this.guard.admit(request);
    if (!(caller instanceof Caller)) return caller;
    pending?.onLogin();
    if (path !== '/metrics') return this.#respondWithBody(request, pending, caller);
    caller.require('view', 'metrics');
    return { status: 200, type: 'text/plain; version=0.0.4; charset=utf-8', body: await this.#parts.readMetrics() };
  }

  /**
   * Reads the body, and then handles the API request. A client can send its body as slowly as it likes, and its login
   * may be revoked in the meantime. The request is therefore authenticated again if the caller's permissions have
   * changed, or if reading took longer than the recheck interval of the console's options.
   */
  #respondWithBody(
    request: ConsoleRequest,
    pending: PendingBody | undefined,
    initialCaller: Caller,
  ): Promise<ConsoleResponse> {
    const { clock } = this.#parts;
    const { principal } = initialCaller;
    const recheckAt = after(clock.now(), this.#parts.recheckMs);
    return withBody(request, pending, bodyBytesMax, async (whole) => {
      // `initialCaller.principal` is a new object once the caller's permissions have changed.
      const isCurrent = initialCaller.principal === principal && clock.now() < recheckAt;
      const caller = isCurrent ? initialCaller : await this.guard.admit(request);
      return caller instanceof Caller ? this.#respondToApi(whole, caller) : caller;
    });
  }

  async #respondToApi(request: ConsoleRequest, caller: Caller): Promise<ConsoleResponse> {
    const { node, routes, schemas } = this.#parts;
    const { method, path } = request;
    if (path === '/api/openapi.json') {
      const { describeRoutes } = await import('./open-api.ts');
      return jsonResponse(describeRoutes(routes, describeServices(node, await schemas.read(), caller)));
    }
    const found = findRoute(routes, method, path);
    if ('methods' in found) {
      const allowed = found.methods.join(', ');
      if (allowed === '') return refusal(404, `there is no ${path}; /api/openapi.json lists all endpoints`);
      return { ...refusal(405, `${path} takes ${allowed}`), headers: { allow: allowed } };
    }
    return this.#runWithQuotas(found, request, caller);
  }

  /**
   * Runs a route. The heap that the parsed body needs is charged to the caller before parsing, and stays charged until
   * the response has ended.
   */
  async #runWithQuotas(found: FoundRoute, request: ConsoleRequest, caller: Caller): Promise<ConsoleResponse> {
    const { usage } = this.#parts;
    const counted = { isTraffic: false };
    const countAsTraffic = (): void => {
      counted.isTraffic = true;
      if (request.method === 'POST') throwRefusal(usage.takeMessage(caller.principal, request.body.length));
    };
    if (isTraffic(found.route.operation)) countAsTraffic();
    let heldBytes = 0;
    let releaseMemory: (() => void) | undefined;
    const hold = (bytes: number): void => {
      // A request has one reservation. Release it before reserving the new total, because the earlier bytes would
      // otherwise count twice and could cause a refusal.
      releaseMemory?.();
      releaseMemory = undefined;
      heldBytes += bytes;
      releaseMemory = usage.openRequest(caller.principal, heldBytes);
    };
    try {
      hold(findJsonHeapBytes(request.body));
      const response = await this.#runWithTenantFairness(
        found,
        { ...request, chargeMemory: hold, countAsTraffic },
        caller,
      );
      if (!('run' in response)) return response;
      // A live response counts as a connection. `findRefusal` also refuses when the heap is full, but an operator must
      // be able to watch a node in that state. The check therefore only runs for callers with a connection quota.
      if (counted.isTraffic && caller.principal.quotas.connectionsMax !== undefined) {
        throwRefusal(usage.findRefusal(caller.principal, 'connections'));
      }
      const live = this.#endWithLogin(response, request, caller);
      // A live response retains its input, so the memory stays charged. It is released when the client disconnects, and
      // not at the end of `run`, because `run` may never be called.
      if (releaseMemory !== undefined) request.gone.listen(releaseMemory);
      releaseMemory = undefined;
      return live;
    } finally {
      releaseMemory?.();
    }
  }

  /**
   * If a tenant's user publishes an event, the request waits in the node's scheduler, which shares the CPU fairly
   * between tenants. All other requests start immediately.
   */
  #runWithTenantFairness(found: FoundRoute, request: ChargedRequest, caller: Caller): Promise<ConsoleResponse> {
    const { tenant } = caller;
    const run = (): Promise<ConsoleResponse> => this.#runWithinTurnBudget(found, request, caller);
    if (tenant === undefined || found.route.operation.http !== 'POST /api/publish') return run();
    return Promise.resolve(tenantTurnsOf(this.#parts.clock).admit(tenant, run));
  }

  /**
   * Runs a request within the budget of the current turn of the event loop, or later. A waiting request holds its
   * connection, so the limit on connections bounds the queue.
   */
  #runWithinTurnBudget(found: FoundRoute, request: ChargedRequest, caller: Caller): Promise<ConsoleResponse> {
    const run = (): Promise<ConsoleResponse> => this.#run(found, request, caller);
    const cost = requestOverheadBytes + request.body.length;
    return this.#budget.take(cost) ? run() : this.#budget.runLater(cost, run);
  }

  async #run({ route, path }: FoundRoute, request: ChargedRequest, caller: Caller): Promise<ConsoleResponse> {
    const { operation, query, body } = route;
    const { right: requiredPermission, audit } = operation;
    // A strict endpoint rejects every unknown query parameter. The others reject only those that look like a misplaced
    // option, such as a field of the body.
    if (operation.hasStrictQuery === true) checkQuery({ ...query, ...commonQuery }, request);
    else rejectMisplacedOptions({ ...query, ...commonQuery }, body, request);
    const input = { ...readQuery(query, request), ...(body && readBody(body, request)), ...path };
    let result = 'done';
    let response: unknown;
    const runningKind = isTraffic(operation) ? 'traffic' : 'other';
    this.#running[runningKind] += 1;
    try {
      // Refuses a user who must first replace an initial password.
      requireOwnPassword(caller, operation.http);
      // `checkAccess` checks the caller's permission, and `handleHttp` is the handler.
      operation.checkAccess(input, caller);
      response = await runWithKey(request, operation, caller, (key) =>
        operation.handleHttp(input, this.#createRequest(request, caller, key)),
      );
      return response instanceof Live ? response : resultToResponse(response);
    } catch (error) {
      result = ClusterError.from(error, 'internal').code;
      throw error;
    } finally {
      this.#running[runningKind] -= 1;
      this.#operationEnded.tell();
      if (audit !== undefined) {
        const change = { action: request.path.slice('/api/'.length), subject: findSubject(audit, input, response) };
        // The audit log has a separate part for refused requests and for routine ones, so that they cannot push out the
        // entries of administrators. A request is routine if its operation is frequent or requires no fixed permission,
        // or if the caller relies on a permission for single names, such as `append` to one stream.
        const isNonAdministrative =
          isFrequentRequest(audit, input) ||
          requiredPermission === undefined ||
          findNamedPermission(operation, caller) !== undefined;
        const kind = isNonAdministrative || result === 'unauthorized' ? 'other' : 'administration';
        const entry = { ...caller.author, from: request.from, ...change, result };
        if (audit.isPolled === true) this.#recordPoll(entry);
        else this.#parts.audit.record(entry, kind);
      }
    }
  }

  #recordPoll(entry: AuditChange): void {
    const { audit, clock } = this.#parts;
    if (entry.result === 'unauthorized' || this.#pollAuditLimit.take(shortenKey(JSON.stringify(entry)), clock.now())) {
      audit.record(entry);
    }
  }

  #createRequest(request: ChargedRequest, caller: Caller, key: RequestKey | undefined): ConsoleOperationRequest {
    const { clock, api, sample, fleet, schemas, tokens, operations, audit } = this.#parts;
    const { tenant } = caller;
    const node = tenant === undefined ? this.#parts.node : toTenantNode(this.#parts.node, tenant, operations);
    const options = (): InvokeOptions => ({ cancel: request.gone, ...readQuery(commonQuery, request) });
    const trace = findTrace(request.headers);
    return {
      node,
      clock,
      trace,
      api: (feature) => {
        if (tenant !== undefined) throw notForTenants();
        return api(feature);
      },
      sample,
      fleet,
      schemas,
      tokens,
      operations,
      changePassword: (old, password) =>
        changePassword({ ...this.#parts, guard: this.guard }, caller, { old, password, from: request.from }),
      confirmPassword: (password) => this.guard.confirmPassword(caller, password, request.from),
      record: (change, kind) => audit.record({ ...caller.author, from: request.from, ...change }, kind),
      caller,
      options,
      invoke: (wire, input, defaultValue) =>
        callWire(node.rpc, wire, input, withTrace({ ...defaultValue, ...options() }, trace)),
      body: () => readJson(request),
      key,
      chargeMemory: request.chargeMemory,
      countAsTraffic: request.countAsTraffic,
      holdItems: (retention) => this.#parts.usage.holdItems(caller.principal, retention),
      usage: this.#parts.usage,
    };
  }

  #checkViewerLimits({ isPersonal, name, tenant }: Caller): void {
    const viewers = [...this.#viewers].filter((viewer) => viewer.tenant === tenant);
    if (isPersonal && viewers.filter((viewer) => viewer.name === name).length >= viewersOfUserMax) {
      throw new ClusterError('overloaded', `${name} has ${viewersOfUserMax} live responses open: close one`);
    }
    if (tenant !== undefined && viewers.length >= viewersOfTenantMax) {
      throw new ClusterError('overloaded', `the tenant has ${viewersOfTenantMax} live responses open: close one`);
    }
  }

  /**
   * Wraps a live response so that it ends after a logout or a password change. The status has already been sent, so an
   * error becomes the event `failed`.
   */
  #endWithLogin({ run, hasOwnLimit = false }: LiveResponse, request: ConsoleRequest, caller: Caller): LiveResponse {
    if (!hasOwnLimit) this.#checkViewerLimits(caller);
    const { clock, usage } = this.#parts;
    return {
      hasOwnLimit,
      run: async (send, gone) => {
        const end = new CancelSource();
        const fail = (error: unknown): void => {
          if (!end.cancelled) {
            send(toMessage('failed', { message: errorText(isError(error) ? this.#hide(error) : error) }));
          }
          end.cancel(error);
        };
        const check = (): Promise<unknown> =>
          this.guard.findCaller(request, caller).then((found) => found ?? fail('the login has ended'), fail);
        const stopRechecks = every(clock, viewerRecheckMs, () => void check());
        const unlisten = this.guard.watchLogin(request, caller, check);
        gone.listen((reason) => end.cancel(reason));
        if (!hasOwnLimit) this.#viewers.add(caller);
        const quotaUsage = usage.open(caller.principal);
        quotaUsage.add('connections', 1, heapCosts.connection + toObjectBytes(request.headers));
        // Lets the node end this response as a last resort when its heap is nearly full.
        quotaUsage.allowClosing(fail);
        try {
          await run(send, end, this.#hide);
        } catch (error) {
          fail(error);
        }
        this.#viewers.delete(caller);
        quotaUsage.close();
        stopRechecks();
        unlisten();
      },
    };
  }
}

async function withBody(
  request: ConsoleRequest,
  pending: PendingBody | undefined,
  bytesMax: number,
  respond: (whole: ConsoleRequest) => Promise<ConsoleResponse>,
): Promise<ConsoleResponse> {
  if (pending === undefined) return respond(request);
  const body = await pending.read(bytesMax);
  if (request.gone.cancelled) throw new ClusterError('cancelled', 'the client has gone', { ran: false });
  return body === undefined ? refusal(413, `the body is larger than ${bytesMax} bytes`) : respond({ ...request, body });
}

function readiness(node: ConsoleNode): PlainResponse {
  const found = readinessOf(node);
  return found.isReady ? textResponse('ok') : textResponse(found.reason, 503);
}

/**
 * Refuses a POST that is not JSON, as a CSRF defence. Browsers send JSON cross-site only after a preflight, which this
 * server grants only to `corsOrigins`.
 */
function checkContentType(request: ConsoleRequest): PlainResponse | undefined {
  const type = readHeader(request, 'content-type')?.split(';')[0]?.trim().toLowerCase();
  if (request.method !== 'POST' || type === 'application/json') return undefined;
  return refusal(415, 'send the header content-type: application/json');
}
