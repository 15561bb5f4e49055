import type { IncomingMessage } from 'node:http';
import { ByteWriter, emptyBytes } from '../base/bytes.ts';
import { bodyBytesMax } from './http-message.ts';

/** The body of one request. It is collected in a single buffer, however small its chunks are. */
export class RequestBody {
  readonly #request: IncomingMessage;
  #bytesMax = bodyBytesMax;
  #writer: ByteWriter | undefined;
  #collecting: Promise<Uint8Array | undefined> | undefined;

  constructor(request: IncomingMessage) {
    this.#request = request;
    // Start reading a chunked body immediately. Node.js holds an object for each unread chunk, which costs far more
    // than the bytes while a slow login is checked.
    if (request.headers['transfer-encoding'] !== undefined) this.#collecting = this.#collect();
  }

  /**
   * True if the connection can take another request: the rest of this body has arrived, or is short and will be
   * skipped.
   */
  get leavesConnectionUsable(): boolean {
    const { complete, headers } = this.#request;
    return complete || (headers['transfer-encoding'] === undefined && this.#announcedBytes <= bodyBytesMax);
  }

  /**
   * Reads the body. Resolves with `undefined` if it is larger than `bytesMax`, or if the client disconnects before its
   * end.
   */
  async read(bytesMax: number): Promise<Uint8Array | undefined> {
    this.#bytesMax = Math.min(this.#bytesMax, bytesMax);
    if (Math.max(this.#announcedBytes, this.#writer?.length ?? 0) > bytesMax) return undefined;
    const body = await (this.#collecting ??= this.#collect());
    return body !== undefined && body.length <= bytesMax ? body : undefined;
  }

  /** Drops the collected bytes and any that follow. */
  discard(): void {
    this.#bytesMax = 0;
    this.#writer = undefined;
  }

  get #announcedBytes(): number {
    return Number(this.#request.headers['content-length'] ?? 0);
  }

  #collect(): Promise<Uint8Array | undefined> {
    const request = this.#request;
    if (request.readableEnded) return Promise.resolve(parsedBody(request));
    if (request.destroyed) return Promise.resolve(undefined);
    return new Promise((resolve) => {
      request.on('data', (part: Uint8Array) => {
        if ((this.#writer?.length ?? 0) + part.length <= this.#bytesMax) {
          (this.#writer ??= new ByteWriter(part.length)).bytes(part);
        } else {
          this.discard();
          resolve(undefined);
        }
      });
      request.on('end', () => resolve(this.#writer?.view() ?? emptyBytes)).on('error', () => resolve(undefined));
    });
  }
}

/** Returns the body that a framework has already read, as `express.json()` does. */
function parsedBody(request: IncomingMessage): Uint8Array {
  const body: unknown = Reflect.get(request, 'body');
  return body instanceof Uint8Array ? body : new TextEncoder().encode(body === undefined ? '' : JSON.stringify(body));
}
