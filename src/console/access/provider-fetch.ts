import type { IncomingMessage } from 'node:http';
import { request } from 'node:https';
import { ByteWriter } from '../../base/bytes.ts';
import { ClusterError } from '../../base/errors.ts';
import type { ConnectTls } from '../../io/tls/tls-options.ts';

/** The options that the OIDC libraries pass to `fetch`. */
interface FetchOptions {
  readonly method?: string;
  readonly headers?: Headers | Readonly<Record<string, string>>;
  readonly body?: unknown;
  readonly signal?: AbortSignal | undefined;
}

const responseBytesMax = 1024 * 1024;

/**
 * Creates a minimal HTTPS `fetch` that only sends form bodies and follows no redirects. The built-in `fetch` cannot be
 * given a CA to trust.
 */
export function createFetch(tls: ConnectTls): (url: string, options: FetchOptions) => Promise<Response> {
  return async (url, { method, headers, body, signal }) => {
    const response = await new Promise<IncomingMessage>((resolve, reject) => {
      request(url, { ...tls, method, headers: Object.fromEntries(new Headers(headers)), signal }, resolve)
        .on('error', reject)
        .end(body instanceof URLSearchParams ? body.toString() : undefined);
    });
    const bytes = new ByteWriter(1024);
    for await (const part of response) {
      if (part instanceof Uint8Array) bytes.bytes(part);
      if (bytes.length > responseBytesMax) {
        throw new ClusterError('too-large', `${url} sends more than ${responseBytesMax} bytes`);
      }
    }
    const headerPairs = Object.entries(response.headersDistinct).flatMap(([name, values = []]) =>
      values.map((value): [string, string] => [name, value]),
    );
    return new Response(bytes.length === 0 ? null : bytes.view().slice(), {
      status: response.statusCode ?? 502,
      headers: headerPairs,
    });
  };
}
