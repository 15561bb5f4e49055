import { after, type CancelTimer, type Clock } from '../../base/clock.ts';
import { ClusterError, errorText, isErrorCode, readField } from '../../base/errors.ts';
import { optionError } from '../../base/option-checks.ts';
import { toJson } from '../../base/plain-json.ts';
import { retryDelayMs } from '../../base/time/backoff.ts';
import { sleep } from '../../base/time/waiting.ts';
import type { Resolved } from '../../config/field.ts';
import { type clientCallOptions, clientOptions } from './client-options.ts';
import type { ClusterClientOptions } from './client-types.ts';

/** Idle timeout of an event stream. The node sends a comment every 15 s. */
const idleTimeoutMs = 45_000;
const refusalBackoff = { backoffMs: 20, backoffMaxMs: 500 };

type RequestOptions = Resolved<typeof clientCallOptions>;

/**
 * The HTTP layer of `createClient`. It sends requests to a *console*, the web server of a node, with paths below
 * `/api/`. Every failure is a `ClusterError`.
 */
export class ConsoleRequests {
  readonly clock: Clock;
  readonly timeoutMs: number;
  readonly #base: string;
  readonly #token: ClusterClientOptions['token'];

  constructor(url: string, options: ClusterClientOptions, clock: Clock) {
    this.clock = clock;
    const { token, timeoutMs } = clientOptions.read('createClient', options);
    if (!/^https?:\/\//.test(url)) {
      throw optionError('the URL', 'give that of the console, such as http://127.0.0.1:7780', url);
    }
    this.timeoutMs = timeoutMs;
    this.#base = url.replace(/\/?$/, '/api/');
    this.#token = token;
  }

  /** Sends a POST, or a GET if `body` is `undefined`, and parses the JSON response. */
  async request<Result>(path: string, body: string | undefined, options: RequestOptions = {}): Promise<Result> {
    const { timeoutMs = this.timeoutMs, signal, idempotencyKey } = options;
    const deadline = AbortSignal.timeout(Math.ceil(timeoutMs));
    try {
      const either = signal === undefined ? deadline : AbortSignal.any([deadline, signal]);
      return JSON.parse(await (await this.#send(path, body, either, idempotencyKey)).text());
    } catch (cause) {
      if (signal?.aborted === true) throw new ClusterError('cancelled', 'the signal was aborted', { cause });
      throw toFailure(cause, deadline);
    }
  }

  /**
   * Like `request`, but repeats it within the timeout while a stopping node refuses it. A load balancer passes the next
   * attempt to another node.
   */
  async requestAnyNode<Result>(path: string, body: string | undefined, options: RequestOptions = {}): Promise<Result> {
    const endMs = this.clock.now() + (options.timeoutMs ?? this.timeoutMs);
    let refusal: unknown;
    for (let retries = 0; ; retries += 1) {
      try {
        return await this.request(path, body, { ...options, timeoutMs: Math.max(1, endMs - this.clock.now()) });
      } catch (error) {
        if (readField(error, 'code') === 'stopped' && readField(error, 'ran') === false) refusal = error;
        // That node may have closed its port by now.
        else if (refusal === undefined || !isPortClosed(error)) throw error;
        const delayMs = retryDelayMs(refusalBackoff, retries);
        if (this.clock.now() + delayMs >= endMs) throw refusal;
        await sleep(this.clock, delayMs);
      }
    }
  }

  /** Calls `receive` with the name and the JSON of each server-sent event, until the response ends. */
  async follow(
    path: string,
    body: string,
    abort: AbortController,
    receive: (name: string, json: string) => void,
  ): Promise<void> {
    const abortAfter = (ms: number): CancelTimer =>
      this.clock.setTimer(after(this.clock.now(), ms), () => abort.abort());
    let cancelTimer = abortAfter(this.timeoutMs);
    let [eventName, partialLine] = ['', ''];
    try {
      const response = await this.#send(path, body, abort.signal);
      for await (const text of response.body?.pipeThrough(new TextDecoderStream()) ?? []) {
        cancelTimer();
        cancelTimer = abortAfter(idleTimeoutMs);
        const [first, ...others] = text.split('\n');
        const lines = [`${partialLine}${first}`, ...others];
        partialLine = lines.pop() ?? '';
        for (const line of lines) {
          if (line.startsWith('event: ')) eventName = line.slice('event: '.length);
          else if (line.startsWith('data: ')) receive(eventName, line.slice('data: '.length));
        }
      }
    } catch (cause) {
      throw toFailure(cause, abort.signal);
    } finally {
      cancelTimer();
    }
  }

  async #send(path: string, body: string | undefined, signal: AbortSignal, key?: string): Promise<Response> {
    const token = typeof this.#token === 'function' ? await this.#token() : this.#token;
    const headers = {
      'content-type': 'application/json',
      ...(key !== undefined && { 'idempotency-key': key }),
      ...(token !== undefined && { authorization: `Bearer ${token}` }),
    };
    const response = await fetch(this.#base + path, {
      headers,
      signal,
      ...(body !== undefined && { method: 'POST', body }),
    });
    if (response.ok) return response;
    const text = await response.text();
    if (text.startsWith('{"error":{')) throw bodyToError(readField(JSON.parse(text), 'error'));
    // The response comes from a proxy, perhaps after the node has done the work.
    throw new ClusterError(
      response.status === 413 ? 'too-large' : 'link-lost',
      `HTTP ${response.status}: ${text.slice(0, 200)}`,
    );
  }
}

/** Encodes a value as the body of a request. Throws `invalid-value`. */
export function toBody(value: unknown): string {
  try {
    return value === undefined ? '' : toJson(value);
  } catch (cause) {
    throw ClusterError.from(cause, 'invalid-value');
  }
}

/** Converts an error that a node has sent. */
export function bodyToError(body: unknown): ClusterError {
  const [code, ran] = [String(readField(body, 'code')), readField(body, 'ran')];
  const context = { details: readField(body, 'details'), ...(typeof ran === 'boolean' && { ran }) };
  return new ClusterError(isErrorCode(code) ? code : 'remote', String(readField(body, 'message')), context);
}

function isPortClosed(error: unknown): boolean {
  return readField(readField(readField(error, 'cause'), 'cause'), 'code') === 'ECONNREFUSED';
}

function toFailure(cause: unknown, { aborted }: AbortSignal): ClusterError {
  if (cause instanceof ClusterError) return cause;
  if (aborted) return new ClusterError('deadline-exceeded', 'the console has not responded in time', { cause });
  const reason = errorText(readField(cause, 'cause') ?? cause);
  return new ClusterError('link-lost', `no response from the console: ${reason}`, { cause });
}
