/**
 * Decides whether a load balancer should send clients to a node. A node is ready when it is running, its startup parts
 * (the promises added to `node.startup`) have resolved, its other components have opened, and no check reports an
 * outage. The node's `startup` object also serves as the key under which its checks are registered.
 */
import type { Unlisten } from '../base/listeners.ts';
import type { Startup } from './startup.ts';

/** Whether clients should be sent to a node. `reason` is one line for a person. */
export type Readiness = { readonly isReady: true } | { readonly isReady: false; readonly reason: string };

/**
 * A running node becomes unready after it has been unable to serve for this long. An election, or the handover of a
 * stopping node, is a shorter interruption that affects all nodes simultaneously. If that made them unready, a load
 * balancer would have no backend left. This file does not apply the delay: each check that is passed to
 * `addReadinessCheck` does.
 */
export const outageMs = 7000;

type StartupKey = Pick<Startup, 'parts'>;

interface Check {
  readonly kind: 'opening' | 'outage';
  readonly find: () => string | undefined;
}

const checks = new WeakMap<StartupKey, Set<Check>>();

/**
 * Keeps a starting node unready while `isOpening` returns true, until the returned function is called.
 *
 * This is for components that readiness must wait for, but that cannot be startup parts, because the device listeners
 * open only after all parts. A listener as a part would wait for itself. A Raft voter of the registry as a part would
 * delay devices that do not need it.
 */
export function noteOpening(startup: StartupKey, name: string, isOpening = (): boolean => true): Unlisten {
  return addCheck(startup, { kind: 'opening', find: () => (isOpening() ? name : undefined) });
}

/** Returns the name of a component from `noteOpening` that is not open yet. */
export function findOpening(startup: StartupKey): string | undefined {
  return findFirst(startup, 'opening');
}

/**
 * Keeps a node unready while `findOutage` returns a reason, until the returned function is called. Every probe calls
 * `findOutage`, so it MUST be cheap.
 */
export function addReadinessCheck(startup: StartupKey, findOutage: () => string | undefined): Unlisten {
  return addCheck(startup, { kind: 'outage', find: findOutage });
}

/**
 * Returns the result of `/readyz`, for a program with a probe of its own. It contacts no other node, and works in every
 * state of the node. Nothing in a node waits for readiness, so nodes that are not ready still form their cluster.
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
