import { ClusterError, errorText } from '../../../base/errors.ts';
import { parseJson } from '../../../base/parse-json.ts';
import type { TurnBudget } from '../../../base/time/turn-budget.ts';
import { isTextResponse } from '../../../io/http-client/response-text.ts';
import { type HttpResponse as TextAnswer, HttpClient, urlToRequest } from '../../../io/http-client/http-client.ts';
import type { HttpResponse, HttpRequest } from '../api/rule-services.ts';
import { findSystemCode } from '../../../io/transport/transport-errors.ts';

const client = new HttpClient({ responseBytesMax: 1_048_576 });

/** Sends a request of a rule. Paths and headers may be secret, so errors name only the host. */
export async function sendHttp(
  { method, url, headers, body, tls }: HttpRequest,
  signal: AbortSignal,
  responseBudget?: TurnBudget,
): Promise<HttpResponse> {
  try {
    const response = await client.request({
      ...urlToRequest(url, headers, tls),
      method,
      body,
      signal,
      answers: responseBudget,
    });
    const { status, bytes, contentType, retryAfter } = response;
    const retryAfterField = (status === 429 || status === 503) && retryAfter !== undefined && { retryAfter };
    // The body of a failed request goes into an error message, and secrets can be masked only in a string.
    const isBinary = status < 300 && !isTextResponse(bytes, contentType);
    return { status, body: isBinary ? new Uint8Array(bytes) : readBody(response), ...retryAfterField };
  } catch (error) {
    if (error instanceof ClusterError) throw error;
    const why = findSystemCode(error) ?? errorText(error);
    throw new ClusterError('unavailable', `${new URL(url).host} gave no answer: ${why}`);
  }
}

function readBody({ text, contentType }: TextAnswer): unknown {
  try {
    return /\bjson\b/i.test(contentType) ? parseJson(text) : text;
  } catch {
    // The request has already taken effect, so a wrong content type must not cause a retry.
    return text;
  }
}
