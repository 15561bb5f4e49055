import { findAddress } from '../../../base/address.ts';
import { ClusterError, readField } from '../../../base/errors.ts';
import { LimitedLog } from '../../../base/limited-log.ts';
import { type HttpResponse, HttpClient, urlToRequest } from '../../../io/http-client/http-client.ts';
import { type LoginDeps, watchLoginTls } from '../logins/login-deps.ts';
import type { AuthorizerOptions } from './access-options.ts';
import type { Authorizer, AuthorizerDecision } from './authorizer-permissions.ts';
import { brokerMetrics } from '../broker-metrics.ts';

/**
 * Creates an authorizer that calls an HTTP service to decide whether an MQTT client may publish on a topic or subscribe
 * to a filter. Request and response have the fields that such services use for the EMQX broker. The result `ignore`
 * leaves the decision to the ACL file.
 */
export async function openHttpAuthorizer(options: AuthorizerOptions, deps: LoginDeps): Promise<Authorizer> {
  const { url, timeoutMs, cacheMs, cacheMax } = options;
  const { logger, clock, metrics } = deps.parts;
  const headers = { 'content-type': 'application/json', ...options.headers };
  const tls = await watchLoginTls(options.tls ?? {}, deps);
  // The requests are idempotent, so they may be resent.
  const http = new HttpClient({ responseBytesMax: 65_536, socketsMax: 256, resends: true });
  deps.onStop(() => http.close());
  const log = new LimitedLog(logger, clock);
  const count = (result: AuthorizerDecision | 'failed'): void => brokerMetrics.authorizer.in(metrics, { result }).add();
  const authorize: Authorizer['authorize'] = async ({ clientId, user = '', remote = '' }, request) => {
    const body = JSON.stringify({
      clientid: clientId,
      username: user,
      peerhost: findAddress(remote)?.host,
      ...request,
    });
    try {
      const signal = AbortSignal.timeout(timeoutMs);
      const decision = readDecision(
        await http.request({ ...urlToRequest(url, headers, tls()), method: 'POST', body, signal }),
      );
      count(decision);
      return decision;
    } catch (error) {
      count('failed');
      log.error('the authorizer failed, so an MQTT client is disconnected', { clientId, remote, error });
      return undefined;
    }
  };
  return { cacheMs, cacheMax, authorize };
}

/**
 * Parses a response, and throws for a failure. EMQX treats a failure as `ignore`, but then an outage would allow what
 * the service denies.
 */
function readDecision({ status, text }: HttpResponse): AuthorizerDecision {
  if (status === 204) return 'allow';
  if (status === 401 || status === 403) return 'deny';
  const result = status === 200 ? readField(JSON.parse(text), 'result') : undefined;
  if (result === 'allow' || result === 'deny' || result === 'ignore') return result;
  const what = status === 200 ? 'no result: allow, deny or ignore' : `the status ${status}`;
  throw new ClusterError('unavailable', `the answer of the authorizer has ${what}`);
}
