/**
 * Decides whether an HTTP error is caused by the messages of a bridge or by the server. A server error is thrown, so
 * that the bridge reconnects or fails over. Otherwise the result is a `Refusal`: `refused` and `too-large` give up on
 * the message, `retry` sends it again later, and `unclear` means that either may be the cause, so the batch is sent
 * again in halves.
 */
import { ClusterError, errorText, readField } from '../../../../base/errors.ts';
import { toJson } from '../../../../base/plain-json.ts';
import type { HttpResponse } from '../../../../io/http-client/http-client.ts';
import type { Refusal } from '../outcome.ts';

/**
 * Matches ClickHouse's error codes for values that it cannot parse. It returns some of these row errors with status
 * 500.
 */
const clickHouseRowError = /^Code: (?:6|25|26|27|38|41|53|69|70|72|117|130|131|349|376|469|691)\b/;
/**
 * Matches the Elasticsearch error types that are certainly caused by the document. Status 400 is also used for states
 * of an index or of the cluster.
 */
const documentError = /^(?:\w*pars\w+|mapper|strict_dynamic_mapping|invalid_index_name)_exception$/;

/** Classifies an error response. Throws if the content of the request is certainly not the cause. */
export function toRefusal(response: HttpResponse, wallMs: number): Refusal {
  const { status, text, retryAfter } = response;
  const reason = describe(response);
  if (status === 413) return { kind: 'too-large', reason };
  if (status === 400 || status === 422 || clickHouseRowError.test(text)) return { kind: 'refused', reason };
  if ((status === 409 || status === 500) && retryAfter === undefined) return { kind: 'unclear', reason };
  throw toError(response, wallMs);
}

/**
 * Treats a dropped connection as an `unclear` failure, because one message may have crashed the handler. A server that
 * is down refuses the next connection, which ends the bisection. Rethrows other errors.
 */
export function connectionResetToRefusal(error: unknown): Refusal {
  const code = readField(error, 'code');
  if (code !== 'ECONNRESET' && code !== 'EPIPE') throw error;
  return { kind: 'unclear', reason: `the server has closed the connection: ${errorText(error)}` };
}

/** Converts a response to a server error, with the delay from `Retry-After`. */
export function toError(response: HttpResponse, wallMs: number): ClusterError {
  const { status, retryAfter = '' } = response;
  const retryAfterMs = /^\d+$/.test(retryAfter) ? Number(retryAfter) * 1000 : Date.parse(retryAfter) - wallMs;
  const code = status === 401 || status === 403 ? 'unauthorized' : 'unavailable';
  return new ClusterError(code, describe(response), retryAfterMs > 0 ? { details: { retryAfterMs } } : {});
}

/** Reads the result of one document in a bulk response. Throws if the server is busy or broken. */
export function readBulkItem(item: unknown): Refusal | undefined {
  const created = readField(item, 'create');
  const result = created ?? readField(item, 'index');
  const status = Number(readField(result, 'status'));
  // A conflict on `create` means that an earlier attempt has already stored the document.
  if (status < 300 || (status === 409 && created !== undefined)) return undefined;
  const error = readField(result, 'error');
  const reason = `status ${status}: ${toJson(error).slice(0, 300)}`;
  if (status === 429 || status >= 500) throw new ClusterError('unavailable', reason);
  if (status === 409) return { kind: 'retry', reason };
  const type = readField(error, 'type');
  const isDocumentError = status === 400 && (typeof type !== 'string' || documentError.test(type));
  return { kind: isDocumentError ? 'refused' : 'unclear', reason };
}

function describe({ status, text }: HttpResponse): string {
  const detail =
    status < 400
      ? 'a bridge does not follow redirects, so use the final URL'
      : text
          .slice(0, 300)
          .replaceAll(/[\s\p{Cc}]+/gu, ' ')
          .trim();
  return detail === '' ? `status ${status}` : `status ${status}: ${detail}`;
}
