import type { Clock } from '../base/clock.ts';
import { TurnBudget } from '../base/time/turn-budget.ts';
import { refusal } from './error-response.ts';
import { type ConsoleRequest, type PlainResponse, readHeader } from './http-message.ts';

/** A file of the console's web page, both plain and compressed. */
export interface PageFile {
  readonly body: Uint8Array;
  readonly gzip: Uint8Array;
}

const types: Readonly<Record<string, string>> = {
  html: 'text/html',
  js: 'text/javascript',
  css: 'text/css',
  svg: 'image/svg+xml',
};

/** Returns the files of the page by name. */
export type ReadPage = () => Promise<ReadonlyMap<string, PageFile>>;

/**
 * Number of waiting requests that resume per turn of the event loop after the page has loaded. The code of the first
 * responses is not optimized yet, and the server parses further requests in the same turn.
 */
const firstResponsesPerTurn = 8;

/**
 * Spreads the requests that waited for the page to load, which can be thousands, over several turns. Later requests do
 * not wait for them.
 */
export function throttlePage(clock: Clock, read: ReadPage): ReadPage {
  const budget = new TurnBudget(clock, firstResponsesPerTurn);
  let isLoaded = false;
  return async () => {
    if (isLoaded) return read();
    await Promise.allSettled([read()]);
    isLoaded = true;
    return budget.take(1) ? read() : budget.runLater(1, read);
  };
}

/** Responds with a file of the page. The files contain no data, so they need no login. */
export function pageResponse(files: ReadonlyMap<string, PageFile>, request: ConsoleRequest): PlainResponse {
  const { method, path } = request;
  if (method !== 'GET' && method !== 'HEAD') return { ...refusal(405, 'use GET'), headers: { allow: 'GET' } };
  const name = path.slice(1) || 'index.html';
  const file = files.get(name);
  if (file === undefined) return refusal(404, `there is no ${path}`);
  // The header lists `gzip`, and does not rule it out with `q=0`.
  const acceptsGzip = /\bgzip\b(?!; ?q=0(?!\.0*[1-9]))/.test(readHeader(request, 'accept-encoding') ?? '');
  return {
    status: 200,
    type: `${types[name.slice(name.lastIndexOf('.') + 1)] ?? 'text/plain'}; charset=utf-8`,
    body: acceptsGzip ? file.gzip : file.body,
    headers: {
      vary: 'accept-encoding',
      ...(acceptsGzip ? { 'content-encoding': 'gzip' } : {}),
      // The other files can be cached forever, because their names change with their content.
      ...(name === 'index.html' ? {} : { 'cache-control': 'public, max-age=31536000, immutable' }),
    },
  };
}
