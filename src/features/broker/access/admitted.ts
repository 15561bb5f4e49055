/**
 * The results of authenticating an MQTT client.
 *
 * A _login_ is one authentication method: a built-in one, or a _hook_ that the application supplies. An admitted client
 * gets a `Principal`, whose _grants_ are the functions that decide each of its actions. A _pass_ is extra information
 * from a device's login for the device gateway, such as that the device may only request its secret.
 */
import { always, deviceGrants, type Grants } from '../../../cluster/access/grants.ts';
import type { Principal } from '../../../cluster/access/principal.ts';
import type { ConnectAttempt } from '../../devices/api/device.ts';
import type { LoginPass } from '../../devices/api/login-pass.ts';
import type { BrokerAdmission, BrokerGrant, BrokerLoginAnswer } from '../access.ts';
import type { AuthorizerPermissions } from './authorizer-permissions.ts';

/** A client that may connect. */
export interface Admitted extends Pick<BrokerGrant, 'user' | 'untilMs'> {
  readonly kind: 'admitted';
  readonly principal: Principal;
  /** Set if an authorizer, which is an external service, decides the permissions of the principal. */
  readonly asked?: AuthorizerPermissions;
}

/** The final decision of `ClientGate` about a client. */
export type Verdict = Admitted | Extract<BrokerAdmission, { readonly kind: 'refused' }>;

/** An application hook or a built-in login. A built-in login may return a complete principal. */
export type Login = (attempt: ConnectAttempt) => LoginResult | Promise<LoginResult>;

export type LoginResult = BrokerLoginAnswer | Admitted;

/** The device passes of principals. They are stored apart because few clients have one. */
const passes = new WeakMap<Principal, LoginPass>();

/** Attaches the pass of a login to its principal, for the device gateway. */
export function attachPass(principal: Principal, pass: LoginPass | undefined): Principal {
  if (pass !== undefined) passes.set(principal, pass);
  return principal;
}

/** Returns the pass that `attachPass` has attached. */
export function findPass(principal: Principal): LoginPass | undefined {
  return passes.get(principal);
}

/**
 * Converts the permission functions that a hook has returned to grants. An omitted function allows everything. `speak`
 * is the permission to act for a device, and `take-over` to take it over from another connection.
 */
export function admissionToGrants({ mayPublish, maySubscribe, mayRead, allows }: BrokerGrant): Grants {
  if ((mayPublish ?? maySubscribe ?? mayRead ?? allows) === undefined) return allGrants;
  const { speak, 'take-over': takeOver } = deviceGrants(allows, mayPublish ?? always);
  // Avoid a spread, which would give each client's object its own hidden class.
  return {
    speak,
    'take-over': takeOver,
    'mqtt-session': always,
    'mqtt-publish': mayPublish ?? always,
    'mqtt-subscribe': maySubscribe === undefined ? always : ({ filter, group }) => maySubscribe(filter, group),
    'mqtt-read': mayRead ?? always,
  };
}

/** Grants that allow everything. Most clients share this object, which saves memory per connection. */
const allGrants = admissionToGrants({ mayPublish: always });
