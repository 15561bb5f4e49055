import { ByteWriter } from '../../../core/bytes.js';
import { ClusterError, readField } from '../../../core/errors.js';
import { bytesToText } from '../../../core/text.js';
import type { HttpAnswer, HttpRequest } from '../api/rule-services.js';

const answerBytesMax = 1_048_576;

/** Sends a request of a rule. Paths and headers may be secret, so errors name only the host. */
export async function sendHttp(given: HttpRequest, signal: AbortSignal): Promise<HttpAnswer> {
  const request = toRequest(given);
  try {
    const response = await fetch(request, { signal });
    return { status: response.status, body: await readBody(response) };
  } catch (error) {
    if (error instanceof ClusterError) throw error;
    const cause = readField(error, 'cause');
    const why = String(readField(cause, 'code') ?? readField(cause, 'message'));
    throw new ClusterError('unavailable', `${new URL(request.url).host} gave no answer: ${why}`);
  }
}

function toRequest({ method, url, headers, body }: HttpRequest): Request {
  if (!/^https?:\/\//i.test(url)) {
    throw new ClusterError('invalid-value', 'the URL must begin with http:// or https://');
  }
  try {
    return new Request(url, { method, headers, body: body ?? null, redirect: 'manual' });
  } catch {
    // The error repeats the URL or the header.
    throw new ClusterError('invalid-value', 'the URL or a header has characters that HTTP does not allow there');
  }
}

async function readBody({ body, headers }: Response): Promise<unknown> {
  const bytes = new ByteWriter(256);
  const chunks: AsyncIterable<Uint8Array> | readonly Uint8Array[] = body ?? [];
  for await (const chunk of chunks) {
    bytes.bytes(chunk);
    if (bytes.length > answerBytesMax) {
      throw new ClusterError('too-large', `the answer has more than ${answerBytesMax} bytes`);
    }
  }
  const text = bytesToText(bytes.view());
  try {
    return /\bjson\b/i.test(headers.get('content-type') ?? '') ? JSON.parse(text) : text;
  } catch {
    // The request has had its effect, so a wrong content type must not cause a retry.
    return text;
  }
}
