/**
 * The tables of the built-in steps. A *step* is a field of a rule that filters a message or acts on it, such as `where`
 * or `http`.
 */
import type { RuleSteps } from '../api.ts';
import { call } from './call.ts';
import { command } from './command.ts';
import { delay } from './delay.ts';
import { everyMs } from './every-ms.ts';
import { http } from './http.ts';
import { notify } from './notify.ts';
import { bridge, stream } from './queues.ts';
import { set } from './set.ts';
import { to } from './to.ts';
import { where } from './where.ts';

/** Steps that an application cannot replace. Filters run in this order. */
export const fixedSteps: RuleSteps = { where, everyMs, to, command };

/**
 * The steps that every rule can use, by field name. A new step needs one file and one entry here. A custom step with
 * the same name takes precedence, so adding a step breaks no application.
 *
 * If an expression takes too long for one turn of the event loop, its step is aborted, and later restarted from its
 * beginning. A step therefore MUST NOT evaluate an expression between its first side effect and its first `await`, or
 * the side effect would be repeated.
 */
export const builtInSteps: RuleSteps = { ...fixedSteps, call, http, notify, stream, bridge, set, delay };

/** The only steps that a tenant's rule can use, because they cannot reach the data of other tenants. */
export const tenantSteps: RuleSteps = { ...fixedSteps, http, notify, stream, delay };
