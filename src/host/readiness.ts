import type { Unlisten } from '../base/listeners.js';
import type { Startup } from './startup.js';

/** Whether clients should be sent to a node. `reason` is one line for a person. */
export type Readiness = { readonly isReady: true } | { readonly isReady: false; readonly reason: string };

/**
 * A running node is unready when it has been unable to serve for this long. An election, or the handover of a node that stops, is shorter.
 * All nodes feel those at the same time, and a load balancer would be left without any.
 */
export const outageMs = 7000;

type StartupKey = Pick<Startup, 'parts'>;

interface Check {
  readonly kind: 'opening' | 'outage';
  readonly find: () => string | undefined;
}

const checks = new WeakMap<StartupKey, Set<Check>>();

/**
 * Keeps a starting node unready while `isOpening` says so, until the result is called. Ports for devices wait for all parts of the startup,
 * so they cannot be parts themselves. Neither can a voter, because devices need not wait for its vote.
 */
export function noteOpening(startup: StartupKey, name: string, isOpening = (): boolean => true): Unlisten {
  return addCheck(startup, { kind: 'opening', find: () => (isOpening() ? name : undefined) });
}

/** The name of something that is not open yet. */
export function findOpening(startup: StartupKey): string | undefined {
  return findFirst(startup, 'opening');
}

/** Keeps a node unready while `findOutage` gives a reason, until the result is called. Each probe calls it, so it MUST be cheap. */
export function addReadinessCheck(startup: StartupKey, findOutage: () => string | undefined): Unlisten {
  return addCheck(startup, { kind: 'outage', find: findOutage });
}

/**
 * The answer of `/readyz`, for a program with a probe of its own. It asks no other node, and works in every state of the node. Nothing in a
 * node waits for it, so nodes that are not ready still form their cluster.
 */
export function readinessOf(node: { readonly state: string; readonly startup: Pick<Startup, 'parts'> }): Readiness {
  const reason = findReason(node.state, node.startup);
  return reason === undefined ? { isReady: true } : { isReady: false, reason };
}

function findReason(state: string, startup: StartupKey): string | undefined {
  const part = startup.parts().find((one) => one.state !== 'ready');
  if (part !== undefined) return `${part.name}: ${part.state}`;
  const opening = findOpening(startup);
  if (opening !== undefined) return `${opening}: starting`;
  if (state !== 'running') return `the node is ${state}`;
  return findFirst(startup, 'outage');
}

function addCheck(startup: StartupKey, check: Check): Unlisten {
  const all = checks.get(startup) ?? new Set();
  checks.set(startup, all.add(check));
  return () => void all.delete(check);
}

function findFirst(startup: StartupKey, kind: Check['kind']): string | undefined {
  const found = Array.from(checks.get(startup) ?? [], (check) => (check.kind === kind ? check.find() : undefined));
  return found.find((text) => text !== undefined);
}
