/**
 * The two methods of the rules service that replay the stored readings of devices through a rule. A wire is the typed
 * description of one service method, which callers and the operation share.
 */
import { call } from '../../../cluster/rpc/contract.ts';
import { defineWire } from '../../../host/operations/wire.ts';
import { rulesService } from '../cluster/service-name.ts';
import type { PastRequest, PastResult } from './past-results.ts';

/** Default deadline of a run. It is below the one minute that proxies typically wait for a response. */
export const defaultDeadlineMs = 50_000;

/** Extra time that a caller waits, because a run still responds after its deadline. */
const responseGraceMs = 10_000;

/** Runs a rule over the history, and sends nothing. */
export const tryPastWire = defineWire(rulesService, 'tryHistory', call<PastRequest, PastResult>());

/** Runs a rule over the history, and stores the readings that the rule publishes. */
export const fillWire = defineWire(rulesService, 'fill', call<PastRequest, PastResult>());

/** Returns the call options for a run. */
export function toTimeout({ deadlineMs = defaultDeadlineMs }: Pick<PastRequest, 'deadlineMs'>): { timeoutMs: number } {
  return { timeoutMs: deadlineMs + responseGraceMs };
}
