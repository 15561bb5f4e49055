/**
 * The web console's client for the HTTP API of the node that serves the page: plain requests, server-sent events, and
 * the polling hook `useApi`. An address is an API path with its query, which `address()` builds and types with its
 * response.
 */
import { useEffect, useRef, useState } from 'preact/hooks';
import { type Address, address, type PostEndpoints, fillPath } from './addresses.ts';
import { findToken, keepToken } from './link-login.ts';

/** Returns the message of any thrown value. */
export function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

/** Aborted on logout, which cancels all GET requests and stops polling. */
let readController = new AbortController();

/** Ends the session, and reloads the page to discard all data that the user has seen. */
export async function logOut(): Promise<void> {
  readController.abort();
  keepToken(undefined);
  await post('logout', {}).catch((error: unknown) => {
    readController = new AbortController();
    refresh();
    throw error;
  });
  location.reload();
}

async function send(path: string, init: RequestInit): Promise<Response> {
  // `x-requested-with` tells the server that this page has its own login form, so that a 401 does not open the login
  // dialog of the browser.
  const headers = { 'content-type': 'application/json', 'x-requested-with': 'page' };
  const response = await fetch(`api/${path}`, { ...init, headers }).catch((cause: unknown) => {
    throw new Error('The node of this console does not respond.', { cause });
  });
  if (response.ok) return response;
  // The session has expired. Refetching it makes the page show the login form.
  if (response.status === 401) refresh(address('session'));
  const isJson = response.headers.get('content-type')?.includes('json') === true;
  const body: { readonly error?: { readonly message: string } } = isJson ? await response.json() : {};
  throw new Error(body.error?.message ?? `The server responds with status ${response.status}.`);
}

/** Opens a session with the token of the console's link. Keeps the token only if it is valid, and returns whether. */
export async function logInByToken(token: string): Promise<boolean> {
  const isValid = await post('link', { token });
  keepToken(isValid ? token : undefined);
  return isValid;
}

/** Fetches JSON from an address under `api/`. A missing session is first opened with the kept token, if there is one. */
export async function get<T>(path: Address<T>): Promise<T> {
  const value = await fetchJson(path);
  const token = value === null && path === String(address('session')) ? findToken() : undefined;
  return token !== undefined && (await logInByToken(token)) ? fetchJson(path) : value;
}

async function fetchJson<T>(path: Address<T>): Promise<T> {
  return (await send(path, { signal: AbortSignal.any([readController.signal, AbortSignal.timeout(15_000)]) })).json();
}

/** Posts JSON to an address under `api/`. Without a signal, it times out after 40 s. */
export function post<Path extends keyof PostEndpoints>(
  to: Path,
  input: PostEndpoints[Path]['input'],
  signal?: AbortSignal,
): Promise<PostEndpoints[Path]['answer']>;
export async function post(
  to: string,
  input: Readonly<Record<string, unknown>>,
  signal = AbortSignal.timeout(40_000),
): Promise<unknown> {
  const [path, body] = fillPath(to, input);
  return (await send(path, { method: 'POST', body: JSON.stringify(body), signal })).json();
}

/**
 * Reads server-sent events until the signal aborts. Unlike `EventSource`, it reports why a request was refused. The
 * first event is `open`.
 */
export async function follow(
  path: Address<unknown>,
  signal: AbortSignal,
  onEvent: (name: string, json: string) => void,
): Promise<void> {
  const reader = (await send(path, { signal })).body?.pipeThrough(new TextDecoderStream()).getReader();
  onEvent('open', '');
  let incompleteMessage = '';
  for (let part = await reader?.read(); part?.done === false; part = await reader?.read()) {
    const messages = (incompleteMessage + part.value).split('\n\n');
    incompleteMessage = messages.pop() ?? '';
    for (const message of messages) {
      const [, name = '', json = ''] = /^event: ([\w-]+)\ndata: (.*)$/s.exec(message) ?? [];
      if (name === 'failed') throw new Error(JSON.parse(json).message);
      onEvent(name, json);
    }
  }
}

/** The refetch function of each active `useApi` hook, mapped to its address. */
const refetchers = new Map<() => void, string>();

/** Refetches one address now, or all addresses that are in use. */
export function refresh(only?: Address<unknown>): void {
  for (const [read, path] of refetchers) if (only === undefined || only === path) read();
}

/** Returns false while the tab is hidden, so that the page can stop making requests. */
export function useVisible(): boolean {
  const [isVisible, setVisible] = useState(!document.hidden);
  useEffect(() => {
    const update = (): void => setVisible(!document.hidden);
    document.addEventListener('visibilitychange', update);
    return () => document.removeEventListener('visibilitychange', update);
  }, []);
  return isVisible;
}

/** The last response, and the error if a later request has failed. */
export interface Loaded<T> {
  readonly data?: T | undefined;
  readonly error?: string;
}

/**
 * Polls an address every `everyMs`, or does nothing if `path` is undefined. If `everyMs` is 5 s or more, a slow
 * response lengthens the interval. With 0, it refetches only on `refresh` and after errors.
 */
export function useApi<T>(path: Address<T> | undefined, everyMs = 3000): Loaded<T> {
  const [state, setState] = useState<Loaded<T> & { readonly path?: string }>({});
  const latestRequest = useRef(0);
  const isVisible = useVisible();
  useEffect(() => {
    if (path === undefined || !isVisible) return undefined;
    let timer = 0;
    const load = async (): Promise<void> => {
      clearTimeout(timer);
      const [requestId, startMs] = [(latestRequest.current += 1), performance.now()];
      const result = await get(path).then(
        (data) => ({ data }),
        (error: unknown) => ({ error: messageOf(error) }),
      );
      if (requestId !== latestRequest.current || readController.signal.aborted) return;
      setState((before) => ({ path, data: before.path === path ? before.data : undefined, ...result }));
      if ('error' in result) timer = window.setTimeout(refetch, everyMs || 10_000);
      else if (everyMs > 0) timer = window.setTimeout(refetch, nextPollDelayMs(performance.now() - startMs, everyMs));
    };
    const refetch = (): void => void load();
    refetchers.set(refetch, path);
    refetch();
    return () => {
      latestRequest.current += 1;
      clearTimeout(timer);
      refetchers.delete(refetch);
    };
  }, [path, everyMs, isVisible]);
  return state.path === path ? state : {};
}

/**
 * Returns the delay before the next poll. Rarely polled addresses may be expensive, such as the count of all devices.
 * Waiting 30 times as long as the request took keeps the server busy with them only about 3% of the time.
 */
function nextPollDelayMs(tookMs: number, everyMs: number): number {
  return everyMs < 5000 ? everyMs : Math.max(everyMs, 30 * tookMs);
}
