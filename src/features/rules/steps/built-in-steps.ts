import type { RuleSteps } from '../api.js';
import { call } from './call.js';
import { command } from './command.js';
import { delay } from './delay.js';
import { everyMs } from './every-ms.js';
import { http } from './http.js';
import { notify } from './notify.js';
import { bridge, stream } from './queues.js';
import { set } from './set.js';
import { to } from './to.js';
import { where } from './where.js';

/** Steps that a program cannot replace. Filters run in this order. */
export const fixedSteps: RuleSteps = { where, everyMs, to, command };

/**
 * The steps that every rule can have, by the name of their field. A new step needs one file and one name here. A program's own step of that
 * name wins, so a new step breaks no program. A step can be run again from its start (see `sliceFlow`), so it MUST NOT
 * evaluate an expression between its first effect and its first wait.
 */
export const builtInSteps: RuleSteps = { ...fixedSteps, call, http, notify, stream, bridge, set, delay };

/** The steps that keep tenants apart; see `toTenantDeps`. The rule of a tenant has no other. */
export const tenantSteps: RuleSteps = { ...fixedSteps, http, notify, stream, delay };
