import { remoteToSource } from '../../../../base/ip-range.ts';
import { textToBytes } from '../../../../base/text.ts';
import { TurnBudget } from '../../../../base/time/turn-budget.ts';
import type { PeerCertificate } from '../../../../io/transport/connections.ts';
import type { Admission, ConnectAttempt } from '../../api/device.ts';
import { type Accept, type ComponentContext, pausedMessage } from './component-context.ts';
import { RequestClient } from './request-client.ts';

/** The address and the credentials of the sender of a request. */
export interface Credentials {
  readonly remote: string;
  readonly user: string | undefined;
  readonly password: string | undefined;
  /** The password is an access token, which identifies the device without a user name. */
  readonly isToken?: boolean;
  /** The request is for the device's first secret (provisioning), and has its proof in the body. */
  readonly isEnrolling?: boolean;
  readonly certificate: PeerCertificate | undefined;
}

/** The client of a request, or the reason for refusing the request. */
export type FoundClient = RequestClient | 'bad-credentials' | 'overloaded' | 'retry';

/**
 * Authenticates the requests of an HTTP or CoAP listener, and maps each to a `RequestClient`, which represents all
 * requests with the same credentials at the gateway. A successful check is cached for a minute, so that the
 * `authenticate` hook does not run for every request.
 */
export class RequestClients {
  readonly #context: ComponentContext;
  readonly #accept: Accept;
  readonly #clients = new Map<string, RequestClient>();
  readonly #budget: TurnBudget;
  #pendingAdmissions = 0;
  #isStopped = false;

  constructor(context: ComponentContext, accept: Accept) {
    this.#context = context;
    this.#accept = accept;
    this.#budget = new TurnBudget(context.clock, turnBytes);
  }

  find(credentials: Credentials): FoundClient | Promise<FoundClient> {
    const { settings, clock } = this.#context;
    const { remote, user, password, isToken, certificate } = credentials;
    if (settings.paused) {
      this.#context.reportDrop(remote, pausedMessage);
      return 'retry';
    }
    if ((user?.length ?? 0) > userLengthMax) {
      this.#context.reportRefusal('notAuthorized', remote, `a user name has more than ${userLengthMax} characters`);
      return 'bad-credentials';
    }
    if (settings.authenticate === undefined) return this.#open(user ?? '', credentials);
    // The hook can decide by address, so its result is cached per host. A client that requests its first secret has
    // proved nothing yet, and could fill the cache by varying its address within a range that it controls. All
    // addresses of such a range therefore share one key.
    const host = credentials.isEnrolling === true ? [remoteToSource(remote)] : remote.slice(0, remote.lastIndexOf(':'));
    const key = JSON.stringify([user, password, isToken, certificate, host]);
    const cached = this.#clients.get(key);
    if (cached !== undefined && clock.now() < cached.admittedUntil) return cached.onRequest(remote);
    return this.#context.hasCapacity(this.#pendingAdmissions, remote) ? this.#admit(key, credentials) : 'overloaded';
  }

  stop(): void {
    this.#isStopped = true;
    for (const client of this.#clients.values()) client.reason('stopping');
  }

  async #admit(key: string, credentials: Credentials): Promise<FoundClient> {
    this.#pendingAdmissions += 1;
    const admission = await this.#context.admit(credentialsToAttempt(credentials));
    this.#pendingAdmissions -= 1;
    if (admission.kind === 'refused') {
      if (admission.reason !== 'unavailable') this.#clients.get(key)?.reason('not-authorized');
      return refusalToOutcome(admission);
    }
    const { user = credentials.user } = admission;
    // The token may have been reassigned to another device.
    if (this.#clients.get(key)?.user !== user) this.#clients.get(key)?.reason('not-authorized');
    const client = this.#open(key, { ...credentials, user }, admission.pass);
    if (typeof client === 'string') return client;
    client.allows = admission.allows;
    client.pass = admission.pass;
    client.admittedUntil = this.#context.clock.now() + admissionMs;
    return client;
  }

  /** Returns the client for `key`, and creates it if necessary. `pass` holds the details of its login. */
  #open(key: string, { user, remote }: Credentials, pass?: RequestClient['pass']): FoundClient {
    const existing = this.#clients.get(key);
    if (existing !== undefined) return existing.onRequest(remote);
    if (this.#isStopped) return 'retry';
    if (!this.#context.hasCapacity(this.#clients.size, remote)) return 'overloaded';
    const { counters } = this.#context;
    const client = new RequestClient(this.#context, this.#budget, user, () => {
      this.#clients.delete(key);
      counters.clients -= 1;
    });
    client.pass = pass;
    this.#clients.set(key, client);
    counters.clients += 1;
    counters.accepted += 1;
    this.#accept(client.onRequest(remote));
    return client;
  }
}

/** Message bytes that are decoded in one turn of the event loop. This much JSON takes about 15 ms. */
const turnBytes = 100_000;
const userLengthMax = 256;
/** How long an admission is cached before the credentials are checked again. */
const admissionMs = 60_000;

/** Converts credentials to the argument of the `authenticate` hook. */
export function credentialsToAttempt({ password, ...rest }: Credentials): ConnectAttempt {
  return {
    ...rest,
    clientId: rest.user ?? rest.remote,
    password: password === undefined ? undefined : textToBytes(password),
  };
}

/** Maps a refusal to an outcome. A device whose credentials could not be checked must retry. */
export function refusalToOutcome({ reason }: Admission & { kind: 'refused' }): 'retry' | 'bad-credentials' {
  return reason === 'unavailable' ? 'retry' : 'bad-credentials';
}
