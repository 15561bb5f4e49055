import type { Clock } from '../../../base/clock.ts';
import { ClusterError } from '../../../base/errors.ts';
import { every } from '../../../base/time/every.ts';
import { HttpClient, urlToRequest } from '../../../io/http-client/http-client.ts';
import type { ConnectTls } from '../../../io/tls/tls-options.ts';

/** One request for a file, from `offset` to its end. */
export interface Download {
  readonly url: string;
  readonly offset: number;
  onBytes(offset: number, bytes: Uint8Array): void;
  /** Called once when the download finishes or fails, but not if it was cancelled. */
  onEnd(error?: unknown): void;
}

/** A download is aborted if a whole period of this length passes without a byte. */
const idleTimeoutMs = 30_000;

/**
 * Runs the HTTP firmware downloads of all simulated devices. Each needs a file descriptor, so downloads above
 * `runningMax` are queued.
 */
export class HttpDownloads {
  readonly #clock: Clock;
  readonly #tls: ConnectTls;
  readonly #runningMax: number;
  readonly #client = new HttpClient({ responseBytesMax: 0 });
  readonly #waiting = new Set<Download>();
  readonly #running = new Map<Download, AbortController>();

  constructor(clock: Clock, tls: ConnectTls, runningMax: number) {
    this.#clock = clock;
    this.#tls = tls;
    this.#runningMax = runningMax;
  }

  add(download: Download): void {
    this.#waiting.add(download);
    this.#startQueued();
  }

  cancel(download: Download): void {
    this.#waiting.delete(download);
    this.#running.get(download)?.abort();
    if (this.#running.delete(download)) this.#startQueued();
  }

  stop(): void {
    this.#waiting.clear();
    for (const download of this.#running.keys()) this.cancel(download);
    this.#client.close();
  }

  #startQueued(): void {
    for (const download of this.#waiting) {
      if (this.#running.size >= this.#runningMax) return;
      const abort = new AbortController();
      this.#waiting.delete(download);
      this.#running.set(download, abort);
      const end = (error?: unknown): void => {
        if (!this.#running.has(download)) return;
        const cause: unknown = abort.signal.aborted ? abort.signal.reason : error;
        this.cancel(download);
        download.onEnd(cause);
      };
      void this.#read(download, abort).then(end, end);
    }
  }

  async #read(download: Download, abort: AbortController): Promise<void> {
    const { url, offset } = download;
    let [position, positionAtLastCheck] = [offset, offset];
    const stopIdleCheck = every(this.#clock, idleTimeoutMs, () => {
      if (position === positionAtLastCheck) {
        abort.abort(new ClusterError('deadline-exceeded', `no byte for ${idleTimeoutMs / 1000} s`));
      }
      positionAtLastCheck = position;
    });
    try {
      const headers = { 'accept-encoding': 'identity', ...(offset > 0 && { range: `bytes=${offset}-` }) };
      const request = { ...urlToRequest(url, headers, this.#tls), method: 'GET', signal: abort.signal };
      const response = await this.#client.stream(request);
      const { statusCode = 0 } = response;
      if (statusCode !== 200 && statusCode !== 206) {
        response.destroy();
        throw new ClusterError('rejected', `the server responds with status ${statusCode}`);
      }
      // A server that does not support ranges sends the whole file.
      if (statusCode === 200) position = 0;
      const chunks: AsyncIterable<Uint8Array> = response;
      for await (const bytes of chunks) {
        if (abort.signal.aborted) return;
        download.onBytes(position, bytes);
        position += bytes.length;
      }
    } finally {
      stopIdleCheck();
    }
  }
}
