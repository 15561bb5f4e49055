/**
 * The token in the link of a console without accounts. The browser keeps it, so that the page can log in again when a
 * restart of the node has ended its session.
 */
import { findStorage } from './storage.ts';

/** Several consoles can be mounted under one origin. */
const key = `scalebus-token ${location.pathname}`;
/** Replaces the storage if the browser blocks it. */
let tokenOfVisit: string | undefined;

export function findToken(): string | undefined {
  return findStorage()?.getItem(key) ?? tokenOfVisit;
}

/** Keeps a token, or forgets it for `undefined`. */
export function keepToken(token: string | undefined): void {
  const storage = findStorage();
  if (storage === undefined) tokenOfVisit = token;
  else if (token === undefined) storage.removeItem(key);
  else storage.setItem(key, token);
}

/** Moves the token out of the page's URL, which people copy and share. Returns true if there was one. */
export function takeTokenFromUrl(): boolean {
  const token = /^#token=(\w+)/.exec(location.hash)?.[1];
  if (token === undefined) return false;
  keepToken(token);
  history.replaceState(null, '', location.pathname + location.search);
  return true;
}
