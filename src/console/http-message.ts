import type { CancelToken } from '../base/cancel.js';
import type { Live } from '../host/operations/live.js';

/** An HTTP request whose body was read. */
export interface ConsoleRequest {
  readonly method: string;
  /** Without the query, and without the folder where the console is mounted. */
  readonly path: string;
  readonly query: URLSearchParams;
  readonly headers: Readonly<Record<string, string | readonly string[] | undefined>>;
  /** The address of the client. */
  readonly from: string;
  /** It came over TLS. */
  readonly isSecure: boolean;
  readonly body: Uint8Array;
  /** Cancelled when the client has gone. */
  readonly gone: CancelToken;
}

/** The body of a request, while it is not read yet. */
export interface PendingBody {
  /** `undefined`: it is larger. */
  read(bytesMax: number): Promise<Uint8Array | undefined>;
  /** The client has logged in. */
  onLogin(): void;
}

/** Largest body of a request. */
export const bodyBytesMax = 1024 * 1024;

/** An answer with a body of known length. */
export interface PlainAnswer {
  readonly status: number;
  readonly type: string;
  readonly body: string | Uint8Array;
  readonly headers?: Readonly<Record<string, string>>;
}

/** An answer that goes on until the client leaves: server-sent events. */
export type LiveAnswer = Pick<Live<unknown>, 'run' | 'hasOwnLimit'>;

/** What a route returns. */
export type Answer = PlainAnswer | LiveAnswer;

/** The first value of a header. */
export function readHeader(request: ConsoleRequest, name: string): string | undefined {
  const value = request.headers[name];
  return typeof value === 'string' ? value : value?.[0];
}
