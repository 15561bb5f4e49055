/**
 * Supports provisioning, which the code calls _enrolling_: a new device logs in with a secret that its whole product
 * shares, and requests a secret of its own. Until it has one, it may use only two topics.
 */
import { Principal, type PrincipalInfo } from '../../../cluster/access/principal.ts';
import { toOwnName } from '../../../base/tenant-names.ts';
import type { LoginPass } from '../../devices/api/login-pass.ts';
import { type Admitted, attachPass } from '../access/admitted.ts';

/** The topics on which a client requests its secret, and receives it. */
export interface EnrolTopics {
  readonly request: string;
  readonly response: string;
}

/** Returns the provisioning topics of a device that uses the JSON protocol. */
export function enrolTopicsOf(user: string): EnrolTopics {
  return { request: `${toOwnName(user)}/ask/provision`, response: `${toOwnName(user)}/answer/provision` };
}

/**
 * Admits a client that may only request a secret. It has no permission for a session, so it cannot take over the client
 * id or the stored messages of another client. The connection ends at `pass.untilMs`.
 */
export function admitEnrolling(
  info: Omit<PrincipalInfo, 'grants'>,
  { request: ask, response: answer }: EnrolTopics,
  pass: LoginPass,
): Admitted {
  const base = answer.slice(0, answer.lastIndexOf('/') + 1);
  const principal = new Principal({
    ...info,
    grants: {
      'mqtt-publish': (topic) => topic === ask,
      'mqtt-subscribe': ({ filter, group }) => group === undefined && [answer, `${base}+`, `${base}#`].includes(filter),
      'mqtt-read': (topic) => topic === answer,
    },
  });
  return { kind: 'admitted', principal: attachPass(principal, pass), user: info.name, untilMs: pass.untilMs ?? 0 };
}
