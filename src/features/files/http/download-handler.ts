import type { IncomingMessage, OutgoingHttpHeaders, ServerResponse } from 'node:http';
import { ClusterError, type ErrorCode, withoutCode } from '../../../base/errors.ts';
import { WarningLog } from '../../../base/warning-log.ts';
import { TurnBudget } from '../../../base/time/turn-budget.ts';
import { waitFor } from '../../../base/time/waiting.ts';
import type { HostParts } from '../../../host/host-parts.ts';
import { isRetryable, retryThroughFailover } from '../files-caller.ts';
import { chooseRange } from '../machine/byte-range.ts';
import { type OpenContent, type SignedContents, slicePart } from '../signed-contents.ts';
import { noContentError } from '../signed-urls.ts';
import { partBytes } from '../wires.ts';
import { fileMetrics } from '../file-metrics.ts';

/** Maximum number of concurrent downloads: in total, and from one address. */
const [downloadsMax, downloadsPerAddressMax] = [2000, 1000];
/** Size of one write, and so the most that is buffered for a slow client. */
const chunkBytes = 32 * 1024;
/** Maximum number of bytes that all downloads together send in one event loop turn. */
const turnBytes = 1024 * 1024;
/**
 * A connection is closed if one write does not complete within this time. It is long, because the kernel accepts more
 * data only when much of its buffer is free.
 */
const stallMs = 300_000;

/**
 * Headers that stop a browser from running a file as a page of this host, and a shared cache from serving it after its
 * URL has expired.
 */
const securityHeaders = { 'x-content-type-options': 'nosniff', 'cache-control': 'private, no-cache' };
const statuses: Readonly<Partial<Record<ErrorCode, number>>> = { 'not-found': 404, unauthorized: 403 };

/**
 * Serves GET and HEAD requests for signed URLs, `/TOKEN/NAME`. The token grants access to a *content*: the bytes of one
 * version of a file, stored in parts of a fixed size.
 */
export class DownloadHandler {
  readonly #deps: Pick<HostParts, 'clock' | 'logger' | 'metrics'>;
  readonly #contents: SignedContents;
  readonly #budget: TurnBudget;
  readonly #errorLog: WarningLog;
  readonly #downloadsByAddress = new Map<string, number>();
  #downloads = 0;

  constructor(parts: Pick<HostParts, 'clock' | 'logger' | 'metrics'>, contents: SignedContents) {
    this.#deps = parts;
    this.#contents = contents;
    this.#budget = new TurnBudget(parts.clock, turnBytes);
    this.#errorLog = new WarningLog(parts.clock, parts.logger);
  }

  /**
   * Serves one request. Calls `onAdmitted` once the token is verified and the download is within the limits. Never
   * rejects.
   */
  async handle(
    request: IncomingMessage,
    response: ServerResponse,
    clientAddress: string,
    onAdmitted: () => void,
  ): Promise<void> {
    const { method, url = '', headers } = request;
    try {
      if (method !== 'GET' && method !== 'HEAD') {
        refuse(response, 405, 'use GET or HEAD', { allow: 'GET, HEAD' });
        return;
      }
      if (headers['transfer-encoding'] !== undefined || Number(headers['content-length'] ?? 0) > 0) {
        refuse(response, 400, 'send no body');
        return;
      }
      // Use the last two segments, because a proxy may leave its own path prefix before the token.
      const [token = '', name = ''] = (url.split('?')[0] ?? '').split('/').slice(-2);
      const content = await this.#contents.open(token, clientAddress);
      // The name must match too. The device firmware Tasmota also requests variants of the file name with the same
      // token, and must get a 404 for those instead of this file.
      if (name.replaceAll(/%2b/gi, '+') !== content.name) throw noContentError();
      await this.#withinDownloadLimits(clientAddress, () => {
        onAdmitted();
        return this.#serve(content, request, response);
      });
    } catch (error) {
      this.#fail(response, ClusterError.from(error, 'internal'));
    } finally {
      const labels = { status: String(response.statusCode) };
      fileMetrics.requests.in(this.#deps.metrics, labels).add();
    }
  }

  async #withinDownloadLimits(clientAddress: string, work: () => Promise<void>): Promise<void> {
    const addressDownloads = this.#downloadsByAddress.get(clientAddress) ?? 0;
    if (addressDownloads >= downloadsPerAddressMax || this.#downloads >= downloadsMax) {
      throw new ClusterError('overloaded', 'too many downloads run');
    }
    this.#downloadsByAddress.set(clientAddress, addressDownloads + 1);
    this.#downloads += 1;
    try {
      await work();
    } finally {
      this.#downloads -= 1;
      const remaining = (this.#downloadsByAddress.get(clientAddress) ?? 1) - 1;
      if (remaining === 0) this.#downloadsByAddress.delete(clientAddress);
      else this.#downloadsByAddress.set(clientAddress, remaining);
    }
  }

  async #serve(content: OpenContent, request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { size, sha256 } = content;
    const etag = `"${sha256}"`;
    const choice = chooseRange(request.method ?? '', request.headers, size, etag);
    const commonHeaders = { ...securityHeaders, etag, 'Accept-Ranges': 'bytes' };
    if (!('start' in choice)) {
      const range = choice.status === 416 && { 'Content-Range': `bytes */${size}` };
      const length = choice.status !== 304 && { 'Content-Length': 0 };
      response.writeHead(choice.status, { ...commonHeaders, ...range, ...length }).end();
      return;
    }
    const { status, start, end } = choice;
    // Some embedded clients compare these header names case-sensitively.
    const headers = {
      ...commonHeaders,
      'Content-Type': 'application/octet-stream',
      'Content-Length': end - start,
      ...(status === 206 && { 'Content-Range': `bytes ${start}-${end - 1}/${size}` }),
    };
    for (let at = start; at < end && request.method === 'GET' && request.socket.writable;) {
      const chunk = await this.#readChunk(content, at, Math.min(chunkBytes, end - at));
      // Send the headers only now, so that a failure of the first read can still set the status.
      if (at === start) response.writeHead(status, headers);
      at += chunk.length;
      await this.#write(response, chunk);
    }
    if (!response.headersSent) response.writeHead(status, headers);
    response.end();
  }

  /** Reads the next chunk. It is a copy, so that a slow client does not keep the whole part in memory. */
  async #readChunk(content: OpenContent, at: number, length: number): Promise<Uint8Array> {
    const part = await retryThroughFailover(this.#deps, () => content.readPart(Math.floor(at / partBytes)));
    // Limit the bytes that are sent per event loop turn. This must come after the read: all downloads that wait for the
    // same part resume in the same turn, however they were spread out before.
    if (!this.#budget.take(chunkBytes)) await this.#budget.runLater(chunkBytes, () => undefined);
    return new Uint8Array(slicePart(part, at, length));
  }

  async #write(response: ServerResponse, chunk: Uint8Array): Promise<void> {
    const { socket } = response.req;
    if (!socket.writable) return;
    const isCompleted = await waitFor(this.#deps.clock, stallMs, (done) => {
      socket.once('close', done);
      response.write(chunk, done);
      return () => void socket.off('close', done);
    });
    if (!isCompleted) socket.destroy();
  }

  #fail(response: ServerResponse, error: ClusterError): void {
    const mappedStatus = statuses[error.code];
    if (mappedStatus === undefined) this.#errorLog.warn('a file could not be served by HTTP', error.code, { error });
    // After the headers, close the socket: the client sees that bytes are missing, and can request the rest.
    if (response.headersSent) response.req.socket.destroy();
    else if (mappedStatus !== undefined) refuse(response, mappedStatus, withoutCode(error.message));
    else if (isRetryable(error)) refuse(response, 503, error.code, { 'retry-after': '5' });
    else refuse(response, 500, error.code);
  }
}

/** Sends an error and closes the connection, so that each guess of a token costs a new one. */
function refuse(response: ServerResponse, status: number, why: string, headers: OutgoingHttpHeaders = {}): void {
  const type = { 'content-type': 'text/plain; charset=utf-8', 'content-length': why.length + 1 };
  response.writeHead(status, { ...securityHeaders, ...type, connection: 'close', ...headers }).end(`${why}\n`);
}
