import type { Unlisten } from '../core/listeners.js';
import type { Startup } from './startup.js';

type StartupKey = Pick<Startup, 'parts'>;

const opening = new WeakMap<StartupKey, Map<string, () => boolean>>();

/**
 * Keeps a starting node unready while `isOpening` says so, until the result is called. Ports for devices wait for all parts of the startup,
 * so they cannot be parts themselves. Neither can a voter, because devices need not wait for its vote.
 */
export function noteOpening(startup: StartupKey, name: string, isOpening = (): boolean => true): Unlisten {
  const names = opening.get(startup) ?? new Map<string, () => boolean>();
  opening.set(startup, names.set(name, isOpening));
  return () => void names.delete(name);
}

/** The name of something that is not open yet. */
export function findOpening(startup: StartupKey): string | undefined {
  return [...(opening.get(startup) ?? [])].find(([, isOpening]) => isOpening())?.[0];
}
