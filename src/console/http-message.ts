import type { CancelToken } from '../base/cancel.ts';
import type { Live } from '../host/operations/live.ts';

/** An HTTP request whose body was read. */
export interface ConsoleRequest {
  readonly method: string;
  /** The path without the query, and without the prefix at which the console is mounted. */
  readonly path: string;
  readonly query: URLSearchParams;
  readonly headers: Readonly<Record<string, string | readonly string[] | undefined>>;
  /** The address of the client. */
  readonly from: string;
  /** True if the request came over TLS. */
  readonly isSecure: boolean;
  readonly body: Uint8Array;
  /** Cancelled when the client has gone. */
  readonly gone: CancelToken;
}

/** The body of a request that has not been read yet. */
export interface PendingBody {
  /** Reads the body. Resolves with `undefined` if it is larger than `bytesMax`. */
  read(bytesMax: number): Promise<Uint8Array | undefined>;
  /** Called when the client has been authenticated. */
  onLogin(): void;
}

/** Maximum size of a request body. */
export const bodyBytesMax = 1024 * 1024;

/** A response with a body of known length. */
export interface PlainResponse {
  readonly status: number;
  readonly type: string;
  readonly body: string | Uint8Array;
  readonly headers?: Readonly<Record<string, string>>;
}

/** A response of server-sent events, which continues until the client leaves. */
export type LiveResponse = Pick<Live<unknown>, 'run' | 'hasOwnLimit'>;

export type ConsoleResponse = PlainResponse | LiveResponse;

/** The first value of a header. */
export function readHeader(request: ConsoleRequest, name: string): string | undefined {
  const value = request.headers[name];
  return typeof value === 'string' ? value : value?.[0];
}
