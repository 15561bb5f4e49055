import { always, deviceGrants, type Grants } from '../../../cluster/access/grants.js';
import type { Principal } from '../../../cluster/access/principal.js';
import type { ConnectAttempt } from '../../devices/api/device.js';
import type { LoginPass } from '../../devices/api/login-pass.js';
import type { BrokerAdmission, BrokerGrant, BrokerLoginAnswer } from '../access.js';
import type { AskedRights } from './asked-rights.js';

/** A client that may connect. */
export interface Admitted extends Pick<BrokerGrant, 'user' | 'untilMs'> {
  readonly kind: 'admitted';
  readonly principal: Principal;
  /** Set if an authorizer gives the rights of the principal. */
  readonly asked?: AskedRights;
}

/** What the gate says about a client. */
export type Verdict = Admitted | Extract<BrokerAdmission, { readonly kind: 'refused' }>;

/** A hook of a program, or a built-in login. Such a login may have the whole principal already. */
export type Login = (attempt: ConnectAttempt) => LoginAnswer | Promise<LoginAnswer>;

/** See `Login`. */
export type LoginAnswer = BrokerLoginAnswer | Admitted;

/** Few clients have a pass. */
const passes = new WeakMap<Principal, LoginPass>();

/** Keeps the pass of a login for the device gateway. */
export function keepPass(principal: Principal, pass: LoginPass | undefined): Principal {
  if (pass !== undefined) passes.set(principal, pass);
  return principal;
}

/** See `keepPass`. */
export function findPass(principal: Principal): LoginPass | undefined {
  return passes.get(principal);
}

/** What the answer of a hook grants. A function that it leaves out allows everything. */
export function admissionToGrants({ mayPublish, maySubscribe, mayRead, allows }: BrokerGrant): Grants {
  if ((mayPublish ?? maySubscribe ?? mayRead ?? allows) === undefined) return allGrants;
  const { speak, 'take-over': takeOver } = deviceGrants(allows, mayPublish ?? always);
  // No spread, which would give each client a hidden class of its own.
  return {
    speak,
    'take-over': takeOver,
    'mqtt-session': always,
    'mqtt-publish': mayPublish ?? always,
    'mqtt-subscribe': maySubscribe === undefined ? always : ({ filter, group }) => maySubscribe(filter, group),
    'mqtt-read': mayRead ?? always,
  };
}

/** Most clients share these, so that a connection costs little memory. */
const allGrants = admissionToGrants({ mayPublish: always });
