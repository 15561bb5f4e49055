import type { Unlisten } from '../core/listeners.js';
import type { Startup } from './startup.js';

type StartupKey = Pick<Startup, 'parts'>;

const opening = new WeakMap<StartupKey, Set<string>>();

/**
 * Keeps a starting node unready until the result is called. Ports for devices wait for all parts of the startup,
 * so they cannot be parts themselves.
 */
export function noteOpening(startup: StartupKey, name: string): Unlisten {
  const names = opening.get(startup) ?? new Set();
  opening.set(startup, names.add(name));
  return () => void names.delete(name);
}

/** The name of something that has not opened its ports yet. */
export function findOpening(startup: StartupKey): string | undefined {
  const [name] = opening.get(startup) ?? [];
  return name;
}
